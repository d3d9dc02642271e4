-- +goose Up

-- +goose StatementBegin
-- The subscriptions that empty a plain table of the application. weir migrate up writes the settings, and each move the
-- rest. The lock on a row lets one relay at a time move that table's rows.
CREATE TABLE IF NOT EXISTS weir.outbox_tables (
    name        text COLLATE "C" NOT NULL,
    settings    jsonb NOT NULL,                                              -- the entry of subscriptions, with its defaults
    relation    text NOT NULL,                                               -- the table, as SQL; nothing depends on it
    key         text NOT NULL,                                               -- SQL that names a row
    time_column text,                                                        -- tells a row's age in reports; NULL if the table has no time
    timed       boolean NOT NULL,                                            -- a row may become pending without a write, as by a due time
    items       bigint NOT NULL DEFAULT 0,                                   -- enqueued in all
    skipped     bigint NOT NULL DEFAULT 0,                                   -- rows that were moved, and had no item
    moved_at    timestamptz NOT NULL DEFAULT now(),                          -- a relay moves every minute, also if there are no rows
    emptied_at  timestamptz NOT NULL DEFAULT now(),                          -- when a move last left only held rows, and those behind them
    undone      text[] NOT NULL DEFAULT '{}'::text[],                        -- in their order, the keys of rows whose cmin a failed mark has erased

    CONSTRAINT outbox_tables_pkey PRIMARY KEY (name),
    CONSTRAINT outbox_tables_name_is_a_lowercase_word CHECK (name ~ '^[a-z][a-z0-9_]{0,49}$')
);

-- Rows of an outbox table that couldn't be moved. They are still pending there. A line is all rows with one order_key,
-- or a single row that has none. Moves leave a held row's line out until it is time to try again.
CREATE TABLE IF NOT EXISTS weir.held_rows (
    subscription text COLLATE "C" NOT NULL,
    line         text COLLATE "C" NOT NULL,
    key          text COLLATE "C" NOT NULL,                                  -- of the row that is first in the line
    error        text NOT NULL,
    locked       boolean NOT NULL,                                           -- it only waits for another transaction
    since        timestamptz NOT NULL DEFAULT now(),
    retry_at     timestamptz NOT NULL,

    CONSTRAINT held_rows_pkey PRIMARY KEY (subscription, line),
    CONSTRAINT held_rows_subscription_fkey FOREIGN KEY (subscription) REFERENCES weir.outbox_tables(name) ON DELETE
        CASCADE
);

-- Makes the database agree with those entries of the setting subscriptions that name a table, and returns the settings
-- that it has applied. It takes no lock that the application's writes wait for.
CREATE OR REPLACE FUNCTION weir.configure_outbox_tables(settings jsonb, confirmed boolean)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
#variable_conflict use_variable
DECLARE
    former  text[];
    changes text;
    applied text[];
    given   record;
    entry   weir.outbox_tables;
BEGIN
    LOCK weir.outbox_tables IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out another such call, but no move
    IF confirmed IS NOT TRUE THEN
        changes := (SELECT string_agg(change, ' ') FROM weir.outbox_tables_to_confirm(settings));
        IF changes IS NOT NULL THEN
            RAISE EXCEPTION 'pass confirmed => true to do this: %', changes;
        END IF;
    END IF;
    former := ARRAY(SELECT t.relation FROM weir.outbox_tables t);

    RETURN QUERY
    WITH removed AS (DELETE FROM weir.outbox_tables t WHERE NOT settings ? t.name RETURNING t.name)
    SELECT ('the removal of subscriptions.' || name) COLLATE "default" FROM removed ORDER BY 1;

    FOR given IN SELECT * FROM jsonb_each(settings) LOOP
        entry := weir.resolve_outbox_table(given.key, given.value);
        CONTINUE WHEN EXISTS (SELECT FROM weir.outbox_tables t
                               WHERE (t.name, t.settings, t.relation, t.key, t.time_column, t.timed) IS NOT DISTINCT FROM
                                     (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed));
        INSERT INTO weir.outbox_tables (name, settings, relation, key, time_column, timed)
        VALUES (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed)
            ON CONFLICT ON CONSTRAINT outbox_tables_pkey DO UPDATE
           SET settings = excluded.settings, relation = excluded.relation, key = excluded.key,
               time_column = excluded.time_column, timed = excluded.timed;
        DELETE FROM weir.held_rows h WHERE h.subscription = entry.name; -- the next move tries them with the new settings
        applied := applied || entry.name;
    END LOOP;

    applied := applied || ARRAY(SELECT weir.publish_outbox_tables(former));
    RETURN QUERY SELECT DISTINCT 'subscriptions.' || name FROM unnest(applied) name ORDER BY 1;
END
$function$;
REVOKE ALL ON ROUTINE weir.configure_outbox_tables(jsonb,boolean) FROM PUBLIC;

-- Counts the first so many pending rows of an outbox table, or all if most is NULL, and finds their times.
CREATE OR REPLACE FUNCTION weir.count_pending(entry weir.outbox_tables, most bigint, OUT pending bigint, OUT oldest timestamp with time zone, OUT newest timestamp with time zone)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
BEGIN
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    EXECUTE format(E'SELECT count(*), min(at) FILTER (WHERE isfinite(at)), max(at) FILTER (WHERE isfinite(at))
                       FROM (SELECT %s::timestamptz FROM %s WHERE (%s\n) %s\n LIMIT $1) pending (at)',
                   coalesce(quote_ident(entry.time_column), 'NULL'), entry.relation, entry.settings ->> 'pending',
                   CASE WHEN most IS NOT NULL THEN 'ORDER BY ' || (entry.settings ->> 'order_by') END)
       INTO pending, oldest, newest USING most;
END
$function$;
REVOKE ALL ON ROUTINE weir.count_pending(weir.outbox_tables,bigint) FROM PUBLIC;

-- Holds a row of an outbox table, and with it its line. It reports whether the row wasn't held for an error before.
-- A row with an error is tried again after a minute, and a locked one after half of the time that it has waited.
CREATE OR REPLACE FUNCTION weir.hold_row(subscription text, line text, key text, error text, locked boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    began timestamptz;
BEGIN
    DELETE FROM weir.held_rows h
     WHERE h.subscription = hold_row.subscription AND h.line = hold_row.line
    RETURNING CASE WHEN h.key = hold_row.key AND h.locked = hold_row.locked THEN h.since END INTO began;
    INSERT INTO weir.held_rows (subscription, line, key, error, locked, since, retry_at)
    VALUES (subscription, line, key, left(error, 500), locked, coalesce(began, now()),
            clock_timestamp() + CASE WHEN locked THEN least(greatest((now() - began) / 2, '10 ms'), '5 s') ELSE '1 minute' END);
    RETURN began IS NULL AND NOT locked;
END
$function$;
REVOKE ALL ON ROUTINE weir.hold_row(text,text,text,text,boolean) FROM PUBLIC;

-- Reports whether a condition on a table's rows may change its value without a write to the row. An index can have only
-- conditions that don't, so this tries one on an empty copy of the table, and takes both back.
CREATE OR REPLACE FUNCTION weir.is_timed(relation regclass, condition text)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
BEGIN
    EXECUTE format('CREATE TABLE weir.condition_probe (LIKE %s)', relation);
    EXECUTE format(E'CREATE INDEX ON weir.condition_probe ((1)) WHERE (%s\n)', condition);
    RAISE SQLSTATE 'WR002';
EXCEPTION
    WHEN SQLSTATE 'WR002' THEN
        -- Postgres replaces 'now' and the like by a time when it parses them, which a move does anew.
        RETURN condition ~* $$'\s*(now|today|tomorrow|yesterday)$$;
    WHEN syntax_error_or_access_rule_violation OR feature_not_supported THEN
        RETURN true;
END
$function$;
REVOKE ALL ON ROUTINE weir.is_timed(regclass,text) FROM PUBLIC;

-- Moves the rows of a page that have these numbers, except for those that another transaction has locked or changed, and
-- those behind them in their lines. If rows make that fail, it moves none, and returns the error.
--
-- THE ORDER: lock, enqueue, mark. A mark that is rolled back erases the rows' cmin, so whatever else may fail comes first.
CREATE OR REPLACE FUNCTION weir.move_batch(statements record, page record, numbers integer[], OUT moved integer[], OUT locked integer[], OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT error text, OUT waited boolean, OUT undone boolean)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    marking boolean := false;
    gone    bigint;
BEGIN
    EXECUTE statements.locking INTO moved USING numbers, page.tables, page.places, page.versions;
    IF cardinality(moved) < cardinality(numbers) THEN
        WITH missed AS (
            SELECT n, page.lines[n] AS line, n <> ALL (moved) AS lacking,
                   count(*) FILTER (WHERE n <> ALL (moved)) OVER (PARTITION BY page.lines[n] ORDER BY n) AS so_far
              FROM unnest(numbers) n
        )
        SELECT ARRAY(SELECT n FROM missed WHERE so_far = 0), ARRAY(SELECT n FROM missed WHERE lacking AND so_far = 1)
          INTO moved, locked;
    END IF;

    EXECUTE statements.enqueueing INTO ids, lanes, skipped, repeated USING moved, page.tables, page.places, page.versions;

    marking := true;
    EXECUTE statements.marking INTO gone USING moved, page.tables, page.places, page.versions;
    IF gone <> cardinality(moved) THEN
        RAISE EXCEPTION 'the row is still pending after after_move: correct that setting, or the trigger that keeps the row';
    END IF;
EXCEPTION WHEN OTHERS THEN
    -- What fails without rows isn't the fault of one. Nor are errors of the connection, resources or system.
    IF numbers = '{}' OR left(SQLSTATE, 2) IN ('08', '25', '53', '57', '58') THEN
        RAISE;
    END IF;
    error := SQLERRM;
    IF marking AND SQLSTATE IN ('42P01', '42883', '42704') THEN
        error := error || ': give the table''s trigger functions their own path, with ALTER FUNCTION … SET search_path';
    END IF;
    waited := SQLSTATE IN ('55P03', '40P01'); -- lock_not_available, deadlock_detected
    undone := marking;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_batch(record,record,integer[]) FROM PUBLIC;

-- Moves a page of rows in batches, which grow while they succeed, and shrink until they have found a row that fails.
-- reached is how many rows it has dealt with: it leaves the rest once it has held locks for a quarter of a second.
-- blocked has the lines that it has held, and held their new errors.
CREATE OR REPLACE FUNCTION weir.move_page(entry weir.outbox_tables, page record, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT blocked text[], OUT held jsonb, OUT undone text[])
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    -- Postgres keeps only 64 subtransactions of a session in memory. More slow down all other sessions.
    most_tries constant integer := 50;
    until      constant timestamptz := clock_timestamp() + interval '250 ms';
    statements record := weir.move_sql(entry);
    size       integer := 200;
    tries      integer := 0;
    rehearsed  boolean := false;
    last       integer;
    numbers    integer[];
    number     integer;
    batch      record;
BEGIN
    reached := 0;
    skipped := 0;
    repeated := 0;
    blocked := '{}';
    held := '[]';
    undone := entry.undone;
    WHILE reached < page.rows AND (reached = 0 OR tries < most_tries AND clock_timestamp() < until) LOOP
        last := least(reached + size, page.rows);
        numbers := ARRAY(SELECT reached + n::int
                           FROM unnest(page.lines[reached + 1:last]) WITH ORDINALITY l (line, n)
                          WHERE line <> ALL (blocked));
        IF numbers = '{}' THEN
            reached := last;
            CONTINUE;
        END IF;
        tries := tries + 1;
        batch := weir.move_batch(statements, page, numbers);

        IF batch.error IS NULL THEN
            ids := ids || batch.ids;
            lanes := lanes || batch.lanes;
            skipped := skipped + batch.skipped;
            repeated := repeated + batch.repeated;
            FOREACH number IN ARRAY coalesce(batch.locked, '{}') LOOP
                PERFORM weir.hold_row(entry.name, page.lines[number], page.keys[number], 'another transaction has locked the row', true);
                blocked := blocked || page.lines[number];
            END LOOP;
            IF undone <> '{}' THEN
                undone := ARRAY(SELECT key FROM unnest(undone) key WHERE key NOT IN (SELECT page.keys[n] FROM unnest(batch.moved) n));
            END IF;
            reached := last;
            size := 2 * size;
            CONTINUE;
        END IF;

        IF NOT rehearsed THEN -- raises what isn't the fault of a row
            PERFORM weir.move_batch(statements, page, '{}');
            rehearsed := true;
        END IF;
        IF batch.undone THEN
            undone := (undone || ARRAY(SELECT page.keys[n]
                                         FROM unnest(numbers) n
                                        WHERE starts_with(page.lines[n], 'order_key ') AND page.keys[n] <> ALL (undone)))[:10000];
        END IF;
        IF cardinality(numbers) > 1 THEN
            size := (last - reached) / 2;
            CONTINUE;
        END IF;
        number := numbers[1];
        IF weir.hold_row(entry.name, page.lines[number], page.keys[number], batch.error, batch.waited) THEN
            held := held || jsonb_build_object('key', left(page.keys[number], 200), 'error', left(batch.error, 500));
        END IF;
        blocked := blocked || page.lines[number];
        reached := last;
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_page(weir.outbox_tables,record) FROM PUBLIC;

-- Makes items of the next pending rows of an outbox table, and marks or deletes those rows. It is one statement, so that
-- a relay that freezes holds no lock on the application's rows. With the definer's rights, a relay needs none on the table.
-- If there is nothing to do, it writes nothing.
--
-- outcome is done, more (call it again at once), busy (another relay is moving) or unknown. quiet says that no row can
-- become pending before the WAL moves on. lanes has the lane of each of ids, and held the rows with new errors.
CREATE OR REPLACE FUNCTION weir.move_rows(subscription text, OUT outcome text, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT held jsonb)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET enable_hashjoin TO 'off'
 SET enable_mergejoin TO 'off'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '1.1'
 SET cpu_index_tuple_cost TO '0.005'
AS $function$
#variable_conflict use_variable
DECLARE
    page_size constant integer := 1000;
    -- A commit is in the WAL before its rows are visible. Until then, its transaction counts as running.
    alone     constant boolean := age(pg_snapshot_xmin(pg_current_snapshot())::xid) <= 0;
    stored    record;
    entry     weir.outbox_tables;
    holds     record;
    page      record;
    done      record;
    emptied   boolean;
    released  bigint := 0;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'weir.move_rows needs the isolation level READ COMMITTED';
    END IF;
    SELECT t AS entry, t.xmin AS version INTO stored FROM weir.outbox_tables t WHERE t.name = subscription;
    entry := stored.entry;
    outcome := 'unknown';
    relation := coalesce(to_regclass(entry.relation), 0);
    timed := entry.timed IS TRUE;
    quiet := false;
    skipped := 0;
    repeated := 0;
    IF entry.name IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);

    -- Only a few rows with errors get another try in one move, so that they don't delay new rows.
    SELECT coalesce(array_agg(line) FILTER (WHERE retried), '{}') AS retried,
           coalesce(array_agg(key) FILTER (WHERE retried), '{}') || entry.undone AS first, -- a correction changes cmin too
           coalesce(array_agg(line) FILTER (WHERE NOT retried), '{}') AS left_out,
           coalesce(bool_or(locked OR due), false) AS soon
      INTO holds
      FROM (SELECT h.line, h.key, h.locked, h.retry_at <= now() AS due,
                   h.retry_at <= now() AND (h.locked OR row_number() OVER (PARTITION BY h.locked ORDER BY h.retry_at) <= 20) AS retried
              FROM weir.held_rows h
             WHERE h.subscription = subscription) h;
    BEGIN
        EXECUTE weir.page_sql(entry, careful => false) INTO page USING page_size, holds.left_out, holds.first;
    EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
        EXECUTE weir.page_sql(entry, careful => true) INTO page USING page_size, holds.left_out, holds.first;
    END;

    outcome := 'done';
    quiet := alone AND NOT timed AND NOT holds.soon;
    IF page.rows = 0 AND holds.retried = '{}' AND entry.emptied_at BETWEEN now() - interval '1 minute' AND clock_timestamp() THEN
        RETURN;
    END IF;

    -- Each move and each new setting changes this row. So if it has the same version, the page is still the next one.
    PERFORM FROM weir.outbox_tables t WHERE t.name = subscription AND t.xmin = stored.version FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        outcome := 'busy';
        RETURN;
    END IF;
    SET CONSTRAINTS ALL IMMEDIATE; -- at the commit, a row's error would stop all others
    done := weir.move_page(entry, page);
    emptied := done.reached = page.rows AND page.rows < page_size;

    IF holds.retried <> '{}' THEN
        DELETE FROM weir.held_rows h
         WHERE h.subscription = subscription
           AND h.line IN (SELECT line FROM unnest(holds.retried) line WHERE emptied OR line = ANY (page.lines[:done.reached])
                          EXCEPT SELECT unnest(done.blocked));
        GET DIAGNOSTICS released = ROW_COUNT;
    END IF;
    UPDATE weir.outbox_tables t
       SET items = t.items + coalesce(cardinality(done.ids), 0),
           skipped = t.skipped + done.skipped,
           moved_at = now(),
           emptied_at = CASE WHEN emptied THEN now() ELSE t.emptied_at END,
           undone = CASE WHEN emptied AND holds.left_out || done.blocked = '{}' THEN '{}' ELSE done.undone END
     WHERE t.name = subscription;

    IF NOT emptied OR released > 0 AND holds.left_out <> '{}' THEN
        outcome := 'more';
    END IF;
    quiet := quiet AND done.blocked = '{}';
    ids := done.ids;
    lanes := done.lanes;
    skipped := done.skipped;
    repeated := done.repeated;
    held := done.held;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_rows(text) FROM PUBLIC;

-- Returns the statements that move rows of an outbox table. $1 has the rows' numbers in a page, whose tables, places and
-- versions are $2, $3 and $4. So they find a row only as the page has seen it, and not once somebody has changed it.
-- Names begin with weir_ wherever the settings' SQL can see them.
CREATE OR REPLACE FUNCTION weir.move_sql(entry weir.outbox_tables, OUT locking text, OUT enqueueing text, OUT marking text)
 RETURNS record
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    numbers constant text := 'unnest($1) weir_number';
    chosen  constant text := 'ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND xmin = ($4)[weir_number]';
    items   text;
BEGIN
    locking := format('SELECT ARRAY(SELECT weir_number FROM %s, %s WHERE %s FOR UPDATE SKIP LOCKED)',
                      numbers, entry.relation, chosen);

    SELECT string_agg(format(
               E'SELECT %s AS weir_item, %L::text AS exporter, %L::text AS mode, %L::text AS mapping_version,
                        (%s\n)::text AS tenant_key, (%s\n)::text AS subject_kind, (%s\n)::text AS subject_ref,
                        (%s\n)::text AS destination_account, (%s\n)::jsonb AS payload, (%s\n)::text AS order_key,
                        (%s\n)::text AS traceparent
                  WHERE (%s\n)',
               number, item ->> 'lane', item ->> 'mode', item ->> 'mapping_version',
               item ->> 'tenant_key', item ->> 'subject_kind',
               coalesce(item ->> 'subject_ref',
                        format(E'%L || (%s\n)::text || %L', entry.relation || ':', entry.key, item ->> 'suffix')),
               item ->> 'destination_account', item ->> 'payload', entry.settings ->> 'order_key',
               item ->> 'traceparent', item ->> 'where'), ' UNION ALL ')
      INTO items
      FROM jsonb_array_elements(entry.settings -> 'items') WITH ORDINALITY i (item, number);
    enqueueing := format($sql$
        WITH weir_wanted AS MATERIALIZED (
            SELECT weir_number, weir_items.* FROM %s, %s, LATERAL (%s) weir_items WHERE %s
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                                     destination_account, payload, order_key, traceparent)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                   destination_account, payload, order_key, traceparent
              FROM weir_wanted
             ORDER BY weir_number, weir_item
                ON CONFLICT DO NOTHING
            RETURNING id, exporter
        )
        SELECT coalesce(array_agg(id), '{}'), coalesce(array_agg(exporter), '{}'),
               cardinality($1) - (SELECT count(DISTINCT weir_number) FROM weir_wanted),
               (SELECT count(*) FROM weir_wanted) - count(*)
          FROM added$sql$, numbers, entry.relation, items, chosen);

    -- It counts the rows that have stopped being pending. A trigger may cancel or undo the change.
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s WHERE %s RETURNING (%s\n) IS NOT TRUE AS gone',
                          entry.relation, entry.settings ->> 'set', numbers, chosen, entry.settings ->> 'pending');
    ELSE
        marking := format('DELETE FROM %s USING %s WHERE %s RETURNING true AS gone', entry.relation, numbers, chosen);
    END IF;
    marking := format('WITH weir_marked AS (%s) SELECT count(*) FROM weir_marked WHERE gone', marking);
END
$function$;
REVOKE ALL ON ROUTINE weir.move_sql(weir.outbox_tables) FROM PUBLIC;

-- Says how many rows of an outbox table are pending, up to 100,000, and how many pages it takes to find the first one.
-- problem is the error that stops all moves, if any. All are NULL while the application's migration has locked the table.
CREATE OR REPLACE FUNCTION weir.outbox_table_state(subscription text, measure boolean, OUT pending bigint, OUT oldest timestamp with time zone, OUT pages bigint, OUT problem text)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
AS $function$
DECLARE
    entry weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    plan  json;
BEGIN
    IF entry.name IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    -- The count comes first. Like any look, it lets the index forget the rows that no transaction can see any more.
    SELECT c.pending, c.oldest INTO pending, oldest FROM weir.count_pending(entry, 100000) c;
    PERFORM weir.plan_move(entry);
    IF measure THEN
        EXECUTE format(E'EXPLAIN (ANALYZE, BUFFERS, TIMING OFF, FORMAT JSON) SELECT FROM %s WHERE (%s\n) ORDER BY %s\n LIMIT 1',
                       entry.relation, entry.settings ->> 'pending', entry.settings ->> 'order_by') INTO plan;
        pages := (plan #>> '{0,Plan,Shared Hit Blocks}')::bigint + (plan #>> '{0,Plan,Shared Read Blocks}')::bigint;
    END IF;
EXCEPTION
    WHEN lock_not_available THEN
        NULL;
    WHEN OTHERS THEN
        problem := SQLERRM;
END
$function$;
REVOKE ALL ON ROUTINE weir.outbox_table_state(text,boolean) FROM PUBLIC;

-- Lists what a person must know before weir.configure_outbox_tables applies these settings: which rows would begin to
-- move, and which would stop.
CREATE OR REPLACE FUNCTION weir.outbox_tables_to_confirm(settings jsonb)
 RETURNS TABLE(subscription text, change text)
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "IntervalStyle" TO 'postgres'
AS $function$
#variable_conflict use_variable
DECLARE
    given   jsonb;
    stored  weir.outbox_tables;
    entry   weir.outbox_tables;
    counted record;
BEGIN
    FOR subscription, given IN SELECT * FROM jsonb_each(settings) ORDER BY 1 LOOP
        entry := weir.resolve_outbox_table(subscription, given);
        stored := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
        CONTINUE WHEN (stored.relation, stored.settings -> 'pending', stored.settings -> 'set')
                      IS NOT DISTINCT FROM (entry.relation, given -> 'pending', given -> 'set');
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
        change := 'Has your old relay stopped? A row that both send arrives twice, and is billed twice.';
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
REVOKE ALL ON ROUTINE weir.outbox_tables_to_confirm(jsonb) FROM PUBLIC;

-- Returns the query for the next $1 pending rows of an outbox table, without those of the lines $2. Its result has an
-- array for each column. Rows that order_by can't tell apart come in the order of their inserts, which cmin knows until
-- somebody writes to the row. So those with the keys $3 come first. With careful, a key or order_key that fails is NULL.
--
-- The inner query sorts by order_by alone, so that an index serves it whatever the table's statistics say.
CREATE OR REPLACE FUNCTION weir.page_sql(entry weir.outbox_tables, careful boolean)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    key       text := format(E'(%s\n)::text', entry.key);
    order_key text := format(E'(%s\n)::text', entry.settings ->> 'order_key');
    line      text;
BEGIN
    IF careful THEN
        key := format('weir.text_or_null(%L, %s.*)', key, entry.relation);
        order_key := format('weir.text_or_null(%L, %s.*)', order_key, entry.relation);
    END IF;
    key := format('coalesce(%s, ctid::text) COLLATE "C"', key);
    line := format($$left(coalesce('order_key ' || %s COLLATE "C", 'row ' || %s), 300)$$, order_key, key);
    RETURN format($sql$
        SELECT count(*)::int AS rows, array_agg(weir_table) AS tables, array_agg(weir_place) AS places,
               array_agg(weir_version) AS versions, array_agg(weir_key) AS keys, array_agg(weir_line) AS lines
          FROM (SELECT *
                  FROM (SELECT tableoid AS weir_table, ctid AS weir_place, xmin AS weir_version, cmin AS weir_command,
                               %4$s AS weir_key, %5$s AS weir_line,
                               rank() OVER (ORDER BY %3$s
                               ) AS weir_rank
                          FROM %1$s
                         WHERE (%2$s
                               ) AND (cardinality($2) = 0 OR %5$s <> ALL ($2))
                         ORDER BY %3$s
                         FETCH FIRST ($1) ROWS WITH TIES) first_rows
                 ORDER BY weir_rank, array_position($3, weir_key), weir_command::text::bigint, weir_place
                 LIMIT $1) page$sql$,
        entry.relation, entry.settings ->> 'pending', entry.settings ->> 'order_by', key, line);
END
$function$;
REVOKE ALL ON ROUTINE weir.page_sql(weir.outbox_tables,boolean) FROM PUBLIC;

-- Has Postgres plan each statement of a move, and runs none. So it raises what would fail without rows: a missing
-- column, type or privilege, row security, or a rule.
CREATE OR REPLACE FUNCTION weir.plan_move(entry weir.outbox_tables)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    statements record := weir.move_sql(entry);
    statement  text;
BEGIN
    EXECUTE 'EXPLAIN ' || weir.page_sql(entry, careful => false) USING 1, '{}'::text[], '{}'::text[];
    FOREACH statement IN ARRAY ARRAY[statements.locking, statements.enqueueing, statements.marking] LOOP
        EXECUTE 'EXPLAIN ' || statement USING '{}'::integer[], '{}'::oid[], '{}'::tid[], '{}'::xid[];
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.plan_move(weir.outbox_tables) FROM PUBLIC;

-- Puts the outbox tables into the publication weir_inserts, so that their inserts wake a relay, and takes the tables of
-- former out. It returns the subscriptions whose table it has added. A table that can't be published is polled.
-- Tables that a person has added, for a subscription with a mark, stay.
--
-- That publication has only inserts and no lists of columns. So it needs no replica identity, and no write or migration
-- of the application fails because of it. It is never dropped: a slot that still reads it would have to be replaced.
CREATE OR REPLACE FUNCTION weir.publish_outbox_tables(former text[])
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET client_min_messages TO 'error'
AS $function$
DECLARE
    wanted record;
    unused regclass;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_publication WHERE pubname = 'weir_inserts') THEN
        IF NOT has_database_privilege(current_database(), 'CREATE') THEN
            RETURN;
        END IF;
        CREATE PUBLICATION weir_inserts WITH (publish = 'insert', publish_via_partition_root = true);
    END IF;

    FOR unused IN
        SELECT r.prrelid
          FROM pg_publication_rel r
          JOIN pg_publication p ON p.oid = r.prpubid AND p.pubname = 'weir_inserts' AND pg_has_role(p.pubowner, 'USAGE')
         WHERE r.prrelid::regclass::text = ANY (former)
           AND r.prrelid::regclass::text NOT IN (SELECT relation FROM weir.outbox_tables)
    LOOP
        EXECUTE format('ALTER PUBLICATION weir_inserts DROP TABLE ONLY %s', unused);
    END LOOP;

    FOR wanted IN
        SELECT min(t.name) AS name, c.oid::regclass AS id
          FROM weir.outbox_tables t
          JOIN pg_class c ON c.oid = to_regclass(t.relation) AND c.relpersistence = 'p'
         WHERE NOT EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
                            WHERE r.prrelid = c.oid AND p.pubname IN ('weir', 'weir_inserts'))
         GROUP BY c.oid
         ORDER BY 1
    LOOP
        BEGIN
            EXECUTE format('ALTER PUBLICATION weir_inserts ADD TABLE ONLY %s', wanted.id);
            RETURN NEXT wanted.name;
        EXCEPTION WHEN insufficient_privilege THEN
            NULL; -- weir doctor says that the table is polled
        END;
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.publish_outbox_tables(text[]) FROM PUBLIC;

-- Checks the settings of an outbox table against the database, and returns the row that weir.outbox_tables would get.
-- An error names the setting, and says what to do. It changes nothing.
CREATE OR REPLACE FUNCTION weir.resolve_outbox_table(name text, settings jsonb)
 RETURNS weir.outbox_tables
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
#variable_conflict use_variable
DECLARE
    id      regclass := to_regclass(settings ->> 'table');
    deletes boolean := NOT settings ? 'set';
    setting text := '.table';
    query   text;
    entry   weir.outbox_tables;
BEGIN
    IF id IS NULL THEN
        RAISE EXCEPTION 'there is no table %: run your own migrations first, or correct the setting', settings ->> 'table';
    ELSIF NOT EXISTS (SELECT FROM pg_class WHERE oid = id AND relkind IN ('r', 'p') AND relnamespace <> 'weir'::regnamespace) THEN
        RAISE EXCEPTION '% is not a table of yours: name the table itself, and read other tables in subqueries', id;
    ELSIF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = id AND tgfoid = to_regproc('pg_catalog.citus_truncate_trigger')) THEN
        RAISE EXCEPTION 'Citus manages %, so its rows are on other servers: see docs/citus.md', id;
    ELSIF EXISTS (SELECT FROM weir.subscriptions s WHERE s.name = name) THEN
        RAISE EXCEPTION 'a subscription with a mark has this name: end it first, as docs/tables.md shows';
    ELSIF row_security_active(id) THEN
        RAISE EXCEPTION 'row security may hide rows of % from %: give that role BYPASSRLS, or make it the table''s owner '
                        'and don''t force row security', id, current_user;
    ELSIF NOT (has_table_privilege(id, 'SELECT') AND has_table_privilege(id, 'UPDATE')
               AND (NOT deletes OR has_table_privilege(id, 'DELETE'))) THEN
        RAISE EXCEPTION 'the owner of weir''s schema moves the rows: run GRANT SELECT, UPDATE, DELETE ON % TO %', id, quote_ident(current_user);
    END IF;

    setting := '.after_move';
    IF deletes AND EXISTS (SELECT FROM pg_constraint WHERE conrelid = id AND confrelid = id AND confdeltype = 'c') THEN
        RAISE EXCEPTION 'deleting a row of % also deletes rows that refer to it, which may be pending: mark the rows instead', id;
    ELSIF deletes AND EXISTS (SELECT FROM pg_trigger t JOIN pg_proc p ON p.oid = t.tgfoid
                               WHERE t.tgrelid = id AND p.pronamespace = 'weir'::regnamespace) THEN
        RAISE EXCEPTION 'weir also reads % in another way, in which a deleted row is refunded or missed: mark the rows instead', id;
    END IF;

    setting := '.time_zone';
    PERFORM set_config('TimeZone', settings ->> 'time_zone', true);

    setting := '.key';
    entry.name := name;
    entry.settings := settings;
    entry.relation := id::text;
    SELECT CASE count(*) WHEN 1 THEN min(quote_ident(a.attname)) ELSE 'ROW(' || string_agg(quote_ident(a.attname), ', ' ORDER BY k.n) || ')' END
      INTO entry.key
      FROM pg_constraint c, unnest(c.conkey) WITH ORDINALITY k (attnum, n), pg_attribute a
     WHERE c.conrelid = id AND c.contype = 'p' AND a.attrelid = id AND a.attnum = k.attnum;
    entry.key := coalesce(settings ->> 'key', entry.key);
    IF entry.key IS NULL THEN
        RAISE EXCEPTION '% has no primary key: name a column that is different in each row', id;
    END IF;
    entry.time_column := (
        SELECT attname
          FROM pg_attribute
         WHERE attrelid = id AND attnum > 0 AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
         ORDER BY btrim(split_part(settings ->> 'order_by', ',', 1), ' "') = attname DESC,
                  attname ~* 'creat|insert|added|occur' DESC, attnotnull DESC, attnum
         LIMIT 1);

    FOR setting, query IN
        SELECT '.pending', format(E'SELECT FROM %s WHERE (%s\n)', id, settings ->> 'pending')
         UNION ALL
        SELECT '.order_by', format(E'SELECT rank() OVER (ORDER BY %s\n) FROM %s', settings ->> 'order_by', id)
         UNION ALL
        SELECT '.' || field, format(E'SELECT (%s\n)::text FROM %s', settings ->> field, id)
          FROM unnest('{key,order_key}'::text[]) field
         WHERE settings ? field
         UNION ALL
        SELECT '.after_move', format(E'UPDATE %s SET %s\n WHERE false', id, settings ->> 'set')
         WHERE NOT deletes
         UNION ALL
        SELECT format('.items.%s.%s', item ->> 'name', field),
               format(E'SELECT (%s\n)::%s FROM %s', item ->> field,
                      CASE field WHEN 'payload' THEN 'jsonb' WHEN 'where' THEN 'boolean' ELSE 'text' END, id)
          FROM jsonb_array_elements(settings -> 'items') item,
               unnest('{where,tenant_key,subject_kind,subject_ref,destination_account,payload,traceparent}'::text[]) field
         WHERE item ? field
    LOOP
        EXECUTE 'EXPLAIN ' || query;
    END LOOP;
    setting := '';
    PERFORM weir.plan_move(entry);
    entry.timed := weir.is_timed(id, settings ->> 'pending');
    RETURN entry;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR invalid_schema_name OR feature_not_supported OR raise_exception THEN
    RAISE EXCEPTION 'subscriptions.%: %', name || setting, SQLERRM || CASE WHEN SQLSTATE IN ('42P01', '42703', '42883', '42704') THEN
        ': the setting is SQL, in which texts need single quotes, and other tables, functions and types their schema' ELSE '' END;
END
$function$;
REVOKE ALL ON ROUTINE weir.resolve_outbox_table(text,jsonb) FROM PUBLIC;

-- Computes an expression for a row of a table, or returns NULL if the row's data makes that fail.
CREATE OR REPLACE FUNCTION weir.text_or_null(expression text, source anyelement)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    value text;
BEGIN
    EXECUTE format('SELECT %s FROM (SELECT ($1).*) %I', expression, (parse_ident(pg_typeof(source)::text))[2])
       INTO value USING source;
    RETURN value;
EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
    RETURN NULL;
END
$function$;
REVOKE ALL ON ROUTINE weir.text_or_null(text,anyelement) FROM PUBLIC;
-- +goose StatementEnd
