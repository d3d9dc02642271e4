-- +goose Up

-- +goose StatementBegin
-- Marks the vanished rows of a pass that were billed again under new keys, as when a table is refilled from a file.
--
-- A twin has the time, tenant and value of a vanished row, was billed later, and is in the table. Chance makes twins
-- too, above all in a table whose rows are deleted once they are processed. So it takes a refill: three or more rows
-- whose twins came without a minute's pause, only after all of those rows, and as most of their transactions.
--
--   copied_row    The times have microseconds. Three differ, or they are those of the first inserts.
--   maybe_copied  The times are coarser, so the numbers must agree: most of what these tenants have deleted in two
--                 days has exactly one twin. Two devices can still make that pattern.
--
-- Rows that were dealt with keep their places, so that no twin counts twice.
CREATE OR REPLACE FUNCTION weir.find_copied_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences d
                    WHERE pass = c.pass AND cause = 'vanished'
                      AND (at, -lacking) IN (SELECT at, value FROM weir.compared_rows WHERE pass = c.pass)) THEN
        RETURN;
    END IF;
    WITH bills AS (
        SELECT key, at, tenant_key, dimensions, sum(value) AS total, min(inserted_at) AS billed_at,
               (array_agg(value ORDER BY inserted_at, ctid))[1] AS first_value
          FROM weir.usage
         WHERE meter = m.meter AND at >= greatest(c.rows_from, c.read_from) AND starts_with(key, m.source || ':')
         GROUP BY key, at, tenant_key, dimensions
        HAVING bool_and(pg_visible_in_snapshot(xact, c.snapshot))
    ), notes AS (
        SELECT key, row_at AS at, max(level) AS taken_back
          FROM weir.row_notes
         WHERE meter = m.meter AND note IN ('copied', 'approved', 'decided')
         GROUP BY key, row_at
    ), rows AS (
        SELECT key, at, b.tenant_key, b.dimensions, billed_at, gone, n.key IS NOT NULL AS settled,
               coalesce(taken_back, CASE WHEN gone THEN total ELSE first_value END) AS value,
               date_trunc('milliseconds', at) <> at AS precise
          FROM bills b
          LEFT JOIN notes n USING (key, at)
          LEFT JOIN (SELECT key, at, lacking FROM weir.row_differences WHERE pass = c.pass AND cause = 'vanished') d USING (key, at),
               LATERAL (SELECT taken_back IS NOT NULL OR lacking IS NOT NULL) g (gone)
         WHERE taken_back IS NOT NULL OR lacking IS NULL OR total = -lacking -- one tenant has paid, and no change waits
    ), matched AS (
        SELECT *, (NOT gone AND NOT settled AND billed_at > min(billed_at) FILTER (WHERE gone) OVER alike
                   AND billed_at >= max(billed_at) FILTER (WHERE gone) OVER alike) IS TRUE AS is_twin
          FROM rows
         WHERE value > 0
        WINDOW alike AS (PARTITION BY at, tenant_key, dimensions, value)
    ), loaded AS ( -- An earlier refill may have vanished too. The same twins stand for each load.
        SELECT *, is_twin AND avg(is_twin::int) OVER transaction > 0.5 AS is_copy,
               CASE WHEN precise OR min(at) OVER transaction < max(at) OVER transaction THEN billed_at END AS load
          FROM matched
        WINDOW transaction AS (PARTITION BY billed_at)
    ), counted AS (
        SELECT *, count(*) FILTER (WHERE is_copy) OVER alike AS copies,
               min(billed_at) FILTER (WHERE is_copy) OVER alike AS copied_at,
               count(*) FILTER (WHERE gone AND NOT settled) OVER alike AS gone_in_all,
               count(*) OVER same_load AS gone_in_load,
               row_number() OVER (same_load ORDER BY billed_at DESC, key) AS place
          FROM loaded
         WHERE gone OR is_copy
        WINDOW alike AS (PARTITION BY at, tenant_key, dimensions, value),
               same_load AS (PARTITION BY at, tenant_key, dimensions, value, gone, load)
    ), vanished AS (
        SELECT *, place <= copies AND billed_at < copied_at AS is_copied FROM counted WHERE gone
    ), deleted AS (
        SELECT tenant_key, count(*) AS rows
          FROM vanished
         WHERE NOT is_copied AND NOT settled AND billed_at > c.began_at - interval '2 days'
         GROUP BY tenant_key
    ), originals AS (
        SELECT *, count(*) FILTER (WHERE pause > interval '1 min') OVER (ORDER BY copied_at) AS refill,
               settled OR copies IN (gone_in_all, gone_in_load) AS is_exact
          FROM (SELECT *, copied_at - lag(copied_at) OVER (ORDER BY copied_at) AS pause FROM vanished WHERE is_copied) v
    ), others AS (
        SELECT refill, sum(rows) AS deleted
          FROM (SELECT DISTINCT refill, tenant_key FROM originals) tenants
          JOIN deleted USING (tenant_key)
         GROUP BY refill
    ), refills AS (
        SELECT refill,
               CASE WHEN count(DISTINCT at) FILTER (WHERE precise) >= 3 OR bool_and(precise AND at = billed_at) THEN 'copied_row'
                    WHEN 2 * count(*) FILTER (WHERE is_exact) > count(*) + coalesce(min(deleted), 0)
                     AND (count(DISTINCT (at, value)) >= 3 OR bool_or(at <> date_trunc('second', at))) THEN 'maybe_copied'
               END AS cause
          FROM originals
          LEFT JOIN others USING (refill)
         GROUP BY refill
        HAVING count(*) >= 3 AND max(billed_at) < min(copied_at)
           AND (min(copied_at) < m.upgraded_at) IS NOT TRUE -- somebody may have refunded that by hand
    )
    UPDATE weir.row_differences d
       SET cause = r.cause, tenant_key = o.tenant_key, dimensions = o.dimensions
      FROM originals o JOIN refills r USING (refill)
     WHERE (d.pass, d.key, d.at) = (c.pass, o.key, o.at) AND r.cause IS NOT NULL AND NOT o.settled;
END
$function$;

-- Compares the rows that a pass has read with what they were billed, acts on the differences, and stores the result.
-- It reads no table of the application's. If the pass is void, it fails with serialization_failure.
--
-- The scratch tables have no useful statistics, so all joins are hash joins, whose work grows with the rows whatever the
-- planner expects. A relay's connection allows only nested loops over indexes, so each of its settings is undone here.
CREATE OR REPLACE FUNCTION weir.finish_comparison(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET enable_nestloop TO 'off'
 SET enable_mergejoin TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_seqscan TO 'on'
 SET enable_bitmapscan TO 'on'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '4'
 SET cpu_index_tuple_cost TO '0.005'
 SET plan_cache_mode TO 'force_custom_plan'
 SET max_parallel_workers_per_gather TO '0'
 SET work_mem TO '32MB'
 SET lock_timeout TO '10s'
 SET jit TO 'off'
AS $function$
DECLARE
    c       weir.comparisons;
    m       weir.followed_meters;
    partial boolean;
    summary jsonb;
    deleted numeric;
    kept    bigint;
BEGIN
    SELECT * INTO c FROM weir.comparisons WHERE pass = pass_id FOR UPDATE;
    IF NOT FOUND THEN -- another relay has taken over
        RETURN;
    END IF;
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    partial := c.resumed OR c.next_page > 0;
    c.read_from := greatest(c.read_from, c.next_time);
    SELECT jsonb_build_object('rows', count(*), 'total', trim_scale(coalesce(sum(value) FILTER (WHERE abs(value) < 1e29), 0))::text,
                              'from', greatest(c.rows_from, c.next_time), 'over_budget', partial, 'failed_rows', c.rows_failed,
                              'looked_up', weir.varies(m.mapping) OR weir.reads_clock(m.mapping),
                              'settings_from', CASE WHEN m.remapped_at > c.rows_from THEN m.remapped_at END)
      INTO summary
      FROM weir.compared_rows WHERE pass = c.pass AND coalesce(until, at) >= c.rows_from;

    IF m.mapping ->> 'kind' <> 'span' THEN
        PERFORM weir.find_differences(m, c);
        summary := summary || weir.judge_empty_rows(m, c);
        IF (NOT partial OR c.next_time IS NOT NULL) AND c.rows_failed = 0 THEN -- all rows from read_from on were read
            PERFORM weir.find_copied_rows(m, c);
        END IF;
    END IF;
    summary := summary || jsonb_build_object('unpriced', weir.find_unpriced(m, c));

    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- nobody settles or measures meanwhile; triggers only read this table
    IF m.mapping ->> 'kind' = 'span' THEN
        PERFORM weir.compare_spans(m, c);
    ELSE
        PERFORM weir.take_back_copies(m, c);
        PERFORM weir.excuse_differences(m, c);
        deleted := weir.cover_and_sum_deleted(m, c);
        IF NOT partial AND c.rows_failed = 0 AND deleted > 0 THEN -- rows that weren't read look deleted too
            summary := summary || jsonb_build_object('deleted', trim_scale(deleted)::text);
        END IF;
        PERFORM weir.hold_new_unit(m, c);
        PERFORM weir.take_back_repeats(m, c);
        PERFORM weir.offer_differences(m, c.pass, c.began_at);
    END IF;

    summary := summary || jsonb_build_object('earlier_bills', weir.find_earlier_bills(m, c));

    SELECT count(*) INTO kept FROM weir.compared_rows WHERE pass = c.pass;
    UPDATE weir.comparisons
       SET compared_at = began_at,
           result = summary,
           next_edge = least(date_trunc('month', now()) + interval '1 month',
                             (SELECT min(at) FROM weir.edges WHERE learnt IS NULL AND at > now()))
     WHERE pass = c.pass;
    PERFORM weir.end_comparison(c.pass, NULL);

    -- This comes last, and gives way at once, since listing a table's partitions locks them.
    SET LOCAL lock_timeout = '100ms';
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    IF NOT FOUND OR weir.comparison_basis(m) IS DISTINCT FROM c.basis OR weir.comparison_obstacle(m) IS NOT NULL
       OR c.rows_read <> kept
       OR EXISTS (SELECT FROM weir.usage_partitions WHERE emptied_at > c.began_at) THEN
        RAISE serialization_failure USING MESSAGE = 'the table, its settings or the kept usage changed during the comparison';
    END IF;
END
$function$;

-- Notes that a person has billed or dismissed usage that was set aside, so that the comparison doesn't offer it again.
CREATE OR REPLACE FUNCTION weir.note_decision(w weir.waiting_usage, bill boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    reading jsonb := coalesce(w.was -> 1, w.usage);
BEGIN
    IF w.reason = 'resized' THEN
        INSERT INTO weir.row_notes (meter, key, note, level)
        VALUES (w.meter, w.usage ->> 'row', 'level', CASE WHEN NOT bill THEN (w.usage ->> 'level')::numeric END);
    ELSIF reading ->> 'kind' IN ('sum', 'count', 'span') AND (NOT bill OR w.reason IN ('missed', 'before_upgrade')) THEN
        INSERT INTO weir.row_notes (meter, key, row_at, note)
        VALUES (w.meter, reading ->> 'key', (reading ->> 'at')::timestamptz, CASE WHEN bill THEN 'priced' ELSE 'decided' END);
    ELSIF reading ->> 'kind' IN ('sum', 'count') AND w.reason = 'loaded' THEN
        INSERT INTO weir.row_notes (meter, key, row_at, note)
        VALUES (w.meter, reading ->> 'key', (reading ->> 'at')::timestamptz, 'approved');
    END IF;
END
$function$;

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

-- Takes back the usage of the vanished rows that weir.find_copied_rows has marked. The bill stays with their twins, whose
-- later changes refer to it. Where the twins may be new usage, what is taken back waits for a person.
CREATE OR REPLACE FUNCTION weir.take_back_copies(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment constant timestamptz := clock_timestamp();
BEGIN
    PERFORM weir.record_changes(m.source, NULL, array_agg(r), moment, 'approved')
       FROM weir.row_differences d, weir.difference_readings(m, d.key, d.at, d.tenant_key, d.dimensions, d.lacking) r
      WHERE d.pass = c.pass AND d.cause IN ('copied_row', 'maybe_copied')
      GROUP BY d.tenant_key, date_trunc('hour', d.at);
    IF NOT FOUND THEN
        RETURN;
    END IF;

    WITH taken AS (
        DELETE FROM weir.row_differences WHERE pass = c.pass AND cause IN ('copied_row', 'maybe_copied') RETURNING *
    ), noted AS (
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at, level)
        SELECT m.meter, key, at, 'copied', moment, -lacking FROM taken
    ), listed AS (
        INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
        SELECT m.source, m.meter, key, at, tenant_key, dimensions, -lacking, moment FROM taken WHERE cause = 'copied_row'
    )
    INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
    SELECT m.source, m.meter, 'loaded', to_jsonb(r) || '{"cause": "copied"}', moment
      FROM taken t, weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, -t.lacking) r
     WHERE t.cause = 'maybe_copied';
END
$function$;
REVOKE ALL ON ROUTINE weir.take_back_copies(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Removes what the comparison no longer needs. The triggers write notes even while it is turned off.
CREATE OR REPLACE FUNCTION weir.trim_comparisons()
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DELETE FROM weir.row_notes WHERE note = 'changed' AND noted_at < now() - interval '7 days';
DELETE FROM weir.row_notes n
 WHERE note IN ('unpriced', 'priced', 'moving', 'decided', 'level', 'ahead', 'copied', 'approved')
   AND noted_at < now() - interval '91 days' AND (row_at > now() - interval '91 days') IS NOT TRUE
   AND NOT (note IN ('moving', 'decided', 'level') -- a row may run for years
            AND meter IN (SELECT meter FROM weir.followed_meters WHERE mapping ->> 'kind' = 'span'));
DELETE FROM weir.repeated_usage t
 USING weir.comparisons c
 WHERE (t.source, t.meter) = (c.source, c.meter) AND taken_at < now() - interval '91 days';
SELECT weir.end_comparison(pass, 'interrupted')
  FROM (SELECT pass FROM weir.comparisons WHERE busy_until < now() FOR UPDATE SKIP LOCKED) abandoned;
DELETE FROM weir.comparisons c
 WHERE pass IS NULL AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters)
   AND NOT EXISTS (SELECT FROM weir.repeated_usage t WHERE (t.source, t.meter) = (c.source, c.meter));
SELECT weir.forget_deleted_counters();
$function$;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.trim_comparisons()
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DELETE FROM weir.row_notes WHERE note = 'changed' AND noted_at < now() - interval '7 days';
DELETE FROM weir.row_notes n
 WHERE note IN ('unpriced', 'priced', 'moving', 'decided', 'level', 'ahead')
   AND noted_at < now() - interval '91 days' AND (row_at > now() - interval '91 days') IS NOT TRUE
   AND NOT (note IN ('moving', 'decided', 'level') -- a row may run for years
            AND meter IN (SELECT meter FROM weir.followed_meters WHERE mapping ->> 'kind' = 'span'));
DELETE FROM weir.repeated_usage t
 USING weir.comparisons c
 WHERE (t.source, t.meter) = (c.source, c.meter) AND taken_at < now() - interval '91 days';
SELECT weir.end_comparison(pass, 'interrupted')
  FROM (SELECT pass FROM weir.comparisons WHERE busy_until < now() FOR UPDATE SKIP LOCKED) abandoned;
DELETE FROM weir.comparisons c
 WHERE pass IS NULL AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters)
   AND NOT EXISTS (SELECT FROM weir.repeated_usage t WHERE (t.source, t.meter) = (c.source, c.meter));
SELECT weir.forget_deleted_counters();
$function$;

DROP ROUTINE IF EXISTS weir.take_back_copies(weir.followed_meters,weir.comparisons);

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
    ), suspected AS (
        INSERT INTO weir.audits AS a (kind, next_at, at)
        SELECT concat_ws('/', 'surplus', source, meter), now(), clock_timestamp()
          FROM (SELECT DISTINCT source, meter FROM unwound WHERE value > 0 AND value = before) repeats
            ON CONFLICT (kind) DO UPDATE
           SET at = excluded.at, result = json_build_object('before', a.at)
         WHERE a.at <= (SELECT max(began_at) FROM weir.comparisons c WHERE concat_ws('/', 'surplus', c.source, c.meter) = a.kind)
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

CREATE OR REPLACE FUNCTION weir.note_decision(w weir.waiting_usage, bill boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    reading jsonb := coalesce(w.was -> 1, w.usage);
BEGIN
    IF w.reason = 'resized' THEN
        INSERT INTO weir.row_notes (meter, key, note, level)
        VALUES (w.meter, w.usage ->> 'row', 'level', CASE WHEN NOT bill THEN (w.usage ->> 'level')::numeric END);
    ELSIF reading ->> 'kind' IN ('sum', 'count', 'span') AND (NOT bill OR w.reason IN ('missed', 'before_upgrade')) THEN
        INSERT INTO weir.row_notes (meter, key, row_at, note)
        VALUES (w.meter, reading ->> 'key', (reading ->> 'at')::timestamptz, CASE WHEN bill THEN 'priced' ELSE 'decided' END);
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION weir.finish_comparison(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET enable_nestloop TO 'off'
 SET enable_mergejoin TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_seqscan TO 'on'
 SET enable_bitmapscan TO 'on'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '4'
 SET cpu_index_tuple_cost TO '0.005'
 SET plan_cache_mode TO 'force_custom_plan'
 SET max_parallel_workers_per_gather TO '0'
 SET work_mem TO '32MB'
 SET lock_timeout TO '10s'
 SET jit TO 'off'
AS $function$
DECLARE
    c       weir.comparisons;
    m       weir.followed_meters;
    partial boolean;
    summary jsonb;
    deleted numeric;
    kept    bigint;
BEGIN
    SELECT * INTO c FROM weir.comparisons WHERE pass = pass_id FOR UPDATE;
    IF NOT FOUND THEN -- another relay has taken over
        RETURN;
    END IF;
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    partial := c.resumed OR c.next_page > 0;
    c.read_from := greatest(c.read_from, c.next_time);
    SELECT jsonb_build_object('rows', count(*), 'total', trim_scale(coalesce(sum(value) FILTER (WHERE abs(value) < 1e29), 0))::text,
                              'from', greatest(c.rows_from, c.next_time), 'over_budget', partial, 'failed_rows', c.rows_failed,
                              'looked_up', weir.varies(m.mapping) OR weir.reads_clock(m.mapping),
                              'settings_from', CASE WHEN m.remapped_at > c.rows_from THEN m.remapped_at END)
      INTO summary
      FROM weir.compared_rows WHERE pass = c.pass AND coalesce(until, at) >= c.rows_from;

    IF m.mapping ->> 'kind' <> 'span' THEN
        PERFORM weir.find_differences(m, c);
        summary := summary || weir.judge_empty_rows(m, c);
        IF NOT partial AND c.rows_failed = 0 THEN
            PERFORM weir.find_copied_rows(m, c);
        END IF;
    END IF;
    summary := summary || jsonb_build_object('unpriced', weir.find_unpriced(m, c));

    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- nobody settles or measures meanwhile; triggers only read this table
    IF m.mapping ->> 'kind' = 'span' THEN
        PERFORM weir.compare_spans(m, c);
    ELSE
        PERFORM weir.excuse_differences(m, c);
        deleted := weir.cover_and_sum_deleted(m, c);
        IF NOT partial AND c.rows_failed = 0 AND deleted > 0 THEN -- rows that weren't read look deleted too
            summary := summary || jsonb_build_object('deleted', trim_scale(deleted)::text);
        END IF;
        PERFORM weir.hold_new_unit(m, c);
        PERFORM weir.take_back_repeats(m, c);
        PERFORM weir.offer_differences(m, c.pass, c.began_at);
    END IF;

    summary := summary || jsonb_build_object('earlier_bills', weir.find_earlier_bills(m, c));

    SELECT count(*) INTO kept FROM weir.compared_rows WHERE pass = c.pass;
    UPDATE weir.comparisons
       SET compared_at = began_at,
           result = summary,
           next_edge = least(date_trunc('month', now()) + interval '1 month',
                             (SELECT min(at) FROM weir.edges WHERE learnt IS NULL AND at > now()))
     WHERE pass = c.pass;
    PERFORM weir.end_comparison(c.pass, NULL);

    -- This comes last, and gives way at once, since listing a table's partitions locks them.
    SET LOCAL lock_timeout = '100ms';
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    IF NOT FOUND OR weir.comparison_basis(m) IS DISTINCT FROM c.basis OR weir.comparison_obstacle(m) IS NOT NULL
       OR c.rows_read <> kept
       OR EXISTS (SELECT FROM weir.usage_partitions WHERE emptied_at > c.began_at) THEN
        RAISE serialization_failure USING MESSAGE = 'the table, its settings or the kept usage changed during the comparison';
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION weir.find_copied_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences d
                    WHERE pass = c.pass AND cause = 'vanished'
                      AND (at, -lacking) IN (SELECT at, value FROM weir.compared_rows WHERE pass = c.pass)) THEN
        RETURN;
    END IF;
    WITH billed AS (
        SELECT key, at, u.tenant_key, sum(u.value) AS value, min(inserted_at) AS billed_at, count(*) AS entries, cause,
               count(*) OVER (PARTITION BY min(inserted_at)) AS billed_together
          FROM weir.usage u
          LEFT JOIN (SELECT * FROM weir.row_differences WHERE pass = c.pass) d USING (key, at)
         WHERE meter = m.meter AND at >= c.rows_from AND starts_with(key, m.source || ':')
         GROUP BY key, at, u.tenant_key, cause
    ), numbered AS (
        SELECT *, row_number() OVER (PARTITION BY at, tenant_key, value, cause ORDER BY billed_at DESC, key) AS place
          FROM billed
         WHERE value > 0 AND (cause = 'vanished' OR cause IS NULL AND entries = 1)
    ), pairs AS (
        SELECT original.key, at, twin.billed_at, twin.billed_together
          FROM numbered original
          JOIN numbered twin USING (at, tenant_key, value, place)
         WHERE original.cause = 'vanished' AND twin.cause IS NULL AND twin.billed_at > original.billed_at
    ), refills AS (
        SELECT billed_at
          FROM pairs
         GROUP BY billed_at, billed_together
        HAVING count(*) >= 3 AND 2 * count(*) > billed_together
           AND (count(DISTINCT at) >= 3 OR bool_or(at <> date_trunc('second', at)))
    )
    UPDATE weir.row_differences d
       SET cause = 'copied_row'
      FROM pairs p JOIN refills USING (billed_at)
     WHERE (d.pass, d.key, d.at) = (c.pass, p.key, p.at) AND d.offered IS NULL;
END
$function$;
-- +goose StatementEnd
