-- Lists the roles that can run pg_dump without the schema weir, but not with it. The columns are the fields of dumper.
WITH dumped AS MATERIALIZED ( -- pg_dump locks or reads each of these
    SELECT c.oid, relkind, relowner, relnamespace, relrowsecurity, relforcerowsecurity, nspname = 'weir' AS of_weir
      FROM pg_class c
      JOIN pg_namespace n ON n.oid = relnamespace
     WHERE relkind IN ('r', 'p', 'S')
       AND nspname !~ '^pg_|^information_schema$'
       AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND deptype = 'e')
), coming AS ( -- what roles get on the tables that are yet to be made
    SELECT grantee, privilege_type
      FROM pg_default_acl, aclexplode(defaclacl)
     WHERE defaclobjtype = 'r' AND grantee NOT IN (0, defaclrole)
), roles AS (
    SELECT r.oid, rolname, rolinherit, reach.*
      FROM pg_roles r, LATERAL (
           SELECT coalesce(bool_and(reads) FILTER (WHERE NOT of_weir), true) AS reads_yours,
                  bool_and(reads) FILTER (WHERE of_weir) AS reads_weir,
                  bool_or(relkind <> 'S' AND NOT has_table_privilege('public', d.oid, 'SELECT')) FILTER (WHERE NOT of_weir) AS granted,
                  bool_or(has_table_privilege(r.oid, d.oid, 'INSERT, UPDATE, DELETE')) FILTER (WHERE NOT of_weir AND relkind <> 'S') AS writes
             FROM dumped d, LATERAL (
                  SELECT has_schema_privilege(r.oid, relnamespace, 'USAGE')
                         AND has_table_privilege(r.oid, d.oid, 'SELECT')
                         AND (NOT relrowsecurity OR rolbypassrls OR NOT relforcerowsecurity AND pg_has_role(r.oid, relowner, 'USAGE'))
                  ) p (reads)) reach
     WHERE rolcanlogin
       AND has_database_privilege(r.oid, current_database(), 'CONNECT')
       AND NOT pg_has_role(r.oid, current_user, 'USAGE') -- as each superuser has
       AND NOT pg_has_role(r.oid, 'pg_read_all_data', 'USAGE')
       AND pg_has_role(r.oid, to_regrole('weir_reader'), 'USAGE') IS NOT TRUE
)
SELECT quote_ident(rolname),
       rolinherit,
       coalesce(writes, EXISTS (SELECT FROM coming WHERE privilege_type = 'INSERT' AND pg_has_role(r.oid, grantee, 'USAGE'))),
       to_regrole('weir_reader') IS NOT NULL
  FROM roles r
 WHERE reads_yours
   AND reads_weir IS NOT TRUE
   -- Anybody can dump an empty database, or one whose tables are public.
   AND (granted OR EXISTS (SELECT FROM coming WHERE privilege_type = 'SELECT' AND pg_has_role(r.oid, grantee, 'USAGE')))
 ORDER BY rolname
