-- Notes for each of some items with which others weir.pack is to pack it. Those of one pack lie far apart, so noting them
-- when they are packed would write each row of weir.packed_ids many times.
CREATE OR REPLACE FUNCTION weir.plan_packs(ids bigint[], leaders bigint[])
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('weir.packs', 0)); -- the note of a packed item must not change
    INSERT INTO weir.packed_ids AS known (block, steps)
    SELECT block, ARRAY(SELECT steps[array_position(places, place)] FROM generate_series(0, 255) place)
      FROM (SELECT i.id / 256 AS block, array_agg((i.id % 256)::integer) AS places, array_agg((i.id - i.leader)::integer) AS steps
              FROM unnest(ids, leaders) i (id, leader)
             WHERE (SELECT true FROM weir.deliveries WHERE id = i.id)
             GROUP BY 1) b
     ORDER BY block
        ON CONFLICT (block) DO UPDATE
       SET steps = ARRAY(SELECT coalesce(planned, earlier) FROM unnest(excluded.steps, known.steps) s (planned, earlier));
END
$function$;
