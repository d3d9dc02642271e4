-- Makes items of the next pending rows of an outbox table, and marks or deletes those rows. It is one statement, so that
-- a relay that freezes holds no lock on the application's rows. With the definer's rights, a relay needs none on the table.
-- If there is nothing to do, it writes nothing.
--
-- outcome is done, more (call it again at once), busy (another relay is moving) or unknown. quiet says that no row can
-- become pending before the WAL moves on. lanes has the lane of each of ids, and held the rows with new errors.
CREATE OR REPLACE FUNCTION weir.move_rows(subscription text, OUT outcome text, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT held jsonb)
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
 SET enable_hashjoin TO 'off'
 SET enable_mergejoin TO 'off'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '1.1'
 SET cpu_index_tuple_cost TO '0.005'
AS $function$
#variable_conflict use_variable
DECLARE
    page_size constant integer := 1000;
    -- A commit is in the WAL before its rows are visible. Until then, its transaction counts as running.
    alone     constant boolean := age(pg_snapshot_xmin(pg_current_snapshot())::xid) <= 0;
    stored    record;
    entry     weir.outbox_tables;
    holds     record;
    page      record;
    done      record;
    emptied   boolean;
    released  bigint := 0;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'weir.move_rows needs the isolation level READ COMMITTED';
    END IF;
    SELECT t AS entry, t.xmin AS version INTO stored FROM weir.outbox_tables t WHERE t.name = subscription;
    entry := stored.entry;
    outcome := 'unknown';
    relation := coalesce(to_regclass(entry.relation), 0);
    timed := entry.timed IS TRUE;
    quiet := false;
    skipped := 0;
    repeated := 0;
    IF entry.name IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);

    -- Only a few rows with errors get another try in one move, so that they don't delay new rows.
    SELECT coalesce(array_agg(line) FILTER (WHERE retried), '{}') AS retried,
           coalesce(array_agg(key) FILTER (WHERE retried), '{}') || entry.undone AS first, -- a correction changes cmin too
           coalesce(array_agg(line) FILTER (WHERE NOT retried), '{}') AS left_out,
           coalesce(bool_or(locked OR due), false) AS soon
      INTO holds
      FROM (SELECT h.line, h.key, h.locked, h.retry_at <= now() AS due,
                   h.retry_at <= now() AND (h.locked OR row_number() OVER (PARTITION BY h.locked ORDER BY h.retry_at) <= 20) AS retried
              FROM weir.held_rows h
             WHERE h.subscription = subscription) h;
    BEGIN
        EXECUTE weir.page_sql(entry, careful => false) INTO page USING page_size, holds.left_out, holds.first;
    EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
        EXECUTE weir.page_sql(entry, careful => true) INTO page USING page_size, holds.left_out, holds.first;
    END;

    outcome := 'done';
    quiet := alone AND NOT timed AND NOT holds.soon;
    IF page.rows = 0 AND holds.retried = '{}' AND entry.emptied_at BETWEEN now() - interval '1 minute' AND clock_timestamp() THEN
        RETURN;
    END IF;

    -- Each move and each new setting changes this row. So if it has the same version, the page is still the next one.
    PERFORM FROM weir.outbox_tables t WHERE t.name = subscription AND t.xmin = stored.version FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        outcome := 'busy';
        RETURN;
    END IF;
    SET CONSTRAINTS ALL IMMEDIATE; -- at the commit, a row's error would stop all others
    done := weir.move_page(entry, page);
    emptied := done.reached = page.rows AND page.rows < page_size;

    IF holds.retried <> '{}' THEN
        DELETE FROM weir.held_rows h
         WHERE h.subscription = subscription
           AND h.line IN (SELECT line FROM unnest(holds.retried) line WHERE emptied OR line = ANY (page.lines[:done.reached])
                          EXCEPT SELECT unnest(done.blocked));
        GET DIAGNOSTICS released = ROW_COUNT;
    END IF;
    UPDATE weir.outbox_tables t
       SET items = t.items + coalesce(cardinality(done.ids), 0),
           skipped = t.skipped + done.skipped,
           moved_at = now(),
           emptied_at = CASE WHEN emptied THEN now() ELSE t.emptied_at END,
           undone = CASE WHEN emptied AND holds.left_out || done.blocked = '{}' THEN '{}' ELSE done.undone END
     WHERE t.name = subscription;

    IF NOT emptied OR released > 0 AND holds.left_out <> '{}' THEN
        outcome := 'more';
    END IF;
    quiet := quiet AND done.blocked = '{}';
    ids := done.ids;
    lanes := done.lanes;
    skipped := done.skipped;
    repeated := done.repeated;
    held := done.held;
END
$function$;
