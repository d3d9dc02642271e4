-- +goose Up

-- +goose StatementBegin
DROP ROUTINE IF EXISTS weir.move_basis(weir.outbox_tables,text[]);

DROP ROUTINE IF EXISTS weir.move_carefully(weir.outbox_tables,integer,timestamp with time zone,boolean,text[],bigint[],text,boolean);

DROP ROUTINE IF EXISTS weir.page_function_sql(weir.outbox_tables);

-- Begins a move, whatever its way: takes the lock, finds the entry, and makes sure that this database is no copy.
-- refusal is unknown, busy or copy if no row may be moved. since is when the table was last known to be empty. holding
-- says that rows are held. alone says that no other transaction was writing, so every commit in the WAL is visible.
CREATE OR REPLACE FUNCTION weir.begin_move(subscription text, history text, message_lanes text[], emptied_ago interval, INOUT place tid, OUT refusal text, OUT entry weir.outbox_tables, OUT since timestamp with time zone, OUT holding boolean, OUT alone boolean)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    my_turn constant boolean := pg_try_advisory_xact_lock(weir.move_lock(subscription));
    stored  record;
    here    text;
    ignored text; -- an assignment costs less than PERFORM
BEGIN
    alone := age(pg_snapshot_xmin(pg_current_snapshot())::xid) <= 0;
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'a move needs the isolation level READ COMMITTED';
    END IF;
    -- Beside an old snapshot, the index leads to all versions of the row.
    SELECT * INTO entry FROM weir.outbox_tables t WHERE t.ctid = place;
    IF entry.name IS DISTINCT FROM subscription THEN
        SELECT t AS entry, t.ctid AS place INTO stored FROM weir.outbox_tables t WHERE t.name = subscription;
        entry := stored.entry;
        place := stored.place;
    END IF;
    IF entry.name IS NULL OR NOT my_turn THEN
        refusal := CASE WHEN entry.name IS NULL THEN 'unknown' ELSE 'busy' END;
        RETURN;
    END IF;

    here := (pg_control_system()).system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/'
            || split_part(pg_relation_filepath('pg_catalog.pg_class'), '/', -2); -- as in machine/sql/history.sql
    IF history IS NULL THEN
        history := (SELECT CASE WHEN h.copied THEN '' ELSE h.history END FROM weir.home h WHERE h.seen_at IS NOT NULL);
    END IF;
    IF history <> here THEN
        refusal := 'copy';
        RETURN;
    END IF;

    ignored := set_config('TimeZone', entry.settings ->> 'time_zone', true);
    ignored := set_config('weir.message_lanes', message_lanes::text, true); -- for weir.vet
    SET CONSTRAINTS ALL IMMEDIATE; -- at the commit, a row's error would stop all others
    since := greatest(entry.emptied_at, now() - emptied_ago);
    PERFORM FROM weir.held_rows h WHERE h.subscription = subscription LIMIT 1;
    holding := FOUND;
END
$function$;
REVOKE ALL ON ROUTINE weir.begin_move(text,text,text[],interval,tid) FROM PUBLIC;

-- Gives each outbox table its four functions, and drops those of former ones. The settings stand in them as static SQL, so
-- that Postgres keeps their plans but knows of no dependency on a column. Only moves call them.
-- subscription/testdata/generated.sql shows those of one table.
CREATE OR REPLACE FUNCTION weir.create_move_functions()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET client_min_messages TO 'warning'
AS $function$
DECLARE
    mover  constant regrole := (SELECT proowner FROM pg_proc WHERE oid = 'weir.move_next'::regproc);
    wanted record;
    unused regprocedure;
BEGIN
    FOR unused IN
        SELECT oid
          FROM pg_proc, substring(proname FROM '^(?:usual|search|lookup|batch)_of_(.*)') subscription
         WHERE pronamespace = 'weir'::regnamespace AND subscription IS NOT NULL
           AND subscription NOT IN (SELECT name FROM weir.outbox_tables)
    LOOP
        EXECUTE format('DROP FUNCTION %s', unused);
    END LOOP;
    FOR wanted IN
        SELECT t.name AS subscription, f.*
          FROM weir.outbox_tables t,
               LATERAL (SELECT * FROM weir.usual_function_sql(t)
                         UNION ALL SELECT * FROM weir.search_function_sql(t)
                         UNION ALL SELECT * FROM weir.lookup_function_sql(t)
                         UNION ALL SELECT * FROM weir.batch_function_sql(t)) f
         WHERE f.body IS DISTINCT FROM (SELECT prosrc FROM pg_proc WHERE oid = to_regproc('weir.' || f.name)) COLLATE "C"
    LOOP
        PERFORM pg_advisory_xact_lock(weir.move_lock(wanted.subscription));
        EXECUTE format('DROP FUNCTION IF EXISTS weir.%1$I;
                        CREATE FUNCTION weir.%1$I(%2$s) LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS %3$L;
                        REVOKE ALL ON FUNCTION weir.%1$I FROM PUBLIC;
                        ALTER FUNCTION weir.%1$I OWNER TO %4$s', wanted.name, wanted.arguments, wanted.body, mover);
    END LOOP;
END
$function$;

-- Divides the held lines of an outbox table: those in retried get another try in this move, and those in left_out don't.
-- Only a few rows with errors get one in each move, so that they don't delay new rows. holding is from weir.begin_move.
--
-- first_keys has the rows that come first among those that order_by can't tell apart: see weir.page_sql. soon says that
-- a held row needs another try before long.
CREATE OR REPLACE FUNCTION weir.held_lines(entry weir.outbox_tables, holding boolean, OUT retried text[], OUT left_out text[], OUT first_keys text[], OUT soon boolean)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
BEGIN
    IF NOT holding THEN
        retried := '{}';
        left_out := '{}';
        first_keys := entry.undone;
        soon := false;
        RETURN;
    END IF;
    SELECT coalesce(array_agg(h.line) FILTER (WHERE h.again), '{}'),
           coalesce(array_agg(h.line ORDER BY h.line) FILTER (WHERE NOT h.again), '{}'),
           array_agg(h.key) FILTER (WHERE h.again) || entry.undone, -- a correction changes cmin too
           bool_or(h.locked OR h.due) IS TRUE
      INTO retried, left_out, first_keys, soon
      FROM (SELECT h.line, h.key, h.locked, h.retry_at <= now() AS due,
                   h.retry_at <= now() AND (h.locked OR row_number() OVER (PARTITION BY h.locked ORDER BY h.retry_at) <= 20) AS again
              FROM weir.held_rows h
             WHERE h.subscription = entry.name) h;
END
$function$;
REVOKE ALL ON ROUTINE weir.held_lines(weir.outbox_tables,boolean) FROM PUBLIC;

-- Reads a page of the pending rows that have these primary keys. It declines if only a search can tell which rows are next:
-- if a held line gets another try, if the fingerprint has changed, if rows can't be looked up, or if a row's key or
-- order_key fails. With refuse_drafts, it also declines if one of the rows is a draft. held is from weir.held_lines.
CREATE OR REPLACE FUNCTION weir.look_up_page(entry weir.outbox_tables, held record, fingerprint text, page_size integer, primary_keys text[], refuse_drafts boolean, OUT rows integer, OUT tables oid[], OUT places tid[], OUT versions xid[], OUT keys text[], OUT lines text[], OUT declined boolean)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
BEGIN
    declined := held.retried <> '{}' OR fingerprint IS DISTINCT FROM weir.move_fingerprint(entry, held.left_out);
    IF NOT declined THEN
        EXECUTE 'SELECT * FROM weir.lookup_of_' || entry.name || '($1, $2, $3, $4, $5)'
           INTO rows, tables, places, versions, keys, lines, declined
          USING page_size, held.left_out, held.first_keys, primary_keys, refuse_drafts;
    END IF;
EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
    declined := true;
END
$function$;
REVOKE ALL ON ROUTINE weir.look_up_page(weir.outbox_tables,record,text,integer,text[],boolean) FROM PUBLIC;

-- Returns the columns by which the WAL can announce the rows of an outbox table: its primary key. It is NULL if the table
-- has none or isn't published, or if time can make a row pending.
CREATE OR REPLACE FUNCTION weir.lookup_columns(entry weir.outbox_tables)
 RETURNS text[]
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT array_agg(k.name)
  FROM weir.primary_key_columns(to_regclass(entry.relation)) k
 WHERE NOT entry.timed
   AND EXISTS (SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid
                WHERE r.prrelid = to_regclass(entry.relation) AND p.pubname = 'weir_inserts')
$function$;
REVOKE ALL ON ROUTINE weir.lookup_columns(weir.outbox_tables) FROM PUBLIC;

-- Returns the function weir.lookup_of_NAME, which reads a page of those pending rows that have the primary keys
-- weir_primary_keys. It declines if the table has no weir.lookup_columns, or if it is to refuse drafts and finds one.
--
-- It looks for drafts BEFORE it reads the page, so that one of the two sees a draft that becomes pending meanwhile.
CREATE OR REPLACE FUNCTION weir.lookup_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    drafts text := 'NULL';
    lookup text;
BEGIN
    name := 'lookup_of_' || entry.name;
    arguments := 'weir_size integer, weir_left_out text[], weir_first text[], weir_primary_keys text[], weir_refuse_drafts boolean,
        OUT weir_rows integer, OUT weir_tables oid[], OUT weir_places tid[], OUT weir_versions xid[], OUT weir_keys text[],
        OUT weir_lines text[], OUT weir_declined boolean';
    IF weir.lookup_columns(entry) IS NULL THEN
        body := 'BEGIN weir_declined := true; END';
        RETURN;
    END IF;
    IF weir.draft_sql(entry) IS NOT NULL THEN
        drafts := weir.page_sql(entry, 'drafts') || ' INTO weir_declined';
    END IF;
    lookup := weir.prepared_sql(weir.page_sql(entry, 'lookup'), 4,
                                'weir_rows, weir_tables, weir_places, weir_versions, weir_keys, weir_lines');
    body := format($body$
#variable_conflict use_column
BEGIN
    weir_declined := false;
    IF weir_refuse_drafts THEN
        %1$s;
    END IF;
    IF NOT weir_declined THEN
        %2$s;
    END IF;
END
$body$, drafts, lookup);
END
$function$;
REVOKE ALL ON ROUTINE weir.lookup_function_sql(weir.outbox_tables) FROM PUBLIC;

-- The move of announced rows: looks up the rows whose primary keys the WAL has announced, and moves them carefully. keys
-- has each row's columns, one after the other. The caller knows of no other pending row, except those that the transactions
-- unannounced may commit. So it declines if one of those has ended, or if weir.look_up_page does.
--
-- running has the transactions that were running before it read the page: their rows may be announced, but not visible.
-- fingerprint is that of the latest search, and blocked says that the move has changed it by holding a line.
--
-- subscription/README.md describes the ways to move, and the arguments and results that they share.
CREATE OR REPLACE FUNCTION weir.move_announced(subscription text, page_size integer, history text, message_lanes text[], emptied_ago interval, INOUT place tid, INOUT uncounted_items bigint, INOUT uncounted_skipped bigint, keys text[], unannounced bigint[], fingerprint text, OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT unsent jsonb, OUT holding boolean, OUT blocked boolean, OUT running bigint[])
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
    move constant record := weir.begin_move(subscription, history, message_lanes, emptied_ago, place);
    held record;
    page record;
    done record;
BEGIN
    IF move.refusal IS NOT NULL THEN
        outcome := move.refusal;
        RETURN;
    END IF;
    held := weir.held_lines(move.entry, move.holding);
    running := weir.running_transactions();
    page := weir.look_up_page(move.entry, held, fingerprint, page_size, keys, refuse_drafts => true);
    IF page.declined OR unannounced <> '{}' AND NOT unannounced <@ weir.running_transactions() THEN
        outcome := 'declined';
        RETURN;
    END IF;

    done := weir.move_carefully(move, held, page, page.rows < page_size, true, uncounted_items, uncounted_skipped);
    SELECT done.place, done.uncounted_items, done.uncounted_skipped, done.outcome, done.reached, done.ids, done.lanes, done.unsent, done.holding
      INTO place, uncounted_items, uncounted_skipped, outcome, reached, ids, lanes, unsent, holding;
    blocked := done.blocked;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_announced(text,integer,text,text[],interval,tid,bigint,bigint,text[],bigint[],text) FROM PUBLIC;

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
REVOKE ALL ON ROUTINE weir.move_carefully(record,record,record,boolean,boolean,bigint,bigint) FROM PUBLIC;

-- Returns a text that changes whenever a relay's list of an outbox table's pending rows may have become incomplete. It has
-- two words: a hash of the server, the table and the settings, and one of the held lines, which must be sorted.
CREATE OR REPLACE FUNCTION weir.move_fingerprint(entry weir.outbox_tables, held_lines text[])
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    id      constant oid := to_regclass(entry.relation);
    started constant numeric := extract(epoch FROM pg_postmaster_start_time()); -- a failover may undo moves
BEGIN
    RETURN hashtextextended(concat_ws(' ', id, pg_relation_filenode(id), started, entry.key, entry.settings), 0)
           || ' ' || hashtextextended(held_lines::text, 0);
END
$function$;
REVOKE ALL ON ROUTINE weir.move_fingerprint(weir.outbox_tables,text[]) FROM PUBLIC;

-- The move of listed rows: looks up the first rows of a backlog from weir.pending_keys, and moves them carefully. keys has
-- each row's columns, one after the other. More rows may follow, so the outcome is never done. It declines if
-- weir.look_up_page does. fingerprint is that of the list, and blocked says that the move has changed it by
-- holding a line.
--
-- subscription/README.md describes the ways to move, and the arguments and results that they share.
CREATE OR REPLACE FUNCTION weir.move_listed(subscription text, page_size integer, history text, message_lanes text[], emptied_ago interval, INOUT place tid, INOUT uncounted_items bigint, INOUT uncounted_skipped bigint, keys text[], fingerprint text, OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT unsent jsonb, OUT holding boolean, OUT blocked boolean)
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
    move constant record := weir.begin_move(subscription, history, message_lanes, emptied_ago, place);
    held record;
    page record;
    done record;
BEGIN
    IF move.refusal IS NOT NULL THEN
        outcome := move.refusal;
        RETURN;
    END IF;
    held := weir.held_lines(move.entry, move.holding);
    page := weir.look_up_page(move.entry, held, fingerprint, page_size, keys, refuse_drafts => false);
    IF page.declined THEN
        outcome := 'declined';
        RETURN;
    END IF;

    done := weir.move_carefully(move, held, page, false, true, uncounted_items, uncounted_skipped);
    SELECT done.place, done.uncounted_items, done.uncounted_skipped, done.outcome, done.reached, done.ids, done.lanes, done.unsent, done.holding
      INTO place, uncounted_items, uncounted_skipped, outcome, reached, ids, lanes, unsent, holding;
    blocked := done.blocked;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_listed(text,integer,text,text[],interval,tid,bigint,bigint,text[],text) FROM PUBLIC;

-- Deprecated: relays of release 0.8.0 call it. It tells from its arguments which way they mean, and searches if that way
-- declines. Its owner is the role that moves rows, so weir.create_move_functions gives the tables' functions to that role.
CREATE OR REPLACE FUNCTION weir.move_next(subscription text, page_size integer DEFAULT 1000, history text DEFAULT NULL::text, message_lanes text[] DEFAULT NULL::text[], emptied_ago interval DEFAULT NULL::interval, INOUT place tid DEFAULT NULL::tid, crowded boolean DEFAULT false, INOUT uncounted_items bigint DEFAULT 0, INOUT uncounted_skipped bigint DEFAULT 0, announced text[] DEFAULT NULL::text[], unannounced bigint[] DEFAULT '{}'::bigint[], known_basis text DEFAULT NULL::text, INOUT usual boolean DEFAULT false, OUT outcome text, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT unmatched text, OUT repeated bigint, OUT held jsonb, OUT holding boolean, OUT wasted_pages bigint, OUT key_columns text[], OUT running bigint[], OUT basis text)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    unsent  jsonb;
    blocked boolean;
BEGIN
    outcome := 'declined';
    IF usual AND NOT crowded AND uncounted_items + uncounted_skipped = 0 THEN
        SELECT m.place, m.outcome, m.reached, m.ids, m.lanes, m.relation, m.timed, m.quiet, m.wasted_pages
          INTO place, outcome, reached, ids, lanes, relation, timed, quiet, wasted_pages
          FROM weir.move_usual(subscription, page_size, history, message_lanes, emptied_ago, place) m;
    ELSIF crowded AND known_basis <> '' AND announced IS NOT NULL THEN
        IF unannounced IS NULL THEN
            SELECT * INTO place, uncounted_items, uncounted_skipped, outcome, reached, ids, lanes, unsent, holding, blocked
              FROM weir.move_listed(subscription, page_size, history, message_lanes, emptied_ago, place, uncounted_items,
                                    uncounted_skipped, announced, known_basis);
        ELSE
            SELECT * INTO place, uncounted_items, uncounted_skipped, outcome, reached, ids, lanes, unsent, holding, blocked, running
              FROM weir.move_announced(subscription, page_size, history, message_lanes, emptied_ago, place, uncounted_items,
                                       uncounted_skipped, announced, unannounced, known_basis);
        END IF;
        basis := CASE WHEN NOT blocked THEN known_basis END;
        relation := coalesce((SELECT to_regclass(t.relation) FROM weir.outbox_tables t WHERE t.ctid = place AND t.name = subscription),
                             (SELECT to_regclass(t.relation) FROM weir.outbox_tables t WHERE t.name = subscription));
    END IF;
    usual := usual AND NOT crowded AND outcome <> 'declined';
    IF outcome = 'declined' THEN
        SELECT * INTO place, uncounted_items, uncounted_skipped, outcome, reached, ids, lanes, unsent, holding,
                      relation, timed, quiet, wasted_pages, key_columns, running, basis
          FROM weir.move_searched(subscription, page_size, history, message_lanes, emptied_ago, place, uncounted_items, uncounted_skipped,
                                  crowded, CASE WHEN announced IS NULL OR unannounced IS NULL THEN '{}' ELSE announced END);
    END IF;
    relation := coalesce(relation, 0);
    timed := timed IS TRUE;
    quiet := quiet IS TRUE;
    holding := holding IS TRUE;
    skipped := coalesce((unsent ->> 'skipped')::bigint, 0);
    repeated := coalesce((unsent ->> 'repeated')::bigint, 0);
    unmatched := unsent ->> 'unmatched';
    held := nullif(unsent -> 'held', 'null');
END
$function$;

-- Deprecated: relays of release 0.7.0 call it. It is a search, for a caller that remembers nothing from one move to the next.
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

-- The search: reads the next pending rows of an outbox table, and moves them carefully. It never declines.
--
-- wasted_pages is how many pages it has read beyond one for each row. key_columns are those by which rows can be looked
-- up. There are none if weir.search_function_sql says so, or if one of the rows with the primary keys new_keys is a draft.
--
-- With bloated, it also returns what the look-ups need: the transactions that were running before it read the page, and
-- the table's fingerprint. There is no fingerprint if the move may have changed the held lines.
--
-- subscription/README.md describes the ways to move, and the arguments and results that they share.
CREATE OR REPLACE FUNCTION weir.move_searched(subscription text, page_size integer, history text, message_lanes text[], emptied_ago interval, INOUT place tid, INOUT uncounted_items bigint, INOUT uncounted_skipped bigint, bloated boolean, new_keys text[], OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT unsent jsonb, OUT holding boolean, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT wasted_pages bigint, OUT key_columns text[], OUT running bigint[], OUT fingerprint text)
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
    move  constant record := weir.begin_move(subscription, history, message_lanes, emptied_ago, place);
    entry constant weir.outbox_tables := move.entry;
    held  record;
    page  record;
    done  record;
BEGIN
    relation := to_regclass(entry.relation);
    timed := entry.timed;
    IF move.refusal IS NOT NULL THEN
        outcome := move.refusal;
        RETURN;
    END IF;
    held := weir.held_lines(entry, move.holding);
    IF bloated AND held.retried = '{}' THEN
        running := weir.running_transactions();
        fingerprint := weir.move_fingerprint(entry, held.left_out);
    END IF;

    BEGIN
        EXECUTE 'SELECT * FROM weir.search_of_' || entry.name || '($1, $2, $3, $4)
                 page (rows, tables, places, versions, keys, lines, read, key_columns)'
           INTO page USING page_size, held.left_out, held.first_keys, new_keys;
    EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN -- a row's key or order_key has failed
        EXECUTE format('SELECT *, 0::bigint AS read, NULL::text[] AS key_columns FROM (%s) page', weir.page_sql(entry, 'tolerant'))
           INTO page USING page_size, held.left_out, held.first_keys;
    END;
    wasted_pages := page.read - page.rows;
    key_columns := page.key_columns;

    done := weir.move_carefully(move, held, page, page.rows < page_size, bloated, uncounted_items, uncounted_skipped);
    SELECT done.place, done.uncounted_items, done.uncounted_skipped, done.outcome, done.reached, done.ids, done.lanes, done.unsent, done.holding
      INTO place, uncounted_items, uncounted_skipped, outcome, reached, ids, lanes, unsent, holding;
    quiet := move.alone AND NOT timed AND NOT done.look_again;
    IF done.blocked THEN
        fingerprint := NULL;
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.move_searched(text,integer,text,text[],interval,tid,bigint,bigint,boolean,text[]) FROM PUBLIC;

-- The usual move: takes the next pending rows of an outbox table in one statement, weir.usual_of_NAME. If anything is
-- unusual, it changes nothing, its outcome is declined, and cause says why. error_code is the SQLSTATE of the cause error.
--
-- subscription/README.md describes the ways to move, and the arguments and results that they share.
CREATE OR REPLACE FUNCTION weir.move_usual(subscription text, page_size integer, history text, message_lanes text[], emptied_ago interval, INOUT place tid, OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT wasted_pages bigint, OUT cause text, OUT error_code text)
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
    move    constant record := weir.begin_move(subscription, history, message_lanes, emptied_ago, place);
    entry   constant weir.outbox_tables := move.entry;
    emptied boolean;
BEGIN
    relation := to_regclass(entry.relation);
    timed := entry.timed;
    IF move.refusal IS NOT NULL THEN
        outcome := move.refusal;
        RETURN;
    ELSIF move.holding THEN
        cause := 'held';
    ELSE
        EXECUTE 'SELECT * FROM weir.usual_of_' || entry.name || '($1, $2, $3, $4)'
           INTO reached, emptied, ids, lanes, wasted_pages, cause, error_code
          USING page_size, weir.move_deadline(), move.since, (entry.moved_keys -> 'highest')::bigint;
    END IF;
    IF cause IS NOT NULL THEN
        outcome := 'declined';
        RETURN;
    END IF;

    outcome := CASE WHEN emptied THEN 'done' ELSE 'more' END;
    quiet := move.alone AND NOT timed;
    place := weir.record_move(entry, move.place, reached, emptied, ids,
                              items => coalesce(cardinality(ids), 0), skipped => 0, undone => '{}');
END
$function$;
REVOKE ALL ON ROUTINE weir.move_usual(text,integer,text,text[],interval,tid) FROM PUBLIC;

-- Returns the query for the next $1 pending rows of an outbox table, without those of the lines $2. Its result has an
-- array for each column. Rows that order_by can't tell apart come in the order of their inserts, which cmin knows until
-- somebody writes to the row. So those with the keys $3 come first.
--
-- way is one of:
--
--   search     reads the table
--   tolerant   a search in which a key or order_key that fails is NULL
--   keys       a search that returns only the rows' primary keys
--   lookup     reads only the rows whose primary keys are in $4, one column after the other
--   drafts     only says whether one of those rows is a draft
--
-- The argument careful comes from a move of release 0.7.0 that has waited for the schema's upgrade.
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
    columns   text;
    results   text := 'count(*)::int AS rows, array_agg(weir_table) AS tables, array_agg(weir_place) AS places,
               array_agg(weir_version) AS versions, array_agg(weir_key) AS keys, array_agg(weir_line) AS lines';
BEGIN
    IF careful IS NOT NULL THEN -- its relay takes this for a busy table, and moves again
        RAISE EXCEPTION 'the schema was upgraded during this move' USING ERRCODE = 'lock_not_available';
    ELSIF way IN ('lookup', 'drafts') THEN
        -- Each key gets its own look-up. A join would scan the whole index whenever ANALYZE has found the table empty.
        -- CASE and tableoid hide all other ways from the planner. Partitions share values of ctid, so the key is checked again.
        SELECT format($where$ctid = ANY (ARRAY(SELECT weir_found.ctid
                                                 FROM %3$s, LATERAL (SELECT ctid FROM %4$s WHERE (%1$s) = (%2$s) OFFSET 0) weir_found))
                             AND CASE WHEN (%1$s) IN (SELECT %2$s FROM %3$s) AND (%5$s
                                      ) THEN true END$where$,
                      string_agg(quote_ident(k.name), ', '), string_agg(format('($4)[weir_at + %s]::%s', k.number, k.type), ', '),
                      format('generate_series(0, cardinality($4) - 1, %s) weir_at', count(*)), entry.relation,
                      CASE way WHEN 'drafts' THEN weir.draft_sql(entry) ELSE pending END)
          INTO pending
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        IF way = 'drafts' THEN
            RETURN format('SELECT count(*) > 0 FROM %s WHERE %s', entry.relation, pending);
        END IF;
        order_by := 'tableoid = 0, ' || order_by;
    ELSIF way = 'keys' THEN
        SELECT format(' ARRAY[%s] AS weir_columns,', string_agg(format('%I::text COLLATE "C"', k.name), ', '))
          INTO columns
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        results := 'array_agg(weir_columns)';
    ELSIF way = 'tolerant' THEN
        key := format('weir.text_or_null(%L, %s.*)', key, entry.relation);
        order_key := format('weir.text_or_null(%L, %s.*)', order_key, entry.relation);
    END IF;
    key := format('coalesce(%s, ctid::text) COLLATE "C"', key);
    line := format($$left(coalesce('order_key ' || %s COLLATE "C", 'row ' || %s), 300)$$, order_key, key);
    RETURN format($sql$
        SELECT %6$s
          FROM (SELECT *
                  FROM (SELECT tableoid AS weir_table, ctid AS weir_place, xmin AS weir_version, cmin AS weir_command,
                               %4$s AS weir_key, %5$s AS weir_line,%7$s
                               rank() OVER (ORDER BY %3$s
                               ) AS weir_rank
                          FROM %1$s
                         WHERE (%2$s
                               ) AND (cardinality($2) = 0 OR %5$s NOT IN (SELECT unnest($2)))
                         ORDER BY %3$s
                         FETCH FIRST ($1) ROWS WITH TIES) first_rows
                 ORDER BY weir_rank, array_position($3, weir_key), weir_command::text::bigint, weir_place
                 LIMIT $1) page$sql$,
        entry.relation, pending, order_by, key, line, results, columns);
END
$function$;

-- Lists the primary keys of the next pending rows of an outbox table that are in no held line, in the order of their
-- moves. The results are for weir.move_listed; basis is the table's fingerprint.
CREATE OR REPLACE FUNCTION weir.pending_keys(subscription text, most integer, OUT keys text[], OUT basis text)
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
AS $function$
DECLARE
    entry constant weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    held  constant text[] := ARRAY(SELECT h.line FROM weir.held_rows h WHERE h.subscription = entry.name ORDER BY h.line);
BEGIN
    basis := weir.move_fingerprint(entry, held);
    IF entry.name IS NOT NULL THEN
        PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
        EXECUTE weir.page_sql(entry, 'keys') INTO keys USING most, held, entry.undone;
        keys := ARRAY(SELECT unnest(keys));
    END IF;
END
$function$;

-- Ends a move: adds its counts to the entry at a place, and returns the entry's new place. ids are the move's own items.
-- A look that has found no row writes only once a minute, to show that a relay attends to the table.
CREATE OR REPLACE FUNCTION weir.record_move(entry weir.outbox_tables, place tid, reached integer, emptied boolean, ids bigint[], items bigint, skipped bigint, undone text[])
 RETURNS tid
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
BEGIN
    IF reached = 0 THEN
        IF items + skipped = 0 AND entry.emptied_at BETWEEN now() - interval '1 minute' AND clock_timestamp() THEN
            RETURN place;
        END IF;
    ELSIF entry.key_sequence IS NOT NULL AND ids <> '{}' -- of moves in quick succession, only a few pay for this
          AND ((entry.moved_keys ->> 'at')::timestamptz BETWEEN now() - interval '20 ms' AND now()) IS NOT TRUE THEN
        entry.moved_keys := weir.moved_keys(entry, ids[cardinality(ids) - jsonb_array_length(entry.settings -> 'items') + 1:]);
    END IF;
    UPDATE weir.outbox_tables t
       SET items = t.items + items,
           skipped = t.skipped + skipped,
           moved_at = now(),
           emptied_at = CASE WHEN emptied THEN now() ELSE t.emptied_at END,
           moved_keys = entry.moved_keys,
           undone = undone
     WHERE t.ctid = place
    RETURNING t.ctid INTO place;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'somebody has changed weir.outbox_tables during a move' USING ERRCODE = 'lock_not_available';
    END IF;
    RETURN place;
END
$function$;
REVOKE ALL ON ROUTINE weir.record_move(weir.outbox_tables,tid,integer,boolean,bigint[],bigint,bigint,text[]) FROM PUBLIC;

-- Returns the function weir.search_of_NAME, which searches for a page of pending rows. It also returns how many pages of
-- the table it has read, and weir.lookup_columns, unless one of the rows with the primary keys weir_new_keys is a draft.
--
-- It looks for drafts BEFORE it reads the page, so that one of the two sees a draft that becomes pending meanwhile.
CREATE OR REPLACE FUNCTION weir.search_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    columns constant text[] := weir.lookup_columns(entry);
    search  constant text := weir.prepared_sql(weir.page_sql(entry, 'search'), 3,
                                               'weir_rows, weir_tables, weir_places, weir_versions, weir_keys, weir_lines');
    fetched text := format('pg_stat_get_xact_blocks_fetched(%L::regclass)', entry.relation);
    drafts  text := 'NULL';
BEGIN
    IF weir.draft_sql(entry) IS NOT NULL AND columns IS NOT NULL THEN
        drafts := weir.page_sql(entry, 'drafts') || ' INTO weir_has_draft';
    END IF;
    IF (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = to_regclass(entry.relation)) THEN
        fetched := format('(SELECT sum(pg_stat_get_xact_blocks_fetched(t)) FROM unnest(weir.with_descendants(%L)) t)', entry.relation);
    END IF;
    name := 'search_of_' || entry.name;
    arguments := 'weir_size integer, weir_left_out text[], weir_first text[], weir_new_keys text[],
        OUT weir_rows integer, OUT weir_tables oid[], OUT weir_places tid[], OUT weir_versions xid[], OUT weir_keys text[],
        OUT weir_lines text[], OUT weir_read bigint, OUT weir_key_columns text[]';
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_has_draft boolean := false;
BEGIN
    IF weir_new_keys <> '{}' THEN
        %1$s;
    END IF;
    IF NOT weir_has_draft THEN
        weir_key_columns := %2$L;
    END IF;
    weir_read := %3$s;
    %4$s;
    weir_read := %3$s - weir_read;
END
$body$, drafts, columns, fetched, search);
END
$function$;
REVOKE ALL ON ROUTINE weir.search_function_sql(weir.outbox_tables) FROM PUBLIC;

-- Returns the function weir.usual_of_NAME, which makes the usual move in one statement: no row is locked, and each becomes
-- new items. Otherwise it changes nothing, and returns one of these causes:
--
--   unsuited   the table isn't ordered by its primary key alone: a move that is taken back erases the rows' cmin. Or it
--              has partitions or another entry, or its marks may be slow.
--   locked     another transaction has locked a row or a table
--   row        a row has changed meanwhile, has met no item's where, or is still pending after its mark
--   repeated   an item was there already
--   sequence   the rows may follow a restart of the sequence. weir_highest is the highest moved key.
--   error      any other error. It returns only the SQLSTATE, since a message may quote a row.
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
    key     constant text := CASE WHEN entry.key_sequence IS NULL THEN 'NULL::bigint' ELSE entry.key END;
    probing text;
    moving  text;
BEGIN
    name := 'usual_of_' || entry.name;
    arguments := 'weir_size integer, weir_until timestamptz, weir_since timestamptz, weir_highest bigint DEFAULT NULL,
        OUT weir_rows integer, OUT weir_emptied boolean, OUT weir_ids bigint[], OUT weir_lanes text[], OUT weir_wasted bigint,
        OUT weir_cause text, OUT weir_error_code text';
    IF ARRAY[btrim(entry.settings ->> 'order_by')] <> ARRAY(SELECT quote_ident(k.name) COLLATE "default" FROM weir.primary_key_columns(id) k)
       OR weir.mark_calls_code(entry)
       OR (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = id)
       OR EXISTS (SELECT FROM weir.outbox_tables t WHERE t.name <> entry.name AND id = ANY (weir.with_descendants(to_regclass(t.relation)))) THEN
        body := $$BEGIN weir_cause := 'unsuited'; END$$;
        RETURN;
    END IF;
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s RETURNING (%s\n) IS NOT TRUE',
                          entry.relation, entry.settings ->> 'set', chosen, entry.settings ->> 'pending');
    END IF;
    probing := format('SELECT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = %L::regclass AND tgtype & 24 <> 0) %s LIMIT 1',
                      entry.relation, pending);
    -- As in weir.move_sql, rows flow through one by one. One that has changed since the snapshot gets no item and no mark.
    moving := format($sql$
        WITH weir_taken AS MATERIALIZED (
            SELECT weir_table, weir_place, weir_key
              FROM (SELECT *, bool_and(clock_timestamp() < $2) OVER (ROWS UNBOUNDED PRECEDING) AS in_time
                      FROM (SELECT tableoid AS weir_table, ctid AS weir_place, %s AS weir_key %s LIMIT $1 FOR UPDATE NOWAIT) locked) timed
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
               ARRAY(SELECT weir_key::bigint FROM weir_taken), cardinality(ARRAY(SELECT 1 FROM weir_marked WHERE gone))$sql$,
        key, pending, entry.relation, weir.items_sql(entry, '$3'), marking);
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_triggers boolean; -- on DELETE or UPDATE; NULL if no row is pending
    weir_due      integer; -- items
    weir_keys     bigint[];
    weir_gone     integer;
BEGIN
    weir_wasted := pg_stat_get_xact_blocks_fetched(%1$L::regclass);
    %2$s;
    weir_wasted := pg_stat_get_xact_blocks_fetched(%1$L::regclass) - weir_wasted;
    IF weir_triggers IS NULL THEN
        weir_rows := 0;
        weir_emptied := true;
    ELSIF weir_triggers THEN
        weir_cause := 'unsuited';
    ELSE
        %3$s;
        weir_rows := cardinality(weir_keys);
        IF weir_rows = 0 OR weir_gone <> weir_rows OR weir_due <> cardinality(weir_ids) THEN
            weir_cause := CASE WHEN weir_due <> cardinality(weir_ids) THEN 'repeated' ELSE 'row' END;
            RAISE EXCEPTION 'take the move back';
        END IF;
        weir_emptied := weir_rows < weir_size AND clock_timestamp() < weir_until;
        IF weir_keys[1] <= weir_highest THEN
            IF weir_highest = ANY (weir_keys) OR NOT weir_emptied AND weir_highest > weir_keys[weir_rows]
               OR weir_highest > weir.last_drawn(to_regclass(%4$L)) THEN
                weir_cause := 'sequence';
                RAISE EXCEPTION 'take the move back';
            END IF;
        END IF;
        weir_wasted := weir_wasted - weir_rows;
    END IF;
EXCEPTION WHEN OTHERS THEN
    weir_rows := NULL;
    weir_ids := NULL;
    weir_lanes := NULL;
    IF SQLSTATE IN ('55P03', '40P01') THEN -- lock_not_available, deadlock_detected
        weir_cause := 'locked';
    ELSIF weir_cause IS NULL THEN
        weir_cause := 'error';
        weir_error_code := SQLSTATE;
    END IF;
END
$body$, entry.relation, weir.prepared_sql(probing, 1, 'weir_triggers'),
        weir.prepared_sql(moving, 3, 'weir_ids, weir_lanes, weir_due, weir_keys, weir_gone'), entry.key_sequence);
END
$function$;
-- +goose StatementEnd

-- Whoever could move rows may use each way, so that relays go on moving before anybody runs weir migrate roles.
-- +goose StatementBegin
DO $$
DECLARE
    caller regrole;
    unused regprocedure;
BEGIN
    FOR caller IN
        SELECT a.grantee FROM pg_proc p, aclexplode(p.proacl) a
         WHERE p.oid = 'weir.move_next'::regproc AND a.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.move_usual, weir.move_searched, weir.move_announced, weir.move_listed TO %s', caller);
    END LOOP;
    PERFORM weir.create_move_functions();
    FOR unused IN SELECT oid FROM pg_proc WHERE pronamespace = 'weir'::regnamespace AND proname ~ '^page_of_' LOOP
        EXECUTE format('DROP FUNCTION %s', unused);
    END LOOP;
END
$$;
-- +goose StatementEnd
