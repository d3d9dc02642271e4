-- Reads what the catalog knows of the outbox table $1, and of the column $2 by which it is ordered. It needs no privilege
-- on the table or its schema. $3 lists the tables of all entries. There is no row if the table doesn't exist.
WITH named AS (
    SELECT c.oid, c.relname, c.relpersistence, n.nspname
      FROM pg_class c
      JOIN pg_namespace n ON n.oid = c.relnamespace
     WHERE c.relname = (parse_ident($1))[2]::name AND c.relkind IN ('r', 'p')
), listed AS (
    SELECT named.* FROM named JOIN (SELECT DISTINCT parse_ident(unnest($3::text[]))) l (name) ON l.name = ARRAY[nspname, relname]::text[]
)
SELECT coalesce(format_type(a.atttypid, a.atttypmod), '') AS order_type,
       coalesce(pg_get_expr(d.adbin, d.adrelid), '') AS order_default,
       (SELECT coalesce(min(q.seqrelid::regclass::text), '')
          FROM pg_depend s
          JOIN pg_sequence q ON q.seqrelid = s.objid AND s.classid = 'pg_class'::regclass AND q.seqcache > 1
         WHERE s.refclassid = 'pg_class'::regclass AND (s.refobjid, s.refobjsubid) = (t.oid, a.attnum)) AS cached_sequence,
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
                WHERE r.prrelid = t.oid AND p.pubname IN ('weir', 'weir_inserts')) AS published
  FROM named t
  LEFT JOIN pg_attribute a ON a.attrelid = t.oid AND a.attname = $2::text::name AND a.attnum > 0
  LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
 WHERE t.nspname = (parse_ident($1))[1]::name
