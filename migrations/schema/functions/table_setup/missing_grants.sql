-- Returns the statements that a role still needs to run the triggers of a followed table: for its lookups, and to write
-- usage. It reads only the catalog, so it doesn't see what a function of the application's reads.
CREATE OR REPLACE FUNCTION weir.missing_grants(entry text, role regrole)
 RETURNS SETOF text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
WITH named AS (
    SELECT DISTINCT o.* FROM weir.followed_meters m, weir.mapping_pieces(weir.mapping_sql(m)), weir.named_objects(sql) o WHERE source = entry
), looked_up AS (
    SELECT c.* FROM named JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name) WHERE relkind IN ('r', 'p', 'v', 'm', 'f')
), called AS (
    SELECT p.* FROM named JOIN pg_proc p ON (pronamespace, proname) = (namespace, object_name)
), schemas (id) AS (
    SELECT relnamespace FROM looked_up
     UNION
    SELECT pronamespace FROM called
     UNION
    SELECT namespace FROM weir.followed_meters, weir.named_objects(mapping ->> 'table') WHERE source = entry
     UNION
    SELECT 'weir'::regnamespace
), written (name, privileges) AS (
    VALUES ('usage', '{INSERT}'::text[]), ('row_shares', '{INSERT}'), ('row_notes', '{INSERT}'), ('deleted_rows', '{INSERT}'),
           ('spans', '{SELECT,INSERT,UPDATE,DELETE}'), ('waiting_usage', '{SELECT,INSERT,UPDATE,DELETE}'),
           ('followed_meters', '{SELECT}'), ('edges', '{SELECT}'), ('announced_change', '{SELECT}'), ('billed_rows', '{SELECT}')
)
SELECT format('GRANT USAGE ON SCHEMA %s TO %s;', id::regnamespace, role)
  FROM schemas WHERE NOT has_schema_privilege(role, id, 'USAGE')
 UNION ALL
SELECT format('GRANT SELECT ON %s TO %s;', oid::regclass, role)
  FROM looked_up WHERE NOT has_any_column_privilege(role, oid, 'SELECT')
 UNION ALL
SELECT DISTINCT format('ALTER ROLE %s BYPASSRLS;', role)
  FROM looked_up, pg_roles r
 WHERE r.oid = role AND relrowsecurity AND NOT rolsuper AND NOT rolbypassrls
   AND (relforcerowsecurity OR NOT pg_has_role(role, relowner, 'USAGE'))
 UNION ALL
SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s;', string_agg(oid::regprocedure::text, ', '), role)
  FROM called GROUP BY pronamespace, proname HAVING NOT bool_or(has_function_privilege(role, oid, 'EXECUTE'))
 UNION ALL
SELECT format('GRANT %s ON weir.%s TO %s;', string_agg(privilege, ', '), name, role)
  FROM written, unnest(privileges) privilege WHERE NOT has_table_privilege(role, 'weir.' || name, privilege) GROUP BY name
 UNION ALL
SELECT DISTINCT format('GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA weir TO %s;', role)
  FROM pg_proc
 WHERE pronamespace = 'weir'::regnamespace AND proname IN ('record_statement', 'record_rows', 'recordable', 'period', 'billed_before')
   AND NOT has_function_privilege(role, oid, 'EXECUTE')
$function$;
