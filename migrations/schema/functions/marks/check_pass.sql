-- Follows each move of a cursor. It refuses one that would pass hidden rows, and decides which of the noted writes the
-- pass has missed: it has seen the same writes as this function.
CREATE OR REPLACE FUNCTION weir.check_pass()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    name    text;
    problem text;
    known   weir.views;
    behind  regclass[];
    present text; -- SQL for the rows that have the tallies' marks; NULL if weir may not read them all
    lost    bigint;
BEGIN
    IF TG_RELID = 'weir.staged_rows'::regclass THEN -- a subscription reads a staged row once more, for its item
        UPDATE weir.escaped_rows e SET certain = true
         WHERE NOT certain AND what = 'deleted' AND (e.view, e.mark) IN (SELECT 'subscription_' || subscription, xact FROM gone);
        RETURN NULL;
    ELSIF TG_RELID = 'weir.escaped_rows'::regclass THEN
        RAISE EXCEPTION 'this note is about a billed row that got a new mark, and without the note that row would count '
                        'twice: run SELECT weir.bill_escaped(%, ''renewed'')', quote_literal(OLD.view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF TG_RELID = 'weir.cursors'::regclass THEN
        name := 'source_' || coalesce(NEW.source, OLD.source);
    ELSIF TG_RELID = 'weir.subscriptions'::regclass THEN
        name := 'subscription_' || coalesce(NEW.name, OLD.name);
    ELSE
        RAISE EXCEPTION 'weir.check_pass() belongs to weir''s cursors alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP <> 'UPDATE' THEN
        DELETE FROM weir.tallies WHERE view = name;
        DELETE FROM weir.escaped_rows WHERE view = name;
        DELETE FROM weir.views WHERE view = name;
        INSERT INTO weir.views (view, mark)
        SELECT name, CASE TG_TABLE_NAME WHEN 'cursors' THEN 'weir_xact' ELSE 'weir_' || substr(name, 14) END
         WHERE TG_OP = 'INSERT' AND name <> 'source_usage';
        PERFORM weir.note_tables(name);
        -- A cursor goes by this server's transaction ids, which a table of Citus doesn't have. Each has this trigger.
        behind := ARRAY(SELECT tgrelid FROM weir.views JOIN pg_trigger ON tgrelid = ANY (tables)
                         WHERE view = name AND tgfoid = to_regproc('pg_catalog.citus_truncate_trigger'));
        IF behind <> '{}' THEN
            RAISE EXCEPTION 'weir can''t follow %, which Citus manages: its rows are on other servers', behind[1]
                USING ERRCODE = 'feature_not_supported', HINT = 'Call the functions of schema weir_citus where you write the rows: see docs/operate/several-servers.md#citus.';
        END IF;
        RETURN NULL;
    END IF;
    problem := (weir.hindrance(name, OLD.snapshot)).problem;
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    known := (SELECT v FROM weir.views v WHERE v.view = name);
    SELECT array_agg(id), CASE WHEN bool_and(has_table_privilege(id, 'SELECT') AND NOT row_security_active(id)) FILTER (WHERE top) THEN
           string_agg(format('UNION ALL SELECT %1$I, -1 FROM %2$s %3$s WHERE %1$I > ''0'' AND %1$I = ANY (ARRAY(SELECT mark FROM taken WHERE rows > 0))',
                             known.mark, CASE WHEN pg_partition_root(id) IS NULL THEN 'ONLY' END, id), ' ') FILTER (WHERE top) END
      INTO behind, present FROM weir.tables_behind(known.view, known.mark);
    -- A tally for fewer rows may commit after the pass that has taken its mark.
    EXECUTE format('WITH taken AS (DELETE FROM weir.tallies WHERE view = $1 AND (%s AND mark < pg_snapshot_xmax($2) OR rows <= 0) AND pg_visible_in_snapshot(mark, $2) RETURNING mark, rows)
                    SELECT coalesce(sum(rows), 0) FROM (SELECT sum(rows) AS rows FROM (TABLE taken %s) w GROUP BY mark) m WHERE rows > 0',
                   weir.uncounted('mark', OLD.snapshot), coalesce(present, 'LIMIT 0')) INTO lost USING name, NEW.snapshot;
    IF TG_TABLE_NAME = 'subscriptions' AND NOT behind @> known.tables AND has_table_privilege(format('weir.%I', name), 'SELECT') THEN -- staged rows are read once more
        EXECUTE format('SELECT $2 + count(*) FROM (SELECT key COLLATE "C", xact FROM weir.staged_rows WHERE subscription = $1 EXCEPT
                        SELECT key::text COLLATE "C", xact FROM weir.%I WHERE xact > ''0'' AND xact IN (SELECT xact FROM weir.staged_rows)) s', name) INTO lost USING substr(name, 14), lost;
    END IF;
    INSERT INTO weir.escaped_rows (view, what, relation, mark, data, certain)
    SELECT name, 'lost', behind[1], pg_snapshot_xmin(OLD.snapshot), jsonb_build_object('rows', lost), true WHERE lost > 0;
    PERFORM weir.note_tables(name), weir.note_dropped(known, OLD.snapshot, NEW.snapshot);
    DELETE FROM weir.escaped_rows WHERE view = name AND id = ANY (ARRAY(SELECT weir.harmless_notes(name)));
    WITH judged AS (
        SELECT e.id, (what = 'deleted') = CASE
               WHEN TG_TABLE_NAME = 'cursors' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot)
               WHEN what = 'copied' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot) AND pg_visible_in_snapshot(noted_by, NEW.snapshot)
               ELSE NOT pg_visible_in_snapshot(mark, OLD.snapshot)
                    OR EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = e.mark AND s.subscription = substr(e.view, 14)) END AS missed
          FROM weir.escaped_rows e
         WHERE e.view = name AND NOT certain AND pg_visible_in_snapshot(mark, NEW.snapshot)
    ), seen AS (
        DELETE FROM weir.escaped_rows e USING judged j WHERE e.view = name AND e.id = j.id AND NOT j.missed
    )
    UPDATE weir.escaped_rows e SET certain = true FROM judged j WHERE e.view = name AND e.id = j.id AND j.missed;
    IF known.guarded AND cardinality(behind) > 1 THEN
        PERFORM weir.watch_partitions(name, known.mark, behind);
    END IF;
    RETURN NULL;
END
$function$;
