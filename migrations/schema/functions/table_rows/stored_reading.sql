-- Returns the reading that weir.waiting_usage or weir.spans keeps as JSON. Release 0.5.0 stored the lookup as the reason.
CREATE OR REPLACE FUNCTION weir.stored_reading(stored jsonb)
 RETURNS weir.reading
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    reading weir.reading := jsonb_populate_record(NULL::weir.reading, stored);
BEGIN
    IF starts_with(reading.reason, '{') THEN
        reading.lookup := reading.reason::jsonb;
        reading.reason := NULL;
    END IF;
    RETURN reading;
END
$function$;
