-- For each parameter: the value in effect, its unit, whether the files may have another value, and their text.
-- Only that text is known for a custom parameter, and for one that a value for the role or the database hides.
SELECT pg_catalog.json_object_agg(coalesce(running.name, file.name), pg_catalog.json_build_array(
    CASE WHEN running.name IS NOT NULL THEN coalesce(reset_val, '') END, coalesce(unit, ''),
    coalesce(source, '') IN ('default', 'configuration file') AND CASE WHEN file.setting IS NULL THEN source <> 'default'
        ELSE file.setting NOT IN (coalesce(reset_val, ''), pg_catalog.current_setting(running.name)) END,
    coalesce(file.setting, '')) ORDER BY running.name, file.name)
FROM (SELECT * FROM pg_catalog.pg_settings
    WHERE context <> 'internal' AND source IN ('default', 'configuration file', 'environment variable', 'command line')) running
FULL JOIN (SELECT DISTINCT ON (1) pg_catalog.lower(name) AS name, setting FROM pg_catalog.pg_file_settings
    WHERE name IS NOT NULL ORDER BY 1, seqno DESC) file ON file.name = pg_catalog.lower(running.name)
