-- Leaves one slot for each peer. Without a connection, a slot retains WAL only on the primary, and only up to a limit.
DO $$
BEGIN
    PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
        WHERE slot_name ~ '^hotspare_[0-9a-f]{{16}}$' AND NOT active
        AND (wal_status = 'lost' OR slot_name <> ALL ({slots})
            OR CASE WHEN pg_is_in_recovery() THEN restart_lsn IS NOT NULL
            ELSE restart_lsn IS NULL OR pg_current_wal_lsn() - restart_lsn > {retained_max}
                OR greatest(age(xmin), age(catalog_xmin)) > 1000000 END);
    PERFORM pg_create_physical_replication_slot(name, NOT pg_is_in_recovery()) FROM unnest({slots}) AS name
        WHERE name NOT IN (SELECT slot_name FROM pg_replication_slots);
EXCEPTION WHEN object_in_use OR duplicate_object OR undefined_object THEN
    -- A standby has just connected, or the adapter's other service was faster.
END $$;
