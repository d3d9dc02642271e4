-- Reports whether weir.usage takes a reading. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.recordable(r weir.reading)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT (octet_length(r.tenant_key) BETWEEN 1 AND 255 AND abs(r.value) < 1e29 AND octet_length(r.key) <= 255
        AND r.at >= '2000-01-01Z' AND r.at < '2200-01-01Z'
        AND jsonb_typeof(r.dimensions) = 'object' AND octet_length(r.dimensions::text) <= 800) IS TRUE
$function$;
