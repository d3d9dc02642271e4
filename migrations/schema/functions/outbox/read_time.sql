-- Parses a time field of a payload. It returns the time as Unix seconds, or else what is wrong with the field.
CREATE OR REPLACE FUNCTION weir.read_time(payload jsonb, field text, OUT second numeric, OUT problem text)
 RETURNS record
 LANGUAGE plpgsql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    value jsonb := payload -> field;
    given text  := payload ->> field;
    part  text[];
BEGIN
    IF given IS NULL THEN
        problem := weir.missing_field_message(payload, field, 'missing');
        RETURN;
    ELSIF jsonb_typeof(value) = 'number' AND given ~ '^-?[0-9]+$' AND length(given) < 20 AND given::numeric BETWEEN -9223372036854775808 AND 9223372036854775807 THEN
        second := given;
        IF second NOT BETWEEN 0 AND 253402300799 THEN
            problem := format('%s_invalid: %s %s is outside the years 1970 to 9999: write whole seconds, not milliseconds', field, field, given);
        END IF;
        RETURN;
    ELSIF jsonb_typeof(value) = 'string' THEN
        part := regexp_match(given, '^([0-9]{4})-([0-9]{2})-([0-9]{2})T([01][0-9]|2[0-3]):([0-5][0-9]):([0-5][0-9])(?:\.[0-9]+)?(?:Z|([-+])([01][0-9]|2[0-3]):([0-5][0-9]))$');
        IF part[1]::int > 0 AND part[2]::int BETWEEN 1 AND 12 AND part[3]::int > 0
           AND part[3]::int <= extract(day FROM make_date(part[1]::int, part[2]::int, 1) + interval '1 month - 1 day') THEN
            second := extract(epoch FROM make_timestamp(part[1]::int, part[2]::int, part[3]::int, part[4]::int, part[5]::int, part[6]::int))
                      - coalesce((part[7] || '1')::int * (part[8]::int * 3600 + part[9]::int * 60), 0);
            IF second >= 0 THEN
                RETURN;
            END IF;
        END IF;
        IF given ~ '^[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}(?::[0-9]{2}(?:\.[0-9]+)?)?$' THEN
            problem := format('%s_invalid: %s names no time zone: %s: end it in Z, or in an offset such as +01:00', field, field, weir.excerpt(value));
            RETURN;
        END IF;
    END IF;
    problem := format('%s_invalid: %s is neither RFC 3339, as in 2026-03-01T12:00:00Z, nor whole Unix seconds: %s', field, field, weir.excerpt(value));
END
$function$;
