-- Returns the tables in which the application has lately recorded usage of a meter that an entry of usage.tables is about
-- to feed too. event is the meter's name in outbox rows, or NULL if weir doesn't send the meter. Usage from before since
-- is no repeat, but a since that is still to come doesn't show whether the application will stop.
--
-- Only the latest rows are read, so that the time doesn't grow with the history.
CREATE OR REPLACE FUNCTION weir.other_feeds(meter_name text, event text, since timestamp with time zone, entry text)
 RETURNS SETOF text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    sources constant text[] := entry || ARRAY(SELECT source::text FROM weir.followed_meters);
    used_from constant timestamptz := CASE WHEN since <= now() THEN since ELSE '-infinity' END;
BEGIN
    IF EXISTS (SELECT FROM weir.followed_meters WHERE (source, meter) = (entry, meter_name)) THEN
        RETURN;
    END IF;
    IF EXISTS (SELECT FROM (SELECT meter, key, value, at, inserted_at FROM weir.usage ORDER BY xact DESC LIMIT 200000) latest
                WHERE meter = meter_name AND value > 0 AND at >= used_from AND inserted_at > now() - interval '1 day'
                  AND split_part(coalesce(key, ''), ':', 1) <> ALL (sources)) THEN
        RETURN NEXT 'weir.usage';
    END IF;
    IF event IS NOT NULL
       AND EXISTS (SELECT FROM (SELECT subject_kind, payload, inserted_at FROM weir.outbox ORDER BY id DESC LIMIT 200000) latest
                    WHERE payload ->> 'meter' = event AND payload ? 'customer'
                      AND subject_kind NOT IN ('window', 'window_copy', 'carry', 'threshold', 'adjustment')
                      AND inserted_at >= greatest(used_from, now() - interval '1 day')) THEN
        RETURN NEXT 'weir.outbox';
    END IF;
END
$function$;
