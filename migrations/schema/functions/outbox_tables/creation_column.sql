-- Returns the column that says when a row of an outbox table was created, or NULL. That is one with such a name, or else
-- the entry's time_column, if every row seems to get it at its insert, and to keep it when it is set back to pending.
CREATE OR REPLACE FUNCTION weir.creation_column(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT attname::text
  FROM pg_attribute, LATERAL (SELECT attname ~* '^(creat|insert)') n (named_so)
 WHERE attrelid = to_regclass(entry.relation) AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
   AND NOT weir.mentions(coalesce(entry.settings ->> 'set', ''), attname)
   AND (named_so
        OR attname = entry.time_column
           AND (attnotnull OR atthasdef OR attname ~* 'creat|added|occur' OR weir.mentions(entry.settings ->> 'order_by', attname))
           AND attname !~* 'updat|modif' AND NOT weir.mentions(entry.settings ->> 'pending', attname))
 ORDER BY named_so DESC, attnum
 LIMIT 1
$function$;
