-- Notes the rows between two positions of a cursor that its view has left out, as weir.dropping says. If that condition
-- can't be run, every row that the view doesn't show is in doubt.
CREATE OR REPLACE FUNCTION weir.note_dropped(known weir.views, counted pg_snapshot, goal pg_snapshot)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    unused   CONSTANT xid8 := '9223372036854775807'; -- tells the row from those of the view's other tables
    source   regclass := to_regclass(format('weir.%I', known.view));
    relation regclass;
    doubt    text;
    tried    boolean;
BEGIN
    FOR relation IN SELECT id FROM weir.tables_behind(known.view, known.mark) WHERE top AND has_table_privilege(id, 'SELECT') LOOP
        FOREACH tried IN ARRAY '{false,true}'::boolean[] LOOP
            BEGIN
                doubt := CASE WHEN tried THEN 'true' ELSE weir.dropping(source, relation) END;
                EXIT WHEN doubt IS NULL;
                EXECUTE format($q$
                    INSERT INTO weir.escaped_rows (view, what, relation, mark, data, certain)
                    SELECT $1, 'dropped', $2, %1$I, weir.without(weir.row_json(weir_row.*), $3, $2), true
                      FROM %2$s weir_row
                     WHERE %3$s AND %1$I < pg_snapshot_xmax($4) AND pg_visible_in_snapshot(%1$I, $4)
                       AND CASE WHEN %4$s THEN NOT EXISTS (SELECT FROM (%5$s) v WHERE v.xact = %6$L AND to_jsonb(v) -> 'payload' IS DISTINCT FROM 'null') END$q$,
                    known.mark, relation, weir.uncounted(known.mark, counted), doubt,
                    weir.view_over(source, relation, format('SELECT * FROM jsonb_populate_record(weir_row.*, ''{"%s": "%s"}'')', known.mark, unused)), unused)
                  USING known.view, relation, weir.spare_columns(known.view, relation, restorable => known.mark <> 'weir_xact'), goal;
                EXIT;
            EXCEPTION WHEN OTHERS THEN -- a view may raise any error, and one row's must not stop the others
            END;
        END LOOP;
    END LOOP;
    -- The note of a later change stands for the row.
    DELETE FROM weir.escaped_rows d USING weir.escaped_rows c
     WHERE (d.view, d.what) = (known.view, 'dropped') AND (c.view, c.what, c.mark) = (d.view, 'changed', d.mark) AND d.data @> c.was;
END
$function$;
