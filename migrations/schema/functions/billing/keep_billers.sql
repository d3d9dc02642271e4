-- Fills weir.handovers before a tenant's edges change.
CREATE OR REPLACE FUNCTION weir.keep_billers()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    tenants text[];
BEGIN
    IF TG_RELID <> 'weir.edges'::regclass THEN
        RAISE EXCEPTION 'weir.keep_billers() belongs to weir.edges alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF EXISTS (SELECT FROM weir.cutovers WHERE isfinite(at)) THEN
        tenants := CASE TG_OP WHEN 'TRUNCATE' THEN ARRAY(SELECT DISTINCT tenant_key FROM weir.edges) ELSE ARRAY[OLD.tenant_key, NEW.tenant_key] END;
        INSERT INTO weir.handovers AS h
        SELECT n.* FROM (SELECT DISTINCT t FROM unnest(tenants) t WHERE t IS NOT NULL) t, weir.handovers_now(t) n
            ON CONFLICT (tenant_key, meter, at) DO UPDATE SET since = excluded.since, begun = excluded.begun WHERE NOT h.begun;
    END IF;
    RETURN CASE TG_OP WHEN 'DELETE' THEN OLD ELSE NEW END;
END
$function$;
