-- Confirms packed items (T7), and returns their ids. The fence is that of an item which isn't packed: it is accepted, under
-- the given claim.
CREATE OR REPLACE FUNCTION weir.confirm_packed(ids bigint[], tokens bigint[])
 RETURNS SETOF bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    locked bigint[];
    at     timestamptz;
    lane   record;
BEGIN
    locked := ARRAY(SELECT id FROM weir.packs
                     WHERE leader = ANY (ARRAY(SELECT leader FROM weir.leaders(confirm_packed.ids)))
                     ORDER BY id + 0
                       FOR UPDATE);
    at := clock_timestamp();
    FOR lane IN
        WITH changed AS (
            UPDATE weir.packs k
               SET confirmed = next.confirmed,
                   confirmed_until = at,
                   unconfirmed = k.unconfirmed - cardinality(next.ids)
              FROM (SELECT * FROM weir.packs WHERE id = ANY (locked) OFFSET 0) was, LATERAL (
                   SELECT array_agg(CASE WHEN passes THEN at ELSE confirmed_at END) AS confirmed,
                          array_agg(item) FILTER (WHERE passes) AS ids
                     FROM (SELECT was.id + step AS item, confirmed_at,
                                  confirmed_at IS NULL AND (was.id + step, token) IN (
                                      SELECT * FROM unnest(confirm_packed.ids, tokens)) AS passes
                             FROM unnest(was.id_steps, was.lease_tokens, was.confirmed) i (step, token, confirmed_at)
                           OFFSET 0) items) next
             WHERE k.id = ANY (ARRAY[was.id])
               AND next.ids IS NOT NULL
         RETURNING k.exporter, next.ids
        )
        SELECT exporter, array_agg(item) AS items FROM changed, unnest(changed.ids) item GROUP BY exporter
    LOOP
        PERFORM weir.announce(lane.exporter, jsonb_build_object('packed_accepted', -cardinality(lane.items),
                                                                'packed_confirmed', cardinality(lane.items)));
        RETURN QUERY SELECT unnest(lane.items);
    END LOOP;
END
$function$;
