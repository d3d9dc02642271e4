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
