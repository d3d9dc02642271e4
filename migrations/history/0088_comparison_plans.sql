-- +goose Up

-- +goose StatementBegin
-- Reads about size more pages of a followed table, the newest first, and reports whether any are left.
--
-- EACH CALL NEEDS A SHORT TRANSACTION OF ITS OWN: once an ALTER TABLE waits for a reader, all writers wait too.
--
-- The application's lookups may need a hash join or a GIN index, which a relay's connection doesn't allow by itself.
CREATE OR REPLACE FUNCTION weir.continue_comparison(pass_id uuid, size integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET enable_seqscan TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_bitmapscan TO 'on'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '4'
 SET cpu_index_tuple_cost TO '0.005'
 SET max_parallel_workers_per_gather TO '0'
 SET jit TO 'off'
AS $function$
DECLARE
    rows_in_page constant int := 50;
    most_rows    constant int := 50000;
    c            weir.comparisons;
    m            weir.followed_meters;
    target       regclass;
    time_column  text;
    first_time   timestamptz;
    first_page   bigint;
    crowded      boolean;
    condition    text;
    portion      record;
BEGIN
    SELECT * INTO c FROM weir.comparisons WHERE pass = pass_id FOR UPDATE;
    SELECT * INTO m FROM weir.followed_meters f WHERE (source, meter) = (c.source, c.meter) AND weir.settings_digest(f) = c.settings;
    IF NOT FOUND THEN
        RETURN false; -- weir.finish_comparison voids the pass
    END IF;
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    target := m.mapping ->> 'table';
    IF NOT has_table_privilege(target, 'SELECT') THEN
        RAISE EXCEPTION 'the owner of the schema weir may not read the table: GRANT SELECT ON % TO %', target, quote_ident(current_user);
    END IF;
    IF row_security_active(target) THEN
        RAISE EXCEPTION 'row-level security hides rows from the owner of the schema weir: ALTER ROLE % BYPASSRLS', quote_ident(current_user);
    END IF;
    time_column := weir.indexed_time(m);

    IF c.basis IS NULL THEN -- the first portion
        c.basis := weir.comparison_basis(m);
        c.resumed := (c.next_time IS NULL AND c.next_page > 0 AND c.failure IS NULL AND c.result -> 'over_budget' = 'true') IS TRUE;
        SELECT sum(n), least(max(n), CASE WHEN c.resumed THEN c.next_page END) INTO c.pages, c.next_page FROM weir.page_counts(target) n;
        c.pages := c.pages + (SELECT sum(n) FROM weir.page_counts('weir.usage') n);
        c.next_time := CASE WHEN NOT c.resumed THEN timestamptz 'infinity' END;
    END IF;

    IF c.next_time IS NOT NULL AND time_column IS NOT NULL THEN
        EXECUTE format('SELECT %1$s FROM %2$s WHERE %1$s >= $1 AND %1$s < $2 ORDER BY 1 DESC OFFSET $3 LIMIT 1', time_column, target)
           INTO first_time USING c.read_from, c.next_time, size * rows_in_page;
        EXECUTE format('SELECT true FROM %2$s WHERE %1$s = $1 OFFSET $2 LIMIT 1', time_column, target)
           INTO crowded USING first_time, most_rows;
    END IF;
    IF c.next_time IS NOT NULL AND (time_column IS NULL OR crowded) THEN -- times can't divide the table, so pages do
        DELETE FROM weir.compared_rows WHERE pass = c.pass AND c.rows_read > 0;
        c.rows_read := 0;
        c.rows_failed := 0;
        c.next_time := NULL;
    END IF;

    IF c.next_time IS NOT NULL THEN
        first_time := coalesce(first_time, c.read_from);
        condition := format('%1$s >= %2$L::timestamptz AND %1$s < %3$L::timestamptz', time_column, first_time, c.next_time);
        c.next_time := first_time;
        IF first_time = c.read_from THEN
            c.next_page := 0;
        END IF;
    ELSE -- A portion has the same pages of each partition that is long enough.
        SELECT greatest(0, c.next_page - greatest(1, size / greatest(1, count(*)))) INTO first_page
          FROM weir.page_counts(target) n WHERE n > greatest(0, c.next_page - size);
        condition := format($$ctid >= '(%s,0)' AND ctid < '(%s,0)'$$, first_page, c.next_page);
        c.next_page := first_page;
    END IF;
    portion := weir.read_compared_rows(m, c, condition, NULL);

    UPDATE weir.comparisons
       SET busy_until = clock_timestamp() + interval '2 min',
           basis = c.basis,
           resumed = c.resumed,
           pages = c.pages,
           next_page = c.next_page,
           next_time = c.next_time,
           rows_read = c.rows_read + portion.copied,
           rows_failed = c.rows_failed + portion.failed
     WHERE pass = pass_id;
    RETURN c.next_page > 0;
END
$function$;

-- Counts the rows of weir.usage that have one of contents, and happened between earliest and latest. Of those that
-- happened outside of named, it counts only the rows whose id or file weir may not know.
CREATE OR REPLACE FUNCTION weir.equal_usage(contents bigint[], earliest timestamp with time zone, latest timestamp with time zone, named tstzrange)
 RETURNS TABLE(content bigint, copies bigint)
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_nestloop TO 'off'
 SET enable_hashjoin TO 'on'
 SET jit TO 'off'
AS $function$
SELECT u.content, count(*)
  FROM (SELECT hash_record_extended(ROW (tenant_key, meter, round(value, least(scale(value), 20)), at, dimensions, key), 0) AS content
          FROM weir.usage
         WHERE at BETWEEN earliest AND latest
           AND (at <@ named OR inserted_at < (SELECT greatest(since, unnamed_until) FROM weir.usage_memory))) u
 WHERE u.content IN (SELECT unnest(contents))
 GROUP BY u.content
$function$;

-- Sets aside what summed events with a primary key lack after a gap in their triggers. Unlike a pass of the comparison,
-- it believes today's lookups, and reads the table and its usage in one statement.
CREATE OR REPLACE FUNCTION weir.find_missed(m weir.followed_meters, times tstzrange)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_nestloop TO 'on'
 SET enable_hashjoin TO 'on'
 SET plan_cache_mode TO 'force_custom_plan'
 SET jit TO 'off'
AS $function$
DECLARE
    pass_id uuid := gen_random_uuid();
BEGIN
    EXECUTE format($query$
        WITH sides AS (
            SELECT (r).key COLLATE "C", (r).at, (r).tenant_key COLLATE "C", (r).dimensions, coalesce((r).value, 0) AS value, 0 AS billed
              FROM (%s) q (r)
             UNION ALL
            SELECT key, at, tenant_key, dimensions, NULL, value FROM weir.usage WHERE meter = $2
             UNION ALL
            SELECT key, at, tenant_key, dimensions, NULL, coalesce(value, 0)
              FROM weir.waiting_usage w,
                   jsonb_to_recordset(CASE jsonb_typeof(data) WHEN 'array' THEN data ELSE jsonb_build_array(coalesce(usage, '{}')) END)
                   r (key text, at timestamptz, tenant_key text, dimensions jsonb, value numeric)
             WHERE w.meter = $2 AND w.reason <> 'posted'
        ), shares AS (
            SELECT key, at, tenant_key, dimensions, sum(round(value, 20)) AS value, sum(round(billed, 20)) AS billed
              FROM sides
             WHERE at <@ $3 AND starts_with(key, $4 || ':')
             GROUP BY 1, 2, 3, 4
        )
        INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, cause, payers)
        SELECT $1, key, at, min(tenant_key) FILTER (WHERE value IS NOT NULL),
               (min(dimensions::text) FILTER (WHERE value IS NOT NULL))::jsonb,
               coalesce(sum(value), 0), coalesce(sum(value), 0) - sum(billed),
               CASE count(value) WHEN 0 THEN 'vanished' ELSE 'differs' END,
               jsonb_agg(jsonb_build_object('tenant_key', tenant_key, 'dimensions', dimensions, 'value', billed)) FILTER (WHERE billed > 0)
          FROM shares
         GROUP BY key, at
        HAVING coalesce(sum(value), 0) <> sum(billed)$query$, weir.readings_sql(ARRAY[m], m.mapping ->> 'table'))
      USING pass_id, m.meter, times, m.source;

    SET LOCAL enable_nestloop = off; -- the scratch table has no useful statistics
    DELETE FROM weir.row_differences
     WHERE pass = pass_id AND cause = 'differs'
       AND (key, at) IN (SELECT key, row_at FROM weir.row_notes WHERE meter = m.meter AND note IN ('moving', 'decided'));
    PERFORM weir.cover_differences(pass_id);
    m.upgraded_at := NULL; -- the gap explains these differences
    PERFORM weir.offer_differences(m, pass_id, now());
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
