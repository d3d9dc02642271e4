-- Returns a reading with the given fields, so that callers needn't list all others.
CREATE OR REPLACE FUNCTION weir.new_reading(meter text, kind text, key text, tenant_key text DEFAULT NULL::text, at timestamp with time zone DEFAULT NULL::timestamp with time zone, dimensions jsonb DEFAULT NULL::jsonb, value numeric DEFAULT NULL::numeric)
 RETURNS weir.reading
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT ROW(meter, kind, NULL, tenant_key, value, at, NULL, dimensions, key, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)::weir.reading
$function$;
