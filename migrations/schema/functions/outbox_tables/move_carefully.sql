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
