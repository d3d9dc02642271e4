-- Returns what is wrong with a payload's value, or NULL.
CREATE OR REPLACE FUNCTION weir.value_problem(payload jsonb)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    literal  text := payload ->> 'value';
    number   numeric;
    too_long text := 'invalid_value: value has more than 15 digits or 12 decimals: ' || weir.excerpt(payload -> 'value') || ': round it';
BEGIN
    IF literal IS NULL THEN
        RETURN weir.missing_field_message(payload, 'value', 'missing');
    ELSIF jsonb_typeof(payload -> 'value') NOT IN ('number', 'string')
          OR literal !~ '^-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?$' THEN
        RETURN 'invalid_value: value is not a number: ' || weir.excerpt(payload -> 'value');
    ELSIF length(literal) > 64 THEN
        RETURN too_long;
    ELSIF literal ~ '^[-0.]+(?:[eE]|$)' THEN
        RETURN NULL; -- zero, whatever its exponent
    ELSIF literal ~ '[eE][-+]?0*[1-9][0-9][0-9]' THEN
        RETURN too_long; -- an exponent of 100 or more, which might overflow the cast below
    END IF;
    number := trim_scale(abs(literal::numeric));
    RETURN CASE WHEN scale(number) > 12 OR length(ltrim(replace(number::text, '.', ''), '0')) > 15 THEN too_long END;
END
$function$;
