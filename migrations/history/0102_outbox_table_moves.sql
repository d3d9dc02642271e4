-- +goose Up
DROP FUNCTION weir.move_batch, weir.move_page, weir.page_sql;

-- +goose StatementBegin
ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS origin text;

-- Returns the function weir.batch_of_NAME. Its first six arguments are those of weir.move_sql's statements.
--
-- That function moves the rows of a page that have these numbers, except for those that another transaction has locked
-- or changed, and those behind them in their lines. cut_short says that time ran out after the last row of moved. If rows
-- make it fail, it moves none, and returns the error. A ROW LEAVES ONLY WITH NEW ITEMS, UNLESS THE SETTINGS LET IT GO.
--
-- THE ORDER: lock, enqueue, mark. A mark that is rolled back erases the rows' cmin, so whatever else may fail comes first.
-- With singly, it marks one row at a time, and fails with WR004 if it is well past its time before the last one.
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

    name := 'batch_of_' || entry.name;
    arguments := 'weir_numbers integer[], weir_tables oid[], weir_places tid[], weir_versions xid[], weir_until timestamptz,
        weir_since timestamptz[], weir_lines text[], weir_singly boolean, OUT weir_moved integer[], OUT weir_locked integer[],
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
            RAISE EXCEPTION 'an equal item is there already' USING ERRCODE = 'WR003';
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
$body$, weir.prepared_sql(statements.locking, 4, 'weir_moved'), weir.prepared_sql(statements.enqueueing, 6, 'weir_added'),
        weir.prepared_sql(statements.marking, 4, 'weir_gone'), entry.settings @> '{"unmatched": "hold"}', before, after, deleted);
END
$function$;
REVOKE ALL ON ROUTINE weir.batch_function_sql(weir.outbox_tables) FROM PUBLIC;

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

    FOR given IN SELECT * FROM jsonb_each(settings) LOOP
        entry := weir.resolve_outbox_table(given.key, given.value);
        CONTINUE WHEN EXISTS (SELECT FROM weir.outbox_tables t
                               WHERE (t.name, t.settings, t.relation, t.key, t.time_column, t.timed) IS NOT DISTINCT FROM
                                     (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed));
        PERFORM pg_advisory_xact_lock(weir.move_lock(entry.name));
        INSERT INTO weir.outbox_tables (name, settings, relation, key, time_column, timed, origin)
        VALUES (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed, entry.origin)
            ON CONFLICT ON CONSTRAINT outbox_tables_pkey DO UPDATE
           SET settings = excluded.settings, relation = excluded.relation, key = excluded.key,
               time_column = excluded.time_column, timed = excluded.timed, origin = excluded.origin;
        DELETE FROM weir.held_rows h WHERE h.subscription = entry.name; -- the next move tries them with the new settings
        applied := applied || entry.name;
    END LOOP;

    PERFORM pg_advisory_xact_lock(weir.move_lock(t.name)) FROM weir.outbox_tables t WHERE NOT settings ? t.name;
    RETURN QUERY
    WITH removed AS (DELETE FROM weir.outbox_tables t WHERE NOT settings ? t.name RETURNING t.name)
    SELECT ('the removal of subscriptions.' || name) COLLATE "default" FROM removed ORDER BY 1;

    applied := applied || ARRAY(SELECT weir.publish_outbox_tables(former));
    PERFORM weir.create_move_functions();
    RETURN QUERY SELECT DISTINCT 'subscriptions.' || name FROM unnest(applied) name ORDER BY 1;
END
$function$;

-- Gives each outbox table its three functions, and drops those of former ones. The settings stand in them as static SQL, so
-- that Postgres keeps their plans but knows of no dependency on a column. Only weir.move_next calls them.
CREATE OR REPLACE FUNCTION weir.create_move_functions()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    mover  constant regrole := (SELECT proowner FROM pg_proc WHERE oid = 'weir.move_next'::regproc);
    wanted record;
    unused regprocedure;
BEGIN
    FOR unused IN
        SELECT oid
          FROM pg_proc, substring(proname FROM '^(?:usual|page|batch)_of_(.*)') subscription
         WHERE pronamespace = 'weir'::regnamespace AND subscription IS NOT NULL
           AND subscription NOT IN (SELECT name FROM weir.outbox_tables)
    LOOP
        EXECUTE format('DROP FUNCTION %s', unused);
    END LOOP;
    FOR wanted IN
        SELECT t.name AS subscription, f.*
          FROM weir.outbox_tables t,
               LATERAL (SELECT * FROM weir.usual_function_sql(t)
                         UNION ALL SELECT * FROM weir.page_function_sql(t)
                         UNION ALL SELECT * FROM weir.batch_function_sql(t)) f
         WHERE f.body IS DISTINCT FROM (SELECT prosrc FROM pg_proc WHERE oid = to_regproc('weir.' || f.name)) COLLATE "C"
    LOOP
        PERFORM pg_advisory_xact_lock(weir.move_lock(wanted.subscription));
        EXECUTE format('CREATE OR REPLACE FUNCTION weir.%1$I(%2$s) LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS %3$L;
                        REVOKE ALL ON FUNCTION weir.%1$I FROM PUBLIC;
                        ALTER FUNCTION weir.%1$I OWNER TO %4$s', wanted.name, wanted.arguments, wanted.body, mover);
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.create_move_functions() FROM PUBLIC;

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
REVOKE ALL ON ROUTINE weir.describe_pending(weir.outbox_tables,jsonb) FROM PUBLIC;

-- Returns the query for the items of one row of an outbox table, to be joined laterally. since is SQL for the latest time
-- at which the row is known not to have been pending. may_repeat says that the row may go if the item is there already.
CREATE OR REPLACE FUNCTION weir.items_sql(entry weir.outbox_tables, since text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix  constant text := concat(entry.origin || '/', entry.relation, '@' || (entry.settings ->> 'key_version'), ':');
    -- No UUID is drawn twice, so a marked row with a known one was set back to pending.
    repeats constant boolean := entry.settings ? 'key' OR entry.settings ? 'set'
                                AND ARRAY(SELECT type FROM weir.primary_key_columns(to_regclass(entry.relation))) = '{uuid}';
    items   text;
BEGIN
    SELECT string_agg(format(
               E'SELECT %L::text AS exporter, %L::text AS mode, %L::text AS mapping_version,
                        (%s\n)::text AS tenant_key, (%s\n)::text AS subject_kind, (%s\n)::text AS subject_ref,
                        (%s\n)::text AS destination_account, (%s\n)::jsonb AS payload, (%s\n)::text AS order_key,
                        (%s\n)::text AS traceparent, least(greatest(%s, %s), now()) AS due_at,
                        %L::boolean AS may_repeat
                  WHERE (%s\n)',
               item ->> 'lane', item ->> 'mode', item ->> 'mapping_version', item ->> 'tenant_key', item ->> 'subject_kind',
               coalesce(item ->> 'subject_ref', format(E'%L || (%s\n)::text || %L', prefix, entry.key, item ->> 'suffix')),
               item ->> 'destination_account', item ->> 'payload', entry.settings ->> 'order_key', item ->> 'traceparent',
               -- A row without a time has most likely just arrived, unless nobody has looked for a while.
               format($$coalesce(%s, CASE WHEN %s > now() - interval '2 s' THEN now() END)$$, weir.row_time_sql(entry), since),
               since, repeats OR item ? 'subject_ref', item ->> 'where'), ' UNION ALL ' ORDER BY number)
      INTO items
      FROM jsonb_array_elements(entry.settings -> 'items') WITH ORDINALITY i (item, number);
    RETURN items;
END
$function$;
REVOKE ALL ON ROUTINE weir.items_sql(weir.outbox_tables,text) FROM PUBLIC;

-- Reports whether after_move may have a query, or a function other than a built-in one without arguments, such as now().
CREATE OR REPLACE FUNCTION weir.mark_calls_code(entry weir.outbox_tables)
 RETURNS boolean
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RETURN (entry.settings ->> 'set' ~ '[.]|[(][^)]') IS TRUE;
END
$function$;
REVOKE ALL ON ROUTINE weir.mark_calls_code(weir.outbox_tables) FROM PUBLIC;

-- Reads a page of an outbox table and moves it, whatever its rows are like: it holds those that are locked or fail, and
-- releases those that it has moved. Arguments and results are those of weir.move_next, which has the lock. since is when
-- the table was last known to be empty. soon says that a held row needs another try before long.
CREATE OR REPLACE FUNCTION weir.move_carefully(entry weir.outbox_tables, page_size integer, since timestamp with time zone, crowded boolean, announced text[], unannounced bigint[], known_basis text, INOUT holding boolean, OUT reached integer, OUT emptied boolean, OUT more boolean, OUT soon boolean, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT held jsonb, OUT undone text[], OUT wasted_pages bigint, OUT key_columns text[], OUT running bigint[], OUT basis text)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    retried   text[] := '{}'; -- the held lines that get another try
    left_out  text[] := '{}'; -- the other held lines
    first     text[];
    read_page text;
    page      record;
    waited    timestamptz[];
    done      record;
BEGIN
    IF holding THEN -- only a few rows with errors get another try in one move, so that they don't delay new rows
        SELECT coalesce(array_agg(h.line) FILTER (WHERE h.again), '{}'),
               array_agg(h.key) FILTER (WHERE h.again), -- a correction changes cmin too
               coalesce(array_agg(h.line ORDER BY h.line) FILTER (WHERE NOT h.again), '{}'),
               bool_or(h.locked OR h.due)
          INTO retried, first, left_out, soon
          FROM (SELECT h.line, h.key, h.locked, h.retry_at <= now() AS due,
                       h.retry_at <= now() AND (h.locked OR row_number() OVER (PARTITION BY h.locked ORDER BY h.retry_at) <= 20) AS again
                  FROM weir.held_rows h
                 WHERE h.subscription = entry.name) h;
    END IF;
    first := first || entry.undone;

    IF crowded AND retried = '{}' THEN
        running := weir.running_transactions();
        basis := hashtextextended(concat(to_regclass(entry.relation)::oid, entry.key, entry.settings, left_out), 0);
    END IF;
    read_page := 'SELECT * FROM weir.page_of_' || entry.name || '($1, $2, $3, $4, $5)
                  page (rows, tables, places, versions, keys, lines, read, key_columns)';
    BEGIN
        EXECUTE read_page INTO page
          USING page_size, left_out, first, CASE WHEN basis = known_basis THEN announced END, basis = known_basis AND announced IS NULL;
        IF page.read IS NULL AND unannounced <> '{}' THEN
            IF NOT unannounced <@ weir.running_transactions() THEN -- the page may have passed the rows of the one that ended
                EXECUTE read_page INTO page USING page_size, left_out, first, NULL::text[], false;
            END IF;
        END IF;
    EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
        EXECUTE format('SELECT *, 0::bigint AS read, NULL::text[] AS key_columns FROM (%s) page', weir.page_sql(entry, 'careful'))
           INTO page USING page_size, left_out, first;
    END;
    wasted_pages := page.read - page.rows;
    key_columns := page.key_columns;

    IF retried = '{}' THEN
        waited := array_fill(since, ARRAY[page.rows]);
    ELSE
        waited := ARRAY(SELECT least(since, (SELECT h.since FROM weir.held_rows h WHERE h.subscription = entry.name AND h.line = l.line))
                          FROM unnest(page.lines) l (line));
    END IF;
    done := weir.move_page(entry, page, waited);
    reached := done.reached;
    ids := done.ids;
    lanes := done.lanes;
    skipped := done.skipped;
    repeated := done.repeated;
    emptied := reached = page.rows AND page.rows < page_size;
    IF done.blocked <> '{}' THEN
        held := done.held;
        holding := true;
        soon := true;
        basis := NULL;
    END IF;
    IF retried <> '{}' AND emptied THEN
        DELETE FROM weir.held_rows h
         WHERE h.subscription = entry.name AND h.line IN (SELECT unnest(retried) EXCEPT SELECT unnest(done.blocked));
        more := FOUND AND left_out <> '{}';
        holding := EXISTS (SELECT FROM weir.held_rows h WHERE h.subscription = entry.name);
    ELSIF retried <> '{}' THEN -- these lines move again, and their further rows have waited as long
        UPDATE weir.held_rows h
           SET error = '', locked = true
         WHERE h.subscription = entry.name AND (h.error <> '' OR NOT h.locked)
           AND h.line IN (SELECT unnest(retried) INTERSECT SELECT unnest(page.lines[:reached]) EXCEPT SELECT unnest(done.blocked));
    END IF;
    undone := CASE WHEN emptied AND NOT holding THEN '{}' ELSE done.undone END;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_carefully(weir.outbox_tables,integer,timestamp with time zone,boolean,text[],bigint[],text,boolean) FROM PUBLIC;

-- The time after which a move that locks its first row now begins no other. The rest of a quarter of a second is for the
-- outbox's triggers, the marks and the commit.
CREATE OR REPLACE FUNCTION weir.move_deadline()
 RETURNS timestamp with time zone
 LANGUAGE sql
RETURN (clock_timestamp() + '00:00:00.125'::interval);
REVOKE ALL ON ROUTINE weir.move_deadline() FROM PUBLIC;

-- Adds the likely cause and its cure to the error with which a row of an outbox table is held.
CREATE OR REPLACE FUNCTION weir.move_error(entry weir.outbox_tables, error text, state text, marking boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    twin text; -- another entry that can have made the same item of the same row
BEGIN
    IF marking AND state IN ('42P01', '42883', '42704') THEN
        RETURN error || ': give the table''s trigger functions their own path, with ALTER FUNCTION … SET search_path = public, pg_temp';
    ELSIF state IN ('WE001', 'WR003') AND entry.settings @? '$.items[*] ? (!exists(@.subject_ref))' THEN
        SELECT min(t.name)
          INTO twin
          FROM weir.outbox_tables t, jsonb_array_elements(t.settings -> 'items') theirs, jsonb_array_elements(entry.settings -> 'items') ours
         WHERE t.relation = entry.relation AND t.settings ->> 'set' <> coalesce(entry.settings ->> 'set', '')
           AND (theirs -> 'lane', theirs -> 'suffix') = (ours -> 'lane', ours -> 'suffix');
        IF twin IS NOT NULL THEN
            RETURN format('%s, and subscriptions.%s sends this table to the same lane. To send a row twice, give one item another '
                          'name, and set its lane. Otherwise let their settings pending exclude each other; if they do, a key was '
                          'used again, so raise key_version', error, twin);
        END IF;
        RETURN format('%s, so the row''s key was used before, as after a restart of its sequence. If the pending rows are new '
                      'events, set subscriptions.%s.key_version: %s and run weir migrate up. If this one was sent, %s it%s',
                      error, entry.name, coalesce((entry.settings ->> 'key_version')::bigint, 1) + 1,
                      CASE WHEN entry.settings ? 'set' THEN 'mark' ELSE 'delete' END,
                      -- Any other key may come from a sequence, even from one that only the application knows.
                      CASE WHEN state = 'WR003' AND ARRAY(SELECT type FROM weir.primary_key_columns(to_regclass(entry.relation))) = '{uuid}'
                           THEN format('; with key: %s, weir lets all such repeats go', entry.key) END);
    END IF;
    RETURN error;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_error(weir.outbox_tables,text,text,boolean) FROM PUBLIC;

-- The advisory lock of an entry of weir.outbox_tables, which each move and each change of the settings takes. A lock on
-- the row would make even a look that finds nothing write to the WAL.
CREATE OR REPLACE FUNCTION weir.move_lock(subscription text)
 RETURNS bigint
 LANGUAGE sql
 IMMUTABLE
RETURN hashtextextended(('weir.outbox_tables '::text || subscription), (0)::bigint);
REVOKE ALL ON ROUTINE weir.move_lock(text) FROM PUBLIC;

-- Makes items of the next pending rows of an outbox table, and marks or deletes those rows. It is one statement, so that
-- a relay that freezes holds no lock on the application's rows. With the definer's rights, a relay needs none on the table.
-- If there is nothing to do, it writes nothing.
--
-- The types request and reply in subscription/move_call.go describe the arguments and the results.
CREATE OR REPLACE FUNCTION weir.move_next(subscription text, page_size integer DEFAULT 1000, history text DEFAULT NULL::text, message_lanes text[] DEFAULT NULL::text[], emptied_ago interval DEFAULT NULL::interval, INOUT place tid DEFAULT NULL::tid, crowded boolean DEFAULT false, INOUT uncounted_items bigint DEFAULT 0, INOUT uncounted_skipped bigint DEFAULT 0, announced text[] DEFAULT NULL::text[], unannounced bigint[] DEFAULT '{}'::bigint[], known_basis text DEFAULT NULL::text, INOUT usual boolean DEFAULT false, OUT outcome text, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT unmatched text, OUT repeated bigint, OUT held jsonb, OUT holding boolean, OUT wasted_pages bigint, OUT key_columns text[], OUT running bigint[], OUT basis text)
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
 SET plan_cache_mode TO 'force_generic_plan'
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
    -- A commit is in the WAL before its rows are visible. Until then, its transaction counts as running.
    alone   constant boolean := age(pg_snapshot_xmin(pg_current_snapshot())::xid) <= 0;
    my_turn constant boolean := pg_try_advisory_xact_lock(weir.move_lock(subscription));
    stored  record;
    entry   weir.outbox_tables;
    here    text;
    since   timestamptz;
    emptied boolean;
    more    boolean;
    soon    boolean;
    undone  text[];
    ignored text; -- an assignment costs less than PERFORM
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'weir.move_next needs the isolation level READ COMMITTED';
    END IF;
    -- Beside an old snapshot, the index leads to all versions of the row.
    SELECT * INTO entry FROM weir.outbox_tables t WHERE t.ctid = place;
    IF entry.name IS DISTINCT FROM subscription THEN
        SELECT t AS entry, t.ctid AS place INTO stored FROM weir.outbox_tables t WHERE t.name = subscription;
        entry := stored.entry;
        place := stored.place;
    END IF;
    relation := coalesce(to_regclass(entry.relation), 0);
    timed := entry.timed IS TRUE;
    quiet := false;
    skipped := 0;
    repeated := 0;
    IF entry.name IS NULL OR NOT my_turn THEN
        outcome := CASE WHEN entry.name IS NULL THEN 'unknown' ELSE 'busy' END;
        RETURN;
    END IF;

    here := (pg_control_system()).system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/'
            || split_part(pg_relation_filepath('pg_catalog.pg_class'), '/', -2); -- as in machine/sql/history.sql
    IF history IS NULL THEN
        history := (SELECT CASE WHEN h.copied THEN '' ELSE h.history END FROM weir.home h WHERE h.seen_at IS NOT NULL);
    END IF;
    IF history <> here THEN
        outcome := 'copy';
        RETURN;
    END IF;

    ignored := set_config('TimeZone', entry.settings ->> 'time_zone', true);
    ignored := set_config('weir.message_lanes', message_lanes::text, true); -- for weir.vet
    SET CONSTRAINTS ALL IMMEDIATE; -- at the commit, a row's error would stop all others
    since := greatest(entry.emptied_at, now() - emptied_ago);
    PERFORM FROM weir.held_rows h WHERE h.subscription = subscription LIMIT 1;
    holding := FOUND;
    IF usual AND NOT holding AND NOT crowded THEN
        EXECUTE 'SELECT * FROM weir.usual_of_' || entry.name || '($1, $2, $3)'
           INTO reached, emptied, ids, lanes, wasted_pages USING page_size, weir.move_deadline(), since;
    END IF;
    IF reached IS NULL THEN
        SELECT *
          INTO holding, reached, emptied, more, soon, ids, lanes, skipped, repeated, held, undone, wasted_pages, key_columns, running, basis
          FROM weir.move_carefully(entry, page_size, since, crowded, announced, unannounced, known_basis, holding);
        usual := false;
        unmatched := entry.settings ->> 'unmatched';
        uncounted_skipped := uncounted_skipped + skipped;
    END IF;
    uncounted_items := uncounted_items + coalesce(cardinality(ids), 0);
    outcome := CASE WHEN more OR NOT emptied THEN 'more' ELSE 'done' END;
    quiet := alone AND NOT timed AND soon IS NOT TRUE;

    IF reached = 0 THEN
        IF uncounted_items + uncounted_skipped = 0 AND entry.emptied_at BETWEEN now() - interval '1 minute' AND clock_timestamp() THEN
            RETURN;
        END IF;
    END IF;
    IF crowded THEN -- each version of the row would stay, so mere counts wait. The first skipped row raises a problem.
        IF (CASE WHEN emptied THEN entry.emptied_at ELSE entry.moved_at END) BETWEEN now() - interval '10 s' AND clock_timestamp()
           AND undone = entry.undone AND (skipped = 0 OR entry.skipped > 0) THEN
            quiet := false;
            RETURN;
        END IF;
    END IF;
    UPDATE weir.outbox_tables t
       SET items = t.items + uncounted_items,
           skipped = t.skipped + uncounted_skipped,
           moved_at = now(),
           emptied_at = CASE WHEN emptied THEN now() ELSE t.emptied_at END,
           undone = coalesce(undone, '{}')
     WHERE t.ctid = place
    RETURNING t.ctid, 0, 0 INTO place, uncounted_items, uncounted_skipped;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'somebody has changed weir.outbox_tables during a move' USING ERRCODE = 'lock_not_available';
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_next(text,integer,text,text[],interval,tid,boolean,bigint,bigint,text[],bigint[],text,boolean) FROM PUBLIC;

-- Moves a page of rows in batches, which grow while they succeed, and shrink until they have found a row that fails.
-- reached is how many rows it has dealt with: at least one, and no more than keep its locks to a quarter of a second.
-- blocked has the lines that it has held, and held their new errors. since is $6 of weir.move_sql.
CREATE OR REPLACE FUNCTION weir.move_page(entry weir.outbox_tables, page record, since timestamp with time zone[], OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT blocked text[], OUT held jsonb, OUT undone text[])
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    -- Postgres keeps only 64 subtransactions of a session in memory. More slow down all other sessions.
    most_tries constant integer := 50;
    until      constant timestamptz := weir.move_deadline();
    move_batch constant text := 'SELECT * FROM weir.batch_of_' || entry.name || '($1, $2, $3, $4, $5, $6, $7, $8)
                                 batch (moved, locked, cut_short, ids, lanes, skipped, repeated, error, state, marking)';
    size       integer := 200;
    tries      integer := 0;
    cautious   boolean;
    singly     boolean;
    rehearsed  boolean;
    began      timestamptz;
    last       integer;
    numbers    integer[];
    number     integer;
    batch      record;
BEGIN
    reached := 0;
    skipped := 0;
    repeated := 0;
    blocked := '{}';
    undone := entry.undone;
    -- If a mark runs a trigger, a query or a function, batches begin with one row, stay small, and go by the time that the
    -- last one took. If that code runs for each row, any row may be the slow one, so they also watch the clock between marks.
    IF page.rows > 1 THEN
        SELECT weir.mark_calls_code(entry) OR count(*) > 0, weir.mark_calls_code(entry) OR bool_or(tgtype & 1 = 1)
          INTO cautious, singly
          FROM pg_trigger
         WHERE tgrelid = ANY (page.tables || to_regclass(entry.relation)::oid) AND tgtype & 24 <> 0; -- DELETE or UPDATE
        IF cautious THEN
            size := 1;
        END IF;
    END IF;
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
        began := clock_timestamp();
        EXECUTE move_batch INTO batch USING numbers, page.tables, page.places, page.versions, until, since, page.lines, singly;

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
            IF batch.cut_short THEN
                reached := batch.moved[cardinality(batch.moved)];
                RETURN;
            END IF;
            reached := last;
            EXIT WHEN reached = page.rows;
            IF cautious THEN
                size := greatest(1, least(4 * cardinality(batch.moved), 32,
                                          cardinality(batch.moved) * extract(epoch FROM until - clock_timestamp())
                                          / greatest(extract(epoch FROM clock_timestamp() - began), 0.000001)));
            ELSE
                size := 2 * size;
            END IF;
            CONTINUE;
        END IF;

        IF rehearsed IS NULL THEN -- raises what isn't the fault of a row
            EXECUTE move_batch USING '{}'::integer[], page.tables, page.places, page.versions, until, since, page.lines, false;
            rehearsed := true;
        END IF;
        IF batch.marking THEN
            undone := (undone || ARRAY(SELECT page.keys[n]
                                         FROM unnest(numbers) n
                                        WHERE starts_with(page.lines[n], 'order_key ') AND page.keys[n] <> ALL (undone)))[:10000];
        END IF;
        EXIT WHEN batch.state = 'WR004'; -- out of time; the next move begins with one row again
        IF cardinality(numbers) > 1 THEN
            size := CASE WHEN clock_timestamp() < until THEN (last - reached) / 2 ELSE 1 END;
            CONTINUE;
        END IF;
        number := numbers[1];
        batch.error := weir.move_error(entry, batch.error, batch.state, batch.marking);
        IF weir.hold_row(entry.name, page.lines[number], page.keys[number], batch.error,
                         locked => batch.state IN ('55P03', '40P01')) THEN -- lock_not_available, deadlock_detected
            held := coalesce(held, '[]') || jsonb_build_object('key', left(page.keys[number], 200), 'error', left(batch.error, 500));
        END IF;
        blocked := blocked || page.lines[number];
        reached := last;
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_page(weir.outbox_tables,record,timestamp with time zone[]) FROM PUBLIC;

-- Is weir.move_next for a caller that remembers nothing from one move to the next, as a relay of release 0.7.0.
CREATE OR REPLACE FUNCTION weir.move_rows(subscription text, OUT outcome text, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT held jsonb)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    SELECT m.outcome, m.relation, m.timed, m.quiet, m.ids, m.lanes, m.skipped, m.repeated, coalesce(m.held, '[]')
      INTO outcome, relation, timed, quiet, ids, lanes, skipped, repeated, held
      FROM weir.move_next(subscription) m;
END
$function$;

-- Returns the statements that move rows of an outbox table. $1 has the rows' numbers in a page, whose tables, places and
-- versions are $2, $3 and $4. So they find a row only as the page has seen it, and not once somebody has changed it.
-- Names begin with weir_ wherever the settings' SQL can see them.
--
-- enqueueing takes the first row, and further ones until the time $5. $6 has for each row of the page the latest time at
-- which it is known not to have been pending.
CREATE OR REPLACE FUNCTION weir.move_sql(entry weir.outbox_tables, OUT locking text, OUT enqueueing text, OUT marking text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    numbers constant text := 'unnest($1) weir_number';
    chosen  constant text := 'ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND xmin = ($4)[weir_number]';
    no_time text;
BEGIN
    locking := format('SELECT ARRAY(SELECT weir_number FROM %s, LATERAL (SELECT FROM %s WHERE %s FOR UPDATE SKIP LOCKED) weir_row)',
                      numbers, entry.relation, chosen);

    -- If no setting names the column of a row's time, the application may drop it. The statement then finds this one.
    IF NOT EXISTS (SELECT FROM jsonb_path_query(entry.settings || jsonb_build_object('key', entry.key), '$.** ? (@.type() == "string")') s
                    WHERE weir.mentions(s #>> '{}', entry.time_column)) THEN
        no_time := ', NULL::timestamptz AS ' || quote_ident(entry.time_column);
    END IF;
    -- Nothing here sorts, so each row is inserted before the clock is read for the next. OFFSET 0 keeps them in order.
    enqueueing := format($sql$
        WITH weir_taken AS MATERIALIZED (
            SELECT weir_number%s FROM %s WHERE weir_number = ($1)[1] OR clock_timestamp() < $5
        ), weir_wanted AS MATERIALIZED (
            SELECT weir_number, weir_row.*
              FROM weir_taken, LATERAL (SELECT weir_items.* FROM %s, LATERAL (%s) weir_items WHERE %s OFFSET 0) weir_row
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                                     destination_account, payload, order_key, traceparent, due_at)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                   destination_account, payload, order_key, traceparent, due_at
              FROM weir_wanted
                ON CONFLICT DO NOTHING
            RETURNING id, exporter, subject_ref
        )
        SELECT ARRAY(SELECT id FROM added) AS ids, ARRAY(SELECT exporter FROM added) AS lanes,
               ARRAY(SELECT weir_number FROM weir_taken) AS taken, ARRAY(SELECT weir_number FROM weir_wanted) AS wanted,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM weir_wanted WHERE NOT may_repeat) AS must_be_new,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM added) AS new$sql$, no_time, numbers,
        entry.relation, weir.items_sql(entry, '($6)[weir_number]'), chosen);

    -- It lists the rows that have stopped being pending, as they are now. A trigger may cancel or undo the change.
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s WHERE %s RETURNING weir_number, tableoid, ctid, (%s\n) IS NOT TRUE',
                          entry.relation, entry.settings ->> 'set', numbers, chosen, entry.settings ->> 'pending');
    ELSE
        marking := format('DELETE FROM %s USING %s WHERE %s RETURNING weir_number, tableoid, ctid, true', entry.relation, numbers, chosen);
    END IF;
    marking := format('WITH weir_marked (number, relation, place, gone) AS (%s)
                       SELECT ARRAY(SELECT number FROM weir_marked WHERE gone) AS numbers,
                              ARRAY(SELECT relation FROM weir_marked) AS tables, ARRAY(SELECT place FROM weir_marked) AS places', marking);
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

-- Returns the function weir.page_of_NAME, which runs the query of weir.page_sql: for the announced rows, or if those are
-- NULL, as a search. It also returns how many pages of the table a search has read, and the columns by which rows can be
-- announced. There are none if the table isn't published, if time can make a row pending, or if it finds a draft.
--
-- It looks for drafts among the announced rows, and with inspect in the table's last 64 MB, or in 500,000 rows of its
-- partitions. It does so BEFORE it reads the page, so that one of the two sees a draft that becomes pending meanwhile.
CREATE OR REPLACE FUNCTION weir.page_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    target  constant text := 'weir_rows, weir_tables, weir_places, weir_versions, weir_keys, weir_lines';
    id      constant regclass := to_regclass(entry.relation);
    columns constant text[] := (SELECT array_agg(k.name) FROM weir.primary_key_columns(id) k
                                 WHERE NOT entry.timed
                                   AND EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
                                                WHERE r.prrelid = id AND p.pubname = 'weir_inserts'));
    fetched text := format('pg_stat_get_xact_blocks_fetched(%L::regclass)', entry.relation);
    draft   constant text := weir.draft_sql(entry);
    drafts  text;
BEGIN
    IF draft IS NOT NULL AND columns IS NOT NULL THEN
        drafts := format($part$
    IF weir_inspect THEN
        weir_from := format('(%%s,0)', greatest(pg_relation_size(%1$L) / current_setting('block_size')::int - 8192, 0));
        weir_drafts := EXISTS (SELECT FROM (SELECT %2$s FROM %1$s WHERE ctid >= weir_from LIMIT %4$s) latest (draft) WHERE draft);
    ELSIF weir_announced <> '{}' THEN
        %3$s INTO weir_drafts;
    END IF;$part$, entry.relation, draft, weir.page_sql(entry, 'drafts'),
            (SELECT CASE WHEN relkind = 'p' OR relhassubclass THEN '500000' ELSE 'ALL' END FROM pg_class WHERE oid = id));
    END IF;
    IF (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = id) THEN
        fetched := format('(SELECT sum(pg_stat_get_xact_blocks_fetched(t)) FROM unnest(weir.with_descendants(%L)) t)', entry.relation);
    END IF;
    name := 'page_of_' || entry.name;
    arguments := 'weir_size integer, weir_left_out text[], weir_first text[], weir_announced text[], weir_inspect boolean, OUT weir_rows integer,
        OUT weir_tables oid[], OUT weir_places tid[], OUT weir_versions xid[], OUT weir_keys text[], OUT weir_lines text[],
        OUT weir_read bigint, OUT weir_key_columns text[]';
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_from   tid;
    weir_drafts boolean := false;
BEGIN%5$s
    IF NOT weir_drafts THEN
        weir_key_columns := %1$L;
    END IF;
    IF weir_announced IS NOT NULL AND weir_key_columns IS NOT NULL THEN
        %2$s;
        RETURN;
    END IF;
    weir_read := %4$s;
    %3$s;
    weir_read := %4$s - weir_read;
END
$body$, columns, CASE WHEN columns IS NULL THEN 'NULL' ELSE weir.prepared_sql(weir.page_sql(entry, 'announced'), 4, target) END,
        weir.prepared_sql(weir.page_sql(entry, 'search'), 3, target), fetched, drafts);
END
$function$;
REVOKE ALL ON ROUTINE weir.page_function_sql(weir.outbox_tables) FROM PUBLIC;

-- Returns the query for the next $1 pending rows of an outbox table, without those of the lines $2. Its result has an
-- array for each column. Rows that order_by can't tell apart come in the order of their inserts, which cmin knows until
-- somebody writes to the row. So those with the keys $3 come first.
--
-- way is search; careful, a search in which a key or order_key that fails is NULL; or announced, which reads only the rows
-- whose primary keys are in $4, one column after the other. With the way drafts, the query only says whether one of those
-- rows is a draft. The argument careful comes from a move of release 0.7.0 that has waited for the schema's upgrade.
--
-- The inner query sorts by order_by alone, so that an index serves it whatever the table's statistics say.
CREATE OR REPLACE FUNCTION weir.page_sql(entry weir.outbox_tables, way text DEFAULT NULL::text, careful boolean DEFAULT NULL::boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    key       text := format(E'(%s\n)::text', entry.key);
    order_key text := format(E'(%s\n)::text', entry.settings ->> 'order_key');
    pending   text := entry.settings ->> 'pending';
    order_by  text := entry.settings ->> 'order_by';
    line      text;
BEGIN
    IF careful IS NOT NULL THEN -- its relay takes this for a busy table, and moves again
        RAISE EXCEPTION 'the schema was upgraded during this move' USING ERRCODE = 'lock_not_available';
    ELSIF way IN ('announced', 'drafts') THEN -- CASE and tableoid hide the search's index from the planner
        SELECT format(E'(%s) IN (SELECT %s FROM generate_series(0, cardinality($4) - 1, %s) weir_at) AND CASE WHEN (%s\n) THEN true END',
                      string_agg(quote_ident(k.name), ', '), string_agg(format('($4)[weir_at + %s]::%s', k.number, k.type), ', '),
                      count(*), CASE way WHEN 'drafts' THEN weir.draft_sql(entry) ELSE pending END)
          INTO pending
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        IF way = 'drafts' THEN
            RETURN format('SELECT count(*) > 0 FROM %s WHERE %s', entry.relation, pending);
        END IF;
        order_by := 'tableoid = 0, ' || order_by;
    ELSIF way = 'careful' THEN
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
                               ) AND (cardinality($2) = 0 OR %5$s NOT IN (SELECT unnest($2)))
                         ORDER BY %3$s
                         FETCH FIRST ($1) ROWS WITH TIES) first_rows
                 ORDER BY weir_rank, array_position($3, weir_key), weir_command::text::bigint, weir_place
                 LIMIT $1) page$sql$,
        entry.relation, pending, order_by, key, line);
END
$function$;
REVOKE ALL ON ROUTINE weir.page_sql(weir.outbox_tables,text,boolean) FROM PUBLIC;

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
    EXECUTE 'EXPLAIN ' || weir.page_sql(entry, 'search') USING 1, '{}'::text[], '{}'::text[];
    FOREACH statement IN ARRAY ARRAY[statements.locking, statements.enqueueing, statements.marking] LOOP
        EXECUTE 'EXPLAIN ' || statement USING '{}'::integer[], '{}'::oid[], '{}'::tid[], '{}'::xid[], now(), '{}'::timestamptz[];
    END LOOP;
END
$function$;

-- Returns PL/pgSQL that runs a statement with the parameters $1 to $N, and puts its row into a target. Postgres keeps the
-- plan, unless the statement has a text such as 'now', which becomes a time when it is parsed.
CREATE OR REPLACE FUNCTION weir.prepared_sql(statement text, parameters integer, target text)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT CASE WHEN statement ~* $$['$][[:space:]]*(now|today|tomorrow|yesterday)$$
            THEN format('EXECUTE %L INTO %s USING %s', statement, target,
                        (SELECT string_agg('$' || n, ', ') FROM generate_series(1, parameters) n))
            ELSE format('%s INTO %s', statement, target) END
$function$;
REVOKE ALL ON ROUTINE weir.prepared_sql(text,integer,text) FROM PUBLIC;

-- Lists the columns of a table's primary key, in their order.
CREATE OR REPLACE FUNCTION weir.primary_key_columns(relation regclass)
 RETURNS TABLE(number bigint, name text, type text)
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT k.n, a.attname::text, format_type(a.atttypid, -1)
  FROM pg_constraint c, unnest(c.conkey) WITH ORDINALITY k (attnum, n), pg_attribute a
 WHERE c.conrelid = relation AND c.contype = 'p' AND a.attrelid = relation AND a.attnum = k.attnum
 ORDER BY k.n
$function$;
REVOKE ALL ON ROUTINE weir.primary_key_columns(regclass) FROM PUBLIC;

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
        RAISE EXCEPTION 'Citus manages %, so its rows are on other servers: see docs/operate/citus.md', id;
    ELSIF EXISTS (SELECT FROM weir.subscriptions s WHERE s.name = name) THEN
        RAISE EXCEPTION 'a subscription with a mark has this name: end it first, as docs/relay/tables.md shows';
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
    entry.settings := settings - 'database';
    entry.relation := id::text;
    SELECT CASE count(*) WHEN 1 THEN min(quote_ident(k.name)) ELSE 'ROW(' || string_agg(quote_ident(k.name), ', ' ORDER BY k.number) || ')' END
      INTO entry.key
      FROM weir.primary_key_columns(id) k;
    entry.key := coalesce(settings ->> 'key', entry.key);
    IF entry.key IS NULL THEN
        RAISE EXCEPTION '% has no primary key: name a column that is different in each row', id;
    END IF;
    -- The field database says that there are several, and has this one's label if that is known. A table keeps its
    -- references, also under another entry's name, until key_version changes.
    SELECT t.origin
      INTO entry.origin
      FROM weir.outbox_tables t
     WHERE t.relation = entry.relation AND t.settings -> 'key_version' IS NOT DISTINCT FROM settings -> 'key_version'
     ORDER BY t.name <> name, t.name
     LIMIT 1;
    IF NOT FOUND AND settings ? 'database' THEN
        entry.origin := coalesce(nullif(settings ->> 'database', ''), left(gen_random_uuid()::text, 13));
    END IF;
    entry.time_column := (
        SELECT attname
          FROM pg_attribute
         WHERE attrelid = id AND attnum > 0 AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
         ORDER BY btrim(split_part(settings ->> 'order_by', ',', 1), ' "') = attname DESC,
                  attname ~* 'creat|insert|added|occur' DESC, attnotnull DESC, atthasdef DESC, attnum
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

-- Lists the transactions whose rows aren't visible yet, by the 32 bits that the WAL has of their ids. A snapshot names
-- only those below its xmax. Those that got their id after the caller's transaction first asked may be missing.
CREATE OR REPLACE FUNCTION weir.running_transactions()
 RETURNS bigint[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    seen constant pg_snapshot := pg_current_snapshot();
    next constant xid := pg_snapshot_xmax(seen)::xid;
BEGIN
    RETURN ARRAY(SELECT pg_snapshot_xip(seen)::xid::text::bigint
                  UNION ALL
                 SELECT (next::text::bigint + generate_series(0, age(next) - 1)) % 4294967296);
END
$function$;
REVOKE ALL ON ROUTINE weir.running_transactions() FROM PUBLIC;

-- Returns a condition with its clocks five years ahead, so that it holds for rows that aren't due yet.
CREATE OR REPLACE FUNCTION weir.later_sql(condition text)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    word  constant text := $$(?<![\w."'])$$;
    clock constant text := '((pg_catalog\.)?(now|(clock|statement|transaction)_timestamp)\s*\(\s*\)'
                           '|(current_|local)timestamp\M(\s*\(\s*\d\s*\))?)';
BEGIN
    condition := regexp_replace(condition, word || clock, '(\& + make_interval(years => 5))', 'gi');
    RETURN regexp_replace(condition, word || 'current_date\M', '(\& + 5 * 365)', 'gi');
END
$function$;

REVOKE ALL ON ROUTINE weir.later_sql(text) FROM PUBLIC;

-- Returns the condition for a draft: a row of an outbox table that is neither pending nor marked, so that an UPDATE may yet
-- make it pending. It knows a mark by a constant, or by a value where pending asks for NULL. With any other mark, all rows
-- that aren't pending count as drafts. It is NULL if there can be none, or if rows have no order.
CREATE OR REPLACE FUNCTION weir.draft_sql(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    assignment constant text := $$(?:^|,)\s*(?:(\w+)|"(\w+)")\s*=\s*(?:('[^']*'|\d+|true|false|null)(?:::[\w."]+)?\s*(?=,|$))?$$;
    pending    constant text := entry.settings ->> 'pending';
    marked     text;
BEGIN
    IF pending = 'true' OR entry.settings ->> 'order_key' = 'NULL' THEN
        RETURN NULL;
    END IF;
    SELECT string_agg(CASE WHEN part[3] IS NOT NULL
                           THEN format('%I::text IS NOT DISTINCT FROM %s::%s::text', attname, part[3], format_type(atttypid, atttypmod))
                           WHEN pending ~* format('\m%s"?\s+is\s+null', attname)
                           THEN format('%I IS NOT NULL', attname) END, ' AND ' ORDER BY attnum)
      INTO marked
      FROM regexp_matches(entry.settings ->> 'set', assignment, 'gi') part
      JOIN pg_attribute ON attrelid = to_regclass(entry.relation) AND attname = coalesce(lower(part[1]), part[2])::name
     WHERE weir.mentions(pending, attname);
    RETURN format(E'((%s\n) OR %s) IS NOT TRUE', pending, coalesce(marked, 'false'));
END
$function$;

REVOKE ALL ON ROUTINE weir.draft_sql(weir.outbox_tables) FROM PUBLIC;

-- Returns a table, and all tables whose rows a query of it reads: its partitions, and those that inherit from it.
CREATE OR REPLACE FUNCTION weir.with_descendants(relation regclass)
 RETURNS oid[]
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    family oid[] := '{}';
    level  oid[] := ARRAY[relation];
BEGIN
    WHILE level <> '{}' LOOP
        family := family || level;
        level := ARRAY(SELECT inhrelid FROM pg_inherits WHERE inhparent = ANY (level));
    END LOOP;
    RETURN family;
END
$function$;
REVOKE ALL ON ROUTINE weir.with_descendants(regclass) FROM PUBLIC;

-- Returns the function weir.usual_of_NAME, which makes the usual move in one statement: no row is locked, and each becomes
-- new items. Otherwise it changes nothing and returns NULL for rows, and the caller takes the careful way.
--
-- It is only for a table that is ordered by its primary key, since a move that it takes back erases the rows' cmin. Nor is
-- it for one that has partitions or another entry, or whose marks may be slow.
CREATE OR REPLACE FUNCTION weir.usual_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    id      constant regclass := to_regclass(entry.relation);
    pending constant text := format(E'FROM %s WHERE (%s\n) ORDER BY %s', entry.relation, entry.settings ->> 'pending',
                                    entry.settings ->> 'order_by');
    chosen  constant text := '(SELECT weir_table, weir_place FROM weir_wanted) weir_row WHERE ctid = weir_place AND tableoid = weir_table';
    marking text := format('DELETE FROM %s USING %s RETURNING true', entry.relation, chosen);
    moving  text;
BEGIN
    name := 'usual_of_' || entry.name;
    arguments := 'weir_size integer, weir_until timestamptz, weir_since timestamptz, OUT weir_rows integer,
        OUT weir_emptied boolean, OUT weir_ids bigint[], OUT weir_lanes text[], OUT weir_wasted bigint';
    IF ARRAY[btrim(entry.settings ->> 'order_by')] <> ARRAY(SELECT quote_ident(k.name) COLLATE "default" FROM weir.primary_key_columns(id) k)
       OR weir.mark_calls_code(entry)
       OR (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = id)
       OR EXISTS (SELECT FROM weir.outbox_tables t WHERE t.name <> entry.name AND id = ANY (weir.with_descendants(to_regclass(t.relation)))) THEN
        body := 'BEGIN END';
        RETURN;
    END IF;
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s RETURNING (%s\n) IS NOT TRUE',
                          entry.relation, entry.settings ->> 'set', chosen, entry.settings ->> 'pending');
    END IF;
    -- As in weir.move_sql, rows flow through one by one. One that has changed since the snapshot gets no item and no mark.
    moving := format($sql$
        WITH weir_taken AS MATERIALIZED (
            SELECT weir_table, weir_place
              FROM (SELECT *, bool_and(clock_timestamp() < $2) OVER (ROWS UNBOUNDED PRECEDING) AS in_time
                      FROM (SELECT tableoid AS weir_table, ctid AS weir_place %s LIMIT $1 FOR UPDATE NOWAIT) locked) timed
             WHERE in_time
        ), weir_wanted AS MATERIALIZED (
            SELECT *
              FROM weir_taken, LATERAL (SELECT weir_items.* FROM %s, LATERAL (%s) weir_items
                                         WHERE ctid = weir_place AND tableoid = weir_table OFFSET 0) weir_row
        ), weir_marked (gone) AS (%s
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                                     destination_account, payload, order_key, traceparent, due_at)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                   destination_account, payload, order_key, traceparent, due_at
              FROM weir_wanted
                ON CONFLICT DO NOTHING
            RETURNING id, exporter
        )
        SELECT ARRAY(SELECT id FROM added), ARRAY(SELECT exporter FROM added), cardinality(ARRAY(SELECT 1 FROM weir_wanted)),
               cardinality(ARRAY(SELECT 1 FROM weir_taken)), cardinality(ARRAY(SELECT 1 FROM weir_marked WHERE gone))$sql$,
        pending, entry.relation, weir.items_sql(entry, '$3'), marking);
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_triggers boolean; -- on DELETE or UPDATE; NULL if no row is pending
    weir_due      integer; -- items
    weir_gone     integer;
BEGIN
    weir_wasted := pg_stat_get_xact_blocks_fetched(%1$L::regclass);
    %2$s;
    weir_wasted := pg_stat_get_xact_blocks_fetched(%1$L::regclass) - weir_wasted;
    IF weir_triggers IS NULL THEN
        weir_rows := 0;
        weir_emptied := true;
    ELSIF NOT weir_triggers THEN
        %3$s;
        IF weir_rows = 0 OR weir_gone <> weir_rows OR weir_due <> cardinality(weir_ids) THEN
            RAISE EXCEPTION 'this move is not the usual one';
        END IF;
        weir_emptied := weir_rows < weir_size AND clock_timestamp() < weir_until;
        weir_wasted := weir_wasted - weir_rows;
    END IF;
EXCEPTION WHEN OTHERS THEN
    weir_rows := NULL;
    weir_ids := NULL;
    weir_lanes := NULL;
END
$body$, entry.relation,
        weir.prepared_sql(format('SELECT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = %L::regclass AND tgtype & 24 <> 0) %s LIMIT 1',
                                 entry.relation, pending), 1, 'weir_triggers'),
        weir.prepared_sql(moving, 3, 'weir_ids, weir_lanes, weir_due, weir_rows, weir_gone'));
END
$function$;
REVOKE ALL ON ROUTINE weir.usual_function_sql(weir.outbox_tables) FROM PUBLIC;

-- A payload that could never be sent is held at the door: the item is quarantined, in the words that the relay would use days
-- later. Who says SET weir.unfit = 'refuse', as weir.enqueue() does, gets an error instead, and nothing is enqueued.
--
-- It runs after weir.stage(), which comes first by name. Other lanes' payloads are free: which ones send to Stripe is told by
-- the relays, and before the first one, the lane stripe does. A relay that moves rows names its lanes for messages.
CREATE OR REPLACE FUNCTION weir.vet()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    seen  text[] := nullif(current_setting('weir.message_lanes', true), '');
    lane  text;
    unfit record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.vet() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF seen IS NOT NULL THEN
        PERFORM FROM inserted i WHERE i.exporter <> ALL (seen) LIMIT 1;
        IF NOT FOUND THEN
            RETURN NEW;
        END IF;
    END IF;
    -- Nearly all payloads are plain, and cost no more than one run of this query. Each run finds a lane with another one,
    -- whose items are read by the rule. An aggregate would find all lanes at once, but is dearer to set up.
    LOOP
        SELECT i.exporter
          INTO lane
          FROM inserted i
         WHERE (i.exporter = ANY (seen)) IS NOT TRUE
           AND (i.subject_kind <> 'adjustment'
                AND NOT i.payload ?| '{cancel,original}'
                AND greatest(octet_length((i.payload ->> 'customer') || coalesce(i.payload ->> 'meter', i.payload ->> 'feature')),
                             octet_length(i.payload ->> 'dimensions')) <= 100
                AND octet_length(i.payload ->> 'value') <= 13
                -- A path needs no set-up, however much it says. It is false where a field has another type.
                AND width_bucket(CASE
                    WHEN NOT i.payload @? 'strict $ ? (@.customer like_regex "^[!-~]+$"'
                        ' && (@.meter like_regex "^[!-~]+$" || (exists(@.meter)) is unknown && @.feature like_regex "^[!-~]+$")'
                        ' && (@.value >= 0 || @.value like_regex "^(?:0|[1-9][0-9]*)(?:[.][0-9]+)?$")'
                        ' && ((exists(@.dimensions)) is unknown || !exists(@.dimensions.keyvalue() ? (@.value.type() != "string"'
                        '     || !(@.key like_regex "^[A-Za-z0-9_.-]+$" && @.value like_regex "^[!-~]+$"))))'
                        ' && (@.timestamp > 0 || @.timestamp like_regex "^2[0-9]{3}-'
                        '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                        'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]{1,9})?(?:Z|[-+](?:0[0-9]|1[0-4]):[0-5][0-9])$"))'
                    THEN NULL
                    WHEN octet_length(i.payload ->> 'timestamp') = 10 -- a number, and a whole one if it is near now
                    THEN to_timestamp((i.payload -> 'timestamp')::float8)
                    WHEN i.payload @? 'strict $.timestamp ? (@.type() == "string")'
                    THEN (i.payload ->> 'timestamp')::timestamptz
                    END - now(), '{-34 days, 1 day}'::interval[]) = 1) IS NOT TRUE -- 1 is between the two
         LIMIT 1;
        EXIT WHEN NOT FOUND;
        IF coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                      WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
            SELECT i.subject_ref, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
              INTO unfit
              FROM inserted i
             WHERE i.exporter = lane
               AND i.quarantine_reason IS NULL
               AND weir.payload_problem(i.subject_kind, i.payload, now()) IS NOT NULL
             LIMIT 1;
            IF FOUND AND current_setting('weir.unfit', true) = 'refuse' THEN
                RAISE EXCEPTION 'weir.outbox: payload of %: %', left(unfit.subject_ref, 100), substr(unfit.problem, strpos(unfit.problem, ': ') + 2)
                    USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                          DETAIL = 'The relay would quarantine it as ' || split_part(unfit.problem, ': ', 1) || '.',
                          HINT = 'Correct the payload where it is made. Nothing was enqueued.';
            ELSIF FOUND AND current_setting('transaction_isolation') = 'serializable' THEN -- see weir.stage_item()
                PERFORM weir.quarantine_item(u, split_part(u.problem, ': ', 1), u.problem)
                   FROM (SELECT *, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
                           FROM inserted i
                          WHERE i.exporter = lane
                            AND (i.id = ANY (nullif(current_setting('weir.skipped', true), '')::bigint[])) IS NOT TRUE
                         OFFSET 0) u
                  WHERE u.problem IS NOT NULL;
            ELSIF FOUND THEN -- an UPDATE is dear even if it finds nothing
                WITH unfit AS MATERIALIZED (
                    SELECT i.id, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
                      FROM inserted i
                     WHERE i.exporter = lane
                       AND i.quarantine_reason IS NULL
                )
                UPDATE weir.deliveries d
                   SET state = 'quarantined',
                       from_state = 'pending',
                       quarantine_reason = split_part(u.problem, ': ', 1),
                       last_error = left(u.problem, 300)
                  FROM unfit u
                 WHERE d.id = u.id
                   AND d.state = 'pending'
                   AND u.problem IS NOT NULL;
            END IF;
        END IF;
        seen := seen || lane;
        PERFORM FROM inserted i WHERE i.exporter <> ALL (seen) LIMIT 1; -- most statements have one lane
        EXIT WHEN NOT FOUND;
    END LOOP;
    RETURN NEW;
END
$function$;
-- +goose StatementEnd

-- Whoever could move rows still can, and the stored entries get their functions.
-- +goose StatementBegin
DO $$
DECLARE
    caller regrole;
BEGIN
    FOR caller IN
        SELECT a.grantee FROM pg_proc p, aclexplode(p.proacl) a
         WHERE p.oid = 'weir.move_rows'::regproc AND a.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.move_next TO %s', caller);
    END LOOP;
    PERFORM weir.create_move_functions();
END
$$;
-- +goose StatementEnd
