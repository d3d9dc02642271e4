-- Removes deleted items from weir.attention.
CREATE OR REPLACE FUNCTION weir.end_attention()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.end_attention() belongs to weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        DELETE FROM weir.attention;
    ELSE
        DELETE FROM weir.attention WHERE id = OLD.id;
    END IF;
    RETURN NULL;
END
$function$;
