-- Lists the tables whose marks a view reads, with their partitions and children. A top table inherits no row triggers
-- from another one of them. columns are those that the view reads of the table or its parent.
CREATE OR REPLACE FUNCTION weir.tables_behind(view text, mark name)
 RETURNS TABLE(id regclass, name text, top boolean, columns name[], secured regclass)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET enable_seqscan TO 'off'
AS $function$
#variable_conflict use_column
BEGIN -- PL/pgSQL keeps the plan, which costs more than running it. OFFSET 0 keeps it from reading whole catalogs.
RETURN QUERY
WITH RECURSIVE reads (id, number, through) AS (
    SELECT to_regclass(format('weir.%I', view))::oid, 0, 0::oid
     UNION
    SELECT d.refobjid, d.refobjsubid, r.id
      FROM reads r
      JOIN LATERAL (SELECT * FROM pg_depend
                     WHERE classid = 'pg_rewrite'::regclass
                       AND objid = (SELECT oid FROM pg_rewrite WHERE ev_class = r.id AND rulename = '_RETURN')
                    OFFSET 0) d ON d.refclassid = 'pg_class'::regclass
), whole (id) AS (
    SELECT r.id
      FROM (SELECT DISTINCT id, through FROM reads) r
     WHERE strpos((SELECT ev_action::text FROM pg_rewrite WHERE ev_class = r.through AND rulename = '_RETURN'),
                  format(':varattno 0 :vartype %s ', (SELECT reltype FROM pg_class WHERE oid = r.id))) > 0
), marked (id, columns) AS (
    SELECT r.id, array_agg(DISTINCT a.attname ORDER BY a.attname)
      FROM reads r
      JOIN LATERAL (SELECT * FROM pg_attribute WHERE attrelid = r.id OFFSET 0) a ON (a.attnum = r.number
           OR r.id IN (TABLE whole) AND a.attnum > 0 AND NOT a.attisdropped AND NOT (a.atttypid = 'xid8'::regtype AND starts_with(a.attname, 'weir_')))
     GROUP BY r.id
    HAVING bool_or(a.attname = mark)
     UNION
    SELECT i.inhrelid, m.columns FROM marked m, LATERAL (SELECT * FROM pg_inherits WHERE inhparent = m.id OFFSET 0) i
)
SELECT c.oid::regclass, c.oid::regclass::text,
       NOT (c.relispartition AND EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid AND inhparent IN (SELECT id FROM marked))), m.columns,
       (SELECT min(t.oid)::regclass
          FROM reads r
          JOIN LATERAL (SELECT * FROM pg_class WHERE oid = r.id OFFSET 0) t ON t.relrowsecurity
          JOIN pg_class v ON v.oid = r.through
          JOIN pg_roles u ON u.rolname = CASE WHEN v.reloptions::text ~* 'security_invoker=(t|on|y|1)' THEN session_user ELSE pg_get_userbyid(v.relowner) END
         WHERE NOT (u.rolsuper OR u.rolbypassrls OR pg_has_role(u.oid, t.relowner, 'USAGE') AND NOT t.relforcerowsecurity)
           AND (SELECT bool_and(polpermissive) AND bool_or(pg_get_expr(polqual, polrelid) = 'true')
                  FROM pg_policy, unnest(polroles) grantee
                 WHERE polrelid = t.oid AND polcmd IN ('r', '*') AND (grantee = 0 OR pg_has_role(u.oid, grantee, 'USAGE'))) IS NOT TRUE)
  FROM marked m
  JOIN LATERAL (SELECT * FROM pg_class WHERE oid = m.id OFFSET 0) c ON c.relkind IN ('r', 'p');
END
$function$;
