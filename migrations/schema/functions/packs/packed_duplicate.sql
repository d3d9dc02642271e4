-- The packed item with an identity, if there ever was one. Its payload is NULL if retention has removed it, or if
-- weir.unpack has put it back.
--
-- A job may repeat a month's rows, so this reads the one item by its place, and doesn't unnest its pack as weir.packed does.
-- If the item's digest is that of the given payload, the pack's payloads, which can be large, aren't decompressed.
CREATE OR REPLACE FUNCTION weir.packed_duplicate(identity bytea, given jsonb)
 RETURNS TABLE(id bigint, payload jsonb)
 LANGUAGE plpgsql
 STABLE ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET enable_bitmapscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
BEGIN
    SELECT e.id INTO id FROM weir.packed_entry(identity) e WHERE length(identity) = 32;
    IF FOUND THEN
        SELECT CASE WHEN substr(digests, place * 8 + 1, 8) = weir.payload_digest(given) THEN given
                    ELSE shared_payload || coalesce(own_payloads -> place, '{}')
                         || jsonb_build_object('value', amounts -> place, 'timestamp', stamps -> place) END
          INTO payload
          FROM (SELECT digests, shared_payload, own_payloads, amounts, stamps,
                       array_position(id_steps, (packed_duplicate.id - k.id)::integer) - 1 AS place
                  FROM weir.packs k
                 WHERE leader = (SELECT packed_duplicate.id - steps[packed_duplicate.id % 256 + 1]
                                   FROM weir.packed_ids
                                  WHERE block = packed_duplicate.id / 256)
                OFFSET 0) pack
         WHERE place IS NOT NULL;
        RETURN NEXT;
    END IF;
END
$function$;
