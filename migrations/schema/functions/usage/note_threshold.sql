-- A changed threshold leaves a request for the next aggregation pass, as a changed customer does.
CREATE OR REPLACE FUNCTION weir.note_threshold()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.thresholds'::regclass THEN
        RAISE EXCEPTION 'weir.note_threshold() belongs to weir.thresholds alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_WHEN = 'BEFORE' THEN
        NEW.since := now();
        RETURN NEW;
    ELSIF TG_OP <> 'UPDATE' OR OLD IS DISTINCT FROM NEW THEN
        INSERT INTO weir.flushes (tenant_key, edge)
        SELECT DISTINCT t, timestamptz '-infinity' FROM unnest(ARRAY[OLD.tenant_key, NEW.tenant_key, CASE TG_OP WHEN 'TRUNCATE' THEN '' END]) t WHERE t IS NOT NULL;
    END IF;
    RETURN NULL;
END
$function$;
