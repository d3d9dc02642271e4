-- The move of listed rows: looks up the first rows of a backlog from weir.pending_keys, and moves them carefully. keys has
-- each row's columns, one after the other. More rows may follow, so the outcome is never done. It declines if
-- weir.look_up_page does. fingerprint is that of the list, and blocked says that the move has changed it by
-- holding a line.
--
-- internal/delivery/subscription/README.md describes the ways to move, and the arguments and results that they share.
CREATE OR REPLACE FUNCTION weir.move_listed(subscription text, page_size integer, history text, emptied_ago interval, INOUT place tid, INOUT uncounted_items bigint, INOUT uncounted_skipped bigint, keys text[], fingerprint text, OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT unsent jsonb, OUT holding boolean, OUT blocked boolean)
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
    move constant record := weir.begin_move(subscription, history, emptied_ago, place);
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
