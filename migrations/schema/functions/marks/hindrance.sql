-- Says why a view's cursor must not move, and after a colon what to do: it would pass rows that the view doesn't show.
-- That is NULL if the cursor may move. Tables that the owner of this schema may not read are taken as empty.
CREATE OR REPLACE FUNCTION weir.hindrance(view text, counted pg_snapshot, OUT problem text, OUT guard_helps boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    known  weir.views := (SELECT v FROM weir.views v WHERE v.view = hindrance.view);
    behind regclass[];
    joined regclass[];
    other  regclass;
    hidden boolean;
    unlike boolean := false;
    moved  timestamptz;
    movers xid8[];
    again  text;
    shown  text := array_to_string(ARRAY(SELECT quote_ident(c) FROM unnest(known.columns) c WHERE c <> known.mark), ', ');
    copies CONSTANT text := 'the new table has rows with a new weir_xact that may be copies of counted rows, so all rows '
                            'wait: to mark them as billed, set weir_xact to ''2'' (unless it is ''1'') in %s. Then repeat '
                            'weir usage attach. After that, set weir_xact to DEFAULT in any of those rows that aren''t '
                            'billed yet';
BEGIN
    SELECT array_agg(id), array_agg(id) FILTER (WHERE id <> ALL (known.tables)), min(secured) INTO behind, joined, other FROM weir.tables_behind(view, known.mark);
    IF behind IS NULL THEN
        RETURN; -- the view is gone, which stops the cursor anyway
    ELSIF other IS NOT NULL AND known.guarded THEN
        problem := format('row security may hide rows of %s from the view, so all rows wait: give the view''s owner BYPASSRLS', other);
        RETURN;
    END IF;
    SELECT c.oid INTO other
      FROM unnest(known.names) name
      JOIN pg_namespace n ON n.nspname = (parse_ident(name))[1]::name
      JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = (parse_ident(name))[2]::name
     WHERE c.relkind IN ('r', 'p') AND c.oid <> ALL (behind)
       AND c.oid <> ALL (known.tables);
    IF FOUND THEN
        problem := format('the table %s was replaced, and the view still reads the old one, so all rows wait: point the view at the new table', other);
        RETURN;
    END IF;
    FOR other IN SELECT attrelid FROM pg_attribute a JOIN pg_class c ON c.oid = attrelid AND c.relkind = 'r'
                  WHERE attrelid = ANY (known.tables || behind) AND attname = known.mark AND (attrelid = ANY (behind)) <> (attrelid = ANY (known.tables))
                  ORDER BY attrelid = ANY (behind) LOOP -- weir.guard accepts only what comes after the tables that have left
        BEGIN
            IF other <> ALL (behind) THEN
                EXECUTE format('SELECT EXISTS (SELECT %1$I FROM ONLY %2$s WHERE %3$s EXCEPT (%4$s))', known.mark, other, weir.uncounted(known.mark, counted),
                               (SELECT string_agg(format('SELECT %I FROM ONLY %s WHERE %s', known.mark, t, weir.uncounted(known.mark, counted)), ' UNION ALL ') FROM unnest(behind) t))
                   INTO hidden;
                IF hidden THEN
                    problem := format('the view no longer reads %s, which has rows that aren''t counted, so all rows wait: '
                                      'copy its rows WHERE %s to the table that takes its place, including their column %I',
                                      other, weir.uncounted(known.mark, counted), known.mark);
                    RETURN;
                ELSIF joined <> '{}' AND starts_with(view, 'source_') THEN
                    EXECUTE format('SELECT EXISTS (%3$s) AND EXISTS (SELECT FROM ONLY %1$s WHERE weir_xact <> ''1'' AND pg_visible_in_snapshot(weir_xact, $1) AND ROW(%2$s)::text IN (%3$s))', other, shown,
                                   (SELECT string_agg(format('SELECT ROW(%s)::text FROM ONLY %s WHERE %s', shown, t, weir.uncounted(known.mark, counted)), ' UNION ALL ') FROM unnest(joined) t))
                       INTO hidden USING counted;
                    IF hidden THEN
                        problem := format(copies, format('the rows that have the same (%s) as a row of %s', shown, other));
                        RETURN;
                    END IF;
                END IF;
            ELSIF pg_partition_root(other) = ANY (known.tables) THEN
                EXECUTE format('SELECT EXISTS (SELECT FROM ONLY %s WHERE %2$I > ''1'' AND pg_visible_in_snapshot(%2$I, $1))', other, known.mark) INTO hidden USING counted;
                IF hidden THEN
                    problem := format('the new partition %s came with older rows that weir would never read, so all rows '
                                      'wait: if those older rows aren''t billed yet, set their %I to DEFAULT; if they are, '
                                      'run SELECT weir.guard(%L)',
                                      other, known.mark, view);
                    guard_helps := true;
                    RETURN;
                END IF;
            END IF;
        EXCEPTION WHEN insufficient_privilege THEN
            NULL;
        WHEN undefined_column THEN
            unlike := true;
        END;
    END LOOP;
    -- If the old table is gone or has other columns, any row from before the cursor's last move may be a copy.
    IF starts_with(view, 'source_') AND known.tables <> '{}'
       AND (unlike OR NOT behind && known.tables AND NOT EXISTS (SELECT FROM pg_class WHERE oid = ANY (known.tables))) THEN
        moved := (SELECT written_at FROM weir.cursors WHERE source = substr(view, 8));
        BEGIN
            EXECUTE format('SELECT EXISTS (SELECT FROM weir.%I WHERE %s AND at < $1)', view, weir.uncounted('xact', counted)) INTO hidden USING moved;
            IF hidden THEN
                problem := format(copies, format('the rows whose time is before %s', moved));
                RETURN;
            END IF;
        EXCEPTION WHEN insufficient_privilege THEN
            NULL;
        END;
    END IF;
    movers := ARRAY(SELECT DISTINCT mark FROM weir.tallies r WHERE r.view = hindrance.view AND rows <= 0 AND removed IS NOT NULL
                       AND EXISTS (SELECT FROM weir.tallies i WHERE i.view = r.view AND i.mark = r.mark AND i.rows > 0));
    IF movers <> '{}' THEN
        FOR other IN SELECT id FROM weir.tables_behind(view, known.mark) WHERE top AND has_table_privilege(id, 'SELECT') AND NOT row_security_active(id) LOOP
            again := '(weir_xact, ' || weir.digest(view, other, true) || format(') IN (SELECT mark, unnest(removed) FROM weir.tallies WHERE view = %L AND rows = 0)', view);
            CONTINUE WHEN again IS NULL;
            EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE weir_xact = ANY ($1) AND %s)', other, again) INTO hidden USING movers;
            IF hidden THEN
                problem := format('counted rows were deleted and inserted again with new marks, so all rows wait: mark the '
                                  'new rows as already billed. (If they are new usage, write DEFAULT in place of ''2''.) To do so, '
                                  'run UPDATE %s SET weir_xact = ''2'' WHERE weir_xact BETWEEN %L AND %L AND %s', other,
                                  (SELECT min(m) FROM unnest(movers) m), (SELECT max(m) FROM unnest(movers) m), again);
                RETURN;
            END IF;
        END LOOP;
    END IF;
    IF EXISTS (SELECT FROM weir.escaped_rows e WHERE e.view = hindrance.view AND NOT certain AND what = 'renewed' AND pg_visible_in_snapshot(mark, counted)) THEN
        problem := format('counted rows got a new weir_xact and would count twice, so all rows wait: leave that column out of upserts, and run SELECT weir.bill_escaped(%L, ''renewed'')', view);
        RETURN;
    END IF;
    IF known.final IS NOT NULL AND EXISTS (SELECT unnest(behind) EXCEPT SELECT relation FROM weir.guards(view) WHERE job = 'final' AND enabled) THEN
        problem := format('a table lacks the trigger that marks final rows, so all rows wait: run SELECT weir.guard(%L)', view);
        guard_helps := true;
        RETURN;
    END IF;
END
$function$;
