-- Returns the time of a counter's change: when it happened, or the last second of its row's period if that has ended.
CREATE OR REPLACE FUNCTION weir.counter_time(counter weir.reading, moment timestamp with time zone)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
AS $function$
SELECT CASE WHEN moment >= counter.period_end THEN counter.period_end - interval '1 second' ELSE moment END
$function$;
