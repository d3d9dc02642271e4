-- Whether weir bills a tenant's usage of a meter at a moment. Another reporter reports the usage for which this is false.
CREATE OR REPLACE FUNCTION weir.bills(tenant text, meter_name text, moment timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    c weir.cutovers := weir.cutover(tenant, meter_name, moment);
BEGIN
    RETURN c.route IS NOT NULL OR c.at IS NULL AND EXISTS (SELECT FROM weir.meters WHERE meter = meter_name);
END
$function$;
