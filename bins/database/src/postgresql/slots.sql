-- Leaves one slot for each peer, and none that retains WAL without a connection.
DO $$
BEGIN
    PERFORM pg_drop_replication_slot(slot_name) FROM pg_replication_slots
        WHERE slot_name ~ '^hotspare_[0-9a-f]{{16}}$' AND NOT active
        AND (restart_lsn IS NOT NULL OR wal_status = 'lost' OR slot_name <> ALL ({slots}));
    PERFORM pg_create_physical_replication_slot(name) FROM unnest({slots}) AS name
        WHERE name NOT IN (SELECT slot_name FROM pg_replication_slots);
EXCEPTION WHEN object_in_use OR duplicate_object OR undefined_object THEN
    -- A standby has just connected, or the adapter's other service was faster.
END $$;
