{{/*
Gives the objects that aren't in the variable known their owner and privileges, in this order:

 1. PUBLIC loses new functions. Anybody could otherwise use them as triggers of their own tables, and some functions run
    with the owner's rights.
 2. Other roles lose what ALTER DEFAULT PRIVILEGES gave them. That is meant for the application's own tables, and on
    weir's it would let producers change what is billed. In a new installation, such roles lose everything.
 3. If an administrator migrates, new objects go to the owner of the old ones, whose functions must use them.
 4. A role that could dump all of the schema can dump the new tables. A member of such a role needs no grant of its own,
    which would outlast its membership.
*/ -}}
FOR fix IN
    WITH added AS (
        SELECT CASE relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END AS kind, CASE relkind WHEN 'S' THEN 'S' ELSE 'r' END AS type,
               oid::regclass::text AS name, relowner AS owner, relkind <> 'v' AND NOT relispartition AS dumped
          FROM pg_class WHERE relnamespace = 'weir'::regnamespace AND relkind IN ('r', 'p', 'v', 'S') AND oid <> ALL (known)
         UNION ALL
        SELECT 'ROUTINE', 'f', oid::regprocedure::text, proowner, false
          FROM pg_proc WHERE pronamespace = 'weir'::regnamespace AND oid <> ALL (known)
         UNION ALL
        SELECT 'SCHEMA', 'n', 'weir', nspowner, false FROM pg_namespace WHERE nspname = 'weir' AND oid <> ALL (known)
    ), earlier AS (
        SELECT oid, relname, relowner, relacl
          FROM pg_class
         WHERE relnamespace = 'weir'::regnamespace AND relkind IN ('r', 'p', 'S') AND NOT relispartition AND oid = ANY (known)
    ), dumpers AS (
        SELECT role
          FROM (SELECT DISTINCT grantee FROM earlier, aclexplode(relacl) WHERE grantee NOT IN (0, relowner)) g (role)
         WHERE installed > 0
           AND has_schema_privilege(role, 'weir', 'USAGE')
           AND NOT pg_has_role(role, 'pg_read_all_data', 'USAGE')
           AND NOT EXISTS (SELECT FROM earlier WHERE NOT has_table_privilege(role, oid, 'SELECT'))
    ), fixes (place, sql) AS (
        SELECT 1, format('REVOKE ALL ON ROUTINE %s FROM PUBLIC', name) FROM added WHERE kind = 'ROUTINE'
         UNION ALL
        SELECT 2, format('REVOKE %s ON %s %s FROM %s',
                         CASE WHEN installed = 0 THEN 'ALL' ELSE string_agg(DISTINCT a.privilege_type, ', ') END, kind, name,
                         CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END)
          FROM added
          JOIN pg_default_acl d ON d.defaclrole = owner AND d.defaclnamespace IN (0, 'weir'::regnamespace), aclexplode(d.defaclacl) a
         WHERE a.grantee <> owner AND (installed = 0 OR d.defaclobjtype = type::"char")
         GROUP BY kind, name, a.grantee
         UNION ALL -- a sequence that belongs to a column must follow its table
        SELECT CASE kind WHEN 'SEQUENCE' THEN 3.5 ELSE 3 END, format('ALTER %s %s OWNER TO %s', kind, name, relowner::regrole)
          FROM added JOIN earlier ON relname = 'outbox' AND relowner <> owner
         UNION ALL
        SELECT 4, format('GRANT SELECT ON %s TO %s', name, role::regrole)
          FROM added, dumpers r
         WHERE dumped
           AND NOT EXISTS (SELECT FROM dumpers above WHERE above.role <> r.role AND pg_has_role(r.role, above.role, 'USAGE'))
    )
    SELECT sql FROM fixes ORDER BY place
LOOP
    EXECUTE fix;
END LOOP;
{{template "known"}}
