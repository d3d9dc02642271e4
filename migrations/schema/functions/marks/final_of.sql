-- Returns a view's condition for final rows, or NULL. It is read from the trigger, which follows renamed columns.
CREATE OR REPLACE FUNCTION weir.final_of(view text)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT coalesce((SELECT regexp_replace(substring(pg_get_triggerdef(id) FROM 'CASE\s+WHEN \((.*) IS TRUE\) THEN ''1''::xid8'), '(''[^'']*''|"[^"]*")|\mnew\.', '\1', 'g')
                   FROM weir.guards(v.view) WHERE job = 'begun' AND NOT cloned LIMIT 1), v.final)
  FROM weir.views v
 WHERE v.view = final_of.view AND v.final IS NOT NULL
$function$;
