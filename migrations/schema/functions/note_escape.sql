-- The trigger on an application's table that fills weir.escaped_rows. Its arguments are the view and the mark's column.
-- It changes no row and refuses none.
CREATE OR REPLACE FUNCTION weir.note_escape()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
 SET extra_float_digits TO '1'
AS $function$
#variable_conflict use_variable
DECLARE
    own     xid8 := pg_current_xact_id_if_assigned();
    counted pg_snapshot;
    oldest  xid8;    -- no row with a lower mark waits for weir
    reused  boolean; -- the server's transaction ids went backwards
    shown   text;    -- SQL for the columns that the view reads
    escaped text;    -- a query of the rows to note
    suspect boolean;
    moving  text := current_setting('weir.moving', true); -- on, or billing within weir.bill_escaped
    callers text;
    renewed text := 'false'; -- SQL for whether a row has got a new mark by accident
    -- The queries have the parameters $1 own, $2 reused, $3 oldest, $4 counted, $5 the view and $6 the table.
    staged  CONSTANT text := 'EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = mark AND ''subscription_'' || s.subscription = $5)';
BEGIN
    IF TG_NARGS <> 2 THEN
        RAISE EXCEPTION 'weir.note_escape() belongs to the triggers of weir.guard alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF own IS NULL AND TG_OP <> 'TRUNCATE' OR moving = 'billing' OR moving = 'on' AND (TG_OP <> 'INSERT' OR TG_ARGV[1] <> 'weir_xact') THEN
        RETURN NULL;
    ELSIF TG_ARGV[1] = 'weir_xact' THEN
        SELECT snapshot INTO counted FROM weir.cursors WHERE source = substr(TG_ARGV[0], 8);
    ELSE
        SELECT snapshot INTO counted FROM weir.subscriptions WHERE name = substr(TG_ARGV[0], 14);
        IF TG_OP IN ('DELETE', 'TRUNCATE') THEN
            SELECT xact INTO oldest FROM weir.staged_rows ORDER BY xact LIMIT 1;
        END IF;
    END IF;
    IF counted IS NULL THEN
        RETURN NULL;
    END IF;
    reused := pg_visible_in_snapshot(own, counted);
    oldest := least(oldest, pg_snapshot_xmin(counted));

    -- An ordinary statement ends after one cheap test. Postgres keeps the plan of a test that isn't in EXECUTE.
    IF TG_OP = 'INSERT' AND TG_ARGV[1] = 'weir_xact' THEN
        suspect := EXISTS (SELECT FROM new_rows t WHERE t.weir_xact NOT IN (own, '1'));
    ELSIF TG_OP = 'DELETE' AND TG_ARGV[1] = 'weir_xact' THEN
        suspect := EXISTS (SELECT FROM old_rows t WHERE t.weir_xact >= oldest);
    ELSIF TG_OP = 'INSERT' THEN
        EXECUTE format('SELECT true FROM new_rows WHERE %I <> $1', TG_ARGV[1]) INTO suspect USING own;
    ELSIF TG_OP = 'DELETE' THEN
        EXECUTE format('SELECT true FROM old_rows WHERE %I >= $1', TG_ARGV[1]) INTO suspect USING oldest;
    ELSIF TG_OP = 'UPDATE' THEN
        SELECT 'ROW(' || array_to_string(ARRAY(SELECT quote_ident(attname) FROM pg_attribute WHERE attrelid = TG_RELID AND attnum > 0 AND attname = ANY (v.columns)), ', ') || ')'
          INTO shown FROM weir.views v WHERE v.view = TG_ARGV[0];
        EXECUTE format('SELECT (SELECT sum(hashtextextended(%1$s::text, 0)) FROM old_rows) <> (SELECT sum(hashtextextended(%1$s::text, 0)) FROM new_rows)', shown) INTO suspect;
    END IF;
    IF (suspect OR reused OR moving = 'on' OR TG_OP = 'TRUNCATE') IS NOT TRUE THEN
        RETURN NULL;
    ELSIF NOT EXISTS (SELECT FROM weir.views v WHERE v.view = TG_ARGV[0] AND (TG_RELID = ANY (v.tables) OR pg_partition_root(TG_RELID) = ANY (v.tables))) THEN
        RETURN NULL; -- no longer a table of the view
    END IF;

    -- A new mark is meant only if the statement spells it out. Its value is the same as that of an upsert's excluded row.
    GET DIAGNOSTICS callers = PG_CONTEXT;
    IF TG_OP = 'UPDATE' AND TG_ARGV[1] = 'weir_xact' AND concat_ws(' ', current_query(), callers) !~* 'weir_xact"?\s*=\s*\(?(default\M|(pg_catalog\.)?pg_current_xact_id)' THEN
        renewed := format('(mark <> earlier AND earlier NOT IN (''1'', $1) AND earlier >= %L AND NOT pg_visible_in_snapshot(mark, $4))',
                          (SELECT CASE WHEN v.final IS NULL THEN '0' ELSE '1' END FROM weir.views v WHERE v.view = TG_ARGV[0]));
    END IF;
    escaped := CASE
        WHEN moving = 'on' THEN 'SELECT ''renewed'', ''0''::xid8, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.weir_xact = $1'
        WHEN TG_OP = 'INSERT' THEN format('SELECT ''copied'', t.%1$I, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.%1$I <> ''1'' AND (t.%1$I <> $1 OR $2)', TG_ARGV[1])
        -- Postgres lists the two versions of the rows in the same order, also of those that move to another partition.
        WHEN TG_OP = 'UPDATE' THEN format('SELECT CASE WHEN %4$s THEN ''renewed'' WHEN mark = $1 THEN ''copied'' ELSE ''changed'' END,
                                          CASE WHEN %4$s THEN earlier ELSE mark END, weir.row_json(n.r), weir.row_json(o.r)
                                     FROM (SELECT row_number() OVER (), %1$I, %2$s::text, coalesce(t.*) FROM old_rows t) o (i, earlier, shown, r)
                                     JOIN (SELECT row_number() OVER (), %1$I, %2$s::text, coalesce(t.*) FROM new_rows t) n (i, mark, shown, r) USING (i)
                                    WHERE %4$s OR CASE mark WHEN $1 THEN $2 AND earlier <> $1 ELSE mark > ''1'' AND n.shown <> o.shown AND NOT %3$s END', TG_ARGV[1], shown, staged, renewed)
        ELSE format('SELECT ''deleted'', mark, weir.row_json(r), NULL::jsonb FROM (SELECT %I, coalesce(t.*) FROM %s) o (mark, r)
                      WHERE mark >= $3 AND (NOT pg_visible_in_snapshot(mark, $4) OR %s)', TG_ARGV[1],
                    CASE TG_OP WHEN 'DELETE' THEN 'old_rows t' -- TRUNCATE also fires the triggers of the partitions that have one
                    ELSE format('%s t WHERE %I > ''0'' AND (tableoid = $6 OR tableoid NOT IN (SELECT relation FROM weir.guards($5) WHERE job = ''emptied''))',
                                TG_RELID::regclass, TG_ARGV[1]) END, staged) END;
    EXECUTE format('INSERT INTO weir.escaped_rows (view, relation, what, mark, data, was) SELECT $5, $6, e.* FROM (%s) e', escaped)
      USING own, reused, oldest, counted, TG_ARGV[0], TG_RELID;
    RETURN NULL;
EXCEPTION WHEN undefined_column OR insufficient_privilege THEN -- the mark is gone, or weir may not read a truncated table
    IF TG_NARGS <> 2 THEN
        RAISE;
    END IF;
    RAISE WARNING 'weir.%: rows of this statement may go unbilled: %', TG_ARGV[0], SQLERRM;
    RETURN NULL;
END
$function$;
