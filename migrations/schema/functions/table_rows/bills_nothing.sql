-- Reports whether a reading has no usage, or only usage from before billing began. A level or a peak of 0 is usage. So is
-- a row of the year 1970, whose time is wrong rather than early. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.bills_nothing(r weir.reading)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT (r.value IS NULL
        OR r.value = 0 AND r.kind NOT IN ('max', 'unique', 'last', 'time_weighted')
        OR r.at >= '2000-01-01Z' AND coalesce(r.until, r.at) < r.began) IS TRUE
$function$;
