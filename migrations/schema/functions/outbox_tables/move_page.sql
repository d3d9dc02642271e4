-- Moves a page of rows in batches, which grow while they succeed, and shrink until they have found a row that fails.
-- reached is how many rows it has dealt with: at least one, and no more than keep its locks to a quarter of a second.
-- After a restart of the table's sequence, it holds all rows instead.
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
    move_batch constant text := 'SELECT * FROM weir.batch_of_' || entry.name || '($1, $2, $3, $4, $5, $6, $7, $8, $9)
                                 batch (moved, locked, cut_short, ids, lanes, skipped, repeated, error, state, marking)';
    size       integer := 200;
    tries      integer := 0;
    compare    boolean := false; -- costs more, so only once a row has come under a known key
    cautious   boolean;
    singly     boolean;
    rehearsed  boolean;
    began      timestamptz;
    last       integer;
    numbers    integer[];
    number     integer;
    batch      record;
    restart    text;
BEGIN
    reached := 0;
    skipped := 0;
    repeated := 0;
    blocked := '{}';
    undone := entry.undone;
    IF page.rows > 0 AND entry.key_sequence IS NOT NULL THEN
        IF weir.sequence_restarted(entry, page.keys) THEN
            restart := weir.restart_error(entry);
            SELECT array_agg(line), jsonb_agg(jsonb_build_object('key', key, 'error', restart))
                                    FILTER (WHERE weir.hold_row(entry.name, line, key, restart, locked => false))
              INTO blocked, held
              FROM (SELECT DISTINCT ON (line) line, key
                      FROM unnest(page.lines, page.keys) WITH ORDINALITY r (line, key, n)
                     ORDER BY line, n) first_rows;
            reached := page.rows;
            RETURN;
        END IF;
    END IF;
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
        EXECUTE move_batch INTO batch USING numbers, page.tables, page.places, page.versions, until, since, page.lines, singly, compare;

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

        IF batch.state IN ('WE001', 'WR003') AND batch.marking IS NOT TRUE AND NOT compare THEN
            compare := true;
            CONTINUE;
        END IF;
        IF rehearsed IS NULL THEN -- raises what isn't the fault of a row
            EXECUTE move_batch USING '{}'::integer[], page.tables, page.places, page.versions, until, since, page.lines, false, compare;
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
