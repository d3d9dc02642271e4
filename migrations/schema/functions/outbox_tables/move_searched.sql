-- The search: reads the next pending rows of an outbox table, and moves them carefully. It never declines.
--
-- wasted_pages is how many pages it has read beyond one for each row. key_columns are those by which rows can be looked
-- up. There are none if weir.search_function_sql says so, or if one of the rows with the primary keys new_keys is a draft.
--
-- With bloated, it also returns what the look-ups need: the transactions that were running before it read the page, and
-- the table's fingerprint. There is no fingerprint if the move may have changed the held lines.
--
-- internal/delivery/subscription/README.md describes the ways to move, and the arguments and results that they share.
CREATE OR REPLACE FUNCTION weir.move_searched(subscription text, page_size integer, history text, emptied_ago interval, INOUT place tid, INOUT uncounted_items bigint, INOUT uncounted_skipped bigint, bloated boolean, new_keys text[], OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT unsent jsonb, OUT holding boolean, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT wasted_pages bigint, OUT key_columns text[], OUT running bigint[], OUT fingerprint text)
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
    move  constant record := weir.begin_move(subscription, history, emptied_ago, place);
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
