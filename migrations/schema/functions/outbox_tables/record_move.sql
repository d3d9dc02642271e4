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
           key_sequence = entry.key_sequence,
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
