-- Adds a portion of the new usage of followed tables to weir.billed_rows, and forgets old events. It reports whether
-- more is left. The caller must have locked weir.followed_meters, so that no usage is added twice.
--
-- An event may have been billed twice if its new usage equals all that it had before, as in 60, 40, 100. Only the
-- comparison can tell that from a row that has doubled, so weir.audits gets the first such time since its last pass.
-- The same goes for three events with the time, tenant and value of earlier ones, which may have been deleted. Times
-- without microseconds recur by chance, so such an event must also be over a minute late.
CREATE OR REPLACE FUNCTION weir.remember_billed_rows(portion integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    horizon   constant timestamptz := now() - interval '36 days';
    present   constant pg_snapshot := pg_current_snapshot();
    reached   weir.billed_rows_cursor;
    next_xact xid8;   -- the first that this portion leaves out
    running   xid8[]; -- earlier ones that haven't ended
    goal      pg_snapshot;
    forgotten int;
    latest    timestamptz; -- no remembered event is later
BEGIN
    DELETE FROM weir.billed_rows WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.billed_rows WHERE at < horizon ORDER BY at LIMIT portion));
    GET DIAGNOSTICS forgotten = ROW_COUNT;
    IF NOT EXISTS (SELECT FROM weir.followed_meters WHERE mapping ->> 'kind' IN ('sum', 'count', 'counters', 'lifetime_counters')) THEN
        RETURN forgotten = portion;
    END IF;

    SELECT * INTO reached FROM weir.billed_rows_cursor;
    IF NOT FOUND THEN
        INSERT INTO weir.billed_rows_cursor VALUES (true, '1:1:', '-infinity', '-infinity') RETURNING * INTO reached;
    ELSIF pg_snapshot_xmax(reached.snapshot) > pg_snapshot_xmax(present) THEN -- a dump has brought another server's ids
        UPDATE weir.billed_rows_cursor SET snapshot = present, complete_from = now() RETURNING * INTO reached;
    END IF;

    SELECT xact::text::bigint + 1 INTO next_xact
      FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) ORDER BY xact OFFSET portion LIMIT 1;
    next_xact := least(next_xact, pg_snapshot_xmax(present));
    -- A snapshot doesn't list its own transaction, which may still write usage.
    running := ARRAY(SELECT x FROM (SELECT pg_snapshot_xip(present) UNION SELECT pg_current_xact_id_if_assigned()) r (x)
                      WHERE x < next_xact ORDER BY x);
    goal := format('%s:%s:%s', coalesce(running[1], next_xact), next_xact, array_to_string(running, ','));

    SELECT max(at) INTO latest FROM weir.billed_rows WHERE at < 'infinity';

    WITH fresh AS MATERIALIZED (
        SELECT meter, key, at, tenant_key, value, xact, inserted_at, place
          FROM (SELECT *, ctid AS place FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) AND xact < next_xact
                 UNION ALL
                SELECT *, ctid FROM weir.usage WHERE xact = ANY (ARRAY(SELECT pg_snapshot_xip(reached.snapshot)))) u
         WHERE pg_visible_in_snapshot(xact, goal)
    ), meters AS MATERIALIZED (
        SELECT source, meter, mapping ->> 'kind' LIKE '%counters' AS counters, weir.has_primary_key(m) AS has_key
          FROM weir.followed_meters m
         WHERE mapping ->> 'kind' IN ('sum', 'count', 'counters', 'lifetime_counters')
    ), entries AS MATERIALIZED (
        -- Rows without a primary key share their key with all others of their time, so no trigger must find them by it.
        SELECT CASE WHEN counters THEN 'infinity' ELSE at END AS at,
               weir.row_hash(f.meter, CASE WHEN has_key THEN key ELSE concat_ws(' ', key, tenant_key, value, xact) END) AS row_hash,
               source, f.meter, tenant_key, value, xact, inserted_at, place, has_key AND NOT counters AS is_compared
          FROM fresh f
          JOIN meters m ON m.meter = f.meter AND starts_with(key, source || ':')
         WHERE CASE WHEN counters THEN has_key ELSE at >= horizon END
    ), remembered AS (
        INSERT INTO weir.billed_rows AS b (at, row_hash, tenant_hash, value)
        SELECT at, row_hash, (array_agg(hashtext(meter || ' ' || tenant_key) ORDER BY value > 0 DESC, xact DESC))[1], sum(value)
          FROM entries
         GROUP BY 1, 2
            ON CONFLICT (at, row_hash) DO UPDATE
           SET value = b.value + excluded.value,
               tenant_hash = CASE WHEN excluded.value >= 0 THEN excluded.tenant_hash ELSE b.tenant_hash END,
               missed_at = NULL
        RETURNING at, row_hash, value
    ), unwound AS ( -- from each row's sum, back through its new entries
        SELECT source, meter, -change AS value,
               sum(change) OVER (PARTITION BY at, row_hash ORDER BY inserted_at DESC, place DESC) AS before
          FROM (SELECT at, row_hash, source, meter, -value AS change, inserted_at, place FROM entries WHERE is_compared
                 UNION ALL
                SELECT at, row_hash, NULL, NULL, value, 'infinity', NULL FROM remembered) steps
    ), events AS MATERIALIZED (
        SELECT at, row_hash, hashtext(meter || ' ' || tenant_key) AS tenant_hash, value, source, meter, inserted_at,
               at <> inserted_at AND (at <> date_trunc('milliseconds', at) OR at < inserted_at - interval '1 min') AS may_be_copy
          FROM entries
         WHERE is_compared AND value > 0
    ), twins AS (
        SELECT min(source) AS source, min(meter) AS meter, count(*) FILTER (WHERE may_be_copy) AS events
          FROM (TABLE events
                 UNION ALL -- a sample will do, where a whole day's rows have one time
                SELECT b.at, b.row_hash, b.tenant_hash, b.value, NULL, NULL, '-infinity', false
                  FROM (SELECT at, count(*) AS events FROM events WHERE may_be_copy AND at <= latest GROUP BY at) times,
                       LATERAL (SELECT * FROM weir.billed_rows WHERE at = times.at LIMIT times.events + 20) b) old_and_new
         GROUP BY at, tenant_hash, value
        HAVING min(row_hash) < max(row_hash) AND min(inserted_at) < max(inserted_at) FILTER (WHERE may_be_copy)
    ), suspected AS (
        INSERT INTO weir.audits AS a (kind, next_at, at)
        SELECT concat_ws('/', sign, source, meter), now(), clock_timestamp()
          FROM (SELECT DISTINCT 'surplus' AS sign, source, meter FROM unwound WHERE value > 0 AND value = before
                 UNION ALL
                SELECT 'twins', source, meter FROM twins GROUP BY source, meter HAVING sum(events) >= 3) repeats
            ON CONFLICT (kind) DO UPDATE
           SET at = excluded.at, result = json_build_object('before', a.at)
         WHERE a.at <= (SELECT max(began_at) FROM weir.comparisons c
                         WHERE concat_ws('/', split_part(a.kind, '/', 1), c.source, c.meter) = a.kind)
    ), removed AS (
        SELECT max(newest) AS newest FROM weir.usage_partitions WHERE emptied_at IS NOT NULL AND newest > reached.caught_up_at
    )
    UPDATE weir.billed_rows_cursor
       SET snapshot = goal,
           caught_up_at = CASE WHEN next_xact = pg_snapshot_xmax(present) THEN now() ELSE caught_up_at END,
           complete_from = greatest(complete_from, horizon, newest)
      FROM removed
     WHERE EXISTS (SELECT FROM fresh) OR newest IS NOT NULL; -- an idle relay writes nothing

    RETURN next_xact < pg_snapshot_xmax(present) OR forgotten = portion;
END
$function$;
