-- Lists the columns of a table's primary key, in their order.
CREATE OR REPLACE FUNCTION weir.primary_key_columns(relation regclass)
 RETURNS TABLE(number bigint, name text, type text)
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT k.n, a.attname::text, format_type(a.atttypid, -1)
  FROM pg_constraint c, unnest(c.conkey) WITH ORDINALITY k (attnum, n), pg_attribute a
 WHERE c.conrelid = relation AND c.contype = 'p' AND a.attrelid = relation AND a.attnum = k.attnum
 ORDER BY k.n
$function$;
