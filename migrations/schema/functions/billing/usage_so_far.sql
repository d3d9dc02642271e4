-- A tenant's usage of a meter in the billing period of a moment: that of all rows in this database which the caller's
-- snapshot shows, counted or not.
CREATE OR REPLACE FUNCTION weir.usage_so_far(tenant_key text, meter text, at timestamp with time zone DEFAULT now(), OUT total numeric, OUT begins timestamp with time zone, OUT ends timestamp with time zone)
 RETURNS record
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
BEGIN
    IF (tenant_key <> '' AND isfinite(at)) IS NOT TRUE THEN
        RAISE EXCEPTION 'weir.usage_so_far: it needs a tenant_key and a time' USING ERRCODE = 'invalid_parameter_value';
    END IF;
    SELECT p.begins, p.ends INTO begins, ends FROM weir.period(usage_so_far.tenant_key, usage_so_far.meter, usage_so_far.at) p;
    total := (weir.period_total(tenant_key, meter, begins, ends, true)).total;
    IF total IS NULL THEN
        RAISE EXCEPTION 'weir.usage_so_far: there is no meter %', to_json(left(meter, 100))
            USING ERRCODE = 'invalid_parameter_value', HINT = 'Add it to usage.meters, and restart the relays.';
    END IF;
END
$function$;
