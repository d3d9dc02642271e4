-- Returns a payload of usage in which each time that names no zone has the session's, which a move sets to its entry's
-- time_zone. A date becomes its midnight, and Postgres's own text, as in 2027-01-09 04:51:14+00, becomes RFC 3339. Any other
-- text stays as it is, so that the relay says what is wrong with it.
CREATE OR REPLACE FUNCTION weir.with_time_zone(payload jsonb)
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    field      text;
    local_time text;
    zone       text;
BEGIN
    FOREACH field IN ARRAY '{timestamp,period_start,received_at}'::text[] LOOP
        local_time := payload ->> field;
        zone := CASE WHEN strpos(local_time, ' ') = 11 THEN substring(local_time FROM '[-+](?:0[0-9]|1[0-5])(?::[0-5][0-9])?$') END;
        local_time := left(local_time, length(local_time) - coalesce(length(zone), 0));
        CONTINUE WHEN local_time IS NULL OR local_time COLLATE "C" !~ '^[0-9]{4}-[0-9-]{5}(?:[T ][0-9]{2}:[0-9]{2}[0-9:.]*)?$';
        local_time := replace(local_time, ' ', 'T') || CASE length(local_time) WHEN 10 THEN 'T00:00:00' WHEN 16 THEN ':00' ELSE '' END;
        -- The cast would raise for a time that the calendar lacks, such as 30 February.
        IF weir.used_at(jsonb_build_object('timestamp', local_time || 'Z')) IS NOT NULL THEN
            payload := payload || jsonb_build_object(field, concat(local_time, zone)::timestamptz);
        END IF;
    END LOOP;
    RETURN payload;
END
$function$;
