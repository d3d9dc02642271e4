-- Returns a reading with the given fields, so that callers needn't list all others.
CREATE OR REPLACE FUNCTION weir.new_reading(meter text, kind text, key text, tenant_key text DEFAULT NULL::text, at timestamp with time zone DEFAULT NULL::timestamp with time zone, dimensions jsonb DEFAULT NULL::jsonb, value numeric DEFAULT NULL::numeric)
 RETURNS weir.reading
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    reading weir.reading;
BEGIN
    reading.meter := meter;
    reading.kind := kind;
    reading.key := key;
    reading.tenant_key := tenant_key;
    reading.at := at;
    reading.dimensions := dimensions;
    reading.value := value;
    RETURN reading;
END
$function$;
