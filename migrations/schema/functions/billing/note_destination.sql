-- A changed customer or meter leaves a request for the next aggregation pass, as a changed edge does: that judges the
-- tenant's windows again. The tenant '' stands for all, and the edge infinity for none.
CREATE OR REPLACE FUNCTION weir.note_destination()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID NOT IN ('weir.customers'::regclass, 'weir.payers'::regclass, 'weir.meters'::regclass) THEN
        RAISE EXCEPTION 'weir.note_destination() belongs to weir.customers, weir.payers and weir.meters alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP = 'UPDATE' AND OLD IS NOT DISTINCT FROM NEW THEN
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' OR TG_RELID = 'weir.meters'::regclass THEN
        INSERT INTO weir.flushes (tenant_key, edge) VALUES ('', 'infinity');
    ELSE
        INSERT INTO weir.flushes (tenant_key, edge)
        SELECT DISTINCT t, timestamptz 'infinity' FROM unnest(ARRAY[OLD.tenant_key, NEW.tenant_key]) t WHERE t IS NOT NULL;
    END IF;
    RETURN NULL;
END
$function$;
