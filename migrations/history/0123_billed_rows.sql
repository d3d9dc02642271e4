-- +goose Up

-- +goose StatementBegin
-- What each row of a followed table was billed, so that weir knows the row if it is deleted and inserted again. It
-- outlasts the row's usage: an event stays for 36 days, which is longer than providers take its time, and a counter for
-- good. Only weir.remember_billed_rows writes here, so a trigger can read it without conflicts.
CREATE TABLE IF NOT EXISTS weir.billed_rows (
    at          timestamptz NOT NULL,                                        -- of an event; infinity for a counter
    row_hash    bigint NOT NULL,                                             -- weir.row_hash
    tenant_hash integer NOT NULL,                                            -- of the meter and the tenant that was last charged
    value       numeric NOT NULL,                                            -- the sum of its usage

    CONSTRAINT billed_rows_pkey PRIMARY KEY (at, row_hash)
);

-- How far weir.billed_rows has followed weir.usage. It has at most one row.
CREATE TABLE IF NOT EXISTS weir.billed_rows_cursor (
    single        boolean NOT NULL DEFAULT true,
    snapshot      pg_snapshot NOT NULL,                                      -- the usage that it shows is remembered
    caught_up_at  timestamptz NOT NULL,                                      -- when that was all usage
    complete_from timestamptz NOT NULL,                                      -- the usage of earlier events may have been removed before it was remembered

    CONSTRAINT billed_rows_cursor_pkey PRIMARY KEY (single),
    CONSTRAINT billed_rows_cursor_single_check CHECK (single)
);

ALTER TABLE weir.outbox ALTER COLUMN mapping_version SET DEFAULT '1'::text;

-- Returns the function weir.batch_of_NAME. Its first six arguments are those of weir.move_sql's statements.
--
-- That function moves the rows of a page that have these numbers, except for those that another transaction has locked
-- or changed, and those behind them in their lines. cut_short says that time ran out after the last row of moved. If rows
-- make it fail, it moves none, and returns the error. A ROW LEAVES ONLY WITH NEW ITEMS, UNLESS THE SETTINGS LET IT GO.
--
-- THE ORDER: lock, enqueue, mark. A mark that is rolled back erases the rows' cmin, so whatever else may fail comes first.
-- With singly, it marks one row at a time, and fails with WR004 if it is well past its time before the last one.
-- A row under a known key that may recur makes it fail with WR003 or WE001. With compare, it judges such rows instead.
CREATE OR REPLACE FUNCTION weir.batch_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    statements record := weir.move_sql(entry);
    family     oid[] := weir.with_descendants(to_regclass(entry.relation));
    listing    constant text := E'SELECT %L || weir_number FROM unnest($1) weir_number, %s
        WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND CASE WHEN (%s\n) OR (%s\n) AND %s THEN true END';
    still_ours constant text := format(E'EXISTS (SELECT FROM %s WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number]
        AND CASE WHEN (%s\n) THEN true END OFFSET 0)', entry.relation, weir.later_sql(entry.settings ->> 'pending'));
    elsewhere  text; -- lists the other entries that take the rows $1 too, now or once they are due, each with the row's number
    remaining  text; -- lists those that can still get them
    deleted    text := format('pg_stat_get_xact_tuples_deleted(%L::regclass)', entry.relation);
    enqueueing text := weir.prepared_sql(statements.enqueueing, 6, 'weir_added');
    before     text;
    after      text;
BEGIN
    SELECT 'SELECT ARRAY(' || string_agg(format(listing, t.name || ' ', t.relation, pending, later, still_ours), ' UNION ALL ' ORDER BY t.name) || ')',
           'SELECT ARRAY(' || string_agg(format(listing, t.name || ' ', t.relation, pending, later, 'true'), ' UNION ALL ' ORDER BY t.name) || ')'
      INTO elsewhere, remaining
      FROM weir.outbox_tables t, jsonb_extract_path_text(t.settings, 'pending') pending, weir.later_sql(pending) later
     WHERE t.name <> entry.name AND weir.with_descendants(to_regclass(t.relation)) && family;
    IF elsewhere IS NOT NULL THEN
        before := weir.prepared_sql(elsewhere, 3, 'weir_before') || ';';
        after := format($part$
    IF weir_before <> '{}' THEN
        FOR weir_i IN 1..cardinality(weir_numbers) LOOP
            weir_tables[weir_gone.numbers[weir_i]] := weir_gone.tables[weir_i];
            weir_places[weir_gone.numbers[weir_i]] := weir_gone.places[weir_i];
        END LOOP;
        %s;
        IF NOT weir_before <@ weir_after THEN
            RAISE EXCEPTION 'the row is also pending for subscriptions.%%, now or once it is due, and that entry would never get it: '
                            'keep one entry with an item for each lane, as in items: {events: {}, hooks: {}}, give each entry its own mark, '
                            'or let their settings pending exclude each other',
                            (SELECT min(split_part(b, ' ', 1)) FROM unnest(weir_before) b WHERE b <> ALL (weir_after));
        END IF;
    END IF;$part$, weir.prepared_sql(remaining, 3, 'weir_after'));
    END IF;
    IF entry.settings ? 'set' THEN
        deleted := '0';
    ELSIF (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = family[1]) THEN
        deleted := format('(SELECT sum(pg_stat_get_xact_tuples_deleted(t)) FROM unnest(weir.with_descendants(%L)) t)', entry.relation);
    END IF;

    IF statements.comparing IS NOT NULL THEN
        enqueueing := format(E'IF weir_compare THEN %s;\n    ELSE %s;\n    END IF',
                             weir.prepared_sql(statements.comparing, 6, 'weir_added'), enqueueing);
    END IF;

    name := 'batch_of_' || entry.name;
    arguments := 'weir_numbers integer[], weir_tables oid[], weir_places tid[], weir_versions xid[], weir_until timestamptz,
        weir_since timestamptz[], weir_lines text[], weir_singly boolean, weir_compare boolean DEFAULT false,
        OUT weir_moved integer[], OUT weir_locked integer[],
        OUT weir_cut_short boolean, OUT weir_ids bigint[], OUT weir_lanes text[], OUT weir_skipped bigint,
        OUT weir_repeated bigint, OUT weir_error text, OUT weir_state text, OUT weir_marking boolean';
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_added  record;
    weir_gone   record;
    weir_before text[];
    weir_after  text[];
    weir_count  bigint; -- of deleted rows
BEGIN
    %1$s;
    IF weir_moved <> weir_numbers THEN
        WITH missed AS (
            SELECT n, n <> ALL (weir_moved) AS lacking,
                   count(*) FILTER (WHERE n <> ALL (weir_moved)) OVER (PARTITION BY weir_lines[n] ORDER BY n) AS so_far
              FROM unnest(weir_numbers) n
        )
        SELECT ARRAY(SELECT n FROM missed WHERE so_far = 0 ORDER BY n), ARRAY(SELECT n FROM missed WHERE lacking AND so_far = 1)
          INTO weir_numbers, weir_locked;
    END IF;

    %2$s;
    weir_moved := weir_added.taken;
    IF weir_moved <> weir_numbers THEN
        IF weir_moved <> weir_numbers[:cardinality(weir_moved)] THEN
            RAISE EXCEPTION 'the server''s clock was set back during a move, which weir repeats' USING ERRCODE = 'system_error';
        END IF;
        weir_cut_short := true;
        weir_numbers := weir_moved;
    END IF;
    weir_ids := weir_added.ids;
    weir_lanes := weir_added.lanes;
    weir_skipped := 0;
    IF weir_added.wanted <> weir_moved THEN
        weir_skipped := cardinality(weir_moved) - (SELECT count(DISTINCT n) FROM unnest(weir_added.wanted) n);
        IF weir_skipped > 0 AND %4$L THEN
            RAISE EXCEPTION 'the row meets no item''s where: correct that setting, leave such rows out in pending, or set unmatched: skip';
        END IF;
    END IF;
    weir_repeated := cardinality(weir_added.wanted) - cardinality(weir_ids);
    IF weir_repeated > 0 THEN
        IF EXISTS (SELECT unnest(weir_added.must_be_new) EXCEPT ALL SELECT unnest(weir_added.new)) THEN
            RAISE EXCEPTION 'an item is there already' USING ERRCODE = 'WR003';
        END IF;
    END IF;

    weir_count := %7$s;
    FOR weir_step IN 1..(CASE WHEN weir_singly THEN cardinality(weir_moved) ELSE 1 END) LOOP
        IF weir_singly THEN
            IF weir_step > 1 AND clock_timestamp() > weir_until + interval '25 ms' THEN
                RAISE SQLSTATE 'WR004';
            END IF;
            weir_numbers := weir_moved[weir_step:weir_step];
        END IF;
        %5$s
        weir_marking := true;
        %3$s;
        IF cardinality(weir_gone.numbers) <> cardinality(weir_numbers) THEN
            RAISE EXCEPTION 'the row is still pending after after_move: correct that setting, or the trigger that keeps the row';
        END IF;%6$s
    END LOOP;
    IF %7$s - weir_count > cardinality(weir_moved) THEN
        RAISE EXCEPTION 'deleting the row also deletes other rows of its table, which haven''t been sent: '
                        'mark the rows instead, or remove the ON DELETE CASCADE or the trigger that does it';
    END IF;
EXCEPTION WHEN OTHERS THEN
    -- What fails without rows isn't the fault of one. Nor are errors of the connection, resources or system.
    IF weir_numbers = '{}' OR left(SQLSTATE, 2) IN ('08', '25', '53', '57', '58') THEN
        RAISE;
    END IF;
    weir_error := SQLERRM;
    weir_state := SQLSTATE;
END
$body$, weir.prepared_sql(statements.locking, 4, 'weir_moved'), enqueueing,
        weir.prepared_sql(statements.marking, 4, 'weir_gone'), NOT entry.settings @> '{"unmatched": "skip"}', before, after, deleted);
END
$function$;

-- Returns what weir.billed_rows says that a row was billed, or NULL. A counter's time is infinity.
CREATE OR REPLACE FUNCTION weir.billed_before(meter text, key text, row_at timestamp with time zone)
 RETURNS numeric
 LANGUAGE plpgsql
 STABLE
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN (SELECT value FROM weir.billed_rows WHERE at = row_at AND row_hash = weir.row_hash(meter, key));
END
$function$;
REVOKE ALL ON ROUTINE weir.billed_before(text,text,timestamp with time zone) FROM PUBLIC;

-- Says in sentences where the pending rows of an outbox table would go. entries has the settings of all outbox tables.
CREATE OR REPLACE FUNCTION weir.describe_pending(entry weir.outbox_tables, entries jsonb)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    counting constant text := format(E'SELECT count(*) FROM %s WHERE (%s\n) AND ', entry.relation, entry.settings ->> 'pending');
    part     record;
    rows     bigint;
    matched  text := 'false';
BEGIN
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    FOR part IN SELECT * FROM jsonb_to_recordset(entry.settings -> 'items') item (name text, lane text, "where" text) LOOP
        EXECUTE counting || format(E'(%s\n)', part."where") INTO rows;
        RETURN NEXT concat('The lane ', part.lane, ' gets ', rows, ' of them', ', as the item ' || nullif(part.name, part.lane), '.');
        matched := format(E'%s OR (%s\n)', matched, part."where");
    END LOOP;
    IF entry.settings @? '$.items[*] ? (@.where != "true")' THEN
        EXECUTE counting || format('(%s) IS NOT TRUE', matched) INTO rows;
        RETURN NEXT format('%s of them %s to no lane. A row that meets no item''s where is %s.', rows,
                           CASE rows WHEN 1 THEN 'goes' ELSE 'go' END,
                           CASE WHEN entry.settings ->> 'unmatched' IS DISTINCT FROM 'skip' THEN 'held'
                                WHEN entry.settings ? 'set' THEN 'MARKED AND NEVER SENT' ELSE 'DELETED AND NEVER SENT' END);
    END IF;
    FOR part IN SELECT * FROM jsonb_each(entries - entry.name) WHERE to_regclass(value ->> 'table') = to_regclass(entry.relation) LOOP
        CONTINUE WHEN entry.settings ? 'set' AND NOT EXISTS ( -- the mark leaves the other's condition alone
            SELECT FROM pg_attribute
             WHERE attrelid = to_regclass(entry.relation)
               AND weir.mentions(entry.settings ->> 'set', attname) AND weir.mentions(part.value ->> 'pending', attname));
        EXECUTE counting || format(E'((%s\n) OR (%s\n) AND (%s\n))', part.value ->> 'pending',
                                   weir.later_sql(part.value ->> 'pending'), weir.later_sql(entry.settings ->> 'pending')) INTO rows;
        IF rows = 0 THEN
            RETURN NEXT format('subscriptions.%s reads this table too, and never gets a row that this entry has moved.', part.key);
            CONTINUE;
        END IF;
        RETURN NEXT format('subscriptions.%s takes %s of them too, and weir holds a row that only one of the two would get. To send a '
                           'row to several lanes, keep one entry, as in items: {events: {}, hooks: {}}.', part.key, rows);
    END LOOP;
EXCEPTION
    WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
        RETURN NEXT format('A condition fails for some rows, so weir can''t count further, and will hold them: %s.', SQLERRM);
    WHEN syntax_error_or_access_rule_violation THEN
        NULL; -- another entry's fault, which its own check reports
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
    old_columns    bigint; -- the flags of those that the earlier settings' value has read
    new_columns    bigint; -- and of those that only today's reads
BEGIN
    IF (c.compared_at > m.remapped_at + interval '1 hour') IS NOT TRUE THEN -- later passes see too few of the earlier rows
        SELECT bit_or(flag) FILTER (WHERE was_read), bit_or(flag) FILTER (WHERE is_read AND NOT was_read)
          INTO old_columns, new_columns
          FROM weir.quantity_columns(m);
    END IF;
    IF c.resumed OR c.next_page > 0 THEN -- most usage is of rows that the budget has left out
        SELECT greatest(min(at) - interval '14 hours', first_time), max(at) + interval '14 hours' -- a time may have changed its zone
          INTO first_time, last_time
          FROM weir.compared_rows WHERE pass = c.pass;
    END IF;
    WITH sides AS (
        SELECT key, at, 1 AS rows, tenant_key, dimensions::text, excluded, value,
               NULL::numeric AS billed, NULL::timestamptz AS billed_at, NULL::numeric AS waiting, NULL AS offered_as, false AS unpriced,
               filled
          FROM weir.compared_rows
         WHERE pass = c.pass
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, value, inserted_at, NULL, NULL, false, NULL
          FROM weir.usage
         WHERE meter = m.meter AND at BETWEEN first_time AND last_time AND starts_with(key, m.source || ':')
         UNION ALL
        SELECT usage ->> 'key', (usage ->> 'at')::timestamptz, 0, NULL, NULL, NULL, NULL, NULL, NULL, (usage ->> 'value')::numeric,
               CASE WHEN usage ? 'compared' THEN usage ->> 'cause' END, false, NULL
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND was IS NULL AND reason <> 'invalid' AND usage ->> 'at' IS NOT NULL
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true, NULL FROM weir.unpriced_rows(m.meter)
    ), sums AS (
        SELECT key, at, sum(rows) AS rows, min(tenant_key) AS tenant_key, min(dimensions) AS dimensions,
               bool_or(excluded) AS excluded, min(value) AS value, bool_or(unpriced) AS unpriced,
               coalesce(sum(billed), 0) AS billed, min(billed) AS smallest, max(billed) AS largest, min(billed_at) AS billed_at,
               sum(waiting) AS waiting, min(offered_as) AS offered_as, bit_or(filled) AS filled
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
    ), reinserted AS (
        SELECT key, at, surplus
          FROM sums
          JOIN weir.reinserted_rows(m, first_time) USING (key, at)
         WHERE (varies OR at < m.remapped_at) AND NOT excluded AND billed > greatest(value, surplus)
    ), moved AS (
        -- The value was a + b, and is c + b now. If a is empty in all rows to which c adds something, a has moved to c.
        -- Otherwise the settings have a new price, which doesn't hold for earlier rows.
        SELECT key, at, old_columns & ~bit_or(filled) OVER () <> 0 AS column_moved
          FROM sums
         WHERE at < m.remapped_at AND filled & new_columns <> 0 AND value > billed AND (billed > 0 OR NOT filter_varies)
    ), explained AS (
        SELECT *, coalesce(billed - surplus, value, 0) - billed - CASE rows WHEN 0 THEN coalesce(waiting, 0) ELSE 0 END AS lacking,
               CASE WHEN rows = 0 THEN 'vanished'
                    WHEN rows > 1 OR tenant_key IS NULL OR abs(value) >= 1e29 THEN NULL -- a row that changes can be met twice
                    WHEN offered_as IS NOT NULL THEN CASE WHEN value IS NOT NULL AND at >= c.rows_from THEN offered_as END
                    WHEN unpriced AND billed = 0 THEN 'late_price'
                    WHEN at < c.rows_from OR at > c.began_at AND billed_at IS NULL THEN NULL
                    WHEN at < m.remapped_at AND billed = 0 AND NOT varies AND NOT earlier_varies THEN 'earlier_settings'
                    WHEN surplus > 0 THEN 'reinserted'
                    WHEN column_moved THEN 'moved_column'
                    WHEN at < m.remapped_at AND value > 0 AND billed >= 5 * value AND NOT varies AND NOT earlier_varies
                     AND m.columns @> (m.earlier -> 'columns') THEN 'earlier_unit'
                    WHEN at < m.remapped_at THEN 'repriced'
                    -- The price came, and then the row rose. Only that rise was billed.
                    WHEN unpriced AND smallest > 0 AND value > billed AND NOT filter_varies THEN 'late_price'
                    WHEN by_clock OR varies AND NOT excluded THEN 'repriced'
                    ELSE 'differs' END AS cause
          FROM sums
          LEFT JOIN reinserted USING (key, at)
          LEFT JOIN moved USING (key, at)
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, offered, cause)
    SELECT c.pass, key, at, tenant_key, dimensions::jsonb, coalesce(billed - surplus, value, 0), lacking,
           CASE WHEN offered_as IS NOT NULL THEN waiting END, cause
      FROM explained
     WHERE cause IS NOT NULL
       -- Less than this is rounding, as after a column of floats got another type.
       AND (abs(lacking) > weir.clamp(abs(billed) * 1e-5, 1e-15, 1e-3) OR offered_as IS NOT NULL)
       -- A repriced row matters only if it may have been billed twice, or would seem to lack its quantity.
       AND (cause <> 'repriced' OR value = largest OR coalesce(value, 0) = 0);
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

-- Leaves inserted events that wait as late to a person if they seem to be billed, although their keys don't say so.
-- There are two signs, and each must hold for most of a tenant's late rows:
--
--   twins    billed rows have their tenant, value and time, as after a copy with new ids. Whole seconds recur by chance,
--            so it takes three times with a fraction
--   windows  they are from before complete_from, and lie among the tenant's counted usage. One of them has the very
--            time of a window's first or last row. It takes more than 20
CREATE OR REPLACE FUNCTION weir.hold_copied_rows(m weir.followed_meters, complete_from timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    copies bigint[];
BEGIN
    WITH signs AS MATERIALIZED (
        SELECT id, r.at, r.tenant_key, counted.is_end,
               r.at <> date_trunc('second', r.at) AND EXISTS (
                   SELECT FROM (SELECT * FROM weir.billed_rows WHERE at = r.at LIMIT 20) b
                    WHERE b.tenant_hash = hashtext(m.meter || ' ' || r.tenant_key) AND b.value = r.value) AS has_twin
          FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) r, LATERAL (
               SELECT bool_or(r.at = last_at OR r.at IS NOT DISTINCT FROM first_at) AS is_end -- NULL: no window covers it
                 FROM weir.windows
                WHERE r.at < complete_from AND (source, tenant_key, meter) = ('usage', r.tenant_key, m.meter)
                  AND from_at BETWEEN r.at - interval '1 hour' AND r.at
                  AND r.at BETWEEN coalesce(first_at, from_at) AND last_at) counted
         WHERE (w.source, w.meter, w.reason) = (m.source, m.meter, 'late') AND was IS NULL AND r.inserted
    ), judged AS (
        SELECT id, at, has_twin AND avg(has_twin::int) OVER tenant > 0.5 AS by_twin,
               is_end IS NOT NULL AND bool_or(is_end) OVER tenant AND avg((is_end IS NOT NULL)::int) OVER tenant > 0.5 AS by_window
          FROM signs
        WINDOW tenant AS (PARTITION BY tenant_key)
    )
    SELECT array_agg(id) INTO copies
      FROM judged
     WHERE by_twin OR by_window
    HAVING count(DISTINCT at) FILTER (WHERE by_twin) >= 3 OR count(*) > 20;
    IF copies IS NOT NULL THEN
        PERFORM weir.announce_change();
        UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "copied"}' WHERE id = ANY (copies);
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.hold_copied_rows(weir.followed_meters,timestamp with time zone) FROM PUBLIC;

-- Keeps the bill in the old unit if a column has got a smaller one before the settings followed.
--
-- Say ALTER TABLE has turned dollars into cents. All older rows then say 100 times their bill, and a newer row of 300 was
-- billed 300. This takes 297 of that back, and offers them like the older rows' differences. Settings that divide by 100
-- withdraw all these offers.
CREATE OR REPLACE FUNCTION weir.hold_new_unit(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    older record;
BEGIN
    WITH underbilled AS (
        SELECT at, value / (value - lacking) AS factor, scale(trim_scale(value - lacking)) AS decimals
          FROM weir.row_differences
         WHERE pass = c.pass AND cause = 'differs' AND lacking > 0 AND value > lacking
    )
    -- What an earlier pass has rounded down has a larger factor, so it is enough that three rows share the smallest.
    SELECT count(*) AS rows, max(at) AS last_at, min(factor) AS factor, max(decimals) AS decimals
      INTO older
      FROM underbilled
     WHERE factor >= 5
    HAVING (array_agg(factor ORDER BY factor))[3] <= min(factor) * 1.01;
    IF NOT FOUND OR m.mapping ->> 'kind' <> 'sum' THEN
        RETURN;
    END IF;
    IF older.rows < 0.9 * (SELECT count(*) FROM weir.compared_rows
                            WHERE pass = c.pass AND value > 0 AND at BETWEEN greatest(c.rows_from, m.remapped_at) AND older.last_at) THEN
        RETURN;
    END IF;

    WITH bills AS (
        SELECT key, at, min(tenant_key) AS tenant_key, sum(value) AS value
          FROM weir.usage
         WHERE meter = m.meter AND at > older.last_at AND starts_with(key, m.source || ':')
         GROUP BY key, at
        HAVING min(tenant_key) = max(tenant_key) AND bool_and(pg_visible_in_snapshot(xact, c.snapshot))
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, cause)
    SELECT DISTINCT ON (key, at) c.pass, key, at, tenant_key, dimensions, value,
           value - trunc(value / older.factor, older.decimals), 'new_unit'
      FROM weir.compared_rows r
      JOIN bills USING (key, at, tenant_key, value)
     WHERE pass = c.pass AND value > 0
       AND NOT EXISTS (SELECT FROM weir.waiting_usage w WHERE w.meter = m.meter AND w.usage ->> 'key' = r.key)
       AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE n.meter = m.meter AND n.key = r.key);

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), clock_timestamp(), 'approved')
       FROM weir.row_differences d, weir.difference_readings(m, d.key, d.at, d.tenant_key, d.dimensions, -d.lacking) r
      WHERE d.pass = c.pass AND d.cause = 'new_unit'
      GROUP BY d.tenant_key, date_trunc('hour', d.at);
    UPDATE weir.row_differences SET cause = 'differs' WHERE pass = c.pass AND cause = 'new_unit';
END
$function$;
REVOKE ALL ON ROUTINE weir.hold_new_unit(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Reports whether a statement has multiplied the quantities of 20 or more events by one factor, as a change of their unit
-- does. The factor must be at least 2 or at most a tenth, and the events unequal and over an hour old.
CREATE OR REPLACE FUNCTION weir.is_rescaling(olds weir.reading[], news weir.reading[], moment timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN EXISTS (
        SELECT FROM (SELECT (was).meter, (was).value, (became).value / (was).value AS factor
                       FROM (SELECT unnest(olds) AS was, unnest(news) AS became) pairs
                      WHERE (was).kind = 'sum' AND (was).at BETWEEN (was).began AND moment - interval '1 hour'
                        AND (was).value BETWEEN 1e-20 AND 1e29 AND (became).value BETWEEN 1e-20 AND 1e29) changes
         GROUP BY meter
        HAVING count(*) >= 20 AND min(value) < max(value)
           AND max(factor) <= min(factor) * 1.001 AND (min(factor) >= 2 OR max(factor) <= 0.1));
END
$function$;
REVOKE ALL ON ROUTINE weir.is_rescaling(weir.reading[],weir.reading[],timestamp with time zone) FROM PUBLIC;

-- Returns the statements that a role still needs to run the triggers of a followed table: for its lookups, and to write
-- usage. It reads only the catalog, so it doesn't see what a function of the application's reads.
CREATE OR REPLACE FUNCTION weir.missing_grants(entry text, role regrole)
 RETURNS SETOF text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
WITH named AS (
    SELECT DISTINCT o.* FROM weir.followed_meters m, weir.mapping_pieces(weir.mapping_sql(m)), weir.named_objects(sql) o WHERE source = entry
), looked_up AS (
    SELECT c.* FROM named JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name) WHERE relkind IN ('r', 'p', 'v', 'm', 'f')
), called AS (
    SELECT p.* FROM named JOIN pg_proc p ON (pronamespace, proname) = (namespace, object_name)
), schemas (id) AS (
    SELECT relnamespace FROM looked_up
     UNION
    SELECT pronamespace FROM called
     UNION
    SELECT namespace FROM weir.followed_meters, weir.named_objects(mapping ->> 'table') WHERE source = entry
     UNION
    SELECT 'weir'::regnamespace
), written (name, privileges) AS (
    VALUES ('usage', '{INSERT}'::text[]), ('row_shares', '{INSERT}'), ('row_notes', '{INSERT}'),
           ('spans', '{SELECT,INSERT,UPDATE,DELETE}'), ('waiting_usage', '{SELECT,INSERT,UPDATE,DELETE}'),
           ('followed_meters', '{SELECT}'), ('edges', '{SELECT}'), ('announced_change', '{SELECT}'), ('billed_rows', '{SELECT}')
)
SELECT format('GRANT USAGE ON SCHEMA %s TO %s;', id::regnamespace, role)
  FROM schemas WHERE NOT has_schema_privilege(role, id, 'USAGE')
 UNION ALL
SELECT format('GRANT SELECT ON %s TO %s;', oid::regclass, role)
  FROM looked_up WHERE NOT has_any_column_privilege(role, oid, 'SELECT')
 UNION ALL
SELECT DISTINCT format('ALTER ROLE %s BYPASSRLS;', role)
  FROM looked_up, pg_roles r
 WHERE r.oid = role AND relrowsecurity AND NOT rolsuper AND NOT rolbypassrls
   AND (relforcerowsecurity OR NOT pg_has_role(role, relowner, 'USAGE'))
 UNION ALL
SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s;', string_agg(oid::regprocedure::text, ', '), role)
  FROM called GROUP BY pronamespace, proname HAVING NOT bool_or(has_function_privilege(role, oid, 'EXECUTE'))
 UNION ALL
SELECT format('GRANT %s ON weir.%s TO %s;', string_agg(privilege, ', '), name, role)
  FROM written, unnest(privileges) privilege WHERE NOT has_table_privilege(role, 'weir.' || name, privilege) GROUP BY name
 UNION ALL
SELECT DISTINCT format('GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA weir TO %s;', role)
  FROM pg_proc
 WHERE pronamespace = 'weir'::regnamespace AND proname IN ('record_statement', 'record_rows', 'recordable', 'period', 'billed_before')
   AND NOT has_function_privilege(role, oid, 'EXECUTE')
$function$;

-- Fails the reading of a counter whose lookup finds nothing, so that weir.record_rows saves its change for later.
CREATE OR REPLACE FUNCTION weir.missing_price()
 RETURNS numeric
 LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE EXCEPTION 'the lookup in a counter''s value finds nothing' USING ERRCODE = '22W01';
END
$function$;
REVOKE ALL ON ROUTINE weir.missing_price() FROM PUBLIC;

-- Moves a page of an outbox table, whatever its rows are like, and records the move. It holds the rows that are locked or
-- fail, and releases the lines that move again. move is from weir.begin_move, and held from weir.held_lines. last_page says
-- that no pending row comes after the page.
--
-- blocked says that it has held a line. look_again says that the next move shouldn't wait for the WAL to move on.
CREATE OR REPLACE FUNCTION weir.move_carefully(move record, held record, page record, last_page boolean, bloated boolean, INOUT uncounted_items bigint, INOUT uncounted_skipped bigint, OUT place tid, OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT unsent jsonb, OUT holding boolean, OUT blocked boolean, OUT look_again boolean)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    entry   constant weir.outbox_tables := move.entry;
    waited  timestamptz[]; -- for each row, the latest time at which it is known not to have been pending
    done    record;
    emptied boolean;
    undone  text[];
BEGIN
    IF held.retried = '{}' THEN
        waited := array_fill(move.since, ARRAY[page.rows]);
    ELSE
        waited := ARRAY(SELECT least(move.since, (SELECT h.since FROM weir.held_rows h WHERE h.subscription = entry.name AND h.line = l.line))
                          FROM unnest(page.lines) l (line));
    END IF;
    done := weir.move_page(entry, page, waited);
    reached := done.reached;
    ids := done.ids;
    lanes := done.lanes;
    blocked := done.blocked <> '{}';
    holding := move.holding OR blocked;
    look_again := held.soon OR blocked;
    emptied := last_page AND reached = page.rows;
    outcome := CASE WHEN emptied THEN 'done' ELSE 'more' END;
    IF blocked OR done.skipped + done.repeated > 0 THEN
        unsent := jsonb_build_object('held', done.held, 'repeated', done.repeated, 'skipped', done.skipped);
    END IF;

    IF held.retried <> '{}' AND emptied THEN
        DELETE FROM weir.held_rows h
         WHERE h.subscription = entry.name AND h.line IN (SELECT unnest(held.retried) EXCEPT SELECT unnest(done.blocked));
        IF FOUND AND held.left_out <> '{}' THEN
            outcome := 'more';
        END IF;
        holding := EXISTS (SELECT FROM weir.held_rows h WHERE h.subscription = entry.name);
    ELSIF held.retried <> '{}' THEN -- these lines move again, and their further rows have waited as long
        UPDATE weir.held_rows h
           SET error = '', locked = true
         WHERE h.subscription = entry.name AND (h.error <> '' OR NOT h.locked)
           AND h.line IN (SELECT unnest(held.retried) INTERSECT SELECT unnest(page.lines[:reached]) EXCEPT SELECT unnest(done.blocked));
    END IF;
    undone := CASE WHEN emptied AND NOT holding THEN '{}' ELSE done.undone END;

    uncounted_items := uncounted_items + coalesce(cardinality(ids), 0);
    uncounted_skipped := uncounted_skipped + done.skipped;
    -- Beside an old snapshot, each version of the entry would stay, so mere counts wait. The first moved key lets weir
    -- notice a restart of the sequence.
    IF bloated THEN
        IF (CASE WHEN emptied THEN entry.emptied_at ELSE entry.moved_at END) BETWEEN now() - interval '10 s' AND clock_timestamp()
           AND undone = entry.undone
           AND (entry.key_sequence IS NULL OR entry.moved_keys <> '{}' OR coalesce(ids, '{}') = '{}') THEN
            place := move.place;
            look_again := look_again OR reached + uncounted_items + uncounted_skipped > 0;
            RETURN;
        END IF;
    END IF;
    place := weir.record_move(entry, move.place, reached, emptied, ids, uncounted_items, uncounted_skipped, undone);
    uncounted_items := 0;
    uncounted_skipped := 0;
END
$function$;

-- Lists what a person must know before weir.configure_outbox_tables applies these settings: which rows would begin to
-- move, go to other lanes or count as repeats, and which would stop.
CREATE OR REPLACE FUNCTION weir.outbox_tables_to_confirm(settings jsonb)
 RETURNS TABLE(subscription text, change text)
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "IntervalStyle" TO 'postgres'
AS $function$
#variable_conflict use_variable
DECLARE
    given     jsonb;
    stored    weir.outbox_tables;
    entry     weir.outbox_tables;
    same_rows boolean;
    counted   record;
BEGIN
    FOR subscription, given IN SELECT * FROM jsonb_each(settings) ORDER BY 1 LOOP
        entry := weir.resolve_outbox_table(subscription, given);
        stored := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
        same_rows := (stored.relation, stored.settings -> 'pending', stored.settings -> 'set')
                     IS NOT DISTINCT FROM (entry.relation, given -> 'pending', given -> 'set');
        IF stored.name IS NOT NULL
           AND (given ->> 'key' <> coalesce(stored.settings ->> 'key', '')
                OR EXISTS (SELECT
                             FROM jsonb_to_recordset(stored.settings -> 'items') was (name text, subject_ref text)
                             JOIN jsonb_to_recordset(given -> 'items') item (name text, subject_ref text) USING (name)
                            WHERE item.subject_ref <> coalesce(was.subject_ref, ''))) THEN
            change := format('With the new key or subject_ref of subscriptions.%s, a row that equals an earlier one is %s AND NEVER SENT. '
                             'That includes held rows (now %s) and those behind them. If a sequence was restarted, raise key_version instead.',
                             subscription, CASE WHEN given ? 'set' THEN 'MARKED' ELSE 'DELETED' END,
                             (SELECT count(*) FROM weir.held_rows h WHERE h.subscription = stored.name AND NOT h.locked));
            RETURN NEXT;
        END IF;
        -- A further item that takes all rows can lose none.
        CONTINUE WHEN same_rows
            AND (given ->> 'unmatched' = 'skip' AND stored.settings ->> 'unmatched' IS DISTINCT FROM 'skip') IS NOT TRUE
            AND NOT EXISTS (SELECT
                              FROM jsonb_to_recordset(stored.settings -> 'items') was (name text, lane text, "where" text)
                              FULL JOIN jsonb_to_recordset(given -> 'items') item (name text, lane text, "where" text)
                                   USING (name, lane, "where")
                             WHERE item.name IS NULL OR was.name IS NULL AND item."where" <> 'true');
        counted := weir.count_pending(entry, NULL);
        change := format('Send the pending rows of %s to %s, and %s them.', entry.relation,
                         (SELECT string_agg(DISTINCT 'the lane ' || (item ->> 'lane'), ' and ')
                            FROM jsonb_array_elements(given -> 'items') item),
                         CASE WHEN given ? 'set' THEN 'mark' ELSE 'delete' END);
        RETURN NEXT;
        change := concat_ws(' ',
            CASE counted.pending WHEN 1 THEN '1 row is pending now.' ELSE counted.pending || ' rows are pending now.' END,
            'By ' || entry.time_column || ', the oldest is ' || date_trunc('second', now() - counted.oldest)
                  || ' old, and the newest ' || date_trunc('second', now() - counted.newest) || '.',
            CASE WHEN counted.pending > 0 THEN 'If some were sent already, narrow subscriptions.' || subscription || '.pending.' END);
        RETURN NEXT;
        RETURN QUERY SELECT subscription, weir.describe_pending(entry, settings);
        CONTINUE WHEN same_rows;
        change := 'Has your old relay stopped? A row that both send arrives twice, and its destination counts it as two.';
        RETURN NEXT;
    END LOOP;
    RETURN QUERY
    SELECT t.name::text COLLATE "default",
           format('Stop moving the rows of %s for subscriptions.%s. Pending rows stay there, and items that weir has are still sent.',
                  t.relation, t.name) COLLATE "default"
      FROM weir.outbox_tables t
     WHERE NOT settings ? t.name
     ORDER BY t.name;
END
$function$;

-- Returns the SQL of one meter's weir.reading of a row, for weir.readings_sql.
-- A line ends after each piece of the settings, which may end in a comment.
CREATE OR REPLACE FUNCTION weir.reading_sql(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql      jsonb := weir.mapping_sql(m);
    kind     text := m.mapping ->> 'kind';
    value    text := weir.value_sql(m);
    filter   text := format(E'(%s\n)', sql ->> 'where');
    lookup   text := 'NULL';
    excluded text := 'false';
    paused   text := 'false';
    unpriced text := 'false';
BEGIN
    IF kind IN ('sum', 'count', 'span') AND weir.has_lookup(m.mapping ->> 'value') THEN
        unpriced := format('CASE WHEN %s THEN %s IS NULL ELSE false END', filter, value);
    END IF;
    IF kind LIKE '%counters' THEN
        paused := filter || ' IS NOT TRUE';
    ELSIF kind IN ('sum', 'count') THEN -- a column that isn't filled yet gives 0, which differs from a refund
        value := format('CASE coalesce((true AND %s)::int, 2) WHEN 1 THEN coalesce(%s, 0) WHEN 2 THEN 0 END', filter, value);
    ELSE
        value := format('CASE WHEN %s THEN %s END', filter, value);
    END IF;

    IF weir.varies(m.mapping) THEN
        excluded := format('(%s) IS FALSE', weir.own_filter(sql ->> 'where'));
    END IF;
    IF weir.has_lookup(m.mapping ->> 'tenant') THEN
        SELECT format('weir.named_texts(jsonb_build_object(%s), NULL, %L, 8)',
                      string_agg(format('%L, %1$I', name), ', '), sql ->> 'tenant')
          INTO lookup
          FROM jsonb_object_keys(m.columns) name
         WHERE sql ->> 'tenant' ~* format('\m%s\M', regexp_replace(name, '\W', '.+', 'g'));
        IF kind <> 'span' THEN
            lookup := format('CASE WHEN weir_tenant IS NULL THEN %s END', lookup);
        END IF;
    END IF;

    RETURN format('ROW(%s)::weir.reading', array_to_string(ARRAY[
        quote_literal(m.meter),
        quote_literal(kind),
        quote_nullable(m.began),
        'weir_tenant',
        value,
        format(E'(%s\n)::timestamptz', sql ->> 'at'),
        sql ->> 'until',
        format(E'(%s\n)::jsonb', sql ->> 'dimensions'),
        format(E'(%s\n)', coalesce(sql ->> 'key', m.row_key)),
        'NULL', -- reason
        lookup,
        excluded,
        paused,
        unpriced,
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_start', 'NULL')),
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_end', 'NULL')),
        'NULL', -- cause
        'NULL'  -- inserted
    ], ', '));
END
$function$;

-- Is the part of weir.record_changes for updated events.
CREATE OR REPLACE FUNCTION weir.record_changed_events(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    late_before timestamptz := weir.late_changes_before(moment, cardinality(news));
    drifting    text[] := weir.drifting_meters(source);
    remapped_at jsonb; -- for each meter, when its settings last changed
    redated_at  jsonb; -- a row that gets its first time may have been billed under another, if that time is before this
    predates    boolean;
    cause       jsonb := '{}';
    old         weir.reading;
    new         weir.reading;
    change      record;
    difference  weir.reading[];
    entry       weir.reading;
    entries     weir.reading[];
    to_measure  weir.waiting_usage[];
BEGIN
    SELECT jsonb_object_agg(m.meter, m.remapped_at),
           jsonb_object_agg(m.meter, CASE WHEN m.mapping -> 'at' <> m.earlier #> '{mapping,at}' THEN 'infinity'
                                          ELSE m.earlier ->> 'remapped_at' END)
      INTO remapped_at, redated_at
      FROM weir.followed_meters m WHERE m.source = record_changed_events.source;
    IF handling = 'usual' AND cardinality(news) >= 20 THEN
        IF weir.is_rescaling(olds, news, moment) THEN
            handling := 'old';
            cause := '{"cause": "rescaled"}';
        END IF;
    END IF;

    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup has put it outside the filter before.
        IF new.excluded AND NOT old.excluded AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;

        -- A data migration bills nothing. It matters only to the later refund of a recent sum that was billed.
        IF handling = 'moving' THEN
            CONTINUE WHEN new.kind NOT IN ('sum', 'count') OR new.at < moment - interval '91 days';
            CONTINUE WHEN old.at < old.began OR NOT weir.measurable(old, lenient => false);
        END IF;
        IF (old.at < old.began) IS TRUE AND weir.is_new_row(source, old, inserted => false) THEN
            old.began := NULL;
            new.began := NULL;
        END IF;

        IF new.kind IN ('sum', 'count') THEN
            IF old.at IS NOT NULL THEN
                predates := (old.at < (remapped_at ->> new.meter)::timestamptz) IS TRUE;
            ELSE
                predates := (coalesce(new.at, moment) < (redated_at ->> new.meter)::timestamptz) IS TRUE;
            END IF;
            change := weir.change_of_sum(old, new, earlier_olds[i], earlier_news[i], predates,
                                         new.meter = ANY (drifting), moment, handling, late_before);
            difference := change.to_bill;
            IF (change.to_measure).reason IS NOT NULL THEN
                to_measure := to_measure || change.to_measure;
            END IF;
        ELSE
            IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
                new := weir.anonymised(old, new);
                CONTINUE WHEN old = new;
            END IF;
            difference := weir.event_difference(old, new, moment);
        END IF;
        FOREACH entry IN ARRAY coalesce(difference, '{}') LOOP
            CONTINUE WHEN weir.bills_nothing(entry);
            entries := entries || entry;
        END LOOP;
    END LOOP;

    IF to_measure IS NOT NULL THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at)
        SELECT record_changed_events.source, meter, reason, usage || cause, was, data, moment FROM unnest(to_measure);
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT r.tenant_key, r.meter, r.value, r.at, r.dimensions, r.key
          FROM unnest(to_measure) c, jsonb_populate_recordset(NULL::weir.reading, c.data) r
         WHERE c.reason = 'posted' AND r.value <> 0;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;

-- Is the part of weir.record_changes for updated rows with a start and an end. It brings weir.spans up to the row's old
-- state. weir.record_span then bills the new one.
CREATE OR REPLACE FUNCTION weir.record_changed_spans(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    drifting       text[] := weir.drifting_meters(source);
    old            weir.reading;
    new            weir.reading;
    left_earlier   boolean; -- the row has left the filter of the earlier settings
    runs_again     boolean; -- its new start isn't before its old end
    only_runs_on   boolean;
    waiting        weir.waiting_usage;
    has_waited     boolean;
    is_offered     boolean;
    entries        weir.reading[];
BEGIN
    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup or new settings have put it outside the filter before.
        left_earlier := (earlier_olds[i]).value IS NOT NULL AND (earlier_news[i]).value IS NULL;
        IF (new.excluded OR left_earlier) AND old.excluded IS NOT TRUE AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;
        runs_again := new.at >= old.until;

        -- weir forgets a row 90 days after its end. It can bill more time then, but can't correct the earlier time.
        IF old.until < moment - interval '90 days' AND old.until > old.began AND old.value <> 0 AND weir.recordable(old) THEN
            DELETE FROM weir.spans WHERE (meter, key) = (old.meter, old.key); -- as weir.review_rows does
            CONTINUE WHEN new.tenant_key IS NULL;
            new.began := old.until;
            only_runs_on := new.until >= old.until AND (old.tenant_key, old.value, old.at) = (new.tenant_key, new.value, new.at);
            IF (runs_again OR only_runs_on OR handling = 'moving') IS NOT TRUE THEN
                INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
                VALUES (source, new.meter, 'unknown', jsonb_build_object('tenant_key', old.tenant_key), to_jsonb(old));
            END IF;
        END IF;

        -- Only a person may bill a row's past at a price that came later.
        is_offered := false;
        IF new.meter = ANY (drifting) AND handling <> 'moving' THEN
            is_offered := weir.amend_offer(old, new, moment);
        END IF;

        -- The new state replaces one that waits. But a new run doesn't replace the end of the run before it.
        has_waited := false;
        FOR waiting IN
            DELETE FROM weir.waiting_usage
             WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter AND (reason <> 'locked' OR noted_at < moment)
               AND NOT (is_offered AND usage ? 'compared')
         RETURNING *
        LOOP
            has_waited := true;
            IF runs_again AND waiting.reason IN ('late', 'locked') THEN
                PERFORM weir.record_span(weir.stored_reading(waiting.usage), moment, 'written');
            END IF;
        END LOOP;
        CONTINUE WHEN is_offered;

        -- A new price or plan isn't part of this change: it holds only from now on.
        IF new.meter = ANY (drifting) AND NOT has_waited AND new.tenant_key IS NOT NULL AND handling <> 'moving' THEN
            PERFORM weir.record_span(old, moment, 'reread');
        END IF;
        IF old.key <> new.key THEN
            DELETE FROM weir.spans WHERE (meter, key) = (new.meter, new.key) AND seen ->> 'cause' = 'deleted';
            UPDATE weir.spans SET key = new.key, seen = seen || jsonb_build_object('key', new.key)
             WHERE (meter, key) = (old.meter, old.key)
               AND NOT EXISTS (SELECT FROM weir.spans WHERE (meter, key) = (new.meter, new.key));
        END IF;
        IF new.tenant_key IS NULL THEN -- an anonymised row keeps its tenant and its value
            SELECT max(seen ->> 'tenant_key'), coalesce(max(seen ->> 'value')::numeric, new.value)
              INTO new.tenant_key, new.value
              FROM weir.spans WHERE (meter, key) = (new.meter, new.key);
        END IF;
        entries := entries || new;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
END
$function$;

-- Is the part of weir.record_changes for inserted rows of any kind, and for usage that has waited.
CREATE OR REPLACE FUNCTION weir.record_new_rows(source text, news weir.reading[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    new         weir.reading;
    entries     weir.reading[];
    late_before timestamptz := moment - interval '72 hours'; -- older rows may be a backfill
    late_rows   int := 0;
    -- While an insert has waited unread, a rise of its row may have been billed. That of an older row has waited too.
    has_waited   boolean := moment < now();
    known_before timestamptz := moment - CASE WHEN has_waited THEN interval '24 hours' ELSE interval '1 hour' END;
    returned     jsonb; -- the keys of counters that were billed before
BEGIN
    IF handling = 'usual' AND NOT has_waited
       AND ((news[1]).kind = 'lifetime_counters' OR (news[1]).kind = 'counters' AND cardinality(news) >= 5) THEN
        returned := weir.returned_counters(news);
    END IF;
    FOREACH new IN ARRAY news LOOP
        IF new.kind LIKE '%counters' AND handling <> 'approved' THEN
            CONTINUE WHEN new.paused;
            new.at := weir.counter_time(new, moment);
            new.inserted := new.kind = 'period_counters' AND new.value > 0 AND handling IN ('usual', 'loaded');
        END IF;

        IF handling = 'usual' THEN
            IF new.kind IN ('sum', 'count', 'span') THEN
                new.inserted := true;
            END IF;
            -- A new event is billed even if it is dated a little before billing began. A person decides on an older one.
            IF new.at < new.began AND new.kind <> 'span' THEN
                IF weir.is_new_row(source, new, inserted => true) THEN
                    new.began := NULL;
                    IF new.at < moment - interval '24 hours' THEN
                        new.reason := 'old';
                    END IF;
                END IF;
            END IF;
            -- A row that was billed before waits. A younger event is left to the comparison, which costs its insert nothing.
            IF new.kind IN ('sum', 'count') AND new.at < known_before THEN
                IF weir.billed_before(new.meter, new.key, new.at) IS NOT NULL THEN
                    new.reason := 'late'; -- for weir.withdraw_returned_rows
                END IF;
            ELSIF returned ? new.key THEN
                new.reason := 'loaded';
                new.cause := 'returned_counter';
            END IF;
            IF coalesce(new.until, new.at) < late_before THEN
                late_rows := late_rows + 1;
            END IF;
        END IF;

        -- An approved span may be a change that has waited. Without a value, it refunds the row.
        IF NOT weir.bills_nothing(new) OR new.kind = 'span' AND handling = 'approved' THEN
            entries := entries || new;
        END IF;
    END LOOP;

    -- A connection's first 20 late rows don't wait, so that an application's test with a frozen clock sees its bill.
    IF late_rows > 0 THEN
        late_rows := late_rows + concat(0, substring(current_setting('weir.aged', true) FROM '^[0-9]{1,2}'))::int;
        PERFORM set_config('weir.aged', least(late_rows, 20)::text, false);
        PERFORM set_config('weir.backdated', (late_rows <= 20)::text, true); -- for weir.late_changes_before
        IF late_rows <= 20 THEN
            late_before := '-infinity';
        END IF;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;

-- Is weir.record_statement for rows in JSON, and one meter. It sets aside the rows for which the mapping fails, and finds
-- them by halving.
CREATE OR REPLACE FUNCTION weir.record_rows(m weir.followed_meters, relation regclass, olds jsonb[], news jsonb[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known  weir.followed_meters := m; -- also reads the tenant that a row had when it was set aside
    half   int := cardinality(coalesce(news, olds)) / 2;
    query  text;
    before weir.reading[];
    after  weir.reading[];
    single boolean := half = 0; -- the cause may be in the only row
    waited weir.waiting_usage;
    cause  text := 'unreadable';
    error  text;
    detail jsonb := '{}';
    theirs text := current_setting('lock_timeout');
BEGIN
    known.resolved['tenant'] := to_jsonb(format(E'coalesce(weir_known, (%s\n)::text)', weir.mapping_sql(m) ->> 'tenant'));
    BEGIN
        PERFORM weir.begin_lookup(m.source, m.mapping ->> 'kind') WHERE weir.has_lookup(concat(m.mapping - 'table'));
        SELECT format('SELECT nullif(ARRAY(%s), ''{}'')', weir.readings_sql(ARRAY[known],
               format('(SELECT r.* FROM unnest($1) j, jsonb_to_record(j) r (weir_known text, %s))',
                      string_agg(format('%I %s %s', attname, format_type(atttypid, atttypmod),
                                        'COLLATE ' || nullif(attcollation, 0)::regcollation), ', '))))
          INTO query
          FROM pg_attribute
         WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname;
        EXECUTE query INTO before USING olds;
        EXECUTE query INTO after USING news;
        PERFORM set_config('lock_timeout', theirs, true);
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        query := NULL;
        error := CASE WHEN SQLSTATE ~ '^42' THEN SQLERRM ELSE 'SQLSTATE ' || SQLSTATE END; -- others may quote the row
        IF SQLSTATE = '22W01' THEN -- of weir.missing_price
            error := NULL;
            detail := '{"cause": "no_price"}';
        END IF;
        cause := CASE SQLSTATE WHEN '55P03' THEN 'locked' ELSE cause END;
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
            half := 0;
            single := false;
        END IF;
    END;
    IF query IS NULL AND half = 0 THEN
        olds := weir.rows_to_keep(m, relation, olds);
        news := weir.rows_to_keep(m, relation, news);
    END IF;
    -- A change of a row that waits may correct it. SERIALIZABLE writers leave that to weir.catch_up: they would conflict.
    IF query IS NULL AND single AND olds IS NOT NULL AND news IS NOT NULL
       AND (moment < now() OR current_setting('transaction_isolation') <> 'serializable') THEN
        DELETE FROM weir.waiting_usage
         WHERE id = (SELECT id FROM weir.waiting_usage
                      WHERE (source, meter, reason, data) = (m.source, m.meter, 'unreadable', olds[1])
                      LIMIT 1 FOR UPDATE SKIP LOCKED)
        RETURNING * INTO waited;
    END IF;
    IF waited.id IS NOT NULL THEN
        PERFORM weir.record_rows(m, relation, CASE WHEN waited.was IS NOT NULL THEN ARRAY[waited.was] END, news, moment,
                                 coalesce(waited.usage ->> 'reason', handling));
    ELSIF query IS NOT NULL THEN
        PERFORM weir.record_statement(m.source, before, after, moment, handling, NULL, NULL);
    ELSIF half > 0 THEN
        PERFORM weir.record_rows(m, relation, olds[:half], news[:half], moment, handling),
                weir.record_rows(m, relation, olds[half + 1:], news[half + 1:], moment, handling);
    ELSIF (handling = 'moving' AND cause = 'unreadable' AND pg_trigger_depth() = 0 AND m.mapping ->> 'kind' <> 'span') IS NOT TRUE THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at, columns)
        SELECT m.source, m.meter, cause, jsonb_build_object('reason', nullif(handling, 'usual'), 'error', error) || detail, o, n, moment,
               (SELECT jsonb_object_agg(attname, attnum) || jsonb_build_object('', min(attrelid))
                  FROM pg_attribute WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname)
          FROM unnest(olds, news) r (o, n)
         WHERE o IS DISTINCT FROM n;
    END IF;
END
$function$;

-- Bills a row with a start and an end as it is now. These are the rules for such rows.
-- change says what has happened to the row:
--
--   written  it was inserted or updated
--   deleted  it ends now. weir keeps its pieces, so that it goes on from there if it is restored
--   reread   it is unchanged. If a lookup or new settings give it another value, that holds from now on
--   adopted  it is unchanged, but its parent has another tenant
--   moving   a data migration has written it, which can end or start it, but changes no quantity
CREATE OR REPLACE FUNCTION weir.record_span(n weir.reading, moment timestamp with time zone, change text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    known weir.spans;
    o     weir.reading;
    piece weir.reading;
    kept  weir.reading[];
    steps weir.reading[]; -- the levels to record
    cut   timestamptz;    -- the new reading holds from here on
BEGIN
    IF change = 'reread' AND NOT weir.measurable(n, false) THEN
        RETURN;
    END IF;
    IF pg_trigger_depth() = 0 THEN
        PERFORM weir.announce_change();
    END IF;
    -- Unlike a SELECT, this takes no predicate lock.
    INSERT INTO weir.spans AS s (meter, key) VALUES (n.meter, n.key)
        ON CONFLICT (meter, key) DO UPDATE SET seen = s.seen RETURNING * INTO known;
    IF known.seen ->> 'cause' = 'deleted' AND change <> 'deleted' THEN
        known.seen_at := NULL;
        IF (known.seen ->> 'at')::timestamptz IS DISTINCT FROM n.at THEN -- another row has got its key
            known.seen := NULL;
            known.pieces := NULL;
        END IF;
    END IF;
    IF moment < now() AND moment < known.seen_at THEN -- the change has waited, and a later one is recorded
        RETURN;
    END IF;
    -- If a trigger of the application's updates a new row, weir sees that before the INSERT, whose reading is outdated.
    IF n.inserted AND pg_trigger_depth() > 0 AND known.seen_at >= statement_timestamp() THEN
        RETURN;
    END IF;
    n.inserted := NULL;
    o := weir.stored_reading(known.seen);
    IF change = 'deleted' THEN
        n := o;
        n.until := least(o.until, moment);
    ELSIF change = 'reread' THEN
        IF o.value = n.value THEN
            RETURN;
        END IF;
        n := jsonb_populate_record(n, CASE WHEN weir.measurable(o, false) THEN to_jsonb(o) - 'value' ELSE '{}' END);
        cut := moment;
    ELSIF change = 'moving' THEN
        IF o.value IS NOT NULL AND o.until > moment THEN
            n.until := least(n.until, CASE WHEN n.value IS NULL THEN moment END);
            n.value := o.value;
            n.at := o.at;
        ELSIF o.value IS NULL OR n.until > moment THEN
            n.began := moment;
            known.pieces := NULL;
        ELSE
            RETURN;
        END IF;
    END IF;
    IF n.lookup = o.lookup AND greatest(o.until, n.until) <= moment AND n.at < o.until THEN -- it ended before its parent moved
        n.tenant_key := o.tenant_key;
    END IF;
    n.kind := 'span';
    n.reason := NULL;
    n.began := greatest(n.began, o.began);
    cut := CASE
        WHEN cut IS NOT NULL THEN cut
        WHEN (o.tenant_key, o.value, o.at, o.dimensions) = (n.tenant_key, n.value, n.at, n.dimensions)
        THEN least(o.until, n.until)
        WHEN n.at >= o.until THEN n.at -- started again
        WHEN o.value IS NULL AND n.value IS NULL THEN n.until
        WHEN o.value IS NULL AND known.pieces IS NULL OR n.value IS NULL OR o.at <> n.at THEN '-infinity'
        WHEN o.until > moment THEN least(moment, n.until)
        WHEN o.tenant_key <> n.tenant_key
        THEN least((SELECT begins FROM weir.period(o.tenant_key, o.meter, moment)), n.until)
        ELSE '-infinity' END;
    FOR piece IN SELECT * FROM jsonb_populate_recordset(NULL::weir.reading, known.pieces) LOOP
        IF piece.until = cut AND cut < n.until AND piece.value = n.value AND piece.at > greatest(cut - interval '1 day', n.at) THEN
            cut := piece.at; -- an end that moves on every minute makes one piece a day
        END IF;
        IF piece.until > cut THEN
            piece.until := greatest(piece.at, cut);
            steps := steps || piece;
            steps[cardinality(steps)].at := NULL; -- its start is recorded
        END IF;
        IF piece.at < piece.until AND (n.at >= o.until) IS NOT TRUE THEN -- no later change concerns an earlier run
            kept := kept || piece;
        END IF;
    END LOOP;
    piece := n;
    piece.at := greatest(n.at, n.began, cut);
    piece.key := left(n.key, 60) || '#' || left(md5(gen_random_uuid()::text), 12);
    IF piece.at < n.until AND n.value <> 0 THEN
        steps := steps || piece;
        kept := kept || piece;
    END IF;
    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    SELECT tenant_key, meter, level, since, dimensions, key
      FROM unnest(steps), LATERAL (VALUES (value, at), (0, until)) l (level, since)
     WHERE since < '2200-01-01Z';
    -- A change that waits is still one of this row, even if it moves the row's start.
    IF change = 'deleted' AND NOT EXISTS (SELECT FROM weir.waiting_usage WHERE usage ->> 'key' = o.key COLLATE "C") THEN
        n.cause := 'deleted';
    END IF;
    IF change = 'deleted' AND o.key IS NULL THEN
        DELETE FROM weir.spans WHERE (meter, key) = (known.meter, known.key);
    ELSE
        INSERT INTO weir.spans (meter, key) VALUES (n.meter, n.key)
            ON CONFLICT (meter, key) DO UPDATE SET seen = to_jsonb(n), pieces = to_jsonb(kept),
                                                   seen_at = CASE WHEN change IN ('deleted', 'adopted') THEN known.seen_at ELSE moment END;
    END IF;
END
$function$;

-- Adds a portion of the new usage of followed tables to weir.billed_rows, and forgets old events. It reports whether
-- more is left. The caller must have locked weir.followed_meters, so that no usage is added twice.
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
        SELECT meter, key, at, tenant_key, value, xact
          FROM (SELECT * FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) AND xact < next_xact
                 UNION ALL
                SELECT * FROM weir.usage WHERE xact = ANY (ARRAY(SELECT pg_snapshot_xip(reached.snapshot)))) u
         WHERE pg_visible_in_snapshot(xact, goal)
    ), meters AS MATERIALIZED (
        SELECT source, meter, mapping ->> 'kind' LIKE '%counters' AS counters, weir.has_primary_key(m) AS has_key
          FROM weir.followed_meters m
         WHERE mapping ->> 'kind' IN ('sum', 'count', 'counters', 'lifetime_counters')
    ), remembered AS (
        -- Rows without a primary key share their key with all others of their time, so no trigger must find them by it.
        INSERT INTO weir.billed_rows AS b (at, row_hash, tenant_hash, value)
        SELECT CASE WHEN counters THEN 'infinity' ELSE at END,
               weir.row_hash(f.meter, CASE WHEN has_key THEN key ELSE concat_ws(' ', key, tenant_key, value, xact) END),
               (array_agg(hashtext(f.meter || ' ' || tenant_key) ORDER BY value > 0 DESC, xact DESC))[1], sum(value)
          FROM fresh f
          JOIN meters m ON m.meter = f.meter AND starts_with(key, source || ':')
         WHERE CASE WHEN counters THEN has_key ELSE at >= horizon END
         GROUP BY 1, 2
            ON CONFLICT (at, row_hash) DO UPDATE
           SET value = b.value + excluded.value,
               tenant_hash = CASE WHEN excluded.value >= 0 THEN excluded.tenant_hash ELSE b.tenant_hash END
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
REVOKE ALL ON ROUTINE weir.remember_billed_rows(integer) FROM PUBLIC;

-- Returns inserted counters that seem to be restored, as an object's keys. Each has at least half of what its key
-- was billed. One that may be reset can also have counted from 0 again, so it takes five, and most of the statement's.
CREATE OR REPLACE FUNCTION weir.returned_counters(news weir.reading[])
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN (SELECT jsonb_object_agg(key, true) FILTER (WHERE is_known)
              FROM (SELECT key, kind, weir.billed_before(meter, key, 'infinity') / 2 BETWEEN 1e-20 AND value AS is_known
                      FROM unnest(news) WHERE value > 0 OFFSET 0) counters
            HAVING min(kind) = 'lifetime_counters'
                OR count(DISTINCT key) FILTER (WHERE is_known) >= greatest(5, count(DISTINCT key) / 2 + 1));
END
$function$;
REVOKE ALL ON ROUTINE weir.returned_counters(weir.reading[]) FROM PUBLIC;

-- Does what a trigger couldn't know yet: it repeats lookups, tells late events from restored ones and from a backfill,
-- and forgets old rows. Up to few late events are billed without waiting for more, and so are those that a flush waits for.
CREATE OR REPLACE FUNCTION weir.review_rows(few integer)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m    weir.followed_meters;
    late record;
    run  record;
    ids  bigint[];
    more boolean; -- weir.billed_rows lacks usage
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    IF pg_sequence_last_value('weir.announced_change') > pg_snapshot_xmax(pg_current_snapshot())::text::bigint THEN
        PERFORM weir.announce_change(); -- a dump has brought another server's transaction id
    END IF;
    PERFORM weir.record_postponed();
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    LOOP
        more := weir.remember_billed_rows(20000);
        EXIT WHEN NOT more OR clock_timestamp() > statement_timestamp() + interval '5 s';
    END LOOP;
    FOR m IN SELECT * FROM weir.followed_meters f
              WHERE mapping ->> 'kind' IN ('sum', 'count')
                AND EXISTS (SELECT FROM weir.waiting_usage WHERE (source, reason) = (f.source, 'late')) LOOP
        PERFORM weir.withdraw_returned_rows(m) WHERE weir.has_primary_key(m);
        PERFORM weir.hold_copied_rows(m, CASE WHEN more THEN 'infinity' ELSE greatest(complete_from, now() - interval '36 days') END)
           FROM weir.billed_rows_cursor;
    END LOOP;
    FOR late IN
        SELECT source, max(rows) AS rows, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        IF late.rows >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min') THEN
            PERFORM weir.announce_change();
            UPDATE weir.waiting_usage SET reason = 'old' WHERE (source, reason) = (late.source, 'late');
        ELSIF late.rows <= few OR late.last < now() - interval '2 min' OR late.first < now() - interval '1 hour' THEN
            PERFORM weir.settle_waiting(late.source, 'late', late.last, true);
        ELSE
            WITH flushed AS MATERIALIZED (
                SELECT w.*
                  FROM weir.waiting_changes('relay', all_tenants => false) c,
                       LATERAL (SELECT * FROM weir.waiting_usage WHERE id = c.id OFFSET 0) w
                 WHERE w.source = late.source
            )
            SELECT array_agg(id) INTO ids
              FROM (SELECT id, reason, noted_at FROM flushed
                     UNION -- the change of a sum is measured after the earlier ones of its row, whoever they concern
                    SELECT e.id, e.reason, e.noted_at
                      FROM flushed f, LATERAL (
                           SELECT * FROM weir.waiting_usage
                            WHERE usage ->> 'key' = f.was -> 0 ->> 'key' COLLATE "C" AND meter = f.meter
                           OFFSET 0) e
                     WHERE e.noted_at < f.noted_at) w
             WHERE reason = 'late' AND noted_at <= late.last;
            IF ids IS NOT NULL THEN
                PERFORM weir.settle_rows(ids, true);
            END IF;
        END IF;
    END LOOP;

    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.has_lookup(concat(mapping - 'table')) AND weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        PERFORM weir.read_again(m, CASE WHEN EXISTS (SELECT FROM weir.waiting_usage
                                                      WHERE (source, meter) = (m.source, m.meter) AND columns IS NOT NULL
                                                        AND usage ->> 'cause' = 'no_price')
                                        THEN '{locked,unreadable}'::text[] ELSE '{locked}' END);
        CONTINUE WHEN m.mapping ->> 'kind' <> 'span'
                   OR EXISTS (SELECT FROM weir.waiting_usage WHERE source = m.source AND columns IS NOT NULL);
        FOR run IN -- a running row follows its parent
            SELECT r AS adopted, was
              FROM (SELECT array_agg(seen) AS runs, weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass,
                                                                      array_agg(stored.lookup)) AS rows
                      FROM weir.spans s, weir.stored_reading(seen) stored
                     WHERE seen ->> 'until' > to_char(now() - interval '1 day', 'YYYY-MM-DD') COLLATE "C"
                       AND s.meter = m.meter AND starts_with(s.key, m.source || ':') AND stored.lookup IS NOT NULL) a,
                   unnest(runs, rows) u (was, j),
                   weir.stored_reading(was || jsonb_build_object('tenant_key', j -> 'weir_known')) r
             WHERE j ->> 'weir_known' <> was ->> 'tenant_key' AND r.until > clock_timestamp() AND weir.recordable(r)
        LOOP
            PERFORM weir.announce_change();
            PERFORM FROM weir.spans WHERE (meter, key, seen) = (m.meter, run.was ->> 'key', run.was) FOR UPDATE SKIP LOCKED;
            IF FOUND THEN
                PERFORM weir.record_span(run.adopted, clock_timestamp(), 'adopted');
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.find_tenants(false);

    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;

-- Names a row's meter and key in weir.billed_rows. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.row_hash(meter text, key text)
 RETURNS bigint
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT hashtextextended((meter COLLATE "C") || ' ' || (key COLLATE "C"), 0)
$function$;
REVOKE ALL ON ROUTINE weir.row_hash(text,text) FROM PUBLIC;

-- Bills or dismisses the usage that a followed table has set aside for one reason, up to a time. It returns that usage.
-- Rows that have stopped getting a quantity set nothing aside, but a person dismisses them in the same way.
CREATE OR REPLACE FUNCTION weir.settle_waiting(name text, why text, up_to timestamp with time zone, bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF why = 'stopped' AND bill THEN
        RAISE EXCEPTION 'rows without a quantity can''t be billed: correct the meter''s value, or add --dismiss if they are meant';
    ELSIF why = 'stopped' THEN
        RETURN QUERY SELECT * FROM weir.accept_empty_rows(name, up_to);
        RETURN;
    END IF;
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    RETURN QUERY
    SELECT * FROM weir.settle_rows(ARRAY(SELECT id FROM weir.waiting_usage WHERE (source, reason) = (name, why) AND noted_at <= up_to), bill);
END
$function$;

-- Returns the SQL of a meter's value for its triggers. No comparison can tell later what a counter has gained while it
-- lacked its price. So if it is inside the filter, and only a lookup can have made it NULL, the SQL fails.
CREATE OR REPLACE FUNCTION weir.value_sql(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    sql   jsonb := weir.mapping_sql(m);
    value text := format(E'(%s\n)::numeric', sql ->> 'value');
BEGIN
    IF m.mapping ->> 'kind' NOT LIKE '%counters' OR NOT weir.has_lookup(m.mapping ->> 'value') THEN
        RETURN value;
    END IF;
    RETURN format(E'coalesce(%s, CASE WHEN (%s\n)%s THEN weir.missing_price() END)', value, sql ->> 'where',
                  (SELECT string_agg(format(' AND %I IS NOT NULL', name), '')
                     FROM jsonb_object_keys(m.columns) name WHERE weir.mentions(sql ->> 'value', name)));
END
$function$;
REVOKE ALL ON ROUTINE weir.value_sql(weir.followed_meters) FROM PUBLIC;

-- Returns the part of a trigger that records the usual statement at half the cost: one valid and recent row of sums,
-- which is new or only raises its quantities. It leaves all else to weir.record_changes, whose rules it must follow.
-- So it reads -1 for a row that is paused or excluded, and -2 for one that lacks its price.
CREATE OR REPLACE FUNCTION weir.shortcut_sql(meters weir.followed_meters[])
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT format($part$
    DECLARE
        weir_r    weir.reading;
        weir_to   numeric[];
        weir_from numeric[];
        weir_same boolean;
    BEGIN
        BEGIN %7$s
            IF TG_OP = 'INSERT' THEN
                SELECT %1$s, %2$s, 0 FROM new_rows %3$I
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value;
            ELSIF (SELECT ROW(%1$s, %2$s) FROM old_rows %3$I %9$s) = (SELECT ROW(%1$s, %2$s) FROM new_rows %3$I) THEN %8$s
                RETURN NULL;
            ELSE
                SELECT n.*, 0, o.v, (o.t, o.a, o.d, o.k) = (n.t, n.a, n.d, n.k) IS TRUE
                  FROM (SELECT %1$s, %2$s FROM old_rows %3$I) o (t, a, d, v, k),
                       (SELECT %1$s, %2$s FROM new_rows %3$I) n (t, a, d, v, k)
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value,
                              weir_from, weir_same;
            END IF; %8$s
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            weir_same := false;
        END;
        IF weir_same IS NOT FALSE AND weir.recordable(weir_r) AND 1e29 > ALL (weir_to || weir_from)
           AND 0 <= ALL (weir_to || weir_from) AND %4$s AND current_setting('session_replication_role') <> 'replica'
           AND current_setting('check_function_bodies') = 'on'
           AND (lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')) IS NOT TRUE THEN
            %10$s INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT weir_r.tenant_key, (%5$L::text[])[i], weir_to[i] - coalesce(weir_from[i], 0), %6$s,
                   weir_r.dimensions, weir_r.key
              FROM generate_subscripts(weir_to, 1) i
             WHERE weir_to[i] <> coalesce(weir_from[i], 0) %11$s;
            RETURN NULL;
        END IF;
    END;$part$,
       format(E'(%s\n)::text COLLATE "C", (%s\n)::timestamptz, (%s\n)::jsonb, ARRAY[%s]', min(tenant), min(at),
              min(dimensions),
              string_agg(format(E'coalesce(CASE WHEN (%s\n) THEN coalesce(%s, %s) %s END, 0)', "where", weir.value_sql(m),
                                CASE WHEN weir.has_lookup(mapping ->> 'value') THEN -2 ELSE 0 END,
                                CASE WHEN kind LIKE '%counters' THEN 'ELSE -1'
                                     WHEN weir.varies(mapping) THEN format('WHEN NOT (%s) THEN -1', weir.own_filter("where")) END), ', ')),
       min(row_key), min((parse_ident("table"))[2]),
       (SELECT string_agg(format('weir_to[%s] >= coalesce(weir_from[%1$s], 0)', i), ' AND ') FROM generate_subscripts(meters, 1) i) ||
       CASE WHEN min(kind) LIKE '%counters' THEN
                 CASE WHEN max(remapped_at) IS NOT NULL THEN ' AND 0 < ALL (coalesce(weir_from, ''{}''))' ELSE '' END
            ELSE format(' AND weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(greatest(began, remapped_at))) END ||
       CASE WHEN min(kind) IN ('counters', 'restarting_counters') THEN ''
            ELSE format(' AND (TG_OP <> ''INSERT'' OR %s OR coalesce(%s) IS NULL)',
                        CASE WHEN min(kind) LIKE '%counters' THEN '0 = ALL (weir_to)' ELSE 'weir_r.at >= now() - interval ''1 hour''' END,
                        string_agg(format('weir.billed_before(%L, weir_r.key, %s)', meter,
                                          CASE WHEN kind LIKE '%counters' THEN '''infinity''' ELSE 'weir_r.at' END), ', ')) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END,
       min($$weir_ignored := set_config('lock_timeout', '10ms', true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       min($$weir_ignored := set_config('lock_timeout', weir_wait, true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       'WHERE (' || min(at) || E'\n)::timestamptz >= ' || quote_literal(max(remapped_at)),
       min('WITH billed AS (') FILTER (WHERE shared),
       'RETURNING *) INSERT INTO weir.row_shares
            SELECT at, at, clock_timestamp(), false, meter, key, tenant_key, dimensions, value, value, TG_OP = ''INSERT''
              FROM billed
             WHERE meter IN (' || string_agg(quote_literal(meter), ', ') FILTER (WHERE shared) || ')')
  FROM unnest(meters) m, jsonb_to_record(weir.mapping_sql(m))
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text),
       LATERAL (SELECT kind IN ('sum', 'count') AND weir.has_lookup(mapping ->> 'tenant') OR weir.varies(mapping)) s (shared)
HAVING bool_and(kind ~ 'sum|count' AND kind <> 'period_counters')
$function$;

-- Keeps the inserted events that wait as late from being billed if their key and time were billed before. One that
-- returns as it was billed is listed in weir.repeated_usage. If its value or tenant differs, a person decides.
CREATE OR REPLACE FUNCTION weir.withdraw_returned_rows(m weir.followed_meters)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    moment    constant timestamptz := clock_timestamp();
    unchanged bigint[];
    changed   bigint[];
BEGIN
    WITH inserted AS MATERIALIZED (
        SELECT id, noted_at, r.key, r.at, r.value, hashtext(m.meter || ' ' || r.tenant_key) AS tenant_hash
          FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) r
         WHERE (w.source, w.meter, w.reason) = (m.source, m.meter, 'late') AND was IS NULL AND r.inserted
    ), compared AS ( -- the first bill may itself still wait
        SELECT id, i.value = coalesce(b.value, lag(i.value) OVER same_row)
                   AND i.tenant_hash = coalesce(b.tenant_hash, lag(i.tenant_hash) OVER same_row) AS same
          FROM inserted i
          LEFT JOIN LATERAL (SELECT * FROM weir.billed_rows
                              WHERE at = i.at AND row_hash = weir.row_hash(m.meter, i.key) OFFSET 0) b ON true
        WINDOW same_row AS (PARTITION BY i.key, i.at ORDER BY noted_at, id)
    )
    SELECT array_agg(id) FILTER (WHERE same), array_agg(id) FILTER (WHERE NOT same) INTO unchanged, changed FROM compared;
    IF unchanged IS NULL AND changed IS NULL THEN
        RETURN;
    END IF;

    PERFORM weir.announce_change();
    UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "returned"}' WHERE id = ANY (changed);
    WITH withdrawn AS (DELETE FROM weir.waiting_usage WHERE id = ANY (unchanged) RETURNING usage)
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(value), moment
      FROM withdrawn, jsonb_populate_record(NULL::weir.reading, usage)
     GROUP BY key, at;
END
$function$;
REVOKE ALL ON ROUTINE weir.withdraw_returned_rows(weir.followed_meters) FROM PUBLIC;
-- +goose StatementEnd

ALTER TABLE weir.comparisons DROP COLUMN IF EXISTS dismissed_at;

DROP FUNCTION IF EXISTS weir.withdraw_repeats;

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.enqueue(tenant_key text, subject_ref text, mode text, mapping_version text DEFAULT '1'::text, payload jsonb DEFAULT NULL::jsonb, subject_kind text DEFAULT 'usage'::text, exporter text DEFAULT 'stripe'::text, destination_account text DEFAULT ''::text, order_key text DEFAULT NULL::text, source text DEFAULT NULL::text, traceparent text DEFAULT NULL::text, quarantine_reason text DEFAULT NULL::text)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_variable
DECLARE
    item   bigint;
    before text := coalesce(current_setting('weir.unfit', true), '');
    unfit  text; -- an assignment, unlike PERFORM, runs no query
BEGIN
    unfit := set_config('weir.unfit', 'refuse', true); -- an error takes it back too
    FOR run IN 1..10 LOOP -- retention may remove the existing item between the two statements
        INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                                 mapping_version, payload, order_key, source, traceparent, quarantine_reason)
        VALUES (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                mapping_version, payload, order_key, source, traceparent, quarantine_reason)
        ON CONFLICT DO NOTHING
        RETURNING id INTO item;
        EXIT WHEN FOUND;
        SELECT o.id INTO item
          FROM weir.outbox o
         WHERE o.identity = weir.identity(tenant_key, subject_kind, subject_ref, exporter,
                                          destination_account, mode, mapping_version);
        EXIT WHEN FOUND;
    END LOOP;
    IF item IS NULL THEN
        RAISE EXCEPTION 'weir.enqueue: item % is neither new nor visible', subject_ref
            USING ERRCODE = 'no_data_found', HINT = 'Check the triggers and policies on weir.outbox.';
    END IF;
    unfit := set_config('weir.unfit', before, true);
    RETURN item;
END
$function$;
-- +goose StatementEnd

-- If an administrator migrates, the new objects go to the owner of the old ones, whose triggers must use them.
-- +goose StatementBegin
DO $$
DECLARE
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = 'weir.followed_meters'::regclass);
    name  text;
BEGIN
    FOREACH name IN ARRAY '{billed_rows,billed_rows_cursor}'::text[] LOOP
        EXECUTE format('ALTER TABLE weir.%I OWNER TO %s', name, owner);
    END LOOP;
    FOREACH name IN ARRAY '{billed_before,hold_copied_rows,hold_new_unit,is_rescaling,missing_price,remember_billed_rows,
                            returned_counters,row_hash,value_sql,withdraw_returned_rows}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION weir.%I OWNER TO %s', name, owner);
    END LOOP;
END
$$;
-- +goose StatementEnd

-- The functions of followed tables and of outbox tables are generated by those above.
-- +goose StatementBegin
DO $$
DECLARE
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = 'weir.followed_meters'::regclass);
    entry record;
BEGIN
    FOR entry IN
        SELECT source, tgrelid, proowner, bool_and(weir.is_followed(m)) AS intact
          FROM weir.followed_meters m
          JOIN pg_proc p ON p.oid = to_regproc('weir.table_' || source)
          JOIN pg_trigger ON tgfoid = p.oid AND tgparentid = 0
         GROUP BY source, tgrelid, proowner
    LOOP
        IF pg_has_role(entry.proowner, 'USAGE') AND pg_has_role(entry.proowner, owner, 'USAGE') THEN
            PERFORM weir.create_trigger_function(entry.source, entry.tgrelid);
        ELSE
            PERFORM weir.create_triggers(entry.source, entry.tgrelid);
        END IF;
        UPDATE weir.followed_meters SET digest = '' WHERE source = entry.source AND NOT entry.intact; -- a gap stays known
    END LOOP;
END
$$;
-- +goose StatementEnd

SELECT weir.create_move_functions();

-- +goose Down

-- A trigger that is at work would still read weir.billed_rows.
-- +goose StatementBegin
DO $$
DECLARE
    followed regclass;
BEGIN
    FOR followed IN
        SELECT DISTINCT tgrelid FROM weir.followed_meters JOIN pg_trigger ON tgfoid = to_regproc('weir.table_' || source)
         WHERE tgparentid = 0 AND has_table_privilege(tgrelid, 'UPDATE, DELETE, TRUNCATE')
    LOOP
        EXECUTE format('LOCK TABLE %s IN SHARE MODE', followed);
    END LOOP;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
DROP ROUTINE IF EXISTS weir.withdraw_returned_rows(weir.followed_meters);

CREATE OR REPLACE FUNCTION weir.shortcut_sql(meters weir.followed_meters[])
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT format($part$
    DECLARE
        weir_r    weir.reading;
        weir_to   numeric[];
        weir_from numeric[];
        weir_same boolean;
    BEGIN
        BEGIN %7$s
            IF TG_OP = 'INSERT' THEN
                SELECT %1$s, %2$s, 0 FROM new_rows %3$I
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value;
            ELSIF (SELECT ROW(%1$s, %2$s) FROM old_rows %3$I %9$s) = (SELECT ROW(%1$s, %2$s) FROM new_rows %3$I) THEN %8$s
                RETURN NULL;
            ELSE
                SELECT n.*, 0, o.v, (o.t, o.a, o.d, o.k) = (n.t, n.a, n.d, n.k) IS TRUE
                  FROM (SELECT %1$s, %2$s FROM old_rows %3$I) o (t, a, d, v, k),
                       (SELECT %1$s, %2$s FROM new_rows %3$I) n (t, a, d, v, k)
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value,
                              weir_from, weir_same;
            END IF; %8$s
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            weir_same := false;
        END;
        IF weir_same IS NOT FALSE AND weir.recordable(weir_r) AND 1e29 > ALL (weir_to || weir_from)
           AND 0 <= ALL (weir_to || weir_from) AND %4$s AND current_setting('session_replication_role') <> 'replica'
           AND current_setting('check_function_bodies') = 'on'
           AND (lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')) IS NOT TRUE THEN
            %10$s INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT weir_r.tenant_key, (%5$L::text[])[i], weir_to[i] - coalesce(weir_from[i], 0), %6$s,
                   weir_r.dimensions, weir_r.key
              FROM generate_subscripts(weir_to, 1) i
             WHERE weir_to[i] <> coalesce(weir_from[i], 0) %11$s;
            RETURN NULL;
        END IF;
    END;$part$,
       format(E'(%s\n)::text COLLATE "C", (%s\n)::timestamptz, (%s\n)::jsonb, ARRAY[%s]', min(tenant), min(at),
              min(dimensions),
              string_agg(format(E'coalesce(CASE WHEN (%s\n) THEN coalesce((%s\n)::numeric, %s) %s END, 0)', "where", value,
                                CASE WHEN weir.has_lookup(mapping ->> 'value') THEN -2 ELSE 0 END,
                                CASE WHEN kind LIKE '%counters' THEN 'ELSE -1'
                                     WHEN weir.varies(mapping) THEN format('WHEN NOT (%s) THEN -1', weir.own_filter("where")) END), ', ')),
       min(row_key), min((parse_ident("table"))[2]),
       (SELECT string_agg(format('weir_to[%s] >= coalesce(weir_from[%1$s], 0)', i), ' AND ') FROM generate_subscripts(meters, 1) i) ||
       CASE WHEN min(kind) LIKE '%counters' THEN
                 CASE WHEN max(remapped_at) IS NOT NULL THEN ' AND 0 < ALL (coalesce(weir_from, ''{}''))' ELSE '' END
            ELSE format(' AND weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(greatest(began, remapped_at))) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END,
       min($$weir_ignored := set_config('lock_timeout', '10ms', true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       min($$weir_ignored := set_config('lock_timeout', weir_wait, true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       'WHERE (' || min(at) || E'\n)::timestamptz >= ' || quote_literal(max(remapped_at)),
       min('WITH billed AS (') FILTER (WHERE shared),
       'RETURNING *) INSERT INTO weir.row_shares
            SELECT at, at, clock_timestamp(), false, meter, key, tenant_key, dimensions, value, value, TG_OP = ''INSERT''
              FROM billed
             WHERE meter IN (' || string_agg(quote_literal(meter), ', ') FILTER (WHERE shared) || ')')
  FROM unnest(meters) m, jsonb_to_record(weir.mapping_sql(m))
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text),
       LATERAL (SELECT kind IN ('sum', 'count') AND weir.has_lookup(mapping ->> 'tenant') OR weir.varies(mapping)) s (shared)
HAVING bool_and(kind ~ 'sum|count' AND kind <> 'period_counters')
$function$;

DROP ROUTINE IF EXISTS weir.value_sql(weir.followed_meters);

CREATE OR REPLACE FUNCTION weir.settle_waiting(name text, why text, up_to timestamp with time zone, bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF why = 'stopped' AND bill THEN
        RAISE EXCEPTION 'rows without a quantity can''t be billed: correct the meter''s value, or add --dismiss if they are meant';
    ELSIF why = 'stopped' THEN
        RETURN QUERY SELECT * FROM weir.accept_empty_rows(name, up_to);
        RETURN;
    ELSIF why = 'earlier_settings' AND NOT bill THEN
        UPDATE weir.comparisons
           SET dismissed_at = least(up_to, compared_at)
         WHERE source = name AND result ->> 'earlier_bills' IS NOT NULL;
        RETURN;
    END IF;
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    RETURN QUERY
    SELECT * FROM weir.settle_rows(ARRAY(SELECT id FROM weir.waiting_usage WHERE (source, reason) = (name, why) AND noted_at <= up_to), bill);
END
$function$;

DROP ROUTINE IF EXISTS weir.row_hash(text,text);

CREATE OR REPLACE FUNCTION weir.review_rows(few integer)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m    weir.followed_meters;
    late record;
    run  record;
    ids  bigint[];
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    IF pg_sequence_last_value('weir.announced_change') > pg_snapshot_xmax(pg_current_snapshot())::text::bigint THEN
        PERFORM weir.announce_change(); -- a dump has brought another server's transaction id
    END IF;
    PERFORM weir.record_postponed();
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    FOR late IN
        SELECT source, max(rows) AS rows, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        IF late.rows >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min') THEN
            PERFORM weir.announce_change();
            UPDATE weir.waiting_usage SET reason = 'old' WHERE (source, reason) = (late.source, 'late');
        ELSIF late.rows <= few OR late.last < now() - interval '2 min' OR late.first < now() - interval '1 hour' THEN
            PERFORM weir.settle_waiting(late.source, 'late', late.last, true);
        ELSE
            WITH flushed AS MATERIALIZED (
                SELECT w.*
                  FROM weir.waiting_changes('relay', all_tenants => false) c,
                       LATERAL (SELECT * FROM weir.waiting_usage WHERE id = c.id OFFSET 0) w
                 WHERE w.source = late.source
            )
            SELECT array_agg(id) INTO ids
              FROM (SELECT id, reason, noted_at FROM flushed
                     UNION -- the change of a sum is measured after the earlier ones of its row, whoever they concern
                    SELECT e.id, e.reason, e.noted_at
                      FROM flushed f, LATERAL (
                           SELECT * FROM weir.waiting_usage
                            WHERE usage ->> 'key' = f.was -> 0 ->> 'key' COLLATE "C" AND meter = f.meter
                           OFFSET 0) e
                     WHERE e.noted_at < f.noted_at) w
             WHERE reason = 'late' AND noted_at <= late.last;
            IF ids IS NOT NULL THEN
                PERFORM weir.settle_rows(ids, true);
            END IF;
        END IF;
    END LOOP;

    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.has_lookup(concat(mapping - 'table')) AND weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        PERFORM weir.read_again(m, '{locked}');
        CONTINUE WHEN m.mapping ->> 'kind' <> 'span'
                   OR EXISTS (SELECT FROM weir.waiting_usage WHERE source = m.source AND columns IS NOT NULL);
        FOR run IN -- a running row follows its parent
            SELECT r AS adopted, was
              FROM (SELECT array_agg(seen) AS runs, weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass,
                                                                      array_agg(stored.lookup)) AS rows
                      FROM weir.spans s, weir.stored_reading(seen) stored
                     WHERE seen ->> 'until' > to_char(now() - interval '1 day', 'YYYY-MM-DD') COLLATE "C"
                       AND s.meter = m.meter AND starts_with(s.key, m.source || ':') AND stored.lookup IS NOT NULL) a,
                   unnest(runs, rows) u (was, j),
                   weir.stored_reading(was || jsonb_build_object('tenant_key', j -> 'weir_known')) r
             WHERE j ->> 'weir_known' <> was ->> 'tenant_key' AND r.until > clock_timestamp() AND weir.recordable(r)
        LOOP
            PERFORM weir.announce_change();
            PERFORM FROM weir.spans WHERE (meter, key, seen) = (m.meter, run.was ->> 'key', run.was) FOR UPDATE SKIP LOCKED;
            IF FOUND THEN
                PERFORM weir.record_span(run.adopted, clock_timestamp(), 'adopted');
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.find_tenants(false);

    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;

DROP ROUTINE IF EXISTS weir.returned_counters(weir.reading[]);

DROP ROUTINE IF EXISTS weir.remember_billed_rows(integer);

CREATE OR REPLACE FUNCTION weir.record_span(n weir.reading, moment timestamp with time zone, change text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    known weir.spans;
    o     weir.reading;
    piece weir.reading;
    kept  weir.reading[];
    steps weir.reading[]; -- the levels to record
    cut   timestamptz;    -- the new reading holds from here on
BEGIN
    IF change = 'reread' AND NOT weir.measurable(n, false) THEN
        RETURN;
    END IF;
    IF pg_trigger_depth() = 0 THEN
        PERFORM weir.announce_change();
    END IF;
    -- Unlike a SELECT, this takes no predicate lock.
    INSERT INTO weir.spans AS s (meter, key) VALUES (n.meter, n.key)
        ON CONFLICT (meter, key) DO UPDATE SET seen = s.seen RETURNING * INTO known;
    IF moment < now() AND moment < known.seen_at THEN -- the change has waited, and a later one is recorded
        RETURN;
    END IF;
    -- If a trigger of the application's updates a new row, weir sees that before the INSERT, whose reading is outdated.
    IF n.inserted AND pg_trigger_depth() > 0 AND known.seen_at >= statement_timestamp() THEN
        RETURN;
    END IF;
    n.inserted := NULL;
    o := weir.stored_reading(known.seen);
    IF change = 'deleted' THEN
        n := o;
        n.until := least(o.until, moment);
    ELSIF change = 'reread' THEN
        IF o.value = n.value THEN
            RETURN;
        END IF;
        n := jsonb_populate_record(n, CASE WHEN weir.measurable(o, false) THEN to_jsonb(o) - 'value' ELSE '{}' END);
        cut := moment;
    ELSIF change = 'moving' THEN
        IF o.value IS NOT NULL AND o.until > moment THEN
            n.until := least(n.until, CASE WHEN n.value IS NULL THEN moment END);
            n.value := o.value;
            n.at := o.at;
        ELSIF o.value IS NULL OR n.until > moment THEN
            n.began := moment;
            known.pieces := NULL;
        ELSE
            RETURN;
        END IF;
    END IF;
    IF n.lookup = o.lookup AND greatest(o.until, n.until) <= moment AND n.at < o.until THEN -- it ended before its parent moved
        n.tenant_key := o.tenant_key;
    END IF;
    n.kind := 'span';
    n.reason := NULL;
    n.began := greatest(n.began, o.began);
    cut := CASE
        WHEN cut IS NOT NULL THEN cut
        WHEN (o.tenant_key, o.value, o.at, o.dimensions) = (n.tenant_key, n.value, n.at, n.dimensions)
        THEN least(o.until, n.until)
        WHEN n.at >= o.until THEN n.at -- started again
        WHEN o.value IS NULL AND n.value IS NULL THEN n.until
        WHEN o.value IS NULL AND known.pieces IS NULL OR n.value IS NULL OR o.at <> n.at THEN '-infinity'
        WHEN o.until > moment THEN least(moment, n.until)
        WHEN o.tenant_key <> n.tenant_key
        THEN least((SELECT begins FROM weir.period(o.tenant_key, o.meter, moment)), n.until)
        ELSE '-infinity' END;
    FOR piece IN SELECT * FROM jsonb_populate_recordset(NULL::weir.reading, known.pieces) LOOP
        IF piece.until = cut AND cut < n.until AND piece.value = n.value AND piece.at > greatest(cut - interval '1 day', n.at) THEN
            cut := piece.at; -- an end that moves on every minute makes one piece a day
        END IF;
        IF piece.until > cut THEN
            piece.until := greatest(piece.at, cut);
            steps := steps || piece;
            steps[cardinality(steps)].at := NULL; -- its start is recorded
        END IF;
        IF piece.at < piece.until AND (n.at >= o.until) IS NOT TRUE THEN -- no later change concerns an earlier run
            kept := kept || piece;
        END IF;
    END LOOP;
    piece := n;
    piece.at := greatest(n.at, n.began, cut);
    piece.key := left(n.key, 60) || '#' || left(md5(gen_random_uuid()::text), 12);
    IF piece.at < n.until AND n.value <> 0 THEN
        steps := steps || piece;
        kept := kept || piece;
    END IF;
    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    SELECT tenant_key, meter, level, since, dimensions, key
      FROM unnest(steps), LATERAL (VALUES (value, at), (0, until)) l (level, since)
     WHERE since < '2200-01-01Z';
    -- A change that waits needs the pieces, or it would bill the row again.
    IF change = 'deleted' AND (o.key IS NULL OR NOT EXISTS (SELECT FROM weir.waiting_usage WHERE usage ->> 'key' = o.key COLLATE "C")) THEN
        DELETE FROM weir.spans WHERE (meter, key) = (known.meter, known.key);
    ELSE
        INSERT INTO weir.spans (meter, key) VALUES (n.meter, n.key)
            ON CONFLICT (meter, key) DO UPDATE SET seen = to_jsonb(n), pieces = to_jsonb(kept),
                                                   seen_at = CASE WHEN change IN ('deleted', 'adopted') THEN known.seen_at ELSE moment END;
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION weir.record_rows(m weir.followed_meters, relation regclass, olds jsonb[], news jsonb[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known  weir.followed_meters := m; -- also reads the tenant that a row had when it was set aside
    half   int := cardinality(coalesce(news, olds)) / 2;
    query  text;
    before weir.reading[];
    after  weir.reading[];
    single boolean := half = 0; -- the cause may be in the only row
    waited weir.waiting_usage;
    cause  text := 'unreadable';
    error  text;
    theirs text := current_setting('lock_timeout');
BEGIN
    known.resolved['tenant'] := to_jsonb(format(E'coalesce(weir_known, (%s\n)::text)', weir.mapping_sql(m) ->> 'tenant'));
    BEGIN
        PERFORM weir.begin_lookup(m.source, m.mapping ->> 'kind') WHERE weir.has_lookup(concat(m.mapping - 'table'));
        SELECT format('SELECT nullif(ARRAY(%s), ''{}'')', weir.readings_sql(ARRAY[known],
               format('(SELECT r.* FROM unnest($1) j, jsonb_to_record(j) r (weir_known text, %s))',
                      string_agg(format('%I %s %s', attname, format_type(atttypid, atttypmod),
                                        'COLLATE ' || nullif(attcollation, 0)::regcollation), ', '))))
          INTO query
          FROM pg_attribute
         WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname;
        EXECUTE query INTO before USING olds;
        EXECUTE query INTO after USING news;
        PERFORM set_config('lock_timeout', theirs, true);
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        query := NULL;
        error := CASE WHEN SQLSTATE ~ '^42' THEN SQLERRM ELSE 'SQLSTATE ' || SQLSTATE END; -- others may quote the row
        cause := CASE SQLSTATE WHEN '55P03' THEN 'locked' ELSE cause END;
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
            half := 0;
            single := false;
        END IF;
    END;
    IF query IS NULL AND half = 0 THEN
        olds := weir.rows_to_keep(m, relation, olds);
        news := weir.rows_to_keep(m, relation, news);
    END IF;
    -- A change of a row that waits may correct it. SERIALIZABLE writers leave that to weir.catch_up: they would conflict.
    IF query IS NULL AND single AND olds IS NOT NULL AND news IS NOT NULL
       AND (moment < now() OR current_setting('transaction_isolation') <> 'serializable') THEN
        DELETE FROM weir.waiting_usage
         WHERE id = (SELECT id FROM weir.waiting_usage
                      WHERE (source, meter, reason, data) = (m.source, m.meter, 'unreadable', olds[1])
                      LIMIT 1 FOR UPDATE SKIP LOCKED)
        RETURNING * INTO waited;
    END IF;
    IF waited.id IS NOT NULL THEN
        PERFORM weir.record_rows(m, relation, CASE WHEN waited.was IS NOT NULL THEN ARRAY[waited.was] END, news, moment,
                                 coalesce(waited.usage ->> 'reason', handling));
    ELSIF query IS NOT NULL THEN
        PERFORM weir.record_statement(m.source, before, after, moment, handling, NULL, NULL);
    ELSIF half > 0 THEN
        PERFORM weir.record_rows(m, relation, olds[:half], news[:half], moment, handling),
                weir.record_rows(m, relation, olds[half + 1:], news[half + 1:], moment, handling);
    ELSIF (handling = 'moving' AND cause = 'unreadable' AND pg_trigger_depth() = 0 AND m.mapping ->> 'kind' <> 'span') IS NOT TRUE THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at, columns)
        SELECT m.source, m.meter, cause, jsonb_build_object('reason', nullif(handling, 'usual'), 'error', error), o, n, moment,
               (SELECT jsonb_object_agg(attname, attnum) || jsonb_build_object('', min(attrelid))
                  FROM pg_attribute WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname)
          FROM unnest(olds, news) r (o, n)
         WHERE o IS DISTINCT FROM n;
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION weir.record_new_rows(source text, news weir.reading[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    new         weir.reading;
    entries     weir.reading[];
    late_before timestamptz := moment - interval '72 hours'; -- older rows may be a backfill
    late_rows   int := 0;
BEGIN
    FOREACH new IN ARRAY news LOOP
        IF new.kind LIKE '%counters' AND handling <> 'approved' THEN
            CONTINUE WHEN new.paused;
            new.at := weir.counter_time(new, moment);
            new.inserted := new.kind = 'period_counters' AND new.value > 0 AND handling IN ('usual', 'loaded');
        END IF;

        IF handling = 'usual' THEN
            IF new.kind IN ('sum', 'count', 'span') THEN
                new.inserted := true;
            END IF;
            -- A new event is billed even if it is dated a little before billing began. A person decides on an older one.
            IF new.at < new.began AND new.kind <> 'span' THEN
                IF weir.is_new_row(source, new, inserted => true) THEN
                    new.began := NULL;
                    IF new.at < moment - interval '24 hours' THEN
                        new.reason := 'old';
                    END IF;
                END IF;
            END IF;
            IF coalesce(new.until, new.at) < late_before THEN
                late_rows := late_rows + 1;
            END IF;
        END IF;

        -- An approved span may be a change that has waited. Without a value, it refunds the row.
        IF NOT weir.bills_nothing(new) OR new.kind = 'span' AND handling = 'approved' THEN
            entries := entries || new;
        END IF;
    END LOOP;

    -- A connection's first 20 late rows don't wait, so that an application's test with a frozen clock sees its bill.
    IF late_rows > 0 THEN
        late_rows := late_rows + concat(0, substring(current_setting('weir.aged', true) FROM '^[0-9]{1,2}'))::int;
        PERFORM set_config('weir.aged', least(late_rows, 20)::text, false);
        PERFORM set_config('weir.backdated', (late_rows <= 20)::text, true); -- for weir.late_changes_before
        IF late_rows <= 20 THEN
            late_before := '-infinity';
        END IF;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;

CREATE OR REPLACE FUNCTION weir.record_changed_spans(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    drifting       text[] := weir.drifting_meters(source);
    old            weir.reading;
    new            weir.reading;
    left_earlier   boolean; -- the row has left the filter of the earlier settings
    runs_again     boolean; -- its new start isn't before its old end
    only_runs_on   boolean;
    waiting        weir.waiting_usage;
    has_waited     boolean;
    is_offered     boolean;
    entries        weir.reading[];
BEGIN
    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup or new settings have put it outside the filter before.
        left_earlier := (earlier_olds[i]).value IS NOT NULL AND (earlier_news[i]).value IS NULL;
        IF (new.excluded OR left_earlier) AND old.excluded IS NOT TRUE AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;
        runs_again := new.at >= old.until;

        -- weir forgets a row 90 days after its end. It can bill more time then, but can't correct the earlier time.
        IF old.until < moment - interval '90 days' AND old.until > old.began AND old.value <> 0 AND weir.recordable(old) THEN
            DELETE FROM weir.spans WHERE (meter, key) = (old.meter, old.key); -- as weir.review_rows does
            CONTINUE WHEN new.tenant_key IS NULL;
            new.began := old.until;
            only_runs_on := new.until >= old.until AND (old.tenant_key, old.value, old.at) = (new.tenant_key, new.value, new.at);
            IF (runs_again OR only_runs_on OR handling = 'moving') IS NOT TRUE THEN
                INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
                VALUES (source, new.meter, 'unknown', jsonb_build_object('tenant_key', old.tenant_key), to_jsonb(old));
            END IF;
        END IF;

        -- Only a person may bill a row's past at a price that came later.
        is_offered := false;
        IF new.meter = ANY (drifting) AND handling <> 'moving' THEN
            is_offered := weir.amend_offer(old, new, moment);
        END IF;

        -- The new state replaces one that waits. But a new run doesn't replace the end of the run before it.
        has_waited := false;
        FOR waiting IN
            DELETE FROM weir.waiting_usage
             WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter AND (reason <> 'locked' OR noted_at < moment)
               AND NOT (is_offered AND usage ? 'compared')
         RETURNING *
        LOOP
            has_waited := true;
            IF runs_again AND waiting.reason IN ('late', 'locked') THEN
                PERFORM weir.record_span(weir.stored_reading(waiting.usage), moment, 'written');
            END IF;
        END LOOP;
        CONTINUE WHEN is_offered;

        -- A new price or plan isn't part of this change: it holds only from now on.
        IF new.meter = ANY (drifting) AND NOT has_waited AND new.tenant_key IS NOT NULL AND handling <> 'moving' THEN
            PERFORM weir.record_span(old, moment, 'reread');
        END IF;
        IF old.key <> new.key THEN
            UPDATE weir.spans SET key = new.key, seen = seen || jsonb_build_object('key', new.key)
             WHERE (meter, key) = (old.meter, old.key)
               AND NOT EXISTS (SELECT FROM weir.spans WHERE (meter, key) = (new.meter, new.key));
        END IF;
        IF new.tenant_key IS NULL THEN -- an anonymised row keeps its tenant and its value
            SELECT max(seen ->> 'tenant_key'), coalesce(max(seen ->> 'value')::numeric, new.value)
              INTO new.tenant_key, new.value
              FROM weir.spans WHERE (meter, key) = (new.meter, new.key);
        END IF;
        entries := entries || new;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
END
$function$;

CREATE OR REPLACE FUNCTION weir.record_changed_events(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    late_before timestamptz := weir.late_changes_before(moment, cardinality(news));
    drifting    text[] := weir.drifting_meters(source);
    remapped_at jsonb; -- for each meter, when its settings last changed
    redated_at  jsonb; -- a row that gets its first time may have been billed under another, if that time is before this
    predates    boolean;
    old         weir.reading;
    new         weir.reading;
    change      record;
    difference  weir.reading[];
    entry       weir.reading;
    entries     weir.reading[];
    to_measure  weir.waiting_usage[];
BEGIN
    SELECT jsonb_object_agg(m.meter, m.remapped_at),
           jsonb_object_agg(m.meter, CASE WHEN m.mapping -> 'at' <> m.earlier #> '{mapping,at}' THEN 'infinity'
                                          ELSE m.earlier ->> 'remapped_at' END)
      INTO remapped_at, redated_at
      FROM weir.followed_meters m WHERE m.source = record_changed_events.source;

    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup has put it outside the filter before.
        IF new.excluded AND NOT old.excluded AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;

        -- A data migration bills nothing. It matters only to the later refund of a recent sum that was billed.
        IF handling = 'moving' THEN
            CONTINUE WHEN new.kind NOT IN ('sum', 'count') OR new.at < moment - interval '91 days';
            CONTINUE WHEN old.at < old.began OR NOT weir.measurable(old, lenient => false);
        END IF;
        IF (old.at < old.began) IS TRUE AND weir.is_new_row(source, old, inserted => false) THEN
            old.began := NULL;
            new.began := NULL;
        END IF;

        IF new.kind IN ('sum', 'count') THEN
            IF old.at IS NOT NULL THEN
                predates := (old.at < (remapped_at ->> new.meter)::timestamptz) IS TRUE;
            ELSE
                predates := (coalesce(new.at, moment) < (redated_at ->> new.meter)::timestamptz) IS TRUE;
            END IF;
            change := weir.change_of_sum(old, new, earlier_olds[i], earlier_news[i], predates,
                                         new.meter = ANY (drifting), moment, handling, late_before);
            difference := change.to_bill;
            IF (change.to_measure).reason IS NOT NULL THEN
                to_measure := to_measure || change.to_measure;
            END IF;
        ELSE
            IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
                new := weir.anonymised(old, new);
                CONTINUE WHEN old = new;
            END IF;
            difference := weir.event_difference(old, new, moment);
        END IF;
        FOREACH entry IN ARRAY coalesce(difference, '{}') LOOP
            CONTINUE WHEN weir.bills_nothing(entry);
            entries := entries || entry;
        END LOOP;
    END LOOP;

    IF to_measure IS NOT NULL THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at)
        SELECT record_changed_events.source, meter, reason, usage, was, data, moment FROM unnest(to_measure);
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT r.tenant_key, r.meter, r.value, r.at, r.dimensions, r.key
          FROM unnest(to_measure) c, jsonb_populate_recordset(NULL::weir.reading, c.data) r
         WHERE c.reason = 'posted' AND r.value <> 0;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;

CREATE OR REPLACE FUNCTION weir.reading_sql(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql      jsonb := weir.mapping_sql(m);
    kind     text := m.mapping ->> 'kind';
    value    text := format(E'(%s\n)::numeric', sql ->> 'value');
    filter   text := format(E'(%s\n)', sql ->> 'where');
    lookup   text := 'NULL';
    excluded text := 'false';
    paused   text := 'false';
    unpriced text := 'false';
BEGIN
    IF kind IN ('sum', 'count', 'span') AND weir.has_lookup(m.mapping ->> 'value') THEN
        unpriced := format('CASE WHEN %s THEN %s IS NULL ELSE false END', filter, value);
    END IF;
    IF kind LIKE '%counters' THEN
        paused := filter || ' IS NOT TRUE';
    ELSIF kind IN ('sum', 'count') THEN -- a column that isn't filled yet gives 0, which differs from a refund
        value := format('CASE coalesce((true AND %s)::int, 2) WHEN 1 THEN coalesce(%s, 0) WHEN 2 THEN 0 END', filter, value);
    ELSE
        value := format('CASE WHEN %s THEN %s END', filter, value);
    END IF;

    IF weir.varies(m.mapping) THEN
        excluded := format('(%s) IS FALSE', weir.own_filter(sql ->> 'where'));
    END IF;
    IF weir.has_lookup(m.mapping ->> 'tenant') THEN
        SELECT format('weir.named_texts(jsonb_build_object(%s), NULL, %L, 8)',
                      string_agg(format('%L, %1$I', name), ', '), sql ->> 'tenant')
          INTO lookup
          FROM jsonb_object_keys(m.columns) name
         WHERE sql ->> 'tenant' ~* format('\m%s\M', regexp_replace(name, '\W', '.+', 'g'));
        IF kind <> 'span' THEN
            lookup := format('CASE WHEN weir_tenant IS NULL THEN %s END', lookup);
        END IF;
    END IF;

    RETURN format('ROW(%s)::weir.reading', array_to_string(ARRAY[
        quote_literal(m.meter),
        quote_literal(kind),
        quote_nullable(m.began),
        'weir_tenant',
        value,
        format(E'(%s\n)::timestamptz', sql ->> 'at'),
        sql ->> 'until',
        format(E'(%s\n)::jsonb', sql ->> 'dimensions'),
        format(E'(%s\n)', coalesce(sql ->> 'key', m.row_key)),
        'NULL', -- reason
        lookup,
        excluded,
        paused,
        unpriced,
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_start', 'NULL')),
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_end', 'NULL')),
        'NULL', -- cause
        'NULL'  -- inserted
    ], ', '));
END
$function$;

CREATE OR REPLACE FUNCTION weir.outbox_tables_to_confirm(settings jsonb)
 RETURNS TABLE(subscription text, change text)
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "IntervalStyle" TO 'postgres'
AS $function$
#variable_conflict use_variable
DECLARE
    given     jsonb;
    stored    weir.outbox_tables;
    entry     weir.outbox_tables;
    same_rows boolean;
    counted   record;
BEGIN
    FOR subscription, given IN SELECT * FROM jsonb_each(settings) ORDER BY 1 LOOP
        entry := weir.resolve_outbox_table(subscription, given);
        stored := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
        same_rows := (stored.relation, stored.settings -> 'pending', stored.settings -> 'set')
                     IS NOT DISTINCT FROM (entry.relation, given -> 'pending', given -> 'set');
        IF stored.name IS NOT NULL
           AND (given ->> 'key' <> coalesce(stored.settings ->> 'key', '')
                OR EXISTS (SELECT
                             FROM jsonb_to_recordset(stored.settings -> 'items') was (name text, subject_ref text)
                             JOIN jsonb_to_recordset(given -> 'items') item (name text, subject_ref text) USING (name)
                            WHERE item.subject_ref <> coalesce(was.subject_ref, ''))) THEN
            change := format('With the new key or subject_ref of subscriptions.%s, a row that equals an earlier one is %s AND NEVER SENT. '
                             'That includes held rows (now %s) and those behind them. If a sequence was restarted, raise key_version instead.',
                             subscription, CASE WHEN given ? 'set' THEN 'MARKED' ELSE 'DELETED' END,
                             (SELECT count(*) FROM weir.held_rows h WHERE h.subscription = stored.name AND NOT h.locked));
            RETURN NEXT;
        END IF;
        -- A further item that takes all rows can lose none.
        CONTINUE WHEN same_rows
            AND (stored.settings ->> 'unmatched' = 'hold' AND given ->> 'unmatched' IS DISTINCT FROM 'hold') IS NOT TRUE
            AND NOT EXISTS (SELECT
                              FROM jsonb_to_recordset(stored.settings -> 'items') was (name text, lane text, "where" text)
                              FULL JOIN jsonb_to_recordset(given -> 'items') item (name text, lane text, "where" text)
                                   USING (name, lane, "where")
                             WHERE item.name IS NULL OR was.name IS NULL AND item."where" <> 'true');
        counted := weir.count_pending(entry, NULL);
        change := format('Send the pending rows of %s to %s, and %s them.', entry.relation,
                         (SELECT string_agg(DISTINCT 'the lane ' || (item ->> 'lane'), ' and ')
                            FROM jsonb_array_elements(given -> 'items') item),
                         CASE WHEN given ? 'set' THEN 'mark' ELSE 'delete' END);
        RETURN NEXT;
        change := concat_ws(' ',
            CASE counted.pending WHEN 1 THEN '1 row is pending now.' ELSE counted.pending || ' rows are pending now.' END,
            'By ' || entry.time_column || ', the oldest is ' || date_trunc('second', now() - counted.oldest)
                  || ' old, and the newest ' || date_trunc('second', now() - counted.newest) || '.',
            CASE WHEN counted.pending > 0 THEN 'If some were sent already, narrow subscriptions.' || subscription || '.pending.' END);
        RETURN NEXT;
        RETURN QUERY SELECT subscription, weir.describe_pending(entry, settings);
        CONTINUE WHEN same_rows;
        change := 'Has your old relay stopped? A row that both send arrives twice, and its destination counts it as two.';
        RETURN NEXT;
    END LOOP;
    RETURN QUERY
    SELECT t.name::text COLLATE "default",
           format('Stop moving the rows of %s for subscriptions.%s. Pending rows stay there, and items that weir has are still sent.',
                  t.relation, t.name) COLLATE "default"
      FROM weir.outbox_tables t
     WHERE NOT settings ? t.name
     ORDER BY t.name;
END
$function$;

CREATE OR REPLACE FUNCTION weir.move_carefully(move record, held record, page record, last_page boolean, bloated boolean, INOUT uncounted_items bigint, INOUT uncounted_skipped bigint, OUT place tid, OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT unsent jsonb, OUT holding boolean, OUT blocked boolean, OUT look_again boolean)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    entry   constant weir.outbox_tables := move.entry;
    waited  timestamptz[]; -- for each row, the latest time at which it is known not to have been pending
    done    record;
    emptied boolean;
    undone  text[];
BEGIN
    IF held.retried = '{}' THEN
        waited := array_fill(move.since, ARRAY[page.rows]);
    ELSE
        waited := ARRAY(SELECT least(move.since, (SELECT h.since FROM weir.held_rows h WHERE h.subscription = entry.name AND h.line = l.line))
                          FROM unnest(page.lines) l (line));
    END IF;
    done := weir.move_page(entry, page, waited);
    reached := done.reached;
    ids := done.ids;
    lanes := done.lanes;
    blocked := done.blocked <> '{}';
    holding := move.holding OR blocked;
    look_again := held.soon OR blocked;
    emptied := last_page AND reached = page.rows;
    outcome := CASE WHEN emptied THEN 'done' ELSE 'more' END;
    IF blocked OR done.skipped + done.repeated > 0 THEN
        unsent := jsonb_build_object('held', done.held, 'repeated', done.repeated, 'skipped', done.skipped,
                                     'unmatched', entry.settings -> 'unmatched');
    END IF;

    IF held.retried <> '{}' AND emptied THEN
        DELETE FROM weir.held_rows h
         WHERE h.subscription = entry.name AND h.line IN (SELECT unnest(held.retried) EXCEPT SELECT unnest(done.blocked));
        IF FOUND AND held.left_out <> '{}' THEN
            outcome := 'more';
        END IF;
        holding := EXISTS (SELECT FROM weir.held_rows h WHERE h.subscription = entry.name);
    ELSIF held.retried <> '{}' THEN -- these lines move again, and their further rows have waited as long
        UPDATE weir.held_rows h
           SET error = '', locked = true
         WHERE h.subscription = entry.name AND (h.error <> '' OR NOT h.locked)
           AND h.line IN (SELECT unnest(held.retried) INTERSECT SELECT unnest(page.lines[:reached]) EXCEPT SELECT unnest(done.blocked));
    END IF;
    undone := CASE WHEN emptied AND NOT holding THEN '{}' ELSE done.undone END;

    uncounted_items := uncounted_items + coalesce(cardinality(ids), 0);
    uncounted_skipped := uncounted_skipped + done.skipped;
    -- Beside an old snapshot, each version of the entry would stay, so mere counts wait. The first skipped row raises a
    -- problem, and the first moved key lets weir notice a restart of the sequence.
    IF bloated THEN
        IF (CASE WHEN emptied THEN entry.emptied_at ELSE entry.moved_at END) BETWEEN now() - interval '10 s' AND clock_timestamp()
           AND undone = entry.undone AND (done.skipped = 0 OR entry.skipped > 0)
           AND (entry.key_sequence IS NULL OR entry.moved_keys <> '{}' OR coalesce(ids, '{}') = '{}') THEN
            place := move.place;
            look_again := look_again OR reached + uncounted_items + uncounted_skipped > 0;
            RETURN;
        END IF;
    END IF;
    place := weir.record_move(entry, move.place, reached, emptied, ids, uncounted_items, uncounted_skipped, undone);
    uncounted_items := 0;
    uncounted_skipped := 0;
END
$function$;

DROP ROUTINE IF EXISTS weir.missing_price();

CREATE OR REPLACE FUNCTION weir.missing_grants(entry text, role regrole)
 RETURNS SETOF text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
WITH named AS (
    SELECT DISTINCT o.* FROM weir.followed_meters m, weir.mapping_pieces(weir.mapping_sql(m)), weir.named_objects(sql) o WHERE source = entry
), looked_up AS (
    SELECT c.* FROM named JOIN pg_class c ON (relnamespace, relname) = (namespace, object_name) WHERE relkind IN ('r', 'p', 'v', 'm', 'f')
), called AS (
    SELECT p.* FROM named JOIN pg_proc p ON (pronamespace, proname) = (namespace, object_name)
), schemas (id) AS (
    SELECT relnamespace FROM looked_up
     UNION
    SELECT pronamespace FROM called
     UNION
    SELECT namespace FROM weir.followed_meters, weir.named_objects(mapping ->> 'table') WHERE source = entry
     UNION
    SELECT 'weir'::regnamespace
), written (name, privileges) AS (
    VALUES ('usage', '{INSERT}'::text[]), ('row_shares', '{INSERT}'), ('row_notes', '{INSERT}'),
           ('spans', '{SELECT,INSERT,UPDATE,DELETE}'), ('waiting_usage', '{SELECT,INSERT,UPDATE,DELETE}'),
           ('followed_meters', '{SELECT}'), ('edges', '{SELECT}'), ('announced_change', '{SELECT}')
)
SELECT format('GRANT USAGE ON SCHEMA %s TO %s;', id::regnamespace, role)
  FROM schemas WHERE NOT has_schema_privilege(role, id, 'USAGE')
 UNION ALL
SELECT format('GRANT SELECT ON %s TO %s;', oid::regclass, role)
  FROM looked_up WHERE NOT has_any_column_privilege(role, oid, 'SELECT')
 UNION ALL
SELECT DISTINCT format('ALTER ROLE %s BYPASSRLS;', role)
  FROM looked_up, pg_roles r
 WHERE r.oid = role AND relrowsecurity AND NOT rolsuper AND NOT rolbypassrls
   AND (relforcerowsecurity OR NOT pg_has_role(role, relowner, 'USAGE'))
 UNION ALL
SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s;', string_agg(oid::regprocedure::text, ', '), role)
  FROM called GROUP BY pronamespace, proname HAVING NOT bool_or(has_function_privilege(role, oid, 'EXECUTE'))
 UNION ALL
SELECT format('GRANT %s ON weir.%s TO %s;', string_agg(privilege, ', '), name, role)
  FROM written, unnest(privileges) privilege WHERE NOT has_table_privilege(role, 'weir.' || name, privilege) GROUP BY name
 UNION ALL
SELECT DISTINCT format('GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA weir TO %s;', role)
  FROM pg_proc
 WHERE pronamespace = 'weir'::regnamespace AND proname IN ('record_statement', 'record_rows', 'recordable', 'period')
   AND NOT has_function_privilege(role, oid, 'EXECUTE')
$function$;

DROP ROUTINE IF EXISTS weir.is_rescaling(weir.reading[],weir.reading[],timestamp with time zone);

DROP ROUTINE IF EXISTS weir.hold_new_unit(weir.followed_meters,weir.comparisons);

DROP ROUTINE IF EXISTS weir.hold_copied_rows(weir.followed_meters,timestamp with time zone);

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
    old_columns    bigint; -- the flags of those that the earlier settings' value has read
    new_columns    bigint; -- and of those that only today's reads
BEGIN
    IF (c.compared_at > m.remapped_at + interval '1 hour') IS NOT TRUE THEN -- later passes see too few of the earlier rows
        SELECT bit_or(flag) FILTER (WHERE was_read), bit_or(flag) FILTER (WHERE is_read AND NOT was_read)
          INTO old_columns, new_columns
          FROM weir.quantity_columns(m);
    END IF;
    IF c.resumed OR c.next_page > 0 THEN -- most usage is of rows that the budget has left out
        SELECT greatest(min(at) - interval '14 hours', first_time), max(at) + interval '14 hours' -- a time may have changed its zone
          INTO first_time, last_time
          FROM weir.compared_rows WHERE pass = c.pass;
    END IF;
    WITH sides AS (
        SELECT key, at, 1 AS rows, tenant_key, dimensions::text, excluded, value,
               NULL::numeric AS billed, NULL::timestamptz AS billed_at, NULL::numeric AS waiting, NULL AS offered_as, false AS unpriced,
               filled
          FROM weir.compared_rows
         WHERE pass = c.pass
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, value, inserted_at, NULL, NULL, false, NULL
          FROM weir.usage
         WHERE meter = m.meter AND at BETWEEN first_time AND last_time AND starts_with(key, m.source || ':')
         UNION ALL
        SELECT usage ->> 'key', (usage ->> 'at')::timestamptz, 0, NULL, NULL, NULL, NULL, NULL, NULL, (usage ->> 'value')::numeric,
               CASE WHEN usage ? 'compared' THEN usage ->> 'cause' END, false, NULL
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND was IS NULL AND reason <> 'invalid' AND usage ->> 'at' IS NOT NULL
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true, NULL FROM weir.unpriced_rows(m.meter)
    ), sums AS (
        SELECT key, at, sum(rows) AS rows, min(tenant_key) AS tenant_key, min(dimensions) AS dimensions,
               bool_or(excluded) AS excluded, min(value) AS value, bool_or(unpriced) AS unpriced,
               coalesce(sum(billed), 0) AS billed, min(billed) AS smallest, max(billed) AS largest, min(billed_at) AS billed_at,
               sum(waiting) AS waiting, min(offered_as) AS offered_as, bit_or(filled) AS filled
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
    ), reinserted AS (
        SELECT key, at, surplus
          FROM sums
          JOIN weir.reinserted_rows(m, first_time) USING (key, at)
         WHERE (varies OR at < m.remapped_at) AND NOT excluded AND billed > greatest(value, surplus)
    ), moved AS (
        -- The value was a + b, and is c + b now. If a is empty in all rows to which c adds something, a has moved to c.
        -- Otherwise the settings have a new price, which doesn't hold for earlier rows.
        SELECT key, at, old_columns & ~bit_or(filled) OVER () <> 0 AS column_moved
          FROM sums
         WHERE at < m.remapped_at AND filled & new_columns <> 0 AND value > billed AND (billed > 0 OR NOT filter_varies)
    ), explained AS (
        SELECT *, coalesce(billed - surplus, value, 0) - billed - CASE rows WHEN 0 THEN coalesce(waiting, 0) ELSE 0 END AS lacking,
               CASE WHEN rows = 0 THEN 'vanished'
                    WHEN rows > 1 OR tenant_key IS NULL OR abs(value) >= 1e29 THEN NULL -- a row that changes can be met twice
                    WHEN offered_as IS NOT NULL THEN CASE WHEN value IS NOT NULL AND at >= c.rows_from THEN offered_as END
                    WHEN unpriced AND billed = 0 THEN 'late_price'
                    WHEN at < c.rows_from OR at > c.began_at AND billed_at IS NULL THEN NULL
                    WHEN at < m.remapped_at AND billed = 0 AND NOT varies AND NOT earlier_varies THEN 'earlier_settings'
                    WHEN surplus > 0 THEN 'reinserted'
                    WHEN column_moved THEN 'moved_column'
                    WHEN at < m.remapped_at THEN 'repriced'
                    -- The price came, and then the row rose. Only that rise was billed.
                    WHEN unpriced AND smallest > 0 AND value > billed AND NOT filter_varies THEN 'late_price'
                    WHEN by_clock OR varies AND NOT excluded THEN 'repriced'
                    ELSE 'differs' END AS cause
          FROM sums
          LEFT JOIN reinserted USING (key, at)
          LEFT JOIN moved USING (key, at)
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, offered, cause)
    SELECT c.pass, key, at, tenant_key, dimensions::jsonb, coalesce(billed - surplus, value, 0), lacking,
           CASE WHEN offered_as IS NOT NULL THEN waiting END, cause
      FROM explained
     WHERE cause IS NOT NULL
       -- Less than this is rounding, as after a column of floats got another type.
       AND (abs(lacking) > weir.clamp(abs(billed) * 1e-5, 1e-15, 1e-3) OR offered_as IS NOT NULL)
       -- A repriced row matters only if it may have been billed twice, or would seem to lack its quantity.
       AND (cause <> 'repriced' OR value = largest OR coalesce(value, 0) = 0);
END
$function$;

CREATE OR REPLACE FUNCTION weir.describe_pending(entry weir.outbox_tables, entries jsonb)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    counting constant text := format(E'SELECT count(*) FROM %s WHERE (%s\n) AND ', entry.relation, entry.settings ->> 'pending');
    part     record;
    rows     bigint;
    matched  text := 'false';
BEGIN
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    FOR part IN SELECT * FROM jsonb_to_recordset(entry.settings -> 'items') item (name text, lane text, "where" text) LOOP
        EXECUTE counting || format(E'(%s\n)', part."where") INTO rows;
        RETURN NEXT concat('The lane ', part.lane, ' gets ', rows, ' of them', ', as the item ' || nullif(part.name, part.lane), '.');
        matched := format(E'%s OR (%s\n)', matched, part."where");
    END LOOP;
    IF entry.settings @? '$.items[*] ? (@.where != "true")' THEN
        EXECUTE counting || format('(%s) IS NOT TRUE', matched) INTO rows;
        RETURN NEXT format('%s of them %s to no lane. A row that meets no item''s where is %s.', rows,
                           CASE rows WHEN 1 THEN 'goes' ELSE 'go' END,
                           CASE WHEN entry.settings ->> 'unmatched' = 'hold' THEN 'held'
                                WHEN entry.settings ? 'set' THEN 'MARKED AND NEVER SENT' ELSE 'DELETED AND NEVER SENT' END);
    END IF;
    FOR part IN SELECT * FROM jsonb_each(entries - entry.name) WHERE to_regclass(value ->> 'table') = to_regclass(entry.relation) LOOP
        CONTINUE WHEN entry.settings ? 'set' AND NOT EXISTS ( -- the mark leaves the other's condition alone
            SELECT FROM pg_attribute
             WHERE attrelid = to_regclass(entry.relation)
               AND weir.mentions(entry.settings ->> 'set', attname) AND weir.mentions(part.value ->> 'pending', attname));
        EXECUTE counting || format(E'((%s\n) OR (%s\n) AND (%s\n))', part.value ->> 'pending',
                                   weir.later_sql(part.value ->> 'pending'), weir.later_sql(entry.settings ->> 'pending')) INTO rows;
        IF rows = 0 THEN
            RETURN NEXT format('subscriptions.%s reads this table too, and never gets a row that this entry has moved.', part.key);
            CONTINUE;
        END IF;
        RETURN NEXT format('subscriptions.%s takes %s of them too, and weir holds a row that only one of the two would get. To send a '
                           'row to several lanes, keep one entry, as in items: {events: {}, hooks: {}}.', part.key, rows);
    END LOOP;
EXCEPTION
    WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
        RETURN NEXT format('A condition fails for some rows, so weir can''t count further, and will hold them: %s.', SQLERRM);
    WHEN syntax_error_or_access_rule_violation THEN
        NULL; -- another entry's fault, which its own check reports
END
$function$;

DROP ROUTINE IF EXISTS weir.billed_before(text,text,timestamp with time zone);

CREATE OR REPLACE FUNCTION weir.batch_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    statements record := weir.move_sql(entry);
    family     oid[] := weir.with_descendants(to_regclass(entry.relation));
    listing    constant text := E'SELECT %L || weir_number FROM unnest($1) weir_number, %s
        WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND CASE WHEN (%s\n) OR (%s\n) AND %s THEN true END';
    still_ours constant text := format(E'EXISTS (SELECT FROM %s WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number]
        AND CASE WHEN (%s\n) THEN true END OFFSET 0)', entry.relation, weir.later_sql(entry.settings ->> 'pending'));
    elsewhere  text; -- lists the other entries that take the rows $1 too, now or once they are due, each with the row's number
    remaining  text; -- lists those that can still get them
    deleted    text := format('pg_stat_get_xact_tuples_deleted(%L::regclass)', entry.relation);
    enqueueing text := weir.prepared_sql(statements.enqueueing, 6, 'weir_added');
    before     text;
    after      text;
BEGIN
    SELECT 'SELECT ARRAY(' || string_agg(format(listing, t.name || ' ', t.relation, pending, later, still_ours), ' UNION ALL ' ORDER BY t.name) || ')',
           'SELECT ARRAY(' || string_agg(format(listing, t.name || ' ', t.relation, pending, later, 'true'), ' UNION ALL ' ORDER BY t.name) || ')'
      INTO elsewhere, remaining
      FROM weir.outbox_tables t, jsonb_extract_path_text(t.settings, 'pending') pending, weir.later_sql(pending) later
     WHERE t.name <> entry.name AND weir.with_descendants(to_regclass(t.relation)) && family;
    IF elsewhere IS NOT NULL THEN
        before := weir.prepared_sql(elsewhere, 3, 'weir_before') || ';';
        after := format($part$
    IF weir_before <> '{}' THEN
        FOR weir_i IN 1..cardinality(weir_numbers) LOOP
            weir_tables[weir_gone.numbers[weir_i]] := weir_gone.tables[weir_i];
            weir_places[weir_gone.numbers[weir_i]] := weir_gone.places[weir_i];
        END LOOP;
        %s;
        IF NOT weir_before <@ weir_after THEN
            RAISE EXCEPTION 'the row is also pending for subscriptions.%%, now or once it is due, and that entry would never get it: '
                            'keep one entry with an item for each lane, as in items: {events: {}, hooks: {}}, give each entry its own mark, '
                            'or let their settings pending exclude each other',
                            (SELECT min(split_part(b, ' ', 1)) FROM unnest(weir_before) b WHERE b <> ALL (weir_after));
        END IF;
    END IF;$part$, weir.prepared_sql(remaining, 3, 'weir_after'));
    END IF;
    IF entry.settings ? 'set' THEN
        deleted := '0';
    ELSIF (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = family[1]) THEN
        deleted := format('(SELECT sum(pg_stat_get_xact_tuples_deleted(t)) FROM unnest(weir.with_descendants(%L)) t)', entry.relation);
    END IF;

    IF statements.comparing IS NOT NULL THEN
        enqueueing := format(E'IF weir_compare THEN %s;\n    ELSE %s;\n    END IF',
                             weir.prepared_sql(statements.comparing, 6, 'weir_added'), enqueueing);
    END IF;

    name := 'batch_of_' || entry.name;
    arguments := 'weir_numbers integer[], weir_tables oid[], weir_places tid[], weir_versions xid[], weir_until timestamptz,
        weir_since timestamptz[], weir_lines text[], weir_singly boolean, weir_compare boolean DEFAULT false,
        OUT weir_moved integer[], OUT weir_locked integer[],
        OUT weir_cut_short boolean, OUT weir_ids bigint[], OUT weir_lanes text[], OUT weir_skipped bigint,
        OUT weir_repeated bigint, OUT weir_error text, OUT weir_state text, OUT weir_marking boolean';
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_added  record;
    weir_gone   record;
    weir_before text[];
    weir_after  text[];
    weir_count  bigint; -- of deleted rows
BEGIN
    %1$s;
    IF weir_moved <> weir_numbers THEN
        WITH missed AS (
            SELECT n, n <> ALL (weir_moved) AS lacking,
                   count(*) FILTER (WHERE n <> ALL (weir_moved)) OVER (PARTITION BY weir_lines[n] ORDER BY n) AS so_far
              FROM unnest(weir_numbers) n
        )
        SELECT ARRAY(SELECT n FROM missed WHERE so_far = 0 ORDER BY n), ARRAY(SELECT n FROM missed WHERE lacking AND so_far = 1)
          INTO weir_numbers, weir_locked;
    END IF;

    %2$s;
    weir_moved := weir_added.taken;
    IF weir_moved <> weir_numbers THEN
        IF weir_moved <> weir_numbers[:cardinality(weir_moved)] THEN
            RAISE EXCEPTION 'the server''s clock was set back during a move, which weir repeats' USING ERRCODE = 'system_error';
        END IF;
        weir_cut_short := true;
        weir_numbers := weir_moved;
    END IF;
    weir_ids := weir_added.ids;
    weir_lanes := weir_added.lanes;
    weir_skipped := 0;
    IF weir_added.wanted <> weir_moved THEN
        weir_skipped := cardinality(weir_moved) - (SELECT count(DISTINCT n) FROM unnest(weir_added.wanted) n);
        IF weir_skipped > 0 AND %4$L THEN
            RAISE EXCEPTION 'the row meets no item''s where: correct that setting, leave such rows out in pending, or set unmatched: skip';
        END IF;
    END IF;
    weir_repeated := cardinality(weir_added.wanted) - cardinality(weir_ids);
    IF weir_repeated > 0 THEN
        IF EXISTS (SELECT unnest(weir_added.must_be_new) EXCEPT ALL SELECT unnest(weir_added.new)) THEN
            RAISE EXCEPTION 'an item is there already' USING ERRCODE = 'WR003';
        END IF;
    END IF;

    weir_count := %7$s;
    FOR weir_step IN 1..(CASE WHEN weir_singly THEN cardinality(weir_moved) ELSE 1 END) LOOP
        IF weir_singly THEN
            IF weir_step > 1 AND clock_timestamp() > weir_until + interval '25 ms' THEN
                RAISE SQLSTATE 'WR004';
            END IF;
            weir_numbers := weir_moved[weir_step:weir_step];
        END IF;
        %5$s
        weir_marking := true;
        %3$s;
        IF cardinality(weir_gone.numbers) <> cardinality(weir_numbers) THEN
            RAISE EXCEPTION 'the row is still pending after after_move: correct that setting, or the trigger that keeps the row';
        END IF;%6$s
    END LOOP;
    IF %7$s - weir_count > cardinality(weir_moved) THEN
        RAISE EXCEPTION 'deleting the row also deletes other rows of its table, which haven''t been sent: '
                        'mark the rows instead, or remove the ON DELETE CASCADE or the trigger that does it';
    END IF;
EXCEPTION WHEN OTHERS THEN
    -- What fails without rows isn't the fault of one. Nor are errors of the connection, resources or system.
    IF weir_numbers = '{}' OR left(SQLSTATE, 2) IN ('08', '25', '53', '57', '58') THEN
        RAISE;
    END IF;
    weir_error := SQLERRM;
    weir_state := SQLSTATE;
END
$body$, weir.prepared_sql(statements.locking, 4, 'weir_moved'), enqueueing,
        weir.prepared_sql(statements.marking, 4, 'weir_gone'), entry.settings @> '{"unmatched": "hold"}', before, after, deleted);
END
$function$;

ALTER TABLE weir.outbox ALTER COLUMN mapping_version DROP DEFAULT;

DROP TABLE IF EXISTS weir.billed_rows_cursor;

DROP TABLE IF EXISTS weir.billed_rows;
-- +goose StatementEnd

ALTER TABLE weir.comparisons ADD COLUMN IF NOT EXISTS dismissed_at timestamptz;

-- +goose StatementBegin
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
REVOKE ALL ON FUNCTION weir.withdraw_repeats FROM PUBLIC;
-- +goose StatementEnd

-- Postgres removes the defaults of arguments only with their function.
-- +goose StatementBegin
DO $$
DECLARE
    definition text := replace(pg_get_functiondef('weir.enqueue'::regproc),
                               $d$ DEFAULT '1'::text, payload jsonb DEFAULT NULL::jsonb$d$, ', payload jsonb');
    privileges text := (SELECT format('ALTER FUNCTION weir.enqueue OWNER TO %s;', proowner::regrole) ||
                               concat((SELECT string_agg(format('GRANT EXECUTE ON FUNCTION weir.enqueue TO %s', grantee::regrole), ';')
                                         FROM aclexplode(proacl) WHERE grantee <> 0))
                          FROM pg_proc WHERE oid = 'weir.enqueue'::regproc);
BEGIN
    DROP FUNCTION weir.enqueue;
    EXECUTE definition;
    REVOKE ALL ON FUNCTION weir.enqueue FROM PUBLIC;
    EXECUTE privileges;
END
$$;
-- +goose StatementEnd

-- The functions of followed tables and of outbox tables are generated by those above.
-- +goose StatementBegin
DO $$
DECLARE
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = 'weir.followed_meters'::regclass);
    entry record;
BEGIN
    FOR entry IN
        SELECT source, tgrelid, proowner, bool_and(weir.is_followed(m)) AS intact
          FROM weir.followed_meters m
          JOIN pg_proc p ON p.oid = to_regproc('weir.table_' || source)
          JOIN pg_trigger ON tgfoid = p.oid AND tgparentid = 0
         GROUP BY source, tgrelid, proowner
    LOOP
        IF pg_has_role(entry.proowner, 'USAGE') AND pg_has_role(entry.proowner, owner, 'USAGE') THEN
            PERFORM weir.create_trigger_function(entry.source, entry.tgrelid);
        ELSE
            PERFORM weir.create_triggers(entry.source, entry.tgrelid);
        END IF;
        UPDATE weir.followed_meters SET digest = '' WHERE source = entry.source AND NOT entry.intact; -- a gap stays known
    END LOOP;
END
$$;
-- +goose StatementEnd

SELECT weir.create_move_functions();
