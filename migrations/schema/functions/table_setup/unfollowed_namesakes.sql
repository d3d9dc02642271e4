-- Lists tables with rows that have the name and columns of a followed table, but that nothing bills. The faults are:
--
--   new_schema  the followed table isn't in public either, so each tenant seems to have a schema
--   namesake    it is in public, or the table shows one sign of an archive
--
-- The signs are the schema's name, and a bare table as CREATE TABLE AS or LIKE makes it: it has no index and no default,
-- though the followed table has a primary key. A tenant may be called "history", so where tenants have schemas a table
-- is left out only for both signs. Elsewhere the name is enough.
--
-- A table is also left out if it feeds weir in another way, or if its comment or its schema's says "weir: not billed".
--
-- Relays ask regularly, so it is in PL/pgSQL, which keeps the plan.
CREATE OR REPLACE FUNCTION weir.unfollowed_namesakes()
 RETURNS TABLE(source text, fault text, detail text)
 LANGUAGE plpgsql
 ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
#variable_conflict use_column
BEGIN
    RETURN QUERY
    WITH followed AS MATERIALIZED (
        SELECT m.source, m.columns, name[1] AS schema, name[2]::name AS name,
               (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                 WHERE relname = name[2]::name AND nspname = name[1]::name) AS oid
          FROM weir.followed_meters m, parse_ident(mapping ->> 'table') name
    ), patterns AS ( -- one for each name
        SELECT DISTINCT ON (name) source, name, oid, ARRAY(SELECT jsonb_object_keys(columns))::name[] AS billed_columns,
               CASE schema WHEN 'public' THEN 'namesake' ELSE 'new_schema' END AS fault
          FROM followed
         WHERE oid IS NOT NULL
         ORDER BY name, schema = 'public', source
    ), unfollowed AS MATERIALIZED (
        SELECT p.source, p.fault, p.oid AS pattern, billed_columns, c.oid, c.relnamespace
          FROM patterns p
          JOIN pg_class c ON c.relname = p.name
         WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid NOT IN (SELECT oid FROM followed WHERE oid IS NOT NULL)
    ), alike AS MATERIALIZED (
        SELECT u.*,
               (SELECT nspname FROM pg_namespace WHERE oid = u.relnamespace)
               ~* '(^|_)(archived?|archives|audit|backups?|bak|history|old|restored?|snapshots?|staging|temp|tmp|trash)([_0-9]|$)'
               AS has_archive_name,
               EXISTS (SELECT FROM pg_index WHERE indrelid = u.pattern AND indisprimary)
               AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = u.oid)
               AND NOT EXISTS (SELECT FROM pg_attrdef WHERE adrelid = u.oid) AS is_bare
          FROM unfollowed u, LATERAL (
               SELECT count(*) AS columns, count(*) FILTER (WHERE tables = 2) AS shared,
                      count(*) FILTER (WHERE tables = 2 AND attname = ANY (billed_columns)) AS billed
                 FROM (SELECT attname, count(*) AS tables
                         FROM pg_attribute
                        WHERE attrelid IN (u.oid, u.pattern) AND attnum > 0 AND NOT attisdropped
                        GROUP BY attname) names) n
         WHERE n.billed = cardinality(billed_columns) AND n.shared >= 0.8 * n.columns -- a migration may have reached only one
           AND concat(obj_description(u.oid, 'pg_class'), obj_description(u.relnamespace, 'pg_namespace')) !~* 'weir: not billed'
           AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhrelid = u.oid) -- it is a part of another table
           AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = u.oid AND attname = 'weir_xact')
           AND NOT EXISTS (SELECT FROM pg_trigger t
                            WHERE tgrelid = u.oid AND tgenabled <> 'D'
                              AND (SELECT prosrc FROM pg_proc WHERE oid = t.tgfoid) ~* '\mweir"?\."?(usage|record_usage|record_events)\M')
    ), suspects AS MATERIALIZED (
        SELECT source, oid, CASE WHEN has_archive_name OR is_bare THEN 'namesake' ELSE fault END AS fault
          FROM alike
         WHERE NOT (has_archive_name AND (is_bare OR fault = 'namesake'))
    )
    SELECT source::text, fault, weir.some_tables(array_agg(oid)) FROM suspects WHERE weir.has_rows(oid) GROUP BY source, fault;
END
$function$;
