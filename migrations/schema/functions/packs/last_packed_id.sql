-- An id that no packed item's exceeds, and that some item has had; NULL if nothing was ever packed.
CREATE OR REPLACE FUNCTION weir.last_packed_id()
 RETURNS bigint
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN (SELECT max(block * 256 + place - 1)
              FROM (SELECT * FROM weir.packed_ids ORDER BY block DESC LIMIT 1) b, unnest(steps) WITH ORDINALITY s (step, place)
             WHERE step IS NOT NULL);
END
$function$;
