-- Reports whether an SQLSTATE may be caused by one row's values: bad data, a subquery with several rows, or an exception
-- that the application's function raises. A missing column, a lock or a timeout would fail for any row.
CREATE OR REPLACE FUNCTION weir.is_error_of_a_row(state text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT left(state, 1) IN ('2', 'P')
$function$;
