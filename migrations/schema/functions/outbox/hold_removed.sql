-- Deprecated: weir.stage() holds removed items, and no trigger calls this function.
CREATE OR REPLACE FUNCTION weir.hold_removed()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.hold_removed() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN NULL;
END
$function$;
