-- Has the escaped rows of one kind counted, and returns their number. A deleted row is inserted again. Any other row gets
-- a new mark, and so counts with its whole present value. If the mark stands for other usage too, that of another
-- source or of another row of the view, weir.count_alone counts the row instead. It also counts a deleted row whose note
-- lacks a column that the table's constraints, partitioning or triggers need.
CREATE OR REPLACE FUNCTION weir.bill_escaped(view text, what text)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    kind   CONSTANT text := what;
    known  weir.views := (SELECT v FROM weir.views v WHERE v.view = bill_escaped.view);
    tops   regclass[] := ARRAY(SELECT id FROM weir.tables_behind(view, known.mark) WHERE top);
    e      weir.escaped_rows;
    target regclass;
    kept   text;
    keys   text;
    fields text[];
    filled text[]; -- SQL for their values
    same   text;
    spare  name[];
    unused name[]; -- the columns that an INSERT into an attached table can do without
    scant  boolean; -- the note lacks another one
    listed text;   -- SQL for all columns of the saved row
    write  text;
    reset  text;   -- SQL that sets a row's columns to the saved ones
    fanned xid8;   -- the mark that alone was found for
    taken  text[] := '{}'; -- the places of the changed rows that were counted without a new mark
    lost   text;
    place  record;
    latest jsonb;
    unsure boolean;
    billed bigint := 0;
    barred bigint := 0;
    reason text;
    gone   bigint := 0;
    moving text := coalesce(current_setting('weir.moving', true), '');
    marks  name[] := ARRAY(SELECT mark FROM weir.views);
    reads  name[] := ARRAY(SELECT unnest(columns) FROM weir.tables_behind(view, known.mark) WHERE top EXCEPT SELECT known.mark);
    shared boolean := starts_with(view, 'source_') AND EXISTS ( -- another source reads the same marks, so a new one counts a row for both
                      SELECT FROM weir.views v WHERE starts_with(v.view, 'source_') AND v.view <> known.view
                         AND v.tables || ARRAY(SELECT id FROM weir.tables_behind(v.view, v.mark)) && ARRAY(SELECT id FROM weir.tables_behind(known.view, v.mark)));
    alone  boolean := shared;
    twins  bigint[] := ARRAY(SELECT unnest(array_agg(r.id)) FROM weir.escaped_rows r -- one row may have been put back, and deleted again
                              WHERE r.view = bill_escaped.view AND r.what = kind GROUP BY r.data HAVING count(*) > 1);
BEGIN
    what := replace(what, 'dropped', 'copied'); -- both stand in the table, with a mark that the cursor has passed
    IF tops = '{}' OR (what IN ('copied', 'changed', 'deleted', 'renewed')) IS NOT TRUE THEN
        RAISE EXCEPTION 'weir.bill_escaped: the first argument must name the view, as source_NAME or subscription_NAME, and '
                        'the second must be copied, changed, deleted, dropped or renewed'
                        USING ERRCODE = 'invalid_parameter_value';
    ELSIF pg_visible_in_snapshot(pg_current_xact_id(), weir.counted(view)) THEN
        RAISE EXCEPTION 'weir.bill_escaped: the server''s transaction ids went backwards: try again when they have passed %', pg_snapshot_xmax(weir.counted(view))
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF what = 'deleted' AND EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = bill_escaped.view AND r.what = 'renewed' AND pg_visible_in_snapshot(r.mark, weir.counted(r.view))) THEN
        RAISE EXCEPTION 'weir.bill_escaped: a deleted row may already be billed, because some billed rows got a new mark '
                        '(they are noted as renewed): run SELECT weir.bill_escaped(%, ''renewed'') first', quote_literal(view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    -- A pass that has begun may still see a deleted row. This waits for that pass, or makes it fail.
    UPDATE weir.cursors SET cut = cut + 1, written_at = CASE WHEN copied THEN written_at ELSE now() END WHERE 'source_' || source = view;
    DELETE FROM weir.escaped_rows r
     WHERE r.view = bill_escaped.view AND r.id = ANY (ARRAY(SELECT weir.harmless_notes(bill_escaped.view)));
    PERFORM set_config('weir.moving', 'billing', true);
    SET CONSTRAINTS ALL IMMEDIATE; -- a deferred one would refuse the commit, and so all rows
    FOR e IN SELECT * FROM weir.escaped_rows r
              WHERE r.view = bill_escaped.view AND r.what = kind
                AND (r.certain OR r.what = 'renewed' OR (r.what = 'deleted') <> pg_visible_in_snapshot(r.mark, weir.counted(r.view)))
              ORDER BY CASE r.what WHEN 'renewed' THEN -r.id ELSE r.id END
                FOR UPDATE LOOP
        target := CASE WHEN cardinality(tops) = 1 THEN tops[1] ELSE coalesce(pg_partition_root(e.relation), e.relation) END;
        -- Starting from a row of NULLs, no domain checks a column that the note lacks.
        kept := format(CASE jsonb_typeof(e.data) WHEN 'string' THEN '(SELECT (($1 #>> ''{}'')::%s).*)' ELSE 'jsonb_populate_record(ROW((NULL::%1$s).*)::%1$s, $1)' END, target);
        IF what = 'changed' AND starts_with(view, 'source_') AND NOT shared AND e.mark IS DISTINCT FROM fanned THEN
            fanned := e.mark;
            EXECUTE format('SELECT count(DISTINCT meter) > 1 OR count(*) > (SELECT count(*) FROM (%2$s) t)
                              FROM weir.%1$I WHERE xact = $1', view,
                           (SELECT string_agg(format('SELECT FROM %s WHERE weir_xact = $1', t), ' UNION ALL ') FROM unnest(tops) t)) INTO alone USING e.mark;
        END IF;
        spare := weir.spare_columns(view, target, restorable => known.mark <> 'weir_xact' AND what IN ('copied', 'deleted'));
        unused := CASE WHEN known.mark = 'weir_xact' AND what IN ('copied', 'deleted') THEN weir.spare_columns(view, target, restorable => true) END;
        SELECT string_agg(format('t.%1$I = k.%1$I', attname), ' AND ') FILTER (WHERE attnum = ANY (p.key)),
               array_agg(quote_ident(attname) ORDER BY attnum) FILTER (WHERE value IS NOT NULL),
               array_agg(value ORDER BY attnum) FILTER (WHERE value IS NOT NULL),
               string_agg(format('%1$I = k.%1$I', attname), ', ') FILTER (WHERE saved AND NOT marking AND attgenerated = '' AND attidentity <> 'a'),
               string_agg(format('t.%1$I::text IS NOT DISTINCT FROM k.%1$I::text', attname), ' AND ') FILTER (WHERE saved AND NOT marking),
               string_agg(quote_ident(attname), ', ') FILTER (WHERE NOT saved AND NOT marking AND attgenerated = '' AND (attnum = ANY (p.key)
                   OR attname = ANY (reads) AND (p.key IS NULL OR what IN ('copied', 'deleted'))
                   OR attname <> ALL (array_remove(spare, NULL)) AND EXISTS ( -- a column that billing needs may have had this name
                      SELECT FROM jsonb_each(CASE WHEN jsonb_typeof(e.data) = 'object' THEN e.data END) j
                       WHERE j.key::name NOT IN (SELECT a.attname FROM pg_attribute a WHERE a.attrelid = target)))),
               bool_or(NOT saved AND NOT marking AND attname <> ALL (array_remove(unused, NULL))),
               string_agg(CASE WHEN attname = known.mark THEN '$2'
                               WHEN attgenerated = 'v' THEN format('(%s)::%s', pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod))
                               ELSE quote_ident(attname) END, ', ' ORDER BY attnum)
          INTO keys, fields, filled, reset, same, lost, scant, listed
          FROM pg_attribute
          LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
          LEFT JOIN (SELECT indkey::int2[] AS key FROM pg_index -- the primary key, or else a unique key that the row has values for
                      WHERE indrelid = target AND (indisprimary OR indisunique AND indpred IS NULL AND indexprs IS NULL AND NOT EXISTS (
                            SELECT FROM pg_attribute a WHERE a.attrelid = target AND a.attnum = ANY (indkey) AND e.data ->> a.attname IS NULL))
                      ORDER BY indisprimary DESC, indexrelid LIMIT 1) p ON true
         CROSS JOIN LATERAL (SELECT e.data ? attname OR jsonb_typeof(e.data) = 'string' AND attname <> ALL (array_remove(spare, NULL)), attname = ANY (marks)) c (saved, marking)
         CROSS JOIN LATERAL (SELECT CASE WHEN attgenerated <> '' THEN NULL
                                         WHEN attname = known.mark THEN '$2'
                                         WHEN marking THEN format('least(coalesce(%I, ''0''), ''2'')', attname)
                                         WHEN saved THEN quote_ident(attname)
                                         WHEN attnotnull AND NOT atthasdef AND attidentity = '' AND attname = ANY (spare) THEN quote_literal(weir.blank(atttypid)) END) v (value)
         WHERE attrelid = target AND attnum > 0 AND NOT attisdropped;
        IF lost IS NOT NULL THEN
            RAISE EXCEPTION 'weir.bill_escaped: the saved row % has no value for % of %, so nothing is billed', e.id, lost, target USING ERRCODE = 'undefined_column',
                HINT = 'If a column was renamed, run UPDATE weir.escaped_rows SET data = data - ''OLD'' || jsonb_build_object(''NEW'', data -> ''OLD'') WHERE data ? ''OLD'', and try again.';
        END IF;
        EXECUTE format('SELECT t.tableoid AS part, t.ctid AS id, t.%3$I AS mark FROM %1$s t, %2$s k WHERE %4$s AND t.tableoid::text || t.ctid::text <> ALL ($3) LIMIT 1 FOR NO KEY UPDATE OF t',
                       target, kept, known.mark,
                       format(CASE WHEN what = 'renewed' THEN 't.%1$I = k.%1$I AND %2$s'
                                   WHEN what <> 'deleted' THEN 't.%1$I = $2 AND %2$s'
                                   WHEN keys IS NOT NULL THEN 't.%1$I IN ($2, ''2'') AND %2$s AND %3$s'
                                   ELSE 'false' END, known.mark, coalesce(keys, same), same))
           INTO place USING e.data, e.mark, taken;
        IF what = 'renewed' THEN
            IF place.id IS NULL AND keys IS NULL THEN
                EXECUTE format('SELECT true FROM %s t, %s k WHERE t.weir_xact = k.weir_xact LIMIT 1', target, kept) INTO unsure USING e.data;
                IF unsure THEN
                    RAISE EXCEPTION 'weir.bill_escaped: % has no key, so weir can''t find a row that got a new mark and has '
                                    'changed since', target USING ERRCODE = 'no_data_found',
                        HINT = 'The column data of weir.escaped_rows has the new values of weir_xact. In your rows that have '
                               'those values, set weir_xact to ''2'' if they are billed, or else to DEFAULT. Then try again.';
                END IF;
            END IF;
            EXECUTE format('UPDATE %s t SET weir_xact = $3 WHERE t.tableoid = $1 AND t.ctid = $2 RETURNING weir.row_json(t.*)', target)
               INTO latest USING place.part, place.id, e.mark;
            IF place.id IS NULL AND shared THEN -- the call for another source may have restored its mark
                EXECUTE format('SELECT weir.row_json(t.*) FROM %s t, %s k WHERE t.weir_xact <= $2 AND %s LIMIT 1', target, kept, coalesce(keys, same))
                   INTO latest USING e.data, greatest(e.mark, '2');
            END IF;
            IF latest IS NULL THEN -- it was deleted since, so its note gets the mark back
                EXECUTE format('UPDATE weir.escaped_rows SET mark = $3 WHERE view = $2 AND id = (
                                SELECT d.id FROM weir.escaped_rows d, LATERAL %s t, %s k WHERE d.view = $2 AND d.what = ''deleted'' AND d.mark = k.weir_xact AND %s ORDER BY %s DESC LIMIT 1)
                                RETURNING data', replace(kept, '$1', 'd.data'), kept, coalesce(keys, 'true'), same) INTO latest USING e.data, e.view, e.mark;
                DELETE FROM weir.escaped_rows r WHERE r.view = e.view AND r.what = 'deleted' AND r.mark = e.mark AND r.data = latest AND pg_visible_in_snapshot(r.mark, weir.counted(r.view));
            END IF;
            -- What remains is a change, if the row differs from the one that was counted. Only so can the note be deleted.
            UPDATE weir.escaped_rows r SET what = 'changed', certain = true, data = coalesce(weir.without(latest, spare, target), r.data) WHERE r.view = e.view AND r.id = e.id;
            billed := billed + (latest IS NOT NULL)::int;
            CONTINUE WHEN e.mark > '0' AND e.was IS NOT NULL AND pg_visible_in_snapshot(e.mark, weir.counted(view))
                      AND (latest IS NULL OR jsonb_typeof(latest) = 'string' OR EXISTS (SELECT FROM unnest(reads) c WHERE latest -> c::text IS DISTINCT FROM e.was -> c::text));
        ELSIF place.id IS NOT NULL AND (what <> 'deleted' OR place.mark = '2') AND NOT alone THEN
            EXECUTE format('UPDATE %s SET %I = pg_current_xact_id() WHERE tableoid = $1 AND ctid = $2', target, known.mark) USING place.part, place.id;
            billed := billed + 1;
        ELSIF (CASE WHEN place.id IS NULL THEN what <> 'changed' ELSE what <> 'deleted' OR place.mark = '2' END) THEN
            IF place.id IS NULL THEN
                write := format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE SELECT %s FROM %s k', target, array_to_string(fields, ', '), array_to_string(filled, ', '), kept);
            ELSE
                write := format('UPDATE %s SET weir_xact = $2 WHERE tableoid = %s AND ctid = %L', target, place.part, place.id);
            END IF;
            BEGIN
                IF scant AND place.id IS NULL THEN
                    EXECUTE format('SELECT true FROM %s t, %s k WHERE %s', target, kept, coalesce(keys, 'false')) INTO unsure USING e.data;
                    IF unsure OR keys IS NOT NULL AND e.id = ANY (twins) THEN
                        RAISE EXCEPTION 'a row of %, or a duplicate in weir.escaped_rows, has the key of the saved row %',
                                        target, e.id USING ERRCODE = 'unique_violation';
                    END IF;
                    PERFORM weir.count_alone(substr(view, 8), NULL, e.data, NULL, NULL,
                        weir.view_over(format('weir.%I', view)::regclass, target, format('TABLE %s UNION ALL SELECT %s FROM %s k', target, listed, kept)));
                ELSIF alone THEN
                    PERFORM weir.count_alone(substr(view, 8), write, e.data,
                        format('UPDATE %s t SET %s FROM %s k WHERE t.weir_xact = $2 RETURNING %s', target, coalesce(reset, 'weir_xact = $2'), kept, same),
                        CASE what WHEN 'changed' THEN e.was END);
                ELSE
                    EXECUTE write USING e.data, pg_current_xact_id();
                END IF;
                billed := billed + 1;
                IF what = 'changed' THEN
                    taken := taken || (place.part::text || place.id::text);
                END IF;
            EXCEPTION WHEN integrity_constraint_violation THEN
                barred := barred + 1;
                reason := SQLERRM;
                CONTINUE;
            END;
        ELSIF place.id IS NULL THEN
            EXECUTE format('SELECT true FROM %s t, %s k WHERE %s LIMIT 1', target, kept, coalesce(keys, same)) INTO unsure USING e.data;
            IF unsure IS NULL AND NOT EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = e.view AND r.id > e.id AND r.mark = e.mark AND r.was = e.data) THEN
                gone := gone + 1;
                CONTINUE;
            END IF;
        END IF; -- else a deleted row that is back already, or an earlier version of a changed one
        DELETE FROM weir.escaped_rows r WHERE r.view = e.view AND r.id = e.id;
    END LOOP;
    PERFORM set_config('weir.moving', moving, true);
    IF barred > 0 THEN
        RAISE WARNING 'weir.bill_escaped: a constraint refuses some rows (% in all), so they stay unbilled in weir.escaped_rows: %',
                      barred, reason
            USING HINT = format('Correct them in weir.escaped_rows.data, and call weir.bill_escaped again. Or %s, and delete them from weir.escaped_rows.',
                                CASE WHEN starts_with(view, 'source_') THEN 'record their usage in weir.usage' ELSE 'enqueue their items yourself' END);
    END IF;
    IF gone > 0 THEN
        RAISE WARNING 'weir.bill_escaped: some changed rows (% in all) were deleted after the change, so the change stays '
                      'unbilled in weir.escaped_rows', gone
            USING HINT = 'Insert new rows with the unbilled usage into your table. Then delete the notes of the deleted rows '
                         'from weir.escaped_rows.';
    END IF;
    RETURN billed;
END
$function$;
