-- Returns the time of the row that has this usage: that of an event, or the start of a counter's period.
CREATE OR REPLACE FUNCTION weir.row_time(mapping jsonb, key text, at timestamp with time zone)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
AS $function$
SELECT CASE WHEN mapping ->> 'kind' <> 'period_counters' THEN at
            ELSE substring(key FROM '@([0-9-]{10}T[0-9:]{8})$')::timestamp AT TIME ZONE (mapping ->> 'zone') END
$function$;
