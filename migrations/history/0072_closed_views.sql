-- weir:after-objects

-- This step has its own copy of each function that it calls, as the function was in version 72.
CREATE FUNCTION weir.exposure_v72(relation regclass, defaults boolean DEFAULT false, OUT roles text, OUT fix text)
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

CREATE FUNCTION weir.close_view_v72(view text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    id regclass;
BEGIN
    FOR id IN SELECT oid FROM pg_class
               WHERE (relname = view::name AND relnamespace = 'weir'::regnamespace
                      OR starts_with(view, 'source_')
                         AND relname = 'weir_customers' AND relnamespace = to_regnamespace('public'))
                 AND relkind = 'v' AND pg_has_role(relowner, 'USAGE') LOOP
        EXECUTE concat((weir.exposure_v72(id, defaults => true)).fix);
        -- Unlike a REVOKE, a trigger outlasts a later GRANT and a restore.
        IF pg_relation_is_updatable(id, false) > 0 THEN
            EXECUTE format('CREATE OR REPLACE TRIGGER weir_read_only INSTEAD OF INSERT OR UPDATE OR DELETE ON %s
                            FOR EACH ROW EXECUTE FUNCTION weir.refuse_write()', id);
        END IF;
    END LOOP;
END
$function$;

DO $$
DECLARE
    c        pg_class;
    admitted text;
BEGIN
    FOR c IN SELECT * FROM pg_class
              WHERE (relnamespace = 'weir'::regnamespace
                     AND (relkind = 'v' AND relname ~ '^(source|subscription)_' OR relkind = 'r' AND relispartition)
                     OR relnamespace = to_regnamespace('public') AND relkind = 'v' AND relname = 'weir_customers')
                AND pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'USAGE')
              ORDER BY relname <> 'weir_customers' LOOP
        EXECUTE concat((weir.exposure_v72(c.oid, defaults => true)).fix);
        EXECUTE concat((weir.exposure_v72(c.oid)).fix);
        IF c.relname <> 'weir_customers' THEN
            PERFORM weir.close_view_v72(c.relname);
        ELSIF concat(c.reloptions) !~* 'security_invoker=(t|on|y|1)' AND pg_get_viewdef(c.oid) !~ 'has_table_privilege' THEN
            -- Other roles that still have a grant may read the view's tables anyway, and must not lose its rows.
            SELECT string_agg(DISTINCT CASE grantee WHEN 0 THEN 'true OR '
                                       ELSE format('pg_has_role(to_regrole(%L), ''USAGE'') OR ', grantee::regrole) END, '')
              INTO admitted
              FROM (SELECT coalesce(relacl, acldefault('r', relowner)) FROM pg_class WHERE oid = c.oid
                     UNION ALL
                    SELECT attacl FROM pg_attribute WHERE attrelid = c.oid) lists (list), aclexplode(list)
             WHERE privilege_type = 'SELECT' AND NOT has_table_privilege(grantee, 'weir.customers', 'SELECT');
            BEGIN
                EXECUTE format('CREATE OR REPLACE VIEW public.weir_customers WITH (security_barrier) AS
                                SELECT * FROM (%s) payers WHERE %s has_table_privilege(''weir.customers'', ''SELECT'')',
                               rtrim(pg_get_viewdef(c.oid), ';'), admitted);
            EXCEPTION WHEN insufficient_privilege THEN
                RAISE WARNING 'public.weir_customers keeps its query, so a later GRANT can expose it: %', SQLERRM;
            END;
        END IF;
    END LOOP;

    -- Earlier migrations took a role with default privileges on tables for a producer or a relay, and granted it more.
    -- The role keeps that if a grant on the schema, or another one of grants.txt, shows that somebody has meant it to.
    EXECUTE (
        WITH defaults AS (
            SELECT grantee, defaclobjtype AS kind, nspacl
              FROM pg_namespace n, pg_default_acl, aclexplode(defaclacl)
             WHERE nspname = 'weir' AND defaclrole = nspowner AND defaclnamespace IN (0, n.oid) AND grantee <> nspowner
        )
        SELECT concat(string_agg(DISTINCT format(
                   'REVOKE INSERT ON weir.outbox FROM %1$s; REVOKE UPDATE ON weir.usage_partitions FROM %1$s;
                    REVOKE ALL ON FUNCTION weir.enqueue, weir.identity, weir.copied, weir.view_problem, weir.view_state FROM %1$s;',
                   CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), ''))
          FROM defaults d
         WHERE kind = 'r'
           AND (grantee IN (SELECT grantee FROM defaults WHERE kind = 'n')
                OR NOT EXISTS (SELECT FROM aclexplode(nspacl) s
                                WHERE has_schema_privilege(d.grantee, 'weir', 'USAGE')
                                   OR pg_has_role(s.grantee, d.grantee, 'USAGE') AND s.grantee <> s.grantor))
           AND NOT has_any_column_privilege(grantee, 'weir.outbox', 'SELECT')
           AND NOT has_any_column_privilege(grantee, 'weir.usage', 'SELECT, INSERT'));

    -- Default privileges on the schema itself. USAGE stays if a role may need it for a grant in the schema.
    EXECUTE (
        SELECT concat(string_agg(format('REVOKE %s ON SCHEMA weir FROM %s CASCADE;', a.privilege_type,
                                        CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END), ''))
          FROM pg_namespace, aclexplode(nspacl) a
         WHERE nspname = 'weir' AND pg_has_role(nspowner, 'USAGE') AND a.grantee <> nspowner
           AND (a.grantee, a.privilege_type) IN (SELECT grantee, privilege_type FROM pg_default_acl, aclexplode(defaclacl)
                                                  WHERE defaclobjtype = 'n' AND defaclrole = nspowner)
           AND (a.privilege_type = 'CREATE' OR NOT EXISTS (
                SELECT FROM pg_roles r
                 WHERE (a.grantee = 0 OR pg_has_role(r.oid, a.grantee, 'USAGE'))
                   AND NOT pg_has_role(r.oid, nspowner, 'USAGE') AND rolname !~ '^pg_'
                   AND (EXISTS (SELECT FROM pg_class t WHERE relnamespace = 'weir'::regnamespace
                                   AND has_any_column_privilege(r.oid, t.oid, 'SELECT, INSERT'))
                        OR EXISTS (SELECT FROM pg_proc p, aclexplode(proacl) e WHERE pronamespace = 'weir'::regnamespace
                                      AND proname !~ '_v72$|^replaced_' -- this transaction drops them
                                      AND pg_has_role(r.oid, e.grantee, 'USAGE'))))));

    -- weir doctor can check the views before weir migrate roles has run.
    EXECUTE (SELECT concat(string_agg(format('GRANT EXECUTE ON FUNCTION weir.exposure TO %s;', grantee::regrole), ''))
               FROM pg_proc, aclexplode(proacl)
              WHERE oid = 'weir.view_problem'::regproc AND grantee NOT IN (0, proowner));
END
$$;

DROP FUNCTION weir.exposure_v72, weir.close_view_v72;
