-- Names the roles that can read or write rows through a view that its tables would deny them, and returns the SQL
-- with which the view's owner ends that. Both are NULL if there is no such role. With defaults, it looks instead for
-- what default privileges have granted on a view or partition, harmful or not.
--
-- Roles that may read weir's own tables may read the view too. They keep that right if it came from another role.
CREATE OR REPLACE FUNCTION weir.exposure(relation regclass, defaults boolean DEFAULT false, OUT roles text, OUT fix text)
 RETURNS record
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
WITH RECURSIVE reads (id, number) AS (
    SELECT relation::oid, 0
     UNION
    SELECT refobjid, refobjsubid
      FROM reads
      JOIN pg_class v ON v.oid = id
      JOIN pg_rewrite w ON ev_class = id AND relkind IN ('v', 'm')
      JOIN pg_depend ON classid = w.tableoid AND objid = w.oid AND refclassid = v.tableoid
     WHERE concat(reloptions) !~* 'security_invoker=(t|on|y|1)'
       -- The view of weir init ends in a condition that admits only weir's readers.
       AND (pg_get_viewdef(id) !~ E'\n  WHERE has_table_privilege.''weir.customers''[^)]*[)];$'
            OR pg_get_viewdef(id) ~ E'\n(UNION|EXCEPT)' OR pg_relation_is_updatable(id, true) > 0)
), everybody AS (
    SELECT r.*, has_schema_privilege(id, 'weir', 'USAGE')
                AND EXISTS (SELECT FROM unnest('{weir.deliveries,weir.customers,weir.usage}'::regclass[]) own
                             WHERE has_table_privilege(id, own, 'SELECT')) AS reader
      FROM (SELECT oid, quote_ident(rolname), rolbypassrls FROM pg_roles
             UNION ALL
            SELECT 0, 'PUBLIC', false) r (id, name, bypasses), pg_class v
     WHERE v.oid = relation AND NOT pg_has_role(id, relowner, 'USAGE')
), excess AS (
    SELECT g.name, privilege, nullif(grantor, v.relowner)::regrole AS grantor
      FROM pg_class v,
           LATERAL (SELECT relacl UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = v.oid) lists (list),
           aclexplode(list) a (grantor, grantee, privilege)
      JOIN everybody g ON g.id = grantee
      JOIN everybody r ON (grantee = 0 OR pg_has_role(r.id, grantee, 'USAGE')) AND r.name !~ '^pg_'
     WHERE v.oid = relation AND NOT (r.reader AND privilege = 'SELECT')
       AND CASE
           WHEN defaults THEN (grantee, privilege) IN (
               SELECT d.grantee, privilege_type FROM pg_default_acl, aclexplode(defaclacl) d
                WHERE defaclobjtype = 'r' AND defaclnamespace IN (0, v.relnamespace))
           WHEN privilege = 'SELECT'
             OR privilege IN ('INSERT', 'UPDATE', 'DELETE') AND pg_relation_is_updatable(relation, true) > 0
                AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = relation AND tgname = 'weir_read_only')
           THEN has_schema_privilege(r.id, v.relnamespace, 'USAGE') AND EXISTS (
               SELECT FROM reads
                 JOIN pg_class t ON t.oid = reads.id AND t.oid <> relation AND t.relkind IN ('r', 'p', 'f')
                WHERE NOT has_schema_privilege(r.id, t.relnamespace, 'USAGE')
                   OR NOT CASE WHEN number = 0 OR privilege = 'DELETE' THEN has_table_privilege(r.id, t.oid, privilege)
                               ELSE has_column_privilege(r.id, t.oid, number::smallint, privilege) END
                   OR t.relrowsecurity AND NOT r.bypasses AND NOT pg_has_role(r.id, t.relowner, 'USAGE')
                      AND (SELECT bool_and(polpermissive) AND bool_or(pg_get_expr(polqual, polrelid) = 'true')
                             FROM pg_policy, unnest(polroles) subject
                            WHERE polrelid = t.oid AND (polcmd = '*' OR polcmd = 'r' AND privilege = 'SELECT')
                              AND (subject = 0 OR pg_has_role(r.id, subject, 'USAGE'))) IS NOT TRUE)
           END
), readers AS (
    SELECT * FROM everybody WHERE reader AND has_any_column_privilege(id, relation, 'SELECT')
)
SELECT string_agg(name, ', ' ORDER BY name),
       string_agg(format('REVOKE %s ON %s FROM %s CASCADE;', privileges, relation, name), ' ' ORDER BY name) || concat(
           (SELECT ' REVOKE GRANT OPTION FOR ALL ON ' || relation || ' FROM '
                   || string_agg(DISTINCT grantor::text, ', ') || ' CASCADE;' FROM excess),
           (SELECT ' GRANT SELECT ON ' || relation || ' TO ' || string_agg(name, ', ' ORDER BY name) || ';'
              FROM readers r
             WHERE name !~ '^pg_'
               AND NOT EXISTS (SELECT FROM readers g
                                WHERE g.id <> r.id AND (g.id = 0 OR pg_has_role(r.id, g.id, 'USAGE')))))
  FROM (SELECT name, CASE WHEN bool_or(privilege = 'SELECT') THEN 'ALL' ELSE string_agg(DISTINCT privilege, ', ') END
          FROM excess GROUP BY name) revoked (name, privileges)
$function$;
