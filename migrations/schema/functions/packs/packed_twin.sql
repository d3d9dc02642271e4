-- The packed item with an identity, if there ever was one. Its payload is NULL if retention has removed it, or if
-- weir.unpack has put it back.
--
-- A job may repeat a month's rows, so this reads the one item by its place, and doesn't unnest its pack as weir.packed does.
CREATE OR REPLACE FUNCTION weir.packed_twin(identity bytea)
 RETURNS TABLE(id bigint, payload jsonb)
 LANGUAGE plpgsql
 STABLE ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
BEGIN
    id := weir.packed_id(identity);
    IF id IS NOT NULL THEN
        SELECT k.shared_payload || coalesce(k.own_payloads -> (place - 1), '{}')
               || jsonb_build_object('value', k.amounts -> (place - 1), 'timestamp', k.stamps -> (place - 1))
          INTO payload
          FROM weir.leaders(ARRAY[packed_twin.id]) l,
               LATERAL (SELECT * FROM weir.packs WHERE leader = l.leader OFFSET 0) k,
               array_position(k.id_steps, (packed_twin.id - k.id)::integer) place
         WHERE place IS NOT NULL;
        RETURN NEXT;
    END IF;
END
$function$;
