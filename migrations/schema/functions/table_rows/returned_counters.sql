-- Returns inserted counters that seem to be restored, as an object's keys. Each has at least half of what its key
-- was billed. One that may be reset can also have counted from 0 again, so it takes five, and most of the statement's.
CREATE OR REPLACE FUNCTION weir.returned_counters(news weir.reading[])
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN (SELECT jsonb_object_agg(key, true) FILTER (WHERE is_known)
              FROM (SELECT key, kind, weir.billed_before(meter, key, 'infinity') / 2 BETWEEN 1e-20 AND value AS is_known
                      FROM unnest(news) WHERE value > 0 OFFSET 0) counters
            HAVING min(kind) = 'lifetime_counters'
                OR count(DISTINCT key) FILTER (WHERE is_known) >= greatest(5, count(DISTINCT key) / 2 + 1));
END
$function$;
