-- Reads what the catalog knows of the outbox table $1, and of the column $2 by which it is ordered. It needs no privilege
-- on the table or its schema. $3 lists the tables of all entries. $4 says that moved rows are deleted.
-- There is no row if the table doesn't exist.
WITH named AS (
    SELECT c.oid, c.relname, c.relpersistence, c.relowner, c.relacl, c.relnamespace, n.nspname
      FROM pg_class c
      JOIN pg_namespace n ON n.oid = c.relnamespace
     WHERE c.relname = (parse_ident($1))[2]::name AND c.relkind IN ('r', 'p')
), listed AS (
    SELECT named.* FROM named JOIN (SELECT DISTINCT parse_ident(unnest($3::text[]))) l (name) ON l.name = ARRAY[nspname, relname]::text[]
), mover AS (
    SELECT r.oid, r.rolname
      FROM pg_proc p
      JOIN pg_roles r ON r.oid = p.proowner
     WHERE p.pronamespace = to_regnamespace('weir') AND p.proname = 'move_searched'
)
SELECT coalesce(format_type(a.atttypid, a.atttypmod), '') AS order_type,
       coalesce(pg_get_expr(d.adbin, d.adrelid), '') AS order_default,
       sequence.cached AS cached_sequence,
       sequence.rises AS serial,
       coalesce(sequence.id::regclass::text, '') AS order_sequence,
       sequence.step,
       coalesce(has_schema_privilege(t.relnamespace, 'USAGE') AND has_table_privilege(t.oid, 'SELECT')
                AND (SELECT has_schema_privilege(relnamespace, 'USAGE') FROM pg_class WHERE oid = sequence.id)
                AND has_sequence_privilege(sequence.id, 'SELECT')
                AND NOT EXISTS (SELECT FROM pg_locks WHERE relation = t.oid AND mode = 'AccessExclusiveLock'), false) AS readable,
       EXISTS (SELECT FROM weir.outbox_tables o
                WHERE o.relation = format('%I.%I', t.nspname, t.relname) AND o.key = quote_ident(a.attname)
                  AND (o.moved_keys ->> 'undrawn_at')::timestamptz > now() - interval '7 days') AS moved_undrawn,
       coalesce((SELECT min(q.seqrelid::regclass::text)
                   FROM pg_constraint k
                   JOIN pg_attribute c ON c.attrelid = k.conrelid AND ARRAY[c.attnum] = k.conkey
                   JOIN pg_depend p ON (p.classid, p.refobjid, p.refobjsubid) = ('pg_class'::regclass, c.attrelid, c.attnum)
                   JOIN pg_sequence q ON q.seqrelid = p.objid, mover
                  WHERE k.conrelid = t.oid AND k.contype = 'p'
                    AND NOT has_sequence_privilege(mover.oid, q.seqrelid, 'SELECT')), '') AS unwatched_sequence,
       ARRAY(SELECT c.attname::text FROM pg_attribute c LEFT JOIN pg_attrdef f ON (f.adrelid, f.adnum) = (c.attrelid, c.attnum)
              WHERE c.attrelid = t.oid AND NOT c.attisdropped AND (c.attidentity <> '' OR pg_get_expr(f.adbin, f.adrelid) ~ '^nextval')
              ORDER BY c.attnum) AS sequence_columns,
       EXISTS (SELECT FROM pg_index WHERE indrelid = t.oid AND indisvalid AND indkey[0] = a.attnum AND indpred IS NULL) AS whole_index,
       EXISTS (SELECT FROM pg_index WHERE indrelid = t.oid AND indisvalid AND indkey[0] = a.attnum AND indpred IS NOT NULL) AS partial_index,
       ARRAY(SELECT attname::text FROM pg_attribute
              WHERE attrelid = t.oid AND attnum > 0 AND atttypid = 'timestamp'::regtype) AS zoneless_columns,
       (SELECT reset_val FROM pg_settings WHERE name = 'TimeZone') AS server_zone,
       ARRAY(SELECT conrelid::regclass::text FROM pg_constraint
              WHERE confrelid = t.oid AND confdeltype = 'c' AND conparentid = 0 ORDER BY 1) AS cascades,
       ARRAY(SELECT substr(attname, 6) FROM pg_attribute
              WHERE attrelid = t.oid AND NOT attisdropped AND atttypid = 'xid8'::regtype
                AND to_regclass('weir.' || quote_ident('subscription_' || substr(attname, 6))) IS NOT NULL) AS marks,
       ARRAY(SELECT format('%I.%I', nspname, relname) FROM named
              WHERE oid NOT IN (SELECT oid FROM listed) AND (SELECT count(*) FROM listed) > 1
              ORDER BY 1 LIMIT 5) AS unlisted,
       t.relpersistence <> 'p' AS unlogged,
       EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
                WHERE r.prrelid = t.oid AND p.pubname IN ('weir', 'weir_inserts')) AS published,
       coalesce((SELECT rolname::text FROM mover), '') AS mover,
       ARRAY(SELECT DISTINCT p.oid::regprocedure::text FROM pg_proc p, mover
              WHERE p.oid = ANY (fired.functions)
                AND (SELECT rolsuper FROM pg_roles WHERE oid = CASE WHEN p.prosecdef THEN p.proowner ELSE mover.oid END)) AS superuser_functions,
       ARRAY(SELECT DISTINCT p.oid::regprocedure::text FROM pg_proc p, unnest(p.proconfig) setting
              WHERE p.oid = ANY (fired.functions)
                AND setting ~ '^search_path=' AND setting !~ '(pg_temp"?|="")$') AS open_path_functions,
       ARRAY(SELECT DISTINCT coalesce(nullif(g.grantee, 0)::regrole::text, 'PUBLIC') FROM aclexplode(t.relacl) g, mover
              WHERE g.privilege_type = 'TRIGGER' AND g.grantee NOT IN (t.relowner, mover.oid)) AS trigger_roles
  FROM named t
  LEFT JOIN pg_attribute a ON a.attrelid = t.oid AND a.attname = $2::text::name AND a.attnum > 0
  LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
 CROSS JOIN LATERAL (
       SELECT coalesce(min(q.seqrelid::regclass::text) FILTER (WHERE q.seqcache > 1), '') AS cached,
              coalesce(bool_and(q.seqincrement > 0 AND NOT q.seqcycle), false) AS rises,
              min(q.seqrelid) AS id,
              coalesce(max(q.seqincrement), 1) AS step
         FROM (SELECT objid FROM pg_depend -- an identity column's
                WHERE (refclassid, refobjid, refobjsubid, deptype) = ('pg_class'::regclass, t.oid, a.attnum, 'i')
                UNION
               SELECT refobjid FROM pg_depend
                WHERE (classid, objid) = ('pg_attrdef'::regclass, d.oid) AND pg_get_expr(d.adbin, d.adrelid) ~ '^nextval'
                  AND a.atttypid = ANY ('{int2,int4,int8,numeric}'::regtype[])) s
         JOIN pg_sequence q ON q.seqrelid = s.objid) sequence
 CROSS JOIN LATERAL (
       SELECT array_agg(p.oid) AS functions
         FROM pg_trigger g
         JOIN pg_proc p ON p.oid = g.tgfoid AND p.pronamespace::regnamespace::text NOT IN ('pg_catalog', 'weir')
        WHERE t.oid IN (g.tgrelid, pg_partition_root(g.tgrelid)) AND g.tgenabled <> 'D'
          AND g.tgtype & CASE WHEN $4 THEN 8 ELSE 16 END <> 0) fired -- on DELETE, or on UPDATE
 WHERE t.nspname = (parse_ident($1))[1]::name
