-- Makes a physical slot retain the same WAL as on the primary, where an empty position means none.
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
    WHERE slot_name = '{name}' AND slot_type = 'physical' AND NOT active
    AND ((restart_lsn IS NULL) <> ('{position}' = '') OR xmin IS NOT NULL OR catalog_xmin IS NOT NULL);
SELECT pg_create_physical_replication_slot('{name}', '{position}' <> '')
    WHERE '{name}' NOT IN (SELECT slot_name FROM pg_replication_slots);
SELECT pg_replication_slot_advance(slot_name, target)
    FROM pg_replication_slots, least(nullif('{position}', '')::pg_lsn, pg_last_wal_replay_lsn()) AS target
    WHERE slot_name = '{name}' AND slot_type = 'physical' AND NOT active AND restart_lsn < target;
