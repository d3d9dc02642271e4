-- Adds a portion of the new usage of followed tables to weir.billed_rows, and forgets old events. It reports whether
-- more is left.
--
-- An event may have been billed twice if its new usage equals all that it had before, as in 60, 40, 100. Only the
-- comparison can tell that from a row that has doubled, so weir.audits gets the first such time since its last pass.
-- New usage at the time of a row that has gone goes on to weir.match_reinserted, and so do the late rows that still wait.
CREATE OR REPLACE FUNCTION weir.remember_billed_rows(portion integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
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
    arrivals  weir.usage[];
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- so that no usage is added twice
    DELETE FROM weir.billed_rows WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.billed_rows WHERE at < horizon ORDER BY at LIMIT portion));
    GET DIAGNOSTICS forgotten = ROW_COUNT;
    IF NOT EXISTS (SELECT FROM weir.followed_meters WHERE mapping ->> 'kind' ~ 'sum|count') THEN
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

    UPDATE weir.followed_meters
       SET partitions = weir.partition_files(relation),
           partition_lost_at = CASE WHEN partitions <@ weir.partition_files(relation) THEN partition_lost_at ELSE clock_timestamp() END
     WHERE partitions <> weir.partition_files(relation);

    -- An insert proves that the earlier row with its key has gone, even if no trigger has seen that.
    INSERT INTO weir.deleted_rows
    SELECT DISTINCT ON (1, 4, 5) r.at, coalesce(truncated_at, noted_at), source, w.meter, r.key, r.tenant_key, r.dimensions, b.value
      FROM weir.waiting_usage w JOIN weir.followed_meters m USING (source, meter), jsonb_populate_record(NULL::weir.reading, usage) r,
           LATERAL (SELECT * FROM weir.billed_rows WHERE at = r.at AND row_hash = weir.row_hash(w.meter, r.key) OFFSET 0) b,
           LATERAL (SELECT max(deleted_at) FROM weir.deleted_rows d
                     WHERE (d.at, d.meter) = ('infinity', w.meter) AND deleted_at BETWEEN r.at AND noted_at) t (truncated_at)
     WHERE w.reason = 'late' AND was IS NULL AND inserted
       AND (cause IS NULL AND truncated_at IS NULL OR weir.is_identity(m, r.at) AND b.value = r.value)
       AND b.value <> 0 AND tenant_hash = hashtext(w.meter || ' ' || r.tenant_key)
       AND (SELECT true FROM weir.deleted_rows d WHERE (d.at, d.meter, d.key) = (r.at, w.meter, r.key) LIMIT 1) IS NULL;

    WITH fresh AS MATERIALIZED (
        SELECT meter, key, at, tenant_key, dimensions, value, xact, inserted_at, place
          FROM (SELECT *, ctid AS place FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) AND xact < next_xact
                 UNION ALL
                SELECT *, ctid FROM weir.usage WHERE xact = ANY (ARRAY(SELECT pg_snapshot_xip(reached.snapshot)))) u
         WHERE pg_visible_in_snapshot(xact, goal)
    ), meters AS MATERIALIZED (
        SELECT source, meter, mapping, mapping ->> 'kind' LIKE '%counters' AS counters, weir.has_primary_key(m) AS has_key,
               weir.truncated_at(m), partition_lost_at
          FROM weir.followed_meters m
         WHERE mapping ->> 'kind' ~ 'sum|count'
    ), entries AS MATERIALIZED (
        -- Rows without a primary key share their key with all others of their time, so no trigger must find them by it.
        SELECT CASE WHEN counters THEN 'infinity' ELSE at END AS at,
               weir.row_hash(f.meter, CASE WHEN has_key THEN key ELSE key || ' ' || tenant_key END) AS row_hash,
               source, f.meter, tenant_key, value, xact, inserted_at, place, has_key AND NOT counters AS is_compared
          FROM fresh f
          JOIN meters m ON m.meter = f.meter AND starts_with(key, source || ':')
         WHERE CASE WHEN counters THEN has_key AND NOT mapping ? 'period_start' ELSE at >= horizon END
    ), remembered AS (
        INSERT INTO weir.billed_rows AS b (at, row_hash, tenant_hash, value, billed_at)
        SELECT at, row_hash, (array_agg(hashtext(meter || ' ' || tenant_key) ORDER BY value > 0 DESC, xact DESC))[1], sum(value), min(inserted_at)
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
    ), suspected AS (
        INSERT INTO weir.audits AS a (kind, next_at, at)
        SELECT concat_ws('/', 'surplus', source, meter), now(), clock_timestamp() FROM unwound WHERE value > 0 AND value = before GROUP BY 1
            ON CONFLICT (kind) DO UPDATE
           SET at = excluded.at, result = json_build_object('before', a.at)
         WHERE a.at <= (SELECT max(began_at) FROM weir.comparisons c WHERE concat_ws('/', 'surplus', c.source, c.meter) = a.kind)
    ), removed AS (
        SELECT max(newest) AS newest FROM weir.usage_partitions WHERE emptied_at IS NOT NULL AND newest > reached.caught_up_at
    ), advanced AS (
        UPDATE weir.billed_rows_cursor
           SET snapshot = goal,
               caught_up_at = CASE WHEN next_xact = pg_snapshot_xmax(present) THEN now() ELSE caught_up_at END,
               complete_from = greatest(complete_from, horizon, newest)
          FROM removed
         WHERE EXISTS (SELECT FROM fresh) OR newest IS NOT NULL -- an idle relay writes nothing
            OR (SELECT max(deleted_at) FROM weir.deleted_rows) > reached.caught_up_at
    )
    SELECT array_agg(ROW(tenant_key, u.meter, value, at, dimensions, key, xact, inserted_at)::weir.usage) INTO arrivals
      FROM (SELECT tenant_key, meter, value, at, dimensions, key, xact, inserted_at FROM fresh
             UNION ALL
            SELECT tenant_key, w.meter, value, at, dimensions, key, NULL, noted_at
              FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) r
             WHERE w.reason = 'late' AND was IS NULL AND inserted) u
      JOIN meters m ON m.meter = u.meter AND starts_with(key, source || ':') AND (NOT counters OR mapping ? 'period_start'),
           weir.row_time(mapping, key, at) row_at
     WHERE CASE WHEN row_at <= truncated_at OR weir.may_be_lost(row_at, inserted_at, partition_lost_at)
                  OR (SELECT true FROM weir.deleted_rows d WHERE (d.at, d.meter) = (row_at, m.meter) LIMIT 1)
                THEN (SELECT true FROM weir.row_notes WHERE (note, noted_at) = ('settled', inserted_at) LIMIT 1) IS NULL END;
    PERFORM weir.match_reinserted(m, array_agg(a))
       FROM weir.followed_meters m, LATERAL (
            SELECT a FROM unnest(arrivals) a WHERE a.meter = m.meter AND starts_with(a.key, m.source || ':')
             UNION ALL
            SELECT a FROM weir.forerunners(m, reached.caught_up_at - interval '1 min') a
             WHERE next_xact = pg_snapshot_xmax(present) AND NOT m.mapping @> '{"reinserted": "adds"}') each_arrival
      GROUP BY m;
    PERFORM weir.measure_changes(2000) WHERE arrivals IS NOT NULL; -- for the counters that return under their keys

    RETURN next_xact < pg_snapshot_xmax(present) OR forgotten = portion;
END
$function$;
