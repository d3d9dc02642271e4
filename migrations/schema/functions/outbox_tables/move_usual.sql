-- The usual move: takes the next pending rows of an outbox table in one statement, weir.usual_of_NAME. If anything is
-- unusual, it changes nothing, its outcome is declined, and cause says why. error_code is the SQLSTATE of the cause error.
--
-- internal/delivery/subscription/README.md describes the ways to move, and the arguments and results that they share.
CREATE OR REPLACE FUNCTION weir.move_usual(subscription text, page_size integer, history text, emptied_ago interval, INOUT place tid, OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT wasted_pages bigint, OUT cause text, OUT error_code text)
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
    move    constant record := weir.begin_move(subscription, history, emptied_ago, place);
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
        EXECUTE 'SELECT * FROM weir.usual_of_' || entry.name || '($1, $2, $3, $4, $5)'
           INTO reached, emptied, ids, lanes, wasted_pages, cause, error_code
          USING page_size, weir.move_deadline(), move.since, (entry.moved_keys -> 'highest')::bigint, entry.key_sequence;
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
