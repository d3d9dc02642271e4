-- Ends a pass of the comparison, and frees its scratch space. why says what has kept it from a result, or is NULL.
CREATE OR REPLACE FUNCTION weir.end_comparison(pass_id uuid, why text)
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
UPDATE weir.comparisons
   SET pass = NULL,
       busy_until = NULL,
       took = clock_timestamp() - began_at,
       failure = why,
       failed_since = CASE WHEN why IS NOT NULL THEN coalesce(failed_since, began_at) END
 WHERE pass = pass_id;
DELETE FROM weir.compared_rows WHERE pass = pass_id;
DELETE FROM weir.row_differences WHERE pass = pass_id;
$function$;
