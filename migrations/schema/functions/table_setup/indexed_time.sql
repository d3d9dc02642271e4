-- Returns the quoted column that has the time of a followed table's events, if an index begins with it.
CREATE OR REPLACE FUNCTION weir.indexed_time(m weir.followed_meters)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT quote_ident(attname)
  FROM pg_index
  JOIN pg_attribute ON (attrelid, attnum) = (indrelid, indkey[0])
 WHERE indrelid = to_regclass(m.mapping ->> 'table') AND indisvalid AND indpred IS NULL
   AND indoption[0] IN (0, 3) -- NULLs are where ORDER BY puts them
   AND pg_index_column_has_property(indexrelid, 1, 'orderable')
   AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
   AND trim(m.mapping ->> 'at') IN (quote_ident(attname), '"' || attname || '"')
   AND m.mapping ->> 'kind' <> 'span'
 LIMIT 1
$function$;
