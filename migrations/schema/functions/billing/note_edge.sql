-- Leaves a request in weir.flushes, so that the periods around a changed edge are checked again.
CREATE OR REPLACE FUNCTION weir.note_edge()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.edges'::regclass THEN
        RAISE EXCEPTION 'weir.note_edge() belongs to weir.edges alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    INSERT INTO weir.flushes (tenant_key, edge)
    SELECT * FROM (VALUES (OLD.tenant_key, OLD.at), (NEW.tenant_key, NEW.at)) e (tenant_key, at) WHERE at IS NOT NULL;
    RETURN NULL;
END
$function$;
