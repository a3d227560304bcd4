-- Creates the stamp table and one replication account for each pair of candidates, with the rights that pg_rewind needs.
DO $$
DECLARE
    account text;
BEGIN
    IF to_regrole('hotspare') IS NULL THEN
        CREATE ROLE hotspare IN ROLE pg_checkpoint;
    END IF;
    -- `pg_dumpall --globals-only` copies the role to another server without these rights.
    IF NOT has_function_privilege('hotspare', 'pg_read_binary_file(text)', 'EXECUTE') THEN
        GRANT CONNECT ON DATABASE postgres TO hotspare;
        GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
            pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) TO hotspare;
    END IF;
    IF NOT pg_has_role('hotspare', 'pg_read_all_stats', 'USAGE') THEN
        GRANT pg_read_all_stats TO hotspare; -- for the sizes of tablespaces
    END IF;
    CREATE SCHEMA IF NOT EXISTS hotspare;
    CREATE TABLE IF NOT EXISTS hotspare.stamp (single boolean PRIMARY KEY CHECK (single), generation text, number bigint);
    FOR account IN SELECT rolname FROM pg_roles WHERE rolname ~ '^hotspare_[0-9a-f]{{16}}$' AND rolname <> ALL ({accounts}) LOOP
        EXECUTE format('DROP ROLE %I', account);
    END LOOP;
    FOR account IN SELECT name FROM unnest({accounts}) AS name WHERE to_regrole(name) IS NULL LOOP
        EXECUTE format('CREATE ROLE %I LOGIN REPLICATION IN ROLE hotspare', account);
    END LOOP;
END $$;
