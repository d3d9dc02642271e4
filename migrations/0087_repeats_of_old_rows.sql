-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.compared_rows ADD COLUMN IF NOT EXISTS written_by xid;

-- Compares the rows of a pass that have a start and an end with weir.spans, and sets two kinds of difference aside:
--
--   missed   a row that was never billed, as when its price came late
--   resized  a running row that has another level now, or has ended unseen
--
-- A row that a lookup has put outside the filter, or left without a value, goes on as it began.
CREATE OR REPLACE FUNCTION weir.compare_spans(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock  boolean := weir.reads_clock(m.mapping);
    varies    boolean := weir.varies(m.mapping) OR by_clock;
    looked_up boolean := weir.has_lookup(m.mapping ->> 'value');
    gone      bigint[];
BEGIN
    IF c.next_page = 0 AND NOT c.resumed AND c.rows_failed = 0 THEN -- a row that was deleted during its pass must not run on
        SELECT array_agg(id) INTO gone
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND usage ? 'compared' AND usage ->> 'until' = 'infinity'
           AND NOT EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND key = usage ->> 'key');
    END IF;
    IF gone IS NOT NULL THEN
        PERFORM weir.announce_change();
        DELETE FROM weir.waiting_usage WHERE id = ANY (gone);
    END IF;

    WITH notes AS (
        SELECT key, bool_or(note = 'moving') AS moving, bool_or(note = 'decided') AS decided,
               (array_agg(level ORDER BY noted_at DESC) FILTER (WHERE note = 'level'))[1] AS dismissed_level
          FROM weir.row_notes
         WHERE meter = m.meter
         GROUP BY key
    ), offers AS ( -- the latest of each row
        SELECT DISTINCT ON (1) usage ->> 'row' AS key, usage AS offer, noted_at AS offered_at
          FROM weir.waiting_usage
         WHERE (source, meter, reason) = (m.source, m.meter, 'resized')
         ORDER BY 1, noted_at DESC
    ), rows AS (
        SELECT DISTINCT ON (r.key) r.*, seen, pieces, decided, dismissed_level, u.key IS NOT NULL AS unpriced,
               CASE WHEN offered_at > s.seen_at THEN offer END AS offer
          FROM weir.compared_rows r
          LEFT JOIN weir.spans s ON (s.meter, s.key) = (m.meter, r.key)
          LEFT JOIN notes n ON n.key = r.key
          LEFT JOIN offers o ON o.key = r.key
          LEFT JOIN weir.unpriced_rows(m.meter) u ON (u.key, u.at) = (r.key, r.at)
         WHERE pass = c.pass AND tenant_key IS NOT NULL AND abs(value) < 1e29 AND moving IS NOT TRUE
           AND r.seen_at IS NOT DISTINCT FROM s.seen_at -- no trigger has seen the row since it was read
           AND NOT EXISTS (SELECT FROM weir.waiting_usage w WHERE w.meter = m.meter AND usage ->> 'key' = r.key)
    ), missed AS (
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
        SELECT m.source, m.meter, CASE WHEN at < m.upgraded_at THEN 'before_upgrade' ELSE 'missed' END,
               jsonb_build_object('meter', m.meter, 'kind', 'span', 'began', m.began, 'key', key, 'tenant_key', tenant_key,
                                  'value', value, 'at', at, 'until', until, 'dimensions', dimensions, 'compared', true,
                                  'cause', CASE WHEN unpriced THEN 'late_price' ELSE 'differs' END), clock_timestamp()
          FROM rows
         WHERE pieces IS NULL AND seen ->> 'value' IS NULL AND value <> 0 AND until > greatest(at, m.began) AND decided IS NOT TRUE
           AND (unpriced OR seen IS NULL AND NOT varies AND at >= m.mapped_from)
    ), running AS (
        SELECT key, seen, dismissed_level, coalesce(offer ->> 'level', seen ->> 'value')::numeric AS billed_level,
               CASE WHEN until > c.began_at THEN value ELSE 0 END AS level,
               greatest(least(until, c.began_at), at, (offer ->> 'at')::timestamptz, (pieces -> -1 ->> 'at')::timestamptz) AS since,
               coalesce(offer ->> 'key', CASE WHEN pieces -> -1 -> 'until' = seen -> 'until' THEN pieces -> -1 ->> 'key' END) AS piece
          FROM rows
         WHERE (seen ->> 'until')::timestamptz > now() + interval '1 hour' -- a trigger soon sees a row whose end moves on
           AND NOT by_clock
           AND (looked_up OR (seen_at < m.upgraded_at) IS NOT TRUE)        -- earlier releases didn't note weir.moving
    )
    -- The offer has the key of the piece that it would begin, so that it outlasts a change or deletion of its row.
    INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
    SELECT m.source, m.meter, 'resized',
           jsonb_build_object('row', key, 'piece', piece, 'key', left(key, 60) || '#' || left(md5(gen_random_uuid()::text), 12),
                              'tenant_key', seen -> 'tenant_key', 'dimensions', seen -> 'dimensions', 'at', since,
                              'level', level, 'value', level - billed_level), clock_timestamp()
      FROM running
     WHERE level <> billed_level AND level IS DISTINCT FROM dismissed_level;
END
$function$;

-- Returns a query for an array of weir.compared_rows: the rows of a followed table that meet a condition.
-- Its parameters are the pass and the earliest time. Unlike a trigger's reading, it tells NULL from 0.
CREATE OR REPLACE FUNCTION weir.comparison_sql(m weir.followed_meters, condition text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql       jsonb := weir.mapping_sql(m);
    json_path text := $$(?:\s*[-#]>>?\s*(?:'[^']*'|\d+))*$$;
    recent_by text := sql ->> 'at';
    seen_at   text := 'NULL';
    inputs    text;
BEGIN
    IF m.mapping ->> 'kind' = 'span' THEN
        recent_by := sql ->> 'until';
        seen_at := format('(SELECT s.seen_at FROM weir.spans s WHERE s.meter = %L AND s.key = r.key COLLATE "C")', m.meter);
    END IF;
    IF weir.has_lookup(m.mapping ->> 'value') THEN -- the inputs are the columns that it names, or their parts in JSON
        SELECT string_agg(DISTINCT format($$CASE coalesce((%I%s)::text, 'null') WHEN 'null' THEN 'n' WHEN '0' THEN 'z' ELSE 'x' END$$,
                                          attname, CASE WHEN atttypid IN ('json'::regtype, 'jsonb'::regtype) THEN path[1] END), ' || ')
          INTO inputs
          FROM pg_attribute,
               regexp_matches(sql ->> 'value', format('\m%s\M"?(%s)', regexp_replace(attname, '\W', '.', 'g'), json_path), 'gi') path
         WHERE attrelid = (m.mapping ->> 'table')::regclass AND m.columns ? attname;
    END IF;
    -- A line ends after each piece of the settings, which may end in a comment.
    RETURN format($query$
        SELECT array_agg(ROW($1, at, until, %1$s, inside, excluded, key, tenant_key, dimensions, value, inputs, written_by)::weir.compared_rows)
          FROM (SELECT (%2$s
                       )::timestamptz AS at, (%3$s
                       )::timestamptz AS until, (%4$s
                       ) IS TRUE AS inside, (%5$s) IS FALSE AS excluded, %6$s AS key, (%7$s
                       )::text AS tenant_key, (%8$s
                       )::jsonb AS dimensions, CASE WHEN (%4$s
                       ) THEN (%9$s
                       )::numeric END AS value, %10$s AS inputs, xmin AS written_by
                  FROM %11$s %12$I
                 WHERE %13$s AND (%14$s
                       )::timestamptz >= $2) r$query$,
        seen_at, sql ->> 'at', sql ->> 'until', sql ->> 'where', weir.own_filter(sql ->> 'where'), m.row_key,
        sql ->> 'tenant', sql ->> 'dimensions', sql ->> 'value', coalesce(inputs, quote_literal('')),
        m.mapping ->> 'table', (parse_ident(m.mapping ->> 'table'))[2], condition, recent_by);
END
$function$;

-- Drops the differences of rows that have changed during a pass, that wait, or that differ on purpose.
-- It is one statement, so that it sees a change either while it waits or after it is billed.
CREATE OR REPLACE FUNCTION weir.excuse_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    trimmed timestamptz := (SELECT max(newest) FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
BEGIN
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause = 'repriced' AND (value = 0 OR lacking > 0);

    -- A stream that gets its quantity while its plan is paused looks like a row whose price came late. Few rows do that.
    IF weir.has_lookup(m.mapping ->> 'where') AND c.result ->> 'unpriced' IS NULL
       AND (SELECT count(*) FROM weir.row_differences WHERE pass = c.pass AND cause = 'late_price') BETWEEN 1 AND 9 THEN
        DELETE FROM weir.row_differences d
         USING weir.compared_rows r
         WHERE d.pass = c.pass AND cause = 'late_price' AND offered IS NULL AND (r.pass, r.key) = (d.pass, d.key)
           AND NOT EXISTS (SELECT FROM weir.row_notes n
                            WHERE (n.meter, n.key, note) = (m.meter, r.key, 'unpriced') AND n.xmin = r.written_by);
    END IF;

    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished') THEN
        RETURN;
    END IF;
    WITH differences AS (
        SELECT * FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished'
    ), meant AS (
        SELECT key, row_at AS at
          FROM weir.row_notes
         WHERE meter = m.meter AND starts_with(key, m.source || ':')
           AND (note IN ('moving', 'decided') OR note = 'ahead' AND noted_at <= trimmed)
    ), excused AS (
        SELECT key FROM weir.usage
         WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot) AND meter = m.meter
         UNION ALL
        SELECT unnest(ARRAY[usage ->> 'key', was -> 0 ->> 'key']) FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND NOT usage ? 'compared'
         UNION ALL
        SELECT key FROM meant
         UNION ALL -- such a row has got a new key since
        SELECT key FROM differences
         WHERE at IN (SELECT at FROM meant
                       WHERE NOT EXISTS (SELECT FROM weir.compared_rows r WHERE (r.pass, r.key) = (c.pass, meant.key)))
         UNION ALL
        SELECT d.key
          FROM differences d
          JOIN weir.row_shares s ON (s.meter, s.key, s.row_at) = (m.meter, d.key, d.at)
         GROUP BY d.key, d.at, d.cause
        HAVING bool_or(s.tenant_key IS NULL OR s.noted_at > c.began_at)
            OR bool_or(s.at <> d.at AND s.value <> 0) -- its time has moved, but what was invoiced stays
            OR sum(s.value) <> 0 AND d.at < c.rows_from -- its usage may be trimmed
            OR sum(s.value) <> sum(s.seen) AND d.cause NOT IN ('late_price', 'repriced') -- a change wasn't billed
    )
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished' AND key IN (TABLE excused);
END
$function$;

-- Fills weir.row_differences for a pass. A row is its key and its time. Its value is compared with the sum of its usage,
-- whoever the tenant was.
CREATE OR REPLACE FUNCTION weir.find_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock       boolean := weir.reads_clock(m.mapping);
    varies         boolean := weir.varies(m.mapping) OR by_clock;
    earlier_varies boolean := weir.varies(m.earlier -> 'mapping') OR weir.reads_clock(m.earlier -> 'mapping');
    filter_varies  boolean := weir.has_lookup(m.mapping ->> 'where');
    first_time     timestamptz := c.read_from;
    last_time      timestamptz := 'infinity';
BEGIN
    IF c.resumed OR c.next_page > 0 THEN -- most usage is of rows that the budget has left out
        SELECT greatest(min(at) - interval '14 hours', first_time), max(at) + interval '14 hours' -- a time may have changed its zone
          INTO first_time, last_time
          FROM weir.compared_rows WHERE pass = c.pass;
    END IF;
    WITH sides AS (
        SELECT key, at, 1 AS rows, tenant_key, dimensions::text, excluded, value,
               NULL::numeric AS billed, NULL::timestamptz AS billed_at, NULL::numeric AS waiting, NULL AS offered_as, false AS unpriced
          FROM weir.compared_rows
         WHERE pass = c.pass
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, value, inserted_at, NULL, NULL, false
          FROM weir.usage
         WHERE meter = m.meter AND at BETWEEN first_time AND last_time AND starts_with(key, m.source || ':')
         UNION ALL
        SELECT usage ->> 'key', (usage ->> 'at')::timestamptz, 0, NULL, NULL, NULL, NULL, NULL, NULL, (usage ->> 'value')::numeric,
               CASE WHEN usage ? 'compared' THEN usage ->> 'cause' END, false
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND was IS NULL AND reason <> 'invalid' AND usage ->> 'at' IS NOT NULL
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true FROM weir.unpriced_rows(m.meter)
    ), sums AS (
        SELECT key, at, sum(rows) AS rows, min(tenant_key) AS tenant_key, min(dimensions) AS dimensions,
               bool_or(excluded) AS excluded, min(value) AS value, bool_or(unpriced) AS unpriced,
               coalesce(sum(billed), 0) AS billed, min(billed) AS smallest, max(billed) AS largest, min(billed_at) AS billed_at,
               sum(waiting) AS waiting, min(offered_as) AS offered_as
          FROM sides
         GROUP BY key, at
        HAVING coalesce(min(value), 0) <> coalesce(sum(billed), 0) OR count(waiting) > 0 OR bool_or(unpriced)
            OR min(billed_at) < at - interval '24 hours'
    ), notes AS (
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'priced', c.began_at FROM sums WHERE unpriced AND value = billed -- as by a price of 0
         UNION ALL
       (SELECT m.meter, key, at, 'ahead', billed_at FROM sums WHERE billed_at < at - interval '24 hours'
        EXCEPT
        SELECT meter, key, row_at, note, noted_at FROM weir.row_notes WHERE note = 'ahead')
    ), explained AS (
        SELECT *, coalesce(value, 0) - billed - CASE rows WHEN 0 THEN coalesce(waiting, 0) ELSE 0 END AS lacking,
               CASE WHEN rows = 0 THEN 'vanished'
                    WHEN rows > 1 OR tenant_key IS NULL OR abs(value) >= 1e29 THEN NULL -- a row that changes can be met twice
                    WHEN offered_as IS NOT NULL THEN CASE WHEN value IS NOT NULL AND at >= c.rows_from THEN offered_as END
                    WHEN unpriced AND billed = 0 THEN 'late_price'
                    WHEN at < c.rows_from OR at > c.began_at AND billed_at IS NULL THEN NULL
                    WHEN at < m.remapped_at AND billed = 0 AND NOT varies AND NOT earlier_varies THEN 'earlier_settings'
                    WHEN at < m.remapped_at THEN 'repriced'
                    -- The price came, and then the row rose. Only that rise was billed.
                    WHEN unpriced AND smallest > 0 AND value > billed AND NOT filter_varies THEN 'late_price'
                    WHEN by_clock OR varies AND NOT excluded THEN 'repriced'
                    ELSE 'differs' END AS cause
          FROM sums
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, offered, cause)
    SELECT c.pass, key, at, tenant_key, dimensions::jsonb, coalesce(value, 0), lacking,
           CASE WHEN offered_as IS NOT NULL THEN waiting END, cause
      FROM explained
     WHERE cause IS NOT NULL
       -- Less than this is rounding, as after a column of floats got another type.
       AND (abs(lacking) > weir.clamp(abs(billed) * 1e-5, 1e-15, 1e-3) OR offered_as IS NOT NULL)
       -- A repriced row matters only if it may have been billed twice, or would seem to lack its quantity.
       AND (cause <> 'repriced' OR value = largest OR coalesce(value, 0) = 0);
END
$function$;

-- Describes the rows of a pass that are unbilled because their lookup finds nothing, or returns NULL if there are none.
--
-- A stream that has failed also leaves a NULL, but for lack of an input of its own. So a row counts only if it has all
-- its inputs, or the same ones as a row that has a value. A free tenant needs no price.
CREATE OR REPLACE FUNCTION weir.find_unpriced(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT weir.has_lookup(m.mapping ->> 'value') THEN
        RETURN NULL;
    END IF;
    IF c.compared_at IS NULL THEN -- no trigger has noted the rows from before an upgrade, or those that since asks for
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'unpriced', c.began_at
          FROM weir.compared_rows r
         WHERE pass = c.pass AND inside AND value IS NULL AND seen_at IS NULL
           AND (at < m.upgraded_at OR m.mapping ? 'since')
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key) = (r.pass, r.key))
           AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE (n.meter, n.key) = (m.meter, r.key));
    END IF;
    RETURN (
        SELECT jsonb_build_object('rows', count(*) OVER (), 'since', at, 'key', key, 'tenant', left(tenant_key, 255))
          FROM weir.compared_rows r
          JOIN weir.unpriced_rows(m.meter) USING (key, at)
         WHERE pass = c.pass AND inside AND value IS NULL AND tenant_key IS NOT NULL
           AND (inputs !~ '[nz]' OR inputs IN (SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key, d.at) = (r.pass, r.key, r.at))
           AND NOT EXISTS (SELECT FROM weir.customers k WHERE k.tenant_key = r.tenant_key AND (NOT paying OR paying IS NULL AND customer IS NULL))
         ORDER BY at, key
         LIMIT 1);
END
$function$;

-- Compares the rows that a pass has read with what they were billed, acts on the differences, and stores the result.
-- It reads no table of the application's. If the pass is void, it fails with serialization_failure.
--
-- The scratch tables have no useful statistics, so nested loops are off.
CREATE OR REPLACE FUNCTION weir.finish_comparison(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET enable_nestloop TO 'off'
 SET enable_seqscan TO 'on'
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

-- Old rows that are moved look like a backfill, so their second bill waits for a person. This withdraws it where the
-- row's usage already adds up to its value, and lists it like any other repeat.
CREATE OR REPLACE FUNCTION weir.withdraw_repeats(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment timestamptz := clock_timestamp();
BEGIN
    IF NOT EXISTS (SELECT FROM weir.waiting_usage WHERE (source, meter) = (m.source, m.meter) AND reason IN ('late', 'old')) THEN
        RETURN;
    END IF;
    WITH inserted AS MATERIALIZED (
        SELECT id, usage ->> 'key' AS key, (usage ->> 'at')::timestamptz AS at, usage ->> 'tenant_key' AS tenant_key,
               usage -> 'dimensions' AS dimensions, (usage ->> 'value')::numeric AS value
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND reason IN ('late', 'old') AND was IS NULL
           AND (noted_at < m.upgraded_at) IS NOT TRUE
    ), billed AS (
        SELECT key, at, tenant_key, sum(value) AS value
          FROM weir.usage
         WHERE meter = m.meter AND at >= c.rows_from AND key IN (SELECT key FROM inserted)
         GROUP BY key, at, tenant_key
    ), withdrawn AS (
        DELETE FROM weir.waiting_usage w
         USING inserted i JOIN billed USING (key, at, tenant_key, value)
         WHERE w.id = i.id AND i.value > 0
           AND (i.key, i.at, i.value) IN (SELECT key, at, value FROM weir.compared_rows WHERE pass = c.pass)
     RETURNING i.*
    )
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(value), moment
      FROM withdrawn
     GROUP BY key, at;
END
$function$;
REVOKE ALL ON ROUTINE weir.withdraw_repeats(weir.followed_meters,weir.comparisons) FROM PUBLIC;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
DROP ROUTINE IF EXISTS weir.withdraw_repeats(weir.followed_meters,weir.comparisons);

CREATE OR REPLACE FUNCTION weir.finish_comparison(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET enable_nestloop TO 'off'
 SET enable_seqscan TO 'on'
 SET plan_cache_mode TO 'force_custom_plan'
 SET max_parallel_workers_per_gather TO '0'
 SET jit TO 'off'
AS $function$
DECLARE
    c       weir.comparisons;
    m       weir.followed_meters;
    partial boolean;
    summary jsonb;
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
    END IF;

    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    IF NOT FOUND OR weir.comparison_basis(m) IS DISTINCT FROM c.basis OR weir.comparison_obstacle(m) IS NOT NULL
       OR c.rows_read <> (SELECT count(*) FROM weir.compared_rows WHERE pass = c.pass)
       OR EXISTS (SELECT FROM weir.usage_partitions WHERE emptied_at > c.began_at) THEN
        RAISE serialization_failure USING MESSAGE = 'the table, its settings or the kept usage changed during the comparison';
    END IF;
    UPDATE weir.comparisons
       SET compared_at = began_at,
           result = summary,
           next_edge = least(date_trunc('month', now()) + interval '1 month',
                             (SELECT min(at) FROM weir.edges WHERE learnt IS NULL AND at > now()))
     WHERE pass = c.pass;
    PERFORM weir.end_comparison(c.pass, NULL);
END
$function$;

CREATE OR REPLACE FUNCTION weir.find_unpriced(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT weir.has_lookup(m.mapping ->> 'value') THEN
        RETURN NULL;
    END IF;
    IF c.compared_at IS NULL THEN -- no trigger has noted the rows from before an upgrade, or those that since asks for
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'unpriced', c.began_at
          FROM weir.compared_rows r
         WHERE pass = c.pass AND inside AND value IS NULL AND seen_at IS NULL
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key) = (r.pass, r.key))
           AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE (n.meter, n.key) = (m.meter, r.key));
    END IF;
    RETURN (
        SELECT jsonb_build_object('rows', count(*) OVER (), 'since', at, 'key', key, 'tenant', left(tenant_key, 255))
          FROM weir.compared_rows r
          JOIN weir.unpriced_rows(m.meter) USING (key, at)
         WHERE pass = c.pass AND inside AND value IS NULL AND tenant_key IS NOT NULL
           AND (inputs !~ '[nz]' OR inputs IN (SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key, d.at) = (r.pass, r.key, r.at))
           AND NOT EXISTS (SELECT FROM weir.customers k WHERE k.tenant_key = r.tenant_key AND (NOT paying OR paying IS NULL AND customer IS NULL))
         ORDER BY at, key
         LIMIT 1);
END
$function$;

CREATE OR REPLACE FUNCTION weir.find_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock       boolean := weir.reads_clock(m.mapping);
    varies         boolean := weir.varies(m.mapping) OR by_clock;
    earlier_varies boolean := weir.varies(m.earlier -> 'mapping') OR weir.reads_clock(m.earlier -> 'mapping');
    filter_varies  boolean := weir.has_lookup(m.mapping ->> 'where');
BEGIN
    WITH sides AS (
        SELECT key, at, 1 AS rows, tenant_key, dimensions::text, excluded, value,
               NULL::numeric AS billed, NULL::timestamptz AS billed_at, NULL::numeric AS waiting, NULL AS offered_as, false AS unpriced
          FROM weir.compared_rows
         WHERE pass = c.pass
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, value, inserted_at, NULL, NULL, false
          FROM weir.usage
         WHERE meter = m.meter AND at >= c.read_from AND starts_with(key, m.source || ':')
         UNION ALL
        SELECT usage ->> 'key', (usage ->> 'at')::timestamptz, 0, NULL, NULL, NULL, NULL, NULL, NULL, (usage ->> 'value')::numeric,
               CASE WHEN usage ? 'compared' THEN usage ->> 'cause' END, false
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND was IS NULL AND reason <> 'invalid' AND usage ->> 'at' IS NOT NULL
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true FROM weir.unpriced_rows(m.meter)
    ), sums AS (
        SELECT key, at, sum(rows) AS rows, min(tenant_key) AS tenant_key, min(dimensions) AS dimensions,
               bool_or(excluded) AS excluded, min(value) AS value, bool_or(unpriced) AS unpriced,
               coalesce(sum(billed), 0) AS billed, min(billed) AS smallest, max(billed) AS largest, min(billed_at) AS billed_at,
               sum(waiting) AS waiting, min(offered_as) AS offered_as
          FROM sides
         GROUP BY key, at
        HAVING coalesce(min(value), 0) <> coalesce(sum(billed), 0) OR count(waiting) > 0 OR bool_or(unpriced)
            OR min(billed_at) < at - interval '24 hours'
    ), notes AS (
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'priced', c.began_at FROM sums WHERE unpriced AND value = billed -- as by a price of 0
         UNION ALL
       (SELECT m.meter, key, at, 'ahead', billed_at FROM sums WHERE billed_at < at - interval '24 hours'
        EXCEPT
        SELECT meter, key, row_at, note, noted_at FROM weir.row_notes WHERE note = 'ahead')
    ), explained AS (
        SELECT *, coalesce(value, 0) - billed - CASE rows WHEN 0 THEN coalesce(waiting, 0) ELSE 0 END AS lacking,
               CASE WHEN rows = 0 THEN 'vanished'
                    WHEN rows > 1 OR tenant_key IS NULL OR abs(value) >= 1e29 THEN NULL -- a row that changes can be met twice
                    WHEN offered_as IS NOT NULL THEN CASE WHEN value IS NOT NULL AND at >= c.rows_from THEN offered_as END
                    WHEN unpriced AND billed = 0 THEN 'late_price'
                    WHEN at < c.rows_from OR at > c.began_at AND billed_at IS NULL THEN NULL
                    WHEN at < m.remapped_at AND billed = 0 AND NOT varies AND NOT earlier_varies THEN 'earlier_settings'
                    WHEN at < m.remapped_at THEN 'repriced'
                    -- The price came, and then the row rose. Only that rise was billed.
                    WHEN unpriced AND smallest > 0 AND value > billed AND NOT filter_varies THEN 'late_price'
                    WHEN by_clock OR varies AND NOT excluded THEN 'repriced'
                    ELSE 'differs' END AS cause
          FROM sums
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, offered, cause)
    SELECT c.pass, key, at, tenant_key, dimensions::jsonb, coalesce(value, 0), lacking,
           CASE WHEN offered_as IS NOT NULL THEN waiting END, cause
      FROM explained
     WHERE cause IS NOT NULL
       -- Less than this is rounding, as after a column of floats got another type.
       AND (abs(lacking) > weir.clamp(abs(billed) * 1e-5, 1e-15, 1e-3) OR offered_as IS NOT NULL)
       -- A repriced row matters only if it may have been billed twice, or would seem to lack its quantity.
       AND (cause <> 'repriced' OR value = largest OR coalesce(value, 0) = 0);
END
$function$;

CREATE OR REPLACE FUNCTION weir.excuse_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    trimmed timestamptz := (SELECT max(newest) FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
BEGIN
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause = 'repriced' AND (value = 0 OR lacking > 0);
    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished') THEN
        RETURN;
    END IF;
    WITH differences AS (
        SELECT * FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished'
    ), meant AS (
        SELECT key, row_at AS at
          FROM weir.row_notes
         WHERE meter = m.meter AND starts_with(key, m.source || ':')
           AND (note IN ('moving', 'decided') OR note = 'ahead' AND noted_at <= trimmed)
    ), excused AS (
        SELECT key FROM weir.usage
         WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot) AND meter = m.meter
         UNION ALL
        SELECT unnest(ARRAY[usage ->> 'key', was -> 0 ->> 'key']) FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND NOT usage ? 'compared'
         UNION ALL
        SELECT key FROM meant
         UNION ALL -- such a row has got a new key since
        SELECT key FROM differences
         WHERE at IN (SELECT at FROM meant
                       WHERE NOT EXISTS (SELECT FROM weir.compared_rows r WHERE (r.pass, r.key) = (c.pass, meant.key)))
         UNION ALL
        SELECT d.key
          FROM differences d
          JOIN weir.row_shares s ON (s.meter, s.key, s.row_at) = (m.meter, d.key, d.at)
         GROUP BY d.key, d.at, d.cause
        HAVING bool_or(s.tenant_key IS NULL OR s.noted_at > c.began_at)
            OR bool_or(s.at <> d.at AND s.value <> 0) -- its time has moved, but what was invoiced stays
            OR sum(s.value) <> 0 AND d.at < c.rows_from -- its usage may be trimmed
            OR sum(s.value) <> sum(s.seen) AND d.cause NOT IN ('late_price', 'repriced') -- a change wasn't billed
    )
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished' AND key IN (TABLE excused);
END
$function$;

CREATE OR REPLACE FUNCTION weir.comparison_sql(m weir.followed_meters, condition text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql       jsonb := weir.mapping_sql(m);
    json_path text := $$(?:\s*[-#]>>?\s*(?:'[^']*'|\d+))*$$;
    recent_by text := sql ->> 'at';
    seen_at   text := 'NULL';
    inputs    text;
BEGIN
    IF m.mapping ->> 'kind' = 'span' THEN
        recent_by := sql ->> 'until';
        seen_at := format('(SELECT s.seen_at FROM weir.spans s WHERE s.meter = %L AND s.key = r.key COLLATE "C")', m.meter);
    END IF;
    IF weir.has_lookup(m.mapping ->> 'value') THEN -- the inputs are the columns that it names, or their parts in JSON
        SELECT string_agg(DISTINCT format($$CASE coalesce((%I%s)::text, 'null') WHEN 'null' THEN 'n' WHEN '0' THEN 'z' ELSE 'x' END$$,
                                          attname, CASE WHEN atttypid IN ('json'::regtype, 'jsonb'::regtype) THEN path[1] END), ' || ')
          INTO inputs
          FROM pg_attribute,
               regexp_matches(sql ->> 'value', format('\m%s\M"?(%s)', regexp_replace(attname, '\W', '.', 'g'), json_path), 'gi') path
         WHERE attrelid = (m.mapping ->> 'table')::regclass AND m.columns ? attname;
    END IF;
    -- A line ends after each piece of the settings, which may end in a comment.
    RETURN format($query$
        SELECT array_agg(ROW($1, at, until, %1$s, inside, excluded, key, tenant_key, dimensions, value, inputs)::weir.compared_rows)
          FROM (SELECT (%2$s
                       )::timestamptz AS at, (%3$s
                       )::timestamptz AS until, (%4$s
                       ) IS TRUE AS inside, (%5$s) IS FALSE AS excluded, %6$s AS key, (%7$s
                       )::text AS tenant_key, (%8$s
                       )::jsonb AS dimensions, CASE WHEN (%4$s
                       ) THEN (%9$s
                       )::numeric END AS value, %10$s AS inputs
                  FROM %11$s %12$I
                 WHERE %13$s AND (%14$s
                       )::timestamptz >= $2) r$query$,
        seen_at, sql ->> 'at', sql ->> 'until', sql ->> 'where', weir.own_filter(sql ->> 'where'), m.row_key,
        sql ->> 'tenant', sql ->> 'dimensions', sql ->> 'value', coalesce(inputs, quote_literal('')),
        m.mapping ->> 'table', (parse_ident(m.mapping ->> 'table'))[2], condition, recent_by);
END
$function$;

CREATE OR REPLACE FUNCTION weir.compare_spans(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock  boolean := weir.reads_clock(m.mapping);
    varies    boolean := weir.varies(m.mapping) OR by_clock;
    looked_up boolean := weir.has_lookup(m.mapping ->> 'value');
BEGIN
    IF c.next_page = 0 AND NOT c.resumed AND c.rows_failed = 0 THEN -- a row that was deleted during its pass must not run on
        DELETE FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND usage ? 'compared' AND usage ->> 'until' = 'infinity'
           AND NOT EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND key = usage ->> 'key');
    END IF;

    WITH notes AS (
        SELECT key, bool_or(note = 'moving') AS moving, bool_or(note = 'decided') AS decided,
               (array_agg(level ORDER BY noted_at DESC) FILTER (WHERE note = 'level'))[1] AS dismissed_level
          FROM weir.row_notes
         WHERE meter = m.meter
         GROUP BY key
    ), offers AS ( -- the latest of each row
        SELECT DISTINCT ON (1) usage ->> 'row' AS key, usage AS offer, noted_at AS offered_at
          FROM weir.waiting_usage
         WHERE (source, meter, reason) = (m.source, m.meter, 'resized')
         ORDER BY 1, noted_at DESC
    ), rows AS (
        SELECT DISTINCT ON (r.key) r.*, seen, pieces, decided, dismissed_level, u.key IS NOT NULL AS unpriced,
               CASE WHEN offered_at > s.seen_at THEN offer END AS offer
          FROM weir.compared_rows r
          LEFT JOIN weir.spans s ON (s.meter, s.key) = (m.meter, r.key)
          LEFT JOIN notes n ON n.key = r.key
          LEFT JOIN offers o ON o.key = r.key
          LEFT JOIN weir.unpriced_rows(m.meter) u ON (u.key, u.at) = (r.key, r.at)
         WHERE pass = c.pass AND tenant_key IS NOT NULL AND abs(value) < 1e29 AND moving IS NOT TRUE
           AND r.seen_at IS NOT DISTINCT FROM s.seen_at -- no trigger has seen the row since it was read
           AND NOT EXISTS (SELECT FROM weir.waiting_usage w WHERE w.meter = m.meter AND usage ->> 'key' = r.key)
    ), missed AS (
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
        SELECT m.source, m.meter, CASE WHEN at < m.upgraded_at THEN 'before_upgrade' ELSE 'missed' END,
               jsonb_build_object('meter', m.meter, 'kind', 'span', 'began', m.began, 'key', key, 'tenant_key', tenant_key,
                                  'value', value, 'at', at, 'until', until, 'dimensions', dimensions, 'compared', true,
                                  'cause', CASE WHEN unpriced THEN 'late_price' ELSE 'differs' END), clock_timestamp()
          FROM rows
         WHERE pieces IS NULL AND seen ->> 'value' IS NULL AND value <> 0 AND until > greatest(at, m.began) AND decided IS NOT TRUE
           AND (unpriced OR seen IS NULL AND NOT varies AND at >= m.mapped_from)
    ), running AS (
        SELECT key, seen, dismissed_level, coalesce(offer ->> 'level', seen ->> 'value')::numeric AS billed_level,
               CASE WHEN until > c.began_at THEN value ELSE 0 END AS level,
               greatest(least(until, c.began_at), at, (offer ->> 'at')::timestamptz, (pieces -> -1 ->> 'at')::timestamptz) AS since,
               coalesce(offer ->> 'key', CASE WHEN pieces -> -1 -> 'until' = seen -> 'until' THEN pieces -> -1 ->> 'key' END) AS piece
          FROM rows
         WHERE (seen ->> 'until')::timestamptz > now() + interval '1 hour' -- a trigger soon sees a row whose end moves on
           AND NOT by_clock
           AND (looked_up OR (seen_at < m.upgraded_at) IS NOT TRUE)        -- earlier releases didn't note weir.moving
    )
    -- The offer has the key of the piece that it would begin, so that it outlasts a change or deletion of its row.
    INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
    SELECT m.source, m.meter, 'resized',
           jsonb_build_object('row', key, 'piece', piece, 'key', left(key, 60) || '#' || left(md5(gen_random_uuid()::text), 12),
                              'tenant_key', seen -> 'tenant_key', 'dimensions', seen -> 'dimensions', 'at', since,
                              'level', level, 'value', level - billed_level), clock_timestamp()
      FROM running
     WHERE level <> billed_level AND level IS DISTINCT FROM dismissed_level;
END
$function$;

ALTER TABLE weir.compared_rows DROP COLUMN IF EXISTS written_by;
-- +goose StatementEnd
