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
 SET plan_cache_mode TO 'force_generic_plan'
 SET standard_conforming_strings TO 'on'
AS $function$
#variable_conflict use_variable
DECLARE
    own     xid8 := pg_current_xact_id_if_assigned();
    counted pg_snapshot;
    oldest  xid8;    -- no row with a lower mark waits for weir
    reused  boolean; -- the server's transaction ids went backwards
    shown   text;    -- SQL for a hash of the columns that the view reads
    former  text := 'old_rows t'; -- SQL for the rows as they were before the statement
    escaped text;    -- a query of the rows to note
    spare   name[];  -- the columns that the notes leave out
    added   bigint;
    passed  bigint;
    hashes  bigint[];
    suspect boolean;
    moving  text := current_setting('weir.moving', true); -- on, or billing within weir.bill_escaped
    callers text;
    renewed text := 'false'; -- SQL for whether a row has got a new mark by accident
    fields  text;    -- SQL for the columns that the view reads, as a list of texts
    severed text;    -- SQL for whether a row has only lost references to other rows
    -- The queries have the parameters $1 own, $2 reused, $3 oldest, $4 counted, $5 the view and $6 the table.
    staged  CONSTANT text := 'EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = mark AND ''subscription_'' || s.subscription = $5)';
BEGIN
    IF TG_NARGS <> 2 THEN
        RAISE EXCEPTION 'weir.note_escape() belongs to the triggers of weir.guard alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF own IS NULL AND TG_OP <> 'TRUNCATE' OR moving = 'billing' AND TG_OP = 'INSERT' THEN
        RETURN NULL;
    ELSIF TG_ARGV[1] = 'weir_xact' THEN
        SELECT snapshot INTO counted FROM weir.cursors WHERE source = substr(TG_ARGV[0], 8);
    ELSE
        SELECT snapshot INTO counted FROM weir.subscriptions WHERE name = substr(TG_ARGV[0], 14);
        IF TG_OP IN ('DELETE', 'TRUNCATE') THEN
            SELECT xact INTO oldest FROM weir.staged_rows ORDER BY xact LIMIT 1;
        END IF;
    END IF;
    IF counted IS NULL OR NOT EXISTS (SELECT FROM weir.views v WHERE v.view = TG_ARGV[0] AND (TG_RELID = ANY (v.tables) OR pg_partition_root(TG_RELID) = ANY (v.tables))) THEN
        RETURN NULL; -- no longer a table of the view
    END IF;
    reused := pg_visible_in_snapshot(own, counted);
    oldest := least(oldest, pg_snapshot_xmin(counted));

    -- An ordinary statement ends after one test and its tally. Postgres keeps the plan of a test that isn't in EXECUTE.
    -- THIS BLOCK ONLY READS, and names every column that the writes below it use. If a block that catches errors wrote,
    -- it would take a subtransaction's id, and 65 of those in one transaction slow down every snapshot on the server.
    BEGIN
        IF TG_OP = 'INSERT' AND TG_ARGV[1] = 'weir_xact' THEN
            SELECT count(*) FILTER (WHERE t.weir_xact = own), bool_or(t.weir_xact NOT IN (own, '1')) INTO added, suspect FROM new_rows t;
        ELSIF TG_OP = 'INSERT' THEN
            EXECUTE format('SELECT count(*) FILTER (WHERE %1$I = $1), bool_or(%1$I NOT IN ($1, ''1'')) FROM new_rows', TG_ARGV[1]) INTO added, suspect USING own;
        ELSIF TG_OP = 'UPDATE' THEN
            shown := weir.digest(TG_ARGV[0], TG_RELID, false);
            EXECUTE format('SELECT (SELECT sum(hashtextextended(%1$I::text, %2$s)) FROM old_rows) <> (SELECT sum(hashtextextended(%1$I::text, %2$s)) FROM new_rows)', TG_ARGV[1], shown) INTO suspect;
        ELSIF TG_OP = 'TRUNCATE' THEN -- it also fires the triggers of the partitions that have one
            suspect := true;
            former := format('%s t WHERE %I > ''0'' AND (tableoid = $6 OR tableoid NOT IN (SELECT relation FROM weir.guards($5) WHERE job = ''emptied''))', TG_RELID::regclass, TG_ARGV[1]);
            EXECUTE format('SELECT t.* FROM %s t WHERE %I > ''0'' LIMIT 0', TG_RELID::regclass, TG_ARGV[1]);
        ELSIF TG_ARGV[1] = 'weir_xact' THEN
            SELECT bool_or(t.weir_xact >= oldest), count(*) FILTER (WHERE pg_visible_in_snapshot(t.weir_xact, counted)) INTO suspect, passed FROM old_rows t;
            shown := CASE WHEN passed > 0 AND moving IS DISTINCT FROM 'on' AND NOT reused THEN weir.digest(TG_ARGV[0], TG_RELID, true) END;
            IF shown IS NOT NULL THEN
                EXECUTE format('SELECT %s FROM old_rows LIMIT 0', shown);
            END IF;
        ELSE
            EXECUTE format('SELECT true FROM old_rows WHERE %I >= $1', TG_ARGV[1]) INTO suspect USING oldest;
        END IF;
    EXCEPTION WHEN undefined_column OR insufficient_privilege THEN -- the mark is gone, or weir may not read a truncated table
        RAISE WARNING 'weir.%: rows of this statement may go unbilled: %', TG_ARGV[0], SQLERRM;
        RETURN NULL;
    END;
    IF TG_OP = 'DELETE' AND shown IS NOT NULL THEN -- an array holds a limited number of hashes
        FOR hashes IN EXECUTE format('SELECT array_agg(%1$s) FROM old_rows WHERE weir_xact <> ''1'' AND pg_visible_in_snapshot(weir_xact, $1) ' || CASE WHEN passed > 1000000 THEN 'GROUP BY %1$s %% $2' ELSE '' END,
                                     shown) USING counted, passed / 1000000 LOOP
            INSERT INTO weir.tallies (view, mark, rows, removed) VALUES (TG_ARGV[0], own, 0, hashes);
        END LOOP;
    END IF;
    IF added > 0 AND NOT reused THEN
        INSERT INTO weir.tallies (view, mark, rows) VALUES (TG_ARGV[0], own, added);
    ELSIF suspect AND TG_OP <> 'INSERT' THEN
        EXECUTE format('INSERT INTO weir.tallies (view, mark, rows) SELECT $5, mark, sum(n) FROM (SELECT %I, -1 FROM %s %s) w (mark, n)
                         WHERE mark >= $3 AND NOT pg_visible_in_snapshot(mark, $4) GROUP BY mark HAVING sum(n) < 0 OR sum(n) > 0 AND mark = $1', TG_ARGV[1], former,
                       CASE TG_OP WHEN 'UPDATE' THEN format('UNION ALL SELECT %1$I, 1 FROM new_rows', TG_ARGV[1]) END)
          USING own, reused, oldest, counted, TG_ARGV[0], TG_RELID;
    END IF;
    IF (CASE moving WHEN 'billing' THEN false WHEN 'on' THEN added > 0 AND TG_ARGV[1] = 'weir_xact' ELSE suspect OR reused END) IS NOT TRUE THEN
        RETURN NULL;
    END IF;

    -- A new mark is meant only if the statement spells it out. Its value is the same as that of an upsert's excluded row.
    GET DIAGNOSTICS callers = PG_CONTEXT;
    IF TG_OP = 'UPDATE' AND TG_ARGV[1] = 'weir_xact' AND concat_ws(' ', current_query(), callers) !~* 'weir_xact"?\s*=\s*\(?(default\M|(pg_catalog\.)?pg_current_xact_id)' THEN
        renewed := format('(mark <> earlier AND earlier NOT IN (''1'', $1) AND earlier >= %L AND NOT pg_visible_in_snapshot(mark, $4))',
                          (SELECT CASE WHEN v.final IS NULL THEN '0' ELSE '1' END FROM weir.views v WHERE v.view = TG_ARGV[0]));
    END IF;
    -- Deleting a row may set the foreign key of millions of counted rows to NULL. Their usage stays billed.
    SELECT string_agg(format('ROW(%I)::text', attname), ', ' ORDER BY i),
           string_agg(format('n.fields[%1$s] IN (o.fields[%1$s]%2$s)', i, CASE WHEN refers THEN ', ''()''' END), ' AND ')
      INTO fields, severed
      FROM (SELECT attname, row_number() OVER () AS i, EXISTS (
                   SELECT FROM pg_constraint WHERE conrelid = TG_RELID AND contype = 'f' AND attnum = ANY (conkey)) AS refers
              FROM weir.views v
              JOIN pg_attribute ON attrelid = TG_RELID AND attname = ANY (v.columns)
             WHERE v.view = TG_ARGV[0] AND v.mark = 'weir_xact' AND TG_OP = 'UPDATE') c
    HAVING bool_or(refers);
    escaped := CASE
        WHEN moving = 'on' THEN 'SELECT ''renewed'', ''2''::xid8, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.weir_xact = $1'
        WHEN TG_OP = 'INSERT' THEN format('SELECT ''copied'', t.%1$I, weir.row_json(t.*), NULL::jsonb FROM new_rows t WHERE t.%1$I <> ''1'' AND (t.%1$I <> $1 OR $2)', TG_ARGV[1])
        -- Postgres lists the two versions of the rows in the same order, also of those that move to another partition.
        WHEN TG_OP = 'UPDATE' THEN format('SELECT CASE WHEN %4$s THEN ''renewed'' WHEN mark = $1 THEN ''copied'' ELSE ''changed'' END,
                                          CASE WHEN %4$s THEN earlier ELSE mark END, weir.row_json(n.r), weir.row_json(o.r)
                                     FROM (SELECT row_number() OVER (), %1$I, %2$s, ARRAY[%5$s]::text[], coalesce(t.*) FROM old_rows t) o (i, earlier, shown, fields, r)
                                     JOIN (SELECT row_number() OVER (), %1$I, %2$s, ARRAY[%5$s]::text[], coalesce(t.*) FROM new_rows t) n (i, mark, shown, fields, r) USING (i)
                                    WHERE %4$s OR CASE mark WHEN $1 THEN $2 AND earlier <> $1
                                                  ELSE (mark > ''2'' OR mark = ''2'' AND earlier = ''2'') AND (mark, n.shown) <> (earlier, o.shown)
                                                       AND NOT (%6$s) AND NOT %3$s END',
                                          TG_ARGV[1], shown, staged, renewed, fields, coalesce(severed, 'false'))
        ELSE format('SELECT ''deleted'', mark, weir.row_json(r), NULL::jsonb FROM (SELECT %I, coalesce(t.*) FROM %s) o (mark, r)
                      WHERE mark >= $3 AND (NOT pg_visible_in_snapshot(mark, $4) OR %s)', TG_ARGV[1], former, staged) END;
    spare := weir.spare_columns(TG_ARGV[0], TG_RELID, restorable => TG_ARGV[1] <> 'weir_xact' AND (TG_OP <> 'UPDATE' OR reused));
    EXECUTE format('INSERT INTO weir.escaped_rows (view, relation, what, mark, data, was)
                    SELECT $5, $6, what, mark, weir.without(data, $7, $6), weir.without(was, $7, $6) FROM (%s OFFSET 0) e (what, mark, data, was)', escaped)
      USING own, reused, oldest, counted, TG_ARGV[0], TG_RELID, spare;
    RETURN NULL;
END
$function$;
