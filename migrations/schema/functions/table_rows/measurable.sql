-- Reports whether weir.usage would take a reading that had a value. If lenient, it may also lack its tenant or time.
-- It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.measurable(r weir.reading, lenient boolean)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT (coalesce(octet_length(r.tenant_key) BETWEEN 1 AND 255, lenient) AND coalesce(abs(r.value) < 1e29, true) AND octet_length(r.key) <= 255
        AND coalesce(r.at >= '2000-01-01Z' AND r.at < '2200-01-01Z', lenient)
        AND (r.dimensions = '{}' OR jsonb_typeof(r.dimensions) = 'object' AND octet_length(r.dimensions::text) <= 800)) IS TRUE
$function$;
