-- Lists the other sources that read the marks of a source's tables. A new mark counts a row for all of them.
CREATE OR REPLACE FUNCTION weir.sharers(view text)
 RETURNS SETOF text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
SELECT substr(v.view, 8)
  FROM weir.views v
 WHERE starts_with(sharers.view, 'source_') AND starts_with(v.view, 'source_') AND v.view <> sharers.view
   AND v.tables || ARRAY(SELECT id FROM weir.tables_behind(v.view, v.mark)) && ARRAY(SELECT id FROM weir.tables_behind(sharers.view, v.mark))
$function$;
