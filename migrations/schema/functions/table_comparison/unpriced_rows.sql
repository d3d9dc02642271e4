-- Returns the rows of a meter whose looked-up value was NULL when a trigger last saw them.
CREATE OR REPLACE FUNCTION weir.unpriced_rows(meter_name text)
 RETURNS TABLE(key text, at timestamp with time zone)
 LANGUAGE sql
 STABLE
AS $function$
SELECT key, row_at
  FROM weir.row_notes
 WHERE meter = meter_name AND note IN ('unpriced', 'priced', 'moving', 'decided')
 GROUP BY key, row_at
HAVING max(noted_at) FILTER (WHERE note = 'unpriced') > coalesce(max(noted_at) FILTER (WHERE note <> 'unpriced'), '-infinity')
$function$;
