-- Records which tables are behind a view.
CREATE OR REPLACE FUNCTION weir.note_tables(view text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = note_tables.view);
    behind  record;
    other   regclass;
    shared  text; -- the columns that all of these tables have
    waiting CONSTANT text := 'SELECT ROW(%s)::text FROM ONLY %s WHERE %I = ''1''';
    lost    bigint;
BEGIN
    WITH b AS (SELECT * FROM weir.tables_behind(view, known.mark))
    SELECT ARRAY(SELECT id FROM b ORDER BY 1) AS tables, ARRAY(SELECT name FROM b WHERE top) AS names,
           ARRAY(SELECT DISTINCT unnest(columns) FROM b ORDER BY 1) AS columns
      INTO behind;
    IF behind.tables = '{}' OR known.tables = behind.tables AND known.columns = behind.columns AND known.names @> behind.names THEN
        RETURN;
    END IF;
    FOR other IN SELECT attrelid FROM pg_attribute
                  WHERE known.final IS NOT NULL AND attrelid = ANY (known.tables) AND attrelid <> ALL (behind.tables) AND attname = known.mark LOOP
        shared := array_to_string(ARRAY(SELECT quote_ident(attname) FROM pg_attribute WHERE attrelid = ANY (behind.tables || other) AND attnum > 0 AND NOT attisdropped
                                         GROUP BY attname HAVING count(*) > cardinality(behind.tables)), ', ');
        BEGIN
            EXECUTE format('SELECT count(*) FROM (%s EXCEPT ALL (%s)) w', format(waiting, shared, other, known.mark),
                           (SELECT string_agg(format(waiting, shared, t, known.mark), ' UNION ALL ') FROM unnest(behind.tables) t)) INTO lost;
            INSERT INTO weir.escaped_rows (view, what, relation, mark, data, certain)
            SELECT known.view, 'lost', other, '1', jsonb_build_object('rows', lost), true
             WHERE lost > 0 AND NOT EXISTS (SELECT FROM weir.escaped_rows e WHERE e.view = known.view AND e.relation = other AND e.mark = '1');
        EXCEPTION WHEN insufficient_privilege THEN
            NULL;
        END;
    END LOOP;
    UPDATE weir.views v
       SET tables = behind.tables, columns = behind.columns,
           writes = coalesce(v.writes, (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(behind.tables) t)),
           names = ARRAY(SELECT unnest(behind.names) UNION SELECT n FROM unnest(v.names) n WHERE n <> ALL (v.tables::text[]))
     WHERE v.view = known.view;
END
$function$;
