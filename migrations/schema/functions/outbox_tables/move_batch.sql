-- Moves the rows of a page that have these numbers, except for those that another transaction has locked or changed, and
-- those behind them in their lines. If rows make that fail, it moves none, and returns the error.
--
-- THE ORDER: lock, enqueue, mark. A mark that is rolled back erases the rows' cmin, so whatever else may fail comes first.
CREATE OR REPLACE FUNCTION weir.move_batch(statements record, page record, numbers integer[], OUT moved integer[], OUT locked integer[], OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT error text, OUT waited boolean, OUT undone boolean)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    marking boolean := false;
    gone    bigint;
BEGIN
    EXECUTE statements.locking INTO moved USING numbers, page.tables, page.places, page.versions;
    IF cardinality(moved) < cardinality(numbers) THEN
        WITH missed AS (
            SELECT n, page.lines[n] AS line, n <> ALL (moved) AS lacking,
                   count(*) FILTER (WHERE n <> ALL (moved)) OVER (PARTITION BY page.lines[n] ORDER BY n) AS so_far
              FROM unnest(numbers) n
        )
        SELECT ARRAY(SELECT n FROM missed WHERE so_far = 0), ARRAY(SELECT n FROM missed WHERE lacking AND so_far = 1)
          INTO moved, locked;
    END IF;

    EXECUTE statements.enqueueing INTO ids, lanes, skipped, repeated USING moved, page.tables, page.places, page.versions;

    marking := true;
    EXECUTE statements.marking INTO gone USING moved, page.tables, page.places, page.versions;
    IF gone <> cardinality(moved) THEN
        RAISE EXCEPTION 'the row is still pending after after_move: correct that setting, or the trigger that keeps the row';
    END IF;
EXCEPTION WHEN OTHERS THEN
    -- What fails without rows isn't the fault of one. Nor are errors of the connection, resources or system.
    IF numbers = '{}' OR left(SQLSTATE, 2) IN ('08', '25', '53', '57', '58') THEN
        RAISE;
    END IF;
    error := SQLERRM;
    IF marking AND SQLSTATE IN ('42P01', '42883', '42704') THEN
        error := error || ': give the table''s trigger functions their own path, with ALTER FUNCTION … SET search_path';
    END IF;
    waited := SQLSTATE IN ('55P03', '40P01'); -- lock_not_available, deadlock_detected
    undone := marking;
END
$function$;
