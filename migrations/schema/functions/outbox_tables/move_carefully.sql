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
    partial   constant boolean := unannounced IS NULL; -- the announced rows are only the first of a backlog
    search    boolean;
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
        basis := weir.move_basis(entry, left_out);
    END IF;
    read_page := 'SELECT * FROM weir.page_of_' || entry.name || '($1, $2, $3, $4, $5)
                  page (rows, tables, places, versions, keys, lines, read, key_columns)';
    BEGIN
        search := (basis = known_basis) IS NOT TRUE;
        -- Announced rows are looked up before a search too, since they may be drafts.
        EXECUTE read_page INTO page USING page_size, left_out, first, announced, NOT partial;
        IF page.read IS NULL THEN
            IF NOT search AND unannounced <> '{}' THEN -- the page may have passed the rows of one that has ended
                search := NOT unannounced <@ weir.running_transactions();
            END IF;
            IF search THEN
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
    emptied := reached = page.rows AND page.rows < page_size AND (page.read IS NOT NULL OR NOT partial);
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
