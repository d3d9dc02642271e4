-- Notes for each of some items with which others weir.pack is to pack it. Those of one pack lie far apart, so noting them
-- when they are packed would write each row of weir.packed_ids many times.
--
-- It fails while raw usage has waited a day to be counted. That may be copies of the items' events, and
-- weir.notice_two_ways() sees only items that aren't packed.
CREATE OR REPLACE FUNCTION weir.plan_packs(ids bigint[], leaders bigint[])
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    PERFORM FROM weir.cursors c, pg_current_snapshot() present, LATERAL (
            (SELECT inserted_at FROM weir.usage
              WHERE xact >= pg_snapshot_xmax(c.snapshot) AND xact < pg_snapshot_xmax(present)
              ORDER BY xact
              LIMIT 1)
             UNION ALL
            SELECT (SELECT inserted_at FROM weir.usage WHERE xact = left_out LIMIT 1)
              FROM pg_snapshot_xip(c.snapshot) left_out
             WHERE pg_visible_in_snapshot(left_out, present)) uncounted
      WHERE c.source = 'usage' AND uncounted.inserted_at < now() - interval '24 hours';
    IF FOUND THEN
        RAISE EXCEPTION 'some raw usage has waited over a day to be counted, and may duplicate the items to be packed: run weir doctor to see why'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;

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
