-- +goose Up

-- +goose StatementBegin
-- Adds up the events that earlier settings have billed at another amount than today's give them. Those amounts stay
-- billed, since new settings usually mean a new price. But they may also correct a mistake, so a person is told.
--
-- For example, a column of dollars becomes one of cents on Monday, and the settings divide it by 100 from Tuesday on.
-- Sunday's row of $2 agrees with its bill. Monday's row of $3 was billed as 300, so this returns 1 row, 300 and 3.
CREATE OR REPLACE FUNCTION weir.find_earlier_bills(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF m.mapping ->> 'kind' = 'span' OR (m.remapped_at > c.rows_from) IS NOT TRUE THEN
        RETURN NULL;
    END IF;
    -- If a quantity has moved to another column, today's settings say nothing about the older rows.
    IF (m.columns @> (m.earlier -> 'columns')) IS NOT TRUE THEN
        RETURN NULL;
    END IF;
    RETURN (
        WITH todays AS (
            SELECT key, at, min(value) AS value
              FROM weir.compared_rows
             WHERE pass = c.pass AND at >= c.rows_from AND at < m.remapped_at AND excluded IS NOT TRUE AND abs(value) < 1e29
             GROUP BY key, at
        ), bills AS (
            SELECT key, at, sum(value) AS billed
              FROM weir.usage
             WHERE meter = m.meter AND at >= c.rows_from AND at < m.remapped_at AND starts_with(key, m.source || ':')
             GROUP BY key, at
        ), known AS ( -- rows that differ on purpose, or are already listed as unbilled
            SELECT key FROM weir.row_notes WHERE meter = m.meter AND note IN ('moving', 'decided')
             UNION ALL
            SELECT usage ->> 'key' FROM weir.waiting_usage WHERE (source, meter) = (m.source, m.meter)
        )
        SELECT jsonb_build_object('rows', count(*), 'billed', trim_scale(sum(billed))::text,
                                  'value', trim_scale(round(sum(value), 9))::text, 'from', min(at), 'to', max(at))
          FROM todays t
          JOIN bills USING (key, at)
         WHERE billed <> 0 AND abs(billed - value) > abs(billed) * 1e-5 -- less is rounding
           AND NOT EXISTS (SELECT FROM known k WHERE k.key = t.key)
        HAVING count(*) > 0);
END
$function$;
REVOKE ALL ON ROUTINE weir.find_earlier_bills(weir.followed_meters,weir.comparisons) FROM PUBLIC;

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
        summary := summary || jsonb_build_object('stopped', weir.find_stopped(m, c));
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
        PERFORM weir.cover_differences(c.pass);
        PERFORM weir.take_back_repeats(m, c);
        PERFORM weir.offer_differences(m, c.pass, c.began_at);
        PERFORM weir.withdraw_repeats(m, c);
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
-- +goose StatementEnd
