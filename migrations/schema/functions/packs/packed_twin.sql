-- The packed item with an identity, if there ever was one. Its payload is NULL if retention has removed it, or if
-- weir.unpack has put it back.
CREATE OR REPLACE FUNCTION weir.packed_twin(identity bytea)
 RETURNS TABLE(id bigint, payload jsonb)
 LANGUAGE plpgsql
 STABLE ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
BEGIN
    id := weir.packed_id(identity);
    IF id IS NOT NULL THEN
        payload := (SELECT p.payload FROM weir.packed(ARRAY[packed_twin.id]) p);
        RETURN NEXT;
    END IF;
END
$function$;
