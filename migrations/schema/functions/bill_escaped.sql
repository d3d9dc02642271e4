-- Has the escaped rows of one kind counted, and returns their number. A deleted row is inserted again. Any other row gets
-- a new mark, and so counts with its whole present value.
CREATE OR REPLACE FUNCTION weir.bill_escaped(view text, what text)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known  weir.views := (SELECT v FROM weir.views v WHERE v.view = bill_escaped.view);
    tops   regclass[] := ARRAY(SELECT id FROM weir.tables_behind(view, known.mark) WHERE top);
    e      weir.escaped_rows;
    target regclass;
    kept   text;
    keys   text;
    fields text;
    place  record;
    billed bigint := 0;
BEGIN
    IF tops = '{}' OR (what IN ('copied', 'changed', 'deleted')) IS NOT TRUE THEN
        RAISE EXCEPTION 'weir.bill_escaped: name the view, as source_NAME or subscription_NAME, and copied, changed or deleted' USING ERRCODE = 'invalid_parameter_value';
    ELSIF pg_visible_in_snapshot(pg_current_xact_id(), weir.counted(view)) THEN
        RAISE EXCEPTION 'weir.bill_escaped: the server''s transaction ids went backwards: try again when they have passed %', pg_snapshot_xmax(weir.counted(view))
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    -- A pass that has begun may still see a deleted row. This waits for that pass, or makes it fail.
    UPDATE weir.cursors SET cut = cut + 1, written_at = CASE WHEN copied THEN written_at ELSE now() END WHERE 'source_' || source = view;
    FOR e IN DELETE FROM weir.escaped_rows r
              WHERE r.view = bill_escaped.view AND r.what = bill_escaped.what
                AND (r.certain OR (r.what = 'deleted') <> pg_visible_in_snapshot(r.mark, weir.counted(r.view)))
          RETURNING * LOOP
        target := CASE WHEN cardinality(tops) = 1 THEN tops[1] ELSE coalesce(pg_partition_root(e.relation), e.relation) END;
        kept := format(CASE jsonb_typeof(e.data) WHEN 'string' THEN '(SELECT (($1 #>> ''{}'')::%s).*)' ELSE 'jsonb_populate_record(NULL::%s, $1)' END, target);
        SELECT string_agg(format('t.%1$I = k.%1$I', attname), ' AND ') FILTER (WHERE attnum = ANY (p.conkey)),
               string_agg(quote_ident(attname), ', ') FILTER (WHERE attgenerated = '' AND attname <> known.mark AND (e.data ? attname OR jsonb_typeof(e.data) = 'string'))
          INTO keys, fields
          FROM pg_attribute LEFT JOIN pg_constraint p ON p.conrelid = attrelid AND p.contype = 'p'
         WHERE attrelid = target AND attnum > 0 AND NOT attisdropped;
        EXECUTE format('SELECT t.tableoid AS part, t.ctid AS id FROM %s t, %s k WHERE t.%I = $2 AND %s LIMIT 1', target, kept, known.mark,
                       coalesce(keys, CASE what WHEN 'deleted' THEN 'false' ELSE 'ROW(t.*)::text = ROW(k.*)::text' END))
           INTO place USING e.data, e.mark;
        IF place.id IS NOT NULL AND what <> 'deleted' THEN
            EXECUTE format('UPDATE %s SET %I = pg_current_xact_id() WHERE tableoid = $1 AND ctid = $2', target, known.mark) USING place.part, place.id;
        ELSIF place.id IS NULL AND what <> 'changed' THEN
            EXECUTE format('INSERT INTO %s (%2$s) OVERRIDING SYSTEM VALUE SELECT %2$s FROM %3$s k', target, fields, kept) USING e.data;
        ELSE
            CONTINUE; -- a deleted row that is back already, or an earlier version of a changed one
        END IF;
        billed := billed + 1;
    END LOOP;
    RETURN billed;
END
$function$;
