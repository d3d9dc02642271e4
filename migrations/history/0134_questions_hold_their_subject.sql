-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.two_ways ADD COLUMN IF NOT EXISTS tenants text[];

ALTER TABLE weir.escaped_rows DROP CONSTRAINT IF EXISTS escaped_rows_what_check,
    ADD CONSTRAINT escaped_rows_what_check CHECK (what = ANY (ARRAY['copied'::text, 'changed'::text, 'deleted'::text, 'renewed'::text, 'lost'::text, 'dropped'::text])) NOT VALID;
-- +goose StatementEnd

ALTER TABLE weir.escaped_rows VALIDATE CONSTRAINT escaped_rows_what_check;

-- +goose StatementBegin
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
        RAISE EXCEPTION 'weir.bill_escaped: name the view, as source_NAME or subscription_NAME, and copied, changed, deleted, dropped or renewed' USING ERRCODE = 'invalid_parameter_value';
    ELSIF pg_visible_in_snapshot(pg_current_xact_id(), weir.counted(view)) THEN
        RAISE EXCEPTION 'weir.bill_escaped: the server''s transaction ids went backwards: try again when they have passed %', pg_snapshot_xmax(weir.counted(view))
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF what = 'deleted' AND EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = bill_escaped.view AND r.what = 'renewed' AND pg_visible_in_snapshot(r.mark, weir.counted(r.view))) THEN
        RAISE EXCEPTION 'weir.bill_escaped: a deleted row may be a renewed one, which is billed: run SELECT weir.bill_escaped(%, ''renewed'') first', quote_literal(view)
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
                    RAISE EXCEPTION 'weir.bill_escaped: % has no key, and a renewed row has changed since, so it can''t be found', target USING ERRCODE = 'no_data_found',
                        HINT = 'weir.escaped_rows has the new marks in data. In the rows that have them, set weir_xact to ''2'' if they are billed, or else to DEFAULT. Then try again.';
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
                        RAISE EXCEPTION 'a row of %, or an equal note, has the key of the saved row %', target, e.id USING ERRCODE = 'unique_violation';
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
        RAISE WARNING 'weir.bill_escaped: rows that a constraint refuses stay in weir.escaped_rows, % in all: %', barred, reason
            USING HINT = format('Correct them in its column data, and call weir.bill_escaped again. Or %s, and delete them from weir.escaped_rows.',
                                CASE WHEN starts_with(view, 'source_') THEN 'record their usage in weir.usage' ELSE 'enqueue their items yourself' END);
    END IF;
    IF gone > 0 THEN
        RAISE WARNING 'weir.bill_escaped: changed rows that were deleted since stay in weir.escaped_rows, % in all', gone
            USING HINT = 'Insert rows with the usage that isn''t billed. Then delete these from weir.escaped_rows.';
    END IF;
    RETURN billed;
END
$function$;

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
        RAISE EXCEPTION 'a renewed row would count twice if it were dismissed: run SELECT weir.bill_escaped(%, ''renewed'')', quote_literal(OLD.view)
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

-- Returns the condition under which a view may leave out weir_row, a row of its table, although no filter means to: an inner
-- join finds no partner for it, or a comparison with the clock will let it pass later. NULL if the view has neither.
-- It reads the table's own filters and the joins from a plan that has only scans and hashes.
CREATE OR REPLACE FUNCTION weir.dropping(view regclass, relation regclass)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET enable_seqscan TO 'on'
 SET enable_indexscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_mergejoin TO 'off'
 SET enable_nestloop TO 'off'
AS $function$
DECLARE
    clock CONSTANT text := '\m(now|(clock|statement|transaction)_timestamp)\(\)|\m(CURRENT_TIMESTAMP|CURRENT_DATE|LOCALTIMESTAMP)\M(\(\d\))?';
    query CONSTANT text := weir.view_over(view, relation, format('SELECT * FROM jsonb_populate_recordset(NULL::%s, ''[]'') weir_row', relation));
    plan  jsonb;
    own   text;
    later text;
    joins text;
BEGIN
    IF query !~ clock AND query !~ '\n     JOIN ' THEN -- a join in a subquery belongs to a filter or a lookup
        RETURN NULL;
    END IF;
    EXECUTE format('EXPLAIN (VERBOSE, FORMAT JSON) SELECT FROM (%s) v WHERE %s', query,
                   CASE WHEN starts_with(view::text, 'weir.subscription_') AND query ~ ('WHEN [^\n]*(' || clock || ')[^\n]* THEN') THEN 'payload IS NOT NULL' ELSE 'true' END) INTO plan;
    plan := regexp_replace(plan::text, '\mweir_row_\d+', 'weir_row', 'g'); -- of each branch of a UNION
    SELECT string_agg(coalesce(n ->> 'Filter', 'true'), ' OR ') INTO own FROM jsonb_path_query(plan, 'strict $.** ? (@."Alias" == "weir_row")') n;
    SELECT string_agg(concat_ws(' AND ', n ->> 'Hash Cond', n ->> 'Merge Cond', n ->> 'Join Filter'), ' AND ') INTO joins
      FROM jsonb_path_query(plan, 'strict $.** ? (@."Join Type" == "Inner")') n
     WHERE query ~ '\n     JOIN ' AND n ?| '{Hash Cond,Merge Cond,Join Filter}';
    later := regexp_replace(own, clock, '(\& + interval ''1000 years'')', 'g');
    RETURN CASE WHEN later <> own OR joins IS NOT NULL THEN format('CASE WHEN %s THEN %s ELSE %s END', own,
           (SELECT CASE WHEN joins IS NULL THEN 'false' ELSE format('NOT EXISTS (SELECT FROM %s WHERE %s)',
                        string_agg(format('%I.%I %I', n ->> 'Schema', n ->> 'Relation Name', n ->> 'Alias'), ', '), joins) END
              FROM jsonb_path_query(plan, 'strict $.** ? (exists(@."Relation Name"))') n
             WHERE strpos(joins, quote_ident(n ->> 'Alias') || '.') > 0), later) END;
END
$function$;
REVOKE ALL ON ROUTINE weir.dropping(regclass,regclass) FROM PUBLIC;

-- Creates the next partitions of weir.usage.
--
-- For each new partition Postgres reads all of the default one, and keeps its writers waiting, unless a constraint proves
-- that none of its rows belongs there. With one for all of them, it reads it once.
CREATE OR REPLACE FUNCTION weir.extend_usage()
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    next    bigint := pg_snapshot_xmax(pg_current_snapshot())::text;
    lo      bigint;
    hourly  bigint;
    made    integer := 0;
    part    text;
    allowed boolean;
BEGIN
    SELECT max(p.hi::text::bigint) INTO lo FROM weir.usage_partitions p;
    -- By the ids since the newest partition that is ten minutes old.
    SELECT ceil((next - p.made_xact::text::bigint) * 3600 / extract(epoch FROM clock_timestamp() - p.made_at))
      INTO hourly
      FROM weir.usage_partitions p
     WHERE p.made_at < clock_timestamp() - interval '10 minutes'
     ORDER BY p.made_at DESC
     LIMIT 1;
    hourly := greatest(hourly, 100000);
    -- Ids that are in use, or will be before this commits, belong to the default partition.
    lo := greatest(lo, next + hourly / 10);
    IF lo >= next + 24 * hourly THEN
        RETURN 0;
    END IF;
    allowed := weir.standbys_allow_locks();
    IF allowed IS NOT TRUE THEN
        RETURN CASE WHEN NOT allowed THEN 0 END;
    END IF;
    EXECUTE format('ALTER TABLE weir.usage_default ADD CONSTRAINT vacant CHECK (xact < %L OR xact >= %L)', lo, next + 25 * hourly);
    WHILE lo < next + 24 * hourly LOOP
        part := 'usage_' || lo;
        EXECUTE format('CREATE TABLE weir.%I (LIKE weir.usage INCLUDING ALL)', part); -- PARTITION OF would lock out producers
        EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.%I FOR VALUES FROM (%L) TO (%L)', part, lo, lo + hourly);
        EXECUTE format('ALTER TABLE weir.%I REPLICA IDENTITY FULL; %s', part, -- and revoke what default privileges have granted
                       (SELECT (weir.exposure(oid, defaults => true)).fix FROM pg_class WHERE oid = format('weir.%I', part)::regclass AND relacl IS NOT NULL));
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES (part, lo::text::xid8, (lo + hourly)::text::xid8);
        lo := lo + hourly;
        made := made + 1;
    END LOOP;
    ALTER TABLE weir.usage_default DROP CONSTRAINT vacant;
    RETURN made;
END
$function$;

-- Creates weir's triggers on the tables behind a view, and accepts these tables as the right ones. final is a condition
-- on their columns: a row counts when it first holds. NULL keeps the condition, and '' removes it.
CREATE OR REPLACE FUNCTION weir.guard(view text, final text DEFAULT NULL::text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET client_min_messages TO 'warning'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = guard.view);
    problem text := (SELECT h.problem FROM weir.hindrance(view, weir.counted(view)) h WHERE guard_helps IS NOT TRUE);
    t       record;
    holds   text;
    called  name;
    part    text[];
BEGIN
    IF NOT EXISTS (SELECT FROM weir.tables_behind(view, known.mark)) THEN
        RAISE EXCEPTION 'weir.guard: weir.% is not the view of an attached table or a subscription', view
            USING ERRCODE = 'undefined_table', HINT = 'Write source_NAME or subscription_NAME. The view must read the table''s column of type xid8.';
    ELSIF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    final := nullif(coalesce(final, weir.final_of(view)), '');
    PERFORM weir.unguard(view);
    FOR t IN SELECT * FROM weir.tables_behind(view, known.mark) LOOP
        IF t.top AND final IS NOT NULL THEN
            -- An index takes only a condition that depends on nothing but the row. A view writes it with the row's name.
            EXECUTE format('CREATE TEMP TABLE weir_row (LIKE %s); CREATE INDEX ON pg_temp.weir_row (%I) WHERE (%3$s);
                            CREATE TEMP VIEW weir_final AS SELECT FROM pg_temp.weir_row, (SELECT) other WHERE (%3$s) IS TRUE', t.id, known.mark, final);
            holds := substring(pg_get_viewdef('pg_temp.weir_final'::text::regclass) FROM '\sWHERE (.*);$');
            DROP TABLE pg_temp.weir_row CASCADE;
        END IF;
        PERFORM weir.watch_table(view, known.mark, t.id);
        FOREACH part SLICE 1 IN ARRAY ARRAY[
            ['begun', 'BEFORE INSERT', format('FOR EACH ROW WHEN (NEW.%I = CASE WHEN %s THEN ''1'' ELSE pg_current_xact_id() END)', known.mark, replace(holds, 'weir_row.', 'NEW.'))],
            ['final', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (%2$s AND (OLD.%1$I = ''1'' OR OLD.%1$I = ''0'' AND NOT %3$s) OR OLD.%1$I > ''1'' AND NEW.%1$I = ''1'')',
                                              known.mark, replace(holds, 'weir_row.', 'NEW.'), replace(holds, 'weir_row.', 'OLD.'))]] LOOP
            CONTINUE WHEN final IS NULL OR NOT t.top;
            called := format('weir_%s_%s', part[1], left(md5(view || t.id::oid), 8));
            EXECUTE format('CREATE TRIGGER %I %s ON %s %s EXECUTE FUNCTION weir.mark_final(%L, %L)',
                           called, part[2], t.id, part[3], view, known.mark);
        END LOOP;
        -- Postgres clones row triggers to a new partition, if its creator may execute their function.
        EXECUTE (SELECT coalesce(min(format('GRANT EXECUTE ON FUNCTION weir.mark_final TO %s', relowner::regrole)), '')
                   FROM pg_class WHERE oid = t.id AND relkind = 'p' AND final IS NOT NULL AND NOT has_function_privilege(relowner, 'weir.mark_final()', 'EXECUTE'));
        IF t.top AND final IS NOT NULL THEN -- rows that were written without the trigger: some can still wait, and some are final
            EXECUTE format('ALTER TABLE %1$s DISABLE TRIGGER %5$I; UPDATE %1$s SET %2$I = ''1'' WHERE %3$s AND (%4$s) IS NOT TRUE;
                            UPDATE %1$s SET %2$I = pg_current_xact_id() WHERE %2$I = ''1'' AND (%4$s); ALTER TABLE %1$s ENABLE TRIGGER %5$I',
                           t.id, known.mark, weir.uncounted(known.mark, weir.counted(view)), final, 'weir_final_' || left(md5(view || t.id::oid), 8));
        END IF;
    END LOOP;
    UPDATE weir.views v SET guarded = true, final = guard.final, names = '{}' WHERE v.view = guard.view;
    PERFORM weir.note_tables(view);
    UPDATE weir.views v SET tables = ARRAY(SELECT unnest(v.tables) UNION SELECT unnest(known.tables)) -- the next pass must know which have left
     WHERE v.view = guard.view AND EXISTS (SELECT FROM weir.staged_rows s WHERE 'subscription_' || s.subscription = v.view);
    problem := (weir.hindrance(view, weir.counted(view))).problem; -- row security stops only a table with triggers
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$function$;

-- Records a batch of the file with a name, given as one array for each column. It returns the events that it didn't
-- record, by their place from 1, with the reasons of weir.record_events().
--
-- With backfill, a person says that events which are too old to be recognised are new.
--
-- run is the number of this import, or NULL if the batch has only events with ids of their own. seen is the highest
-- event_id of the name that the caller has compared the file with. It is the fence: of two imports that have seen the
-- same, only the first to write goes on. spans are the event_ids that note the times of the file. Their content is the
-- transaction of the first batch, by which its rows are found.
CREATE OR REPLACE FUNCTION weir.import_events(name text, run text, seen text, spans text[], backfill boolean, sources text[], ids text[], tenants text[], meters text[], amounts numeric[], times timestamp with time zone[], dimension_sets jsonb[], keys text[])
 RETURNS TABLE(n integer, reason text)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    own      CONSTANT text := 'import/' || name;
    outlasts CONSTANT interval := '9600 hours'; -- how much longer a name is remembered than its events
    complete timestamptz;
    latest   timestamptz;
    stored   boolean := false;
    highest  text COLLATE "C";
    places   integer[]; -- of the events that aren't recorded
    contents bigint[];
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'weir.import_events: the isolation level must be read committed';
    END IF;
    SELECT since INTO STRICT complete FROM weir.usage_memory;

    IF EXISTS (SELECT FROM unnest(amounts) a WHERE scale(a) > 20) THEN
        amounts := ARRAY(SELECT round(a, least(scale(a), 20)) FROM unnest(amounts) a);
    END IF;

    IF run IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended('weir.' || own, 0));
        SELECT max(event_id) INTO highest FROM weir.usage_events WHERE source = own AND event_id < ':';
        IF highest > seen AND NOT starts_with(highest, run) THEN
            RAISE EXCEPTION 'another import of % has recorded events meanwhile: wait until it has ended, and import again', to_json(name)
                USING ERRCODE = 'object_in_use';
        END IF;
    END IF;

    INSERT INTO weir.usage_events (source, event_id, content, at)
    SELECT own, unnest(spans), pg_current_xact_id()::text::bigint, now() + outlasts
        ON CONFLICT DO NOTHING;

    -- Most batches have only new events, and plain inserts store those in half the time.
    IF complete <= ALL (times) OR backfill THEN
        BEGIN
            WITH given AS MATERIALIZED (
                SELECT unnest(sources) AS source, unnest(ids) AS event_id, unnest(tenants) AS tenant_key, unnest(meters) AS meter,
                       unnest(amounts) AS value, unnest(times) AS at, unnest(dimension_sets) AS dimensions, unnest(keys) AS key
            ), recorded AS (
                INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                SELECT tenant_key, meter, value, at, dimensions, key
                  FROM given
            )
            INSERT INTO weir.usage_events (source, event_id, content, at, negative)
            SELECT source, event_id, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0), greatest(at, now()), value < 0
              FROM given
             ORDER BY source, event_id;
            stored := true;
        EXCEPTION WHEN unique_violation THEN
            NULL;
        END;
    END IF;

    IF NOT stored THEN
        WITH given AS MATERIALIZED (
            SELECT *, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS content,
                   row_number() OVER (PARTITION BY source, event_id ORDER BY n) = 1 AS first
              FROM unnest(sources, ids, tenants, meters, amounts, times, dimension_sets, keys)
                   WITH ORDINALITY AS e (source, event_id, tenant_key, meter, value, at, dimensions, key, n)
        ), added AS (
            INSERT INTO weir.usage_events (source, event_id, content, at, negative)
            SELECT source, event_id, content, greatest(at, now()), value < 0
              FROM given
             WHERE first
               AND (at >= complete OR backfill)
             ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
                ON CONFLICT DO NOTHING
         RETURNING source, event_id
        ), judged AS MATERIALIZED (
            SELECT g.*, g.first AND a.event_id IS NOT NULL AS fresh
              FROM given g
              LEFT JOIN added a USING (source, event_id)
        ), recorded AS (
            INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT tenant_key, meter, value, at, dimensions, key
              FROM judged
             WHERE fresh ORDER BY n -- of two levels with one time, the later holds
        )
        SELECT array_agg(n::integer), array_agg(content)
          INTO places, contents
          FROM judged
         WHERE NOT fresh;
    END IF;

    -- This statement sees what the first one has waited for.
    IF places IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content IS NULL THEN 'forgotten'
                         WHEN e.content <> r.content OR e.negative <> (g.value < 0) THEN 'different' ELSE 'existing' END
          FROM unnest(places, contents) r (n, content)
          JOIN unnest(sources, ids, amounts) WITH ORDINALITY g (source, event_id, value, n) ON g.n = r.n
          LEFT JOIN weir.usage_events e ON (e.source, e.event_id) = (g.source, g.event_id)
         ORDER BY r.n;
    END IF;
    SELECT since INTO STRICT latest FROM weir.usage_memory;
    IF latest <> complete AND latest > ANY (times) THEN -- one of the ids may have been free only because it was removed
        RAISE EXCEPTION 'weir.usage_events: old events were forgotten meanwhile'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
END
$function$;

-- Compares the ways in which a meter's events were recorded from since on, up to the transaction upto. If sampled, it
-- reads only the latest few hundred events of tenants that aren't held; without upto, the latest thousands that are uncounted.
--
-- The ways are outbox rows, the triggers of some followed tables, and the application's own raw usage. Of two ways, the
-- later one in this list has the copies, since outbox rows leave at once. An event is returned once for each pair of
-- ways that it is in, and n tells raw rows apart.
--
--   - together: its transaction has recorded the same quantity for its customer in both ways.
--   - partners: the events of the earlier way that its transaction has recorded for its customer.
--   - meanwhile: it isn't together, and both ways had such events before and after it.
--   - doubled: it is a copy, if the events are the same. Either it is together, or an event of the earlier way with its
--     customer and quantity was recorded within a minute, and has no other copy. Ways that only follow each other have none.
CREATE OR REPLACE FUNCTION weir.match_ways(m weir.meters, tables text[], since timestamp with time zone, upto xid8, sampled boolean)
 RETURNS TABLE(pair integer, is_copy boolean, n bigint, tenant_key text, value numeric, at timestamp with time zone, dimensions jsonb, customer text, quantity numeric, recorded_at timestamp with time zone, together boolean, partners bigint, meanwhile boolean, doubled boolean)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET plan_cache_mode TO 'force_custom_plan'
 SET enable_sort TO 'on'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    has_cutovers constant boolean := EXISTS (SELECT FROM weir.cutovers c WHERE c.meter = m.meter);
    held         constant text[] := (SELECT t.tenants FROM weir.two_ways t WHERE t.meter = m.meter AND t.since IS NOT NULL AND sampled);
    most_rows    constant integer := CASE WHEN upto IS NULL THEN 5000 WHEN sampled THEN 300 END;
    first_xact   constant xid8 := coalesce((SELECT pg_snapshot_xmin(snapshot) FROM weir.cursors WHERE source = 'usage' AND upto IS NULL),
                                           (SELECT min(p.lo) FROM weir.usage_partitions p WHERE (p.newest < since) IS NOT TRUE
                                               AND NOT EXISTS (SELECT FROM weir.usage_default)), '0');
BEGIN
    RETURN QUERY
    WITH raw AS MATERIALIZED (
        SELECT row_number() OVER () AS n, u.*, weir.customer_of(u.tenant_key, m, u.at) AS customer
          FROM (SELECT *
                  FROM (SELECT * FROM weir.usage WHERE xact >= first_xact AND (xact <= upto OR upto IS NULL)
                         ORDER BY xact DESC LIMIT 10 * most_rows) latest
                 WHERE meter = m.meter AND value > 0 AND inserted_at >= since AND tenant_key <> ALL (coalesce(held, '{}'))
                 LIMIT most_rows) u
         WHERE NOT has_cutovers OR weir.bills(u.tenant_key, u.meter, u.at)
    ), customers AS (
        SELECT customer, CASE WHEN sampled THEN 5 * count(*) + 10 END AS most,
               min(min(inserted_at)) OVER () - CASE WHEN sampled THEN interval '1 day' ELSE '1 minute' END AS first, max(max(inserted_at)) OVER () AS last
          FROM raw
         GROUP BY customer
    ), events AS MATERIALIZED (
        SELECT CASE WHEN split_part(key, ':', 1) = ANY (tables) THEN 2 ELSE 3 END AS way, n, tenant_key, value, at, dimensions, customer,
               CASE m.aggregate WHEN 'count' THEN 1 ELSE value END AS quantity, inserted_at, xact::xid::text AS xid
          FROM raw
         UNION ALL
        SELECT 1, NULL, NULL, NULL, NULL, NULL, c.customer, (o.payload ->> 'value')::numeric, o.inserted_at, o.xid::text
          FROM customers c, LATERAL (
               (SELECT o.*, o.xmin AS xid FROM weir.outbox o
                 WHERE o.payload ? 'customer'
                   AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END) = hashtext(c.customer)
                   AND o.inserted_at BETWEEN c.first AND c.last
                 ORDER BY o.inserted_at DESC LIMIT c.most)
                UNION ALL
               (SELECT o.*, o.xmin FROM weir.outbox o
                 WHERE o.payload ? 'customer'
                   AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END) = hashtext(c.customer)
                   AND o.inserted_at > c.last
                 ORDER BY o.inserted_at LIMIT c.most)) o
         WHERE o.payload ->> 'customer' = c.customer AND weir.is_own_event(o.subject_kind, o.subject_ref, o.exporter, o.mode, o.payload, m)
    ), sides AS (
        SELECT p.pair, e.way = p.later AS is_copy, e.*
          FROM events e, (VALUES (1, 1, 2), (2, 1, 3), (3, 2, 3)) p (pair, earlier, later)
         WHERE e.way IN (p.earlier, p.later)
           AND p.earlier = ANY (ARRAY(SELECT DISTINCT way FROM events)) AND p.later = ANY (ARRAY(SELECT DISTINCT way FROM events))
    ), by_transaction AS (
        SELECT *, count(*) FILTER (WHERE NOT is_copy) OVER w AS partners,
               (sum(quantity) FILTER (WHERE is_copy) OVER w = sum(quantity) FILTER (WHERE NOT is_copy) OVER w) IS TRUE AS together
          FROM sides
        WINDOW w AS (PARTITION BY pair, customer, xid)
    ), by_time AS (
        SELECT *, count(*) FILTER (WHERE NOT is_copy) OVER alike AS originals,
               count(*) FILTER (WHERE NOT is_copy)
                   OVER (alike ORDER BY inserted_at RANGE BETWEEN interval '1 minute' PRECEDING AND interval '1 minute' FOLLOWING) > 0 AS is_near,
               greatest(coalesce(min(inserted_at) FILTER (WHERE is_copy) OVER ways, 'infinity'),
                        coalesce(min(inserted_at) FILTER (WHERE NOT is_copy) OVER ways, 'infinity')) AS both_from,
               least(max(inserted_at) FILTER (WHERE is_copy) OVER ways, max(inserted_at) FILTER (WHERE NOT is_copy) OVER ways) AS both_to
          FROM by_transaction
        WINDOW ways AS (PARTITION BY pair, together), alike AS (PARTITION BY pair, together, customer, quantity)
    )
    SELECT pair, is_copy, n, tenant_key::text COLLATE "default", value, at, dimensions, customer::text COLLATE "default", quantity, inserted_at,
           together, partners, NOT together AND inserted_at BETWEEN both_from AND both_to,
           is_copy AND (together OR is_near AND (both_from <= both_to OR partners > 0) AND originals >= row_number()
                        OVER (PARTITION BY pair, together, customer, quantity, is_copy, is_near ORDER BY inserted_at, at, tenant_key))
      FROM by_time;
END
$function$;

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
REVOKE ALL ON ROUTINE weir.note_dropped(weir.views,pg_snapshot,pg_snapshot) FROM PUBLIC;

-- Takes some of the rows that a pass counts, and notes in weir.two_ways the tenants whose events of a sum or count
-- seem to be recorded in two ways. A repeat changes no peak or level.
--
-- That both ways are in use means nothing: during a rolling deployment each event takes one of them, and quantities
-- recur. So an event has a partner only in these cases, in the words of weir.match_ways():
--
--   - An event is together. Of a transaction that is too large to read, a hundred events in each way stand for that.
--   - While both ways were in use, they have got each customer's quantities equally often, with few exceptions. For at
--     least ten different quantities, one way's event directly follows the other's. Five held tenants stand for that.
--
-- Most of a tenant's events must have one. If its ways overlap only for a while, it takes most of that time's events, and
-- five copies: its own, or those of all tenants, if most of the later way's events are copies.
--
-- A meter with one way costs a look at its customers' latest items.
CREATE OR REPLACE FUNCTION weir.notice_two_ways(counted json)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET plan_cache_mode TO 'force_generic_plan'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    suspect  record;
    earliest timestamptz;
    held     text[];
    upto     xid8;
BEGIN
    FOR suspect IN
        SELECT DISTINCT ON (r.meter) known.m, known.tables, known.answered_to, known.held, r.xact
          FROM (SELECT meter, tenant_key, max(at) AS at, max(xact) AS xact, array_agg(DISTINCT split_part(coalesce(key, ''), ':', 1)) AS origins
                  FROM json_to_recordset(counted) AS c (meter text COLLATE "C", tenant_key text COLLATE "C", key text, at timestamptz, xact numeric)
                 GROUP BY 1, 2
                 LIMIT 50) r,
               LATERAL (SELECT m, ARRAY(SELECT source::text FROM weir.followed_meters f WHERE f.meter = m.meter) AS tables,
                               coalesce(t.answered_to, '-infinity') AS answered_to, CASE WHEN t.since IS NULL THEN '{}' ELSE t.tenants END AS held
                          FROM weir.meters m
                          LEFT JOIN weir.two_ways t USING (meter)
                         WHERE m.meter = r.meter AND m.valid_from <= r.at
                         ORDER BY m.valid_from DESC
                         LIMIT 1) known,
               LATERAL (SELECT weir.customer_of(r.tenant_key, known.m, r.at) AS customer OFFSET 0) payer
         WHERE (known.m).aggregate IN ('sum', 'count') AND known.held IS NOT NULL AND known.answered_to < 'infinity'
           AND (known.tables <> '{}' AND NOT r.origins COLLATE "C" <@ known.tables
                OR EXISTS (SELECT FROM (SELECT * FROM weir.outbox o
                                         WHERE o.payload ? 'customer'
                                           AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END)
                                               = hashtext(payer.customer)
                                           AND o.inserted_at > least(r.at, now()) - interval '1 day'
                                         ORDER BY o.inserted_at DESC
                                         LIMIT 20) latest
                            WHERE weir.is_own_event(subject_kind, subject_ref, exporter, mode, payload, known.m)))
         ORDER BY r.meter, r.xact DESC
    LOOP
        held := suspect.held;
        FOREACH upto IN ARRAY ARRAY[suspect.xact::text::xid8, NULL] LOOP -- once a tenant is held, all that this pass counts
            EXIT WHEN upto IS NULL AND held = '{}';
            WITH events AS MATERIALIZED (
                SELECT *, lag(quantity) OVER w = quantity AND lag(is_copy) OVER w <> is_copy AS follows,
                       recorded_at BETWEEN greatest(min(recorded_at) FILTER (WHERE is_copy) OVER c, min(recorded_at) FILTER (WHERE NOT is_copy) OVER c)
                                       AND least(max(recorded_at) FILTER (WHERE is_copy) OVER c, max(recorded_at) FILTER (WHERE NOT is_copy) OVER c) AS overlapping
                  FROM weir.match_ways(suspect.m, suspect.tables, suspect.answered_to, upto, sampled => true)
                WINDOW c AS (PARTITION BY pair, customer), w AS (c ORDER BY recorded_at)
            ), quantities AS (
                SELECT pair, quantity, bool_or(doubled) AND 2 * count(*) FILTER (WHERE is_copy) = count(*) AS is_even, bool_or(follows) AS follows
                  FROM events
                 WHERE meanwhile
                 GROUP BY pair, customer, quantity
            ), customers AS (
                SELECT array_agg(DISTINCT tenant_key) FILTER (WHERE is_copy AND paired > 0) AS tenants, min(recorded_at) FILTER (WHERE paired > 0) AS first,
                       count(*) FILTER (WHERE is_copy AND paired > 0) AS copies, sum(paired) AS paired, count(*) AS events,
                       count(*) FILTER (WHERE overlapping AND paired = 0) AS single,
                       sum(count(*) FILTER (WHERE is_copy AND paired > 0)) OVER () AS all_copies, sum(count(*) FILTER (WHERE is_copy)) OVER () AS all_raw
                  FROM events, LATERAL (SELECT CASE -- how many events with a partner this one stands for
                       WHEN together OR partners >= 100 AND (SELECT count(*) FROM events WHERE is_copy AND partners >= 100) >= 100 THEN 1
                       WHEN doubled AND (cardinality(held) >= 5 OR pair = ANY (ARRAY(SELECT pair FROM quantities GROUP BY pair
                            HAVING count(DISTINCT quantity) FILTER (WHERE is_even AND follows) >= 10 AND avg(is_even::int) >= 0.8))) THEN 2 ELSE 0 END) p (paired)
                 GROUP BY pair, customer
            )
            SELECT min(first), held || array_agg(DISTINCT tenant) INTO earliest, held
              FROM customers, unnest(tenants) tenant
             WHERE 2 * paired > events OR paired > single
               AND (copies >= 5 OR all_copies + cardinality(held) >= 5 AND 2 * all_copies > all_raw);

            INSERT INTO weir.two_ways AS t (meter, since, tables, tenants) -- the sample may have missed the beginning
            SELECT (suspect.m).meter, greatest(earliest - interval '1 day', suspect.answered_to), suspect.tables, held WHERE earliest IS NOT NULL
                ON CONFLICT (meter) DO UPDATE
               SET since = least(t.since, excluded.since), tables = CASE WHEN t.since IS NULL THEN excluded.tables ELSE t.tables END, tenants = held;
        END LOOP;
    END LOOP;
EXCEPTION WHEN lock_not_available THEN -- counting goes on while somebody has locked weir.outbox
    RETURN;
END
$function$;

-- Returns the query for the next $1 pending rows of an outbox table, without those of the lines $2. Its result has an
-- array for each column. Rows that order_by can't tell apart come in the order of their inserts, which cmin knows until
-- somebody writes to the row. So those with the keys $3 come first.
--
-- way is one of:
--
--   search     reads the table
--   tolerant   a search in which a key or order_key that fails is NULL
--   keys       a search that returns only the rows' primary keys
--   lookup     reads only the rows whose primary keys are in $4, one column after the other
--   drafts     only says whether one of those rows is a draft
--
-- If a lane carries usage, a key's unmatched rows are a line of their own, so that its other rows are billed.
-- The inner query sorts by order_by alone, so that an index serves it whatever the table's statistics say.
CREATE OR REPLACE FUNCTION weir.page_sql(entry weir.outbox_tables, way text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    key       text := format(E'(%s\n)::text', entry.key);
    order_key text := format(E'(%s\n)::text', entry.settings ->> 'order_key');
    pending   text := entry.settings ->> 'pending';
    order_by  text := entry.settings ->> 'order_by';
    unmatched text; -- the condition that a row meets no item's where, if such a row is held
    line      text;
    columns   text;
    results   text := 'count(*)::int AS rows, array_agg(weir_table) AS tables, array_agg(weir_place) AS places,
               array_agg(weir_version) AS versions, array_agg(weir_key) AS keys, array_agg(weir_line) AS lines';
BEGIN
    SELECT format('(%s) IS NOT TRUE AND EXISTS (SELECT FROM weir.lane_facts weir_lane WHERE weir_lane.exporter = ANY (%L))',
                  string_agg(format(E'(%s\n)', item."where"), ' OR '), array_agg(item.lane))
      INTO unmatched
      FROM jsonb_to_recordset(entry.settings -> 'items') item (lane text, "where" text)
    HAVING bool_and(item."where" <> 'true') AND NOT entry.settings @> '{"unmatched": "skip"}';
    IF way IN ('lookup', 'drafts') THEN
        -- Each key gets its own look-up. A join would scan the whole index whenever ANALYZE has found the table empty.
        -- CASE and tableoid hide all other ways from the planner. Partitions share values of ctid, so the key is checked again.
        SELECT format($where$ctid = ANY (ARRAY(SELECT weir_found.ctid
                                                 FROM %3$s, LATERAL (SELECT ctid FROM %4$s WHERE (%1$s) = (%2$s) OFFSET 0) weir_found))
                             AND CASE WHEN (%1$s) IN (SELECT %2$s FROM %3$s) AND (%5$s
                                      ) THEN true END$where$,
                      string_agg(quote_ident(k.name), ', '), string_agg(format('($4)[weir_at + %s]::%s', k.number, k.type), ', '),
                      format('generate_series(0, cardinality($4) - 1, %s) weir_at', count(*)), entry.relation,
                      CASE way WHEN 'drafts' THEN weir.draft_sql(entry) ELSE pending END)
          INTO pending
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        IF way = 'drafts' THEN
            RETURN format('SELECT count(*) > 0 FROM %s WHERE %s', entry.relation, pending);
        END IF;
        order_by := 'tableoid = 0, ' || order_by;
    ELSIF way = 'keys' THEN
        SELECT format(' ARRAY[%s] AS weir_columns,', string_agg(format('%I::text COLLATE "C"', k.name), ', '))
          INTO columns
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        results := 'array_agg(weir_columns)';
    ELSIF way = 'tolerant' THEN
        key := format('weir.text_or_null(%L, %s.*)', key, entry.relation);
        order_key := format('weir.text_or_null(%L, %s.*)', order_key, entry.relation);
        unmatched := 'weir.text_or_null(' || quote_literal('(' || unmatched || ')::text') || format(', %s.*)::boolean', entry.relation);
    END IF;
    key := format('coalesce(%s, ctid::text) COLLATE "C"', key);
    line := format($$left(coalesce(%s || %s COLLATE "C", 'row ' || %s), 300)$$,
                   coalesce('CASE WHEN ' || unmatched || $$ THEN 'unmatched ' ELSE 'order_key ' END$$, $$'order_key '$$), order_key, key);
    RETURN format($sql$
        SELECT %6$s
          FROM (SELECT *
                  FROM (SELECT tableoid AS weir_table, ctid AS weir_place, xmin AS weir_version, cmin AS weir_command,
                               %4$s AS weir_key, %5$s AS weir_line,%7$s
                               rank() OVER (ORDER BY %3$s
                               ) AS weir_rank
                          FROM %1$s
                         WHERE (%2$s
                               ) AND (cardinality($2) = 0 OR %5$s NOT IN (SELECT unnest($2)))
                         ORDER BY %3$s
                         FETCH FIRST ($1) ROWS WITH TIES) first_rows
                 ORDER BY weir_rank, array_position($3, weir_key), weir_command::text::bigint, weir_place
                 LIMIT $1) page$sql$,
        entry.relation, pending, order_by, key, line, results, columns);
END
$function$;

-- A tenant's total of a meter between two edges, over all series. This is its only definition. With uncounted, it includes
-- the rows that no pass has counted. latest is the time of the latest usage in it, and NULL if there is none. additive says
-- whether the totals of several databases add up. All are NULL for an unknown meter.
--
-- A window that an edge divides counts where its usage began. One that has moved to another database counts there.
CREATE OR REPLACE FUNCTION weir.period_total(tenant text, meter_name text, begins timestamp with time zone, ends timestamp with time zone, uncounted boolean, OUT total numeric, OUT latest timestamp with time zone, OUT additive boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'on'
 SET jit TO 'off'
 SET max_parallel_workers_per_gather TO '0'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
#variable_conflict use_column
DECLARE
    kind    text;
    spans   tstzmultirange; -- when the meter has that aggregate
    listed  text[];         -- its dimensions as the period begins
    loose   jsonb;          -- the usage that is in no window
    part    numeric;
    newest  timestamptz;
    reached timestamptz;
    planned weir.planned_meters; -- its settings while no relay has stored any
BEGIN
    IF uncounted AND NOT EXISTS (SELECT FROM weir.meters WHERE meter = meter_name)
       AND has_table_privilege('weir.planned_meters', 'SELECT') THEN
        SELECT * INTO planned FROM weir.planned_meters WHERE meter = meter_name;
        IF NOT EXISTS (SELECT FROM weir.planned_meters UNION ALL SELECT FROM weir.meters) THEN
            RAISE WARNING 'weir knows no meters yet, so it takes % for a sum', to_json(left(meter_name, 100))
                USING HINT = 'Run weir migrate up with your configuration, or start a relay.';
            planned.aggregate := 'sum';
        END IF;
    END IF;
    -- Each aggregate counts the usage of its own time.
    FOR kind, spans, listed IN
        SELECT aggregate, range_agg(span), (array_agg(dimensions::text ORDER BY valid_from) FILTER (WHERE span && tstzrange(begins, ends)))[1]::text[]
          FROM (SELECT *, tstzrange(valid_from, lead(valid_from) OVER (ORDER BY valid_from)) AS span FROM weir.meters WHERE meter = meter_name) m
         GROUP BY aggregate
        HAVING bool_or(span && tstzrange(begins, ends))
         UNION ALL
        SELECT planned.aggregate, '{(,)}', planned.dimensions WHERE planned.aggregate IS NOT NULL
    LOOP
        spans := spans * tstzmultirange(tstzrange(CASE WHEN kind NOT IN ('last', 'time_weighted') THEN begins END, ends));
        SELECT coalesce(jsonb_agg(t), '[]') INTO loose
          FROM weir.cursors c, LATERAL (
               SELECT from_at AS at, last_at, dimensions::jsonb, key, value, count, max, last
                 FROM weir.strays t
                WHERE (t.source, t.meter, t.tenant_key) = (c.source, meter_name, tenant) AND t.from_at <@ spans
               OFFSET 0) t;
        IF uncounted THEN
            loose := loose || weir.uncounted_usage(tenant, meter_name, range_merge(spans), kind);
        END IF;
        IF kind IN ('sum', 'count') OR kind = 'time_weighted' AND ends < now() - interval '840 hours' THEN -- retention thins out old levels
            WITH RECURSIVE sources (source) AS ( -- the index begins with them
                SELECT min(source) FROM weir.windows
                 UNION ALL
                SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM (SELECT w.* FROM sources s, LATERAL (
                           SELECT sum(total) AS total, max(CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END) AS last_at
                             FROM weir.windows w
                            WHERE (w.source, w.tenant_key, w.meter) = (s.source, tenant, meter_name) AND w.from_at > begins - interval '1 hour' AND w.from_at < ends
                              AND w.aggregate = kind AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends) w
                     UNION ALL
                    SELECT CASE kind WHEN 'sum' THEN value WHEN 'count' THEN count END, last_at
                      FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, value numeric, count numeric)
                     WHERE at <@ spans) u;
        ELSIF kind IN ('max', 'unique') THEN
            WITH own AS MATERIALIZED (
                SELECT source, from_at, dimensions, total, CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END AS last_at,
                       row_number() OVER (PARTITION BY dimensions ORDER BY total DESC) = 1 AS largest
                  FROM weir.windows w
                 WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate IN ('max', 'unique') AND w.aggregate = kind
                   AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends AND w.carried IS DISTINCT FROM w.rows
            ), pieces AS MATERIALIZED (
                SELECT s.dimensions COLLATE "C" AS dimensions, l.key COLLATE "C" AS key, l.max, l.last_at
                  FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, dimensions jsonb, key text, max numeric), weir.series(l.dimensions, listed) s
                 WHERE l.at <@ spans
            ), further AS ( -- the keys that may be missing from their series' largest window
                SELECT o.dimensions, k.key
                  FROM own o, LATERAL (
                       SELECT key FROM weir.seen k
                        WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions) = (o.source, tenant, meter_name, o.from_at, o.dimensions)
                       OFFSET 0) k
                 WHERE NOT o.largest
                 UNION
                SELECT dimensions, key FROM pieces WHERE key <> ''
            )
            SELECT CASE kind
                   WHEN 'max' THEN (SELECT sum(total) FROM (SELECT max(total) AS total FROM (SELECT dimensions, total FROM own UNION ALL SELECT dimensions, max FROM pieces) u GROUP BY dimensions) s)
                   ELSE (SELECT coalesce(sum(total), 0) FROM own WHERE largest)
                      + (SELECT count(*)
                           FROM further f
                           LEFT JOIN own o ON o.largest AND o.dimensions = f.dimensions
                          WHERE (SELECT true FROM weir.seen k
                                  WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions, k.key) = (o.source, tenant, meter_name, o.from_at, o.dimensions, f.key)) IS NULL) END,
                   greatest((SELECT max(last_at) FROM own), (SELECT max(last_at) FROM pieces))
              INTO part, newest;
        ELSIF kind = 'last' THEN -- a series keeps its level from earlier periods
            WITH levels AS MATERIALIZED (
                SELECT DISTINCT ON (dimensions) *
                  FROM (SELECT dimensions, total, last_at, names, carried IS DISTINCT FROM rows AS here, -1 AS recorded
                          FROM (SELECT (l.latest).* FROM weir.last_levels(tenant, meter_name, ends, ends) l) w
                         WHERE total IS NOT NULL
                         UNION ALL
                        SELECT s.dimensions, l.last, l.last_at, m.dimensions, true, coalesce(l.recorded, 0)
                          FROM jsonb_to_recordset(loose)
                            AS l (at timestamptz, last_at timestamptz, dimensions jsonb, last numeric, recorded numeric),
                               LATERAL ((SELECT dimensions FROM weir.meters WHERE meter = meter_name AND valid_from <= l.at ORDER BY valid_from DESC LIMIT 1)
                                         UNION ALL
                                        SELECT planned.dimensions WHERE planned.aggregate IS NOT NULL) m,
                               weir.series(l.dimensions, m.dimensions) s
                         WHERE l.at <@ spans) u
                 ORDER BY dimensions, last_at DESC, recorded DESC
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM levels -- another list of dimensions ends all series
             WHERE here AND (names = (SELECT names FROM levels ORDER BY last_at DESC LIMIT 1)) IS NOT FALSE;
        ELSIF EXISTS (SELECT FROM weir.tenants WHERE tenant_key = tenant AND state = 'moved') THEN -- its levels have gone along
            SELECT 0, greatest(max(last_at), (SELECT max(last_at) FROM jsonb_to_recordset(loose) AS l (last_at timestamptz))) INTO part, newest
              FROM weir.windows w
             WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'time_weighted' AND w.held = 'tenant_moved' AND w.from_at < ends;
        ELSE -- Level × time, up to now. A period's last two minutes are billed ahead.
            reached := CASE WHEN ends <= now() + interval '2 minutes' THEN ends ELSE now() END;
            WITH settings AS MATERIALIZED (
                SELECT valid_from, valid_to, era, names, seconds FROM weir.weighted_meters WHERE meter = meter_name
                 UNION ALL
                SELECT '-infinity', 'infinity', '-infinity', planned.dimensions, extract(epoch FROM planned.unit)
                 WHERE planned.aggregate IS NOT NULL
            ), pieces AS MATERIALIZED ( -- each transaction's last level
                SELECT d.dimensions COLLATE "C" AS dimensions, coalesce(l.key, '') COLLATE "C" AS key, l.last_at AS at,
                       first_value(l.last) OVER (PARTITION BY d.dimensions, coalesce(l.key, ''), l.last_at, div(recorded, 1e25) ORDER BY recorded DESC, l.last) AS level, s.names
                  FROM jsonb_to_recordset(loose) AS l (last_at timestamptz, dimensions jsonb, key text, last numeric, recorded numeric)
                  JOIN settings s ON l.last_at >= s.valid_from AND l.last_at < s.valid_to, weir.series(l.dimensions, s.names) d
            ), series AS ( -- The running sums of weir.levels hold before fresh.
                SELECT dimensions, min(at) AS fresh
                  FROM (SELECT dimensions, stale_from AS at FROM weir.accruals WHERE (tenant_key, meter) = (tenant, meter_name) UNION ALL SELECT dimensions, at FROM pieces) u
                 GROUP BY 1
            ), areas AS ( -- from the start of time to either end
                SELECT e.dimensions, m.sign * (coalesce(b.area, 0) + coalesce(c.area, 0)) / s.seconds AS area
                  FROM series e
                  JOIN settings s ON greatest(begins, s.valid_from) < least(reached, s.valid_to)
                 CROSS JOIN LATERAL (VALUES (-1::numeric(21, 20), greatest(begins, s.valid_from)), (1, least(reached, s.valid_to))) m (sign, at)
                  LEFT JOIN LATERAL (
                       SELECT l.total * extract(epoch FROM m.at) - l.moment AS area
                         FROM weir.levels l
                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= s.era AND l.at < least(e.fresh, m.at)
                        ORDER BY l.at DESC
                        LIMIT 1) b ON true
                 CROSS JOIN LATERAL (
                       SELECT sum((c.level - coalesce(c.previous,
                                  (SELECT CASE WHEN o.names = s.names THEN o.level END
                                     FROM weir.levels o -- compared as a row, so that only the primary key fits
                                    WHERE (o.tenant_key, o.meter, o.dimensions) = (tenant, meter_name, e.dimensions)
                                      AND o.key BETWEEN c.key AND c.key AND (o.key, o.at) < (c.key, c.at) AND (o.key, o.at) >= (c.key, s.era)
                                    ORDER BY o.key DESC, o.at DESC
                                    LIMIT 1), 0)) * (extract(epoch FROM m.at) - extract(epoch FROM c.at))) AS area
                         FROM (SELECT key, at, min(level) AS level, lag(min(level)) OVER (PARTITION BY key ORDER BY at) AS previous
                                 FROM (SELECT key, at, CASE WHEN names = s.names THEN level ELSE 0 END AS level
                                         FROM weir.levels l
                                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= greatest(e.fresh, s.era) AND l.at < m.at
                                        UNION ALL
                                       SELECT key, at, level FROM pieces p WHERE p.dimensions = e.dimensions AND p.at >= s.era AND p.at < m.at) u
                                WHERE e.fresh < m.at
                                GROUP BY key, at) c) c
            )
            SELECT sum(area), CASE WHEN sum(area) <> 0 THEN CASE WHEN reached < ends THEN reached ELSE begins + (ends - begins) / 2 END END INTO part, newest
              FROM (SELECT round(sum(area), 9) AS area FROM areas GROUP BY dimensions) a;
        END IF;
        total := trim_scale(coalesce(total, 0) + coalesce(part, 0));
        latest := greatest(latest, newest);
        additive := additive IS NOT FALSE AND kind IN ('sum', 'count');
    END LOOP;
END
$function$;

-- Returns a tenant's rows of a meter that no pass has counted, in groups that keep what the aggregate needs. Rows that a
-- pass couldn't count either are left out.
--
-- THE FUNCTION MUST BE STABLE, like those that call it: cursors, rows and windows are then read under one snapshot.
CREATE OR REPLACE FUNCTION weir.uncounted_usage(tenant text, meter_name text, during tstzrange, aggregate text)
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    present  pg_snapshot := pg_current_snapshot();
    query    text := $q$
        SELECT coalesce(jsonb_agg(g), '[]')
          FROM (SELECT min(at) AS at, max(at) AS last_at, dimensions, key, sum(value) AS value, sum(CASE WHEN value < 0 THEN -1 ELSE 1 END) AS count,
                       max(value) AS max, (max(place))[2] AS recorded, (max(place || value))[3] AS last
                  FROM (SELECT at, round(value, least(scale(value), 20)) AS value, CASE WHEN $4 NOT IN ('sum', 'count') THEN dimensions END AS dimensions,
                               CASE WHEN $4 IN ('unique', 'time_weighted') THEN key END COLLATE "C" AS key, place
                          FROM (SELECT value, at, dimensions, key, CASE WHEN $4 IN ('last', 'time_weighted') THEN -- as a pass orders them
                                       ARRAY[extract(epoch FROM at), xact::text::numeric * 1e25 + row_number() OVER (%s)] END AS place
                                  FROM weir.%I WHERE (%s) AND tenant_key = $1 COLLATE "C" AND meter = $2 COLLATE "C" OFFSET 0) r
                         WHERE at <@ $3 AND abs(value) < 1e30 AND (key IS NULL OR octet_length(key) <= 255)
                           AND (dimensions IS NULL OR jsonb_typeof(dimensions) = 'object' AND octet_length(dimensions::text) <= 800)) r
                 GROUP BY CASE $4 WHEN 'time_weighted' THEN at ELSE date_bin('1 hour', at, '2000-01-01Z') END, dimensions, key,
                          CASE $4 WHEN 'time_weighted' THEN div(place[2], 1e25) END) g$q$;
    source   record;
    recent   text;
    ids      xid8[];
    id       xid8;
    part     jsonb;
    groups   jsonb := '[]';
BEGIN
    FOR source IN SELECT CASE c.source WHEN 'usage' THEN 'usage' ELSE 'source_' || c.source END AS relation, c.snapshot, c.cut_at,
                         c.copied OR pg_snapshot_xmax(c.snapshot) > pg_snapshot_xmax(present) AS copied,
                         CASE c.source WHEN 'usage' THEN 'ORDER BY cmin::text::bigint, ctid' END AS sorted
                    FROM weir.cursors c LOOP
        IF source.copied AND source.relation <> 'usage' THEN
            RAISE EXCEPTION 'weir can''t tell which rows of weir.% are counted, since their transaction ids aren''t this server''s', source.relation
                USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Run weir doctor.';
        END IF;
        -- The ids are written out, so that the planner finds their partitions. A transaction that still runs shows no rows, and
        -- may have millions that the index would lead to: it is then among the oldest.
        SELECT concat_ws(' OR ', 'false',
               (SELECT string_agg(format('xact >= %L AND xact < %L', lower(r), upper(r)), ' OR ')
                  FROM unnest(int8multirange(int8range(least(pg_snapshot_xmax(source.snapshot), pg_snapshot_xmax(present))::text::bigint,
                                                       pg_snapshot_xmax(present)::text::bigint))
                              - (SELECT coalesce(range_agg(int8range(x::text::bigint, x::text::bigint, '[]')), '{}')
                                   FROM (SELECT x FROM pg_snapshot_xip(present) x WHERE x >= pg_snapshot_xmax(source.snapshot) LIMIT 3) oldest)) r),
               (SELECT format('xact = ANY (%L)', array_agg(x))
                  FROM (SELECT x FROM pg_snapshot_xip(source.snapshot) x WHERE pg_visible_in_snapshot(x, present)
                         UNION ALL
                        SELECT x FROM pg_current_xact_id_if_assigned() x WHERE x IS NOT NULL) ended
                HAVING count(*) > 0))
          INTO recent;
        IF source.copied THEN -- The rows that were written here are newer than the original's last pass.
            recent := format('inserted_at > %L OR NOT pg_visible_in_snapshot(xact, %L)',
                             to_json(source.cut_at) #>> '{}', source.snapshot);
        END IF;
        CONTINUE WHEN recent = 'false';
        BEGIN
            EXECUTE format(query, source.sorted, source.relation, recent) INTO part USING tenant, meter_name, during, aggregate;
            groups := groups || part;
        EXCEPTION WHEN data_exception THEN -- an attached table's view fails for a row, whose transaction waits
            BEGIN
                EXECUTE format('SELECT ARRAY(SELECT DISTINCT xact FROM weir.%I WHERE %s)', source.relation, recent) INTO ids;
            EXCEPTION WHEN data_exception THEN -- its filter fails
                EXECUTE format('SELECT ARRAY(SELECT DISTINCT xact FROM (SELECT mark FROM weir.tallies WHERE view = $1) t (xact)
                                              WHERE %s)', recent) INTO ids USING source.relation;
            END;
            FOREACH id IN ARRAY ids LOOP
                BEGIN
                    EXECUTE format(query, source.sorted, source.relation, format('xact = %L', id)) INTO part USING tenant, meter_name, during, aggregate;
                    groups := groups || part;
                EXCEPTION WHEN data_exception THEN
                    NULL;
                END;
            END LOOP;
        END;
    END LOOP;
    RETURN groups;
END
$function$;

-- Says which rows of a view's tables aren't billed or may not be, and after a colon what to do. NULL if there are none.
-- unguarded says the same of missing triggers, and unwatched what could go unnoticed.
-- If all new rows were deleted, no cursor moves to make that certain.
CREATE OR REPLACE FUNCTION weir.view_state(view text)
 RETURNS TABLE(problem text, unguarded text, unwatched text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = view_state.view);
    counted pg_snapshot := weir.counted(view);
    fix     text := format('run SELECT weir.guard(%L)', view);
    replica text := (SELECT format('logical replication writes %s, so no trigger sees its changes, and rows may bring the publisher''s marks: '
                                   'count them at the publisher, or see docs/relay/tables.md', srrelid::regclass)
                       FROM pg_subscription_rel WHERE srrelid = ANY (known.tables) OR srrelid IN (SELECT pg_partition_root(unnest(known.tables))) LIMIT 1);
    bare    record; -- a table without triggers
    stuck   text;
    timeout text := current_setting('lock_timeout');
BEGIN
    SELECT b.name, b.top, b.secured, pg_stat_get_tuples_updated(b.id) + pg_stat_get_tuples_deleted(b.id) > 0 AS written
      INTO bare
      FROM weir.tables_behind(view, known.mark) b
      LEFT JOIN (SELECT relation, count(*) AS n FROM weir.guards(view) WHERE job IN ('copied', 'deleted') AND enabled GROUP BY 1) g ON g.relation = b.id
     WHERE g.n IS DISTINCT FROM 2
       AND (b.top OR b.id = ANY (known.tables)) -- the next pass gives a new partition its triggers
     ORDER BY b.top DESC, written DESC, b.name
     LIMIT 1;
    BEGIN -- a health check doesn't wait for the application's migration
        PERFORM set_config('lock_timeout', '100ms', true);
        EXECUTE (SELECT coalesce(string_agg(format('(SELECT %L FROM %s WHERE %I = ''1'' AND (%s) LIMIT 1)', name, id, known.mark, coalesce(weir.final_of(view), 'true')), ' UNION ALL '), 'SELECT NULL')
                   FROM weir.tables_behind(view, known.mark) WHERE top AND known.guarded) INTO stuck;
        PERFORM set_config('lock_timeout', timeout, true);
    EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
        NULL;
    END;
    problem := coalesce(
        (weir.hindrance(view, counted)).problem,
        (SELECT format('its view has left out rows that had no partner in an inner join, or were hidden until a later time (%s in all, such as %s): add the '
                       'partners or wait; or write LEFT JOIN, and leave out with WHERE what you mean to skip. Then run SELECT weir.bill_escaped(%L, ''dropped'')',
                       count(*) OVER (), coalesce((SELECT string_agg(k.name || ' ' || (data ->> k.name), ', ') FROM weir.primary_key_columns(relation) k), 'note ' || id), e.view)
           FROM weir.escaped_rows e WHERE e.view = view_state.view AND what = 'dropped' ORDER BY id LIMIT 1),
        (SELECT 'writes to its table aren''t billed (' || string_agg(format('%s %s', n, what), ', ' ORDER BY what)
                || '): see weir.escaped_rows, and bill or dismiss them as docs/relay/tables.md shows'
           FROM (SELECT what, sum(CASE what WHEN 'lost' THEN (data ->> 'rows')::bigint ELSE 1 END) AS n
                   FROM weir.escaped_rows e
                  WHERE e.view = view_state.view
                    AND e.id NOT IN (SELECT weir.harmless_notes(view_state.view))
                    AND (certain OR CASE what WHEN 'deleted' THEN NOT pg_visible_in_snapshot(mark, counted) AND (noted_by = mark OR noted_at < now() - interval '5 seconds')
                                              ELSE pg_visible_in_snapshot(mark, counted) END)
                  GROUP BY what) e),
        stuck || CASE WHEN known.final IS NOT NULL THEN ' has rows that became final without weir''s trigger, and aren''t billed: ' || fix
                      ELSE format(' has rows whose %I is 1, but no condition makes them final: set it to DEFAULT to bill them, or else to ''0''', known.mark) END,
        CASE WHEN NOT known.guarded THEN ''
             ELSE replica END);
    unguarded := CASE
        WHEN known.guarded AND bare.top THEN format('%s lacks weir''s triggers, so rows can escape unnoticed: %s', bare.name, fix)
        WHEN known.guarded AND bare.written THEN format('the partition %s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s', bare.name, fix)
        WHEN known.guarded IS NULL AND (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(known.tables) t) NOT IN (0, known.writes)
        THEN format('%s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s, or weir.unguard to accept that', bare.name, fix)
        END;
    unwatched := CASE
        WHEN bare.top AND bare.secured IS NOT NULL THEN format('rows of %s that row security hides from the view go unbilled and unnoticed: give the view''s owner BYPASSRLS, and %s', bare.secured, fix)
        WHEN bare.top THEN coalesce(replica, format('without weir''s triggers, rows of %s that are copied, changed or deleted early go unbilled and unnoticed: %s', bare.name, fix))
        WHEN NOT bare.top THEN format('%s is newer than weir''s triggers, so weir doesn''t check statements that name this partition: %s', bare.name, fix)
        ELSE coalesce((SELECT format('weir doesn''t check statements that name %s, the parent of its table: point the view at the parent, and %s', inhparent::regclass, fix)
                         FROM pg_inherits WHERE inhrelid = ANY (known.tables) AND inhparent <> ALL (known.tables) LIMIT 1), '') END;
    RETURN NEXT;
END
$function$;
-- +goose StatementEnd

SELECT weir.create_move_functions();

-- +goose Down

UPDATE weir.escaped_rows SET what = 'copied' WHERE what = 'dropped';

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.view_state(view text)
 RETURNS TABLE(problem text, unguarded text, unwatched text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = view_state.view);
    counted pg_snapshot := weir.counted(view);
    fix     text := format('run SELECT weir.guard(%L)', view);
    replica text := (SELECT format('logical replication writes %s, so no trigger sees its changes, and rows may bring the publisher''s marks: '
                                   'count them at the publisher, or see docs/relay/tables.md', srrelid::regclass)
                       FROM pg_subscription_rel WHERE srrelid = ANY (known.tables) OR srrelid IN (SELECT pg_partition_root(unnest(known.tables))) LIMIT 1);
    bare    record; -- a table without triggers
    stuck   text;
    timeout text := current_setting('lock_timeout');
BEGIN
    SELECT b.name, b.top, b.secured, pg_stat_get_tuples_updated(b.id) + pg_stat_get_tuples_deleted(b.id) > 0 AS written
      INTO bare
      FROM weir.tables_behind(view, known.mark) b
      LEFT JOIN (SELECT relation, count(*) AS n FROM weir.guards(view) WHERE job IN ('copied', 'deleted') AND enabled GROUP BY 1) g ON g.relation = b.id
     WHERE g.n IS DISTINCT FROM 2
       AND (b.top OR b.id = ANY (known.tables)) -- the next pass gives a new partition its triggers
     ORDER BY b.top DESC, written DESC, b.name
     LIMIT 1;
    BEGIN -- a health check doesn't wait for the application's migration
        PERFORM set_config('lock_timeout', '100ms', true);
        EXECUTE (SELECT coalesce(string_agg(format('(SELECT %L FROM %s WHERE %I = ''1'' AND (%s) LIMIT 1)', name, id, known.mark, coalesce(weir.final_of(view), 'true')), ' UNION ALL '), 'SELECT NULL')
                   FROM weir.tables_behind(view, known.mark) WHERE top AND known.guarded) INTO stuck;
        PERFORM set_config('lock_timeout', timeout, true);
    EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
        NULL;
    END;
    problem := coalesce(
        weir.hidden_rows(view, counted),
        weir.dropped_rows(view, counted, pg_current_snapshot()),
        (SELECT 'writes to its table aren''t billed (' || string_agg(format('%s %s', n, what), ', ' ORDER BY what)
                || '): see weir.escaped_rows, and bill or dismiss them as docs/relay/tables.md shows'
           FROM (SELECT what, sum(CASE what WHEN 'lost' THEN (data ->> 'rows')::bigint ELSE 1 END) AS n
                   FROM weir.escaped_rows e
                  WHERE e.view = view_state.view
                    AND e.id NOT IN (SELECT weir.harmless_notes(view_state.view))
                    AND (certain OR CASE what WHEN 'deleted' THEN NOT pg_visible_in_snapshot(mark, counted) AND (noted_by = mark OR noted_at < now() - interval '5 seconds')
                                              ELSE pg_visible_in_snapshot(mark, counted) END)
                  GROUP BY what) e),
        stuck || CASE WHEN known.final IS NOT NULL THEN ' has rows that became final without weir''s trigger, and aren''t billed: ' || fix
                      ELSE format(' has rows whose %I is 1, but no condition makes them final: set it to DEFAULT to bill them, or else to ''0''', known.mark) END,
        CASE WHEN NOT known.guarded THEN ''
             ELSE replica END);
    unguarded := CASE
        WHEN known.guarded AND bare.top THEN format('%s lacks weir''s triggers, so rows can escape unnoticed: %s', bare.name, fix)
        WHEN known.guarded AND bare.written THEN format('the partition %s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s', bare.name, fix)
        WHEN known.guarded IS NULL AND (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(known.tables) t) NOT IN (0, known.writes)
        THEN format('%s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s, or weir.unguard to accept that', bare.name, fix)
        END;
    unwatched := CASE
        WHEN bare.top AND bare.secured IS NOT NULL THEN format('rows of %s that row security hides from the view go unbilled and unnoticed: give the view''s owner BYPASSRLS, and %s', bare.secured, fix)
        WHEN bare.top THEN coalesce(replica, format('without weir''s triggers, rows of %s that are copied, changed or deleted early go unbilled and unnoticed: %s', bare.name, fix))
        WHEN NOT bare.top THEN format('%s is newer than weir''s triggers, so weir doesn''t check statements that name this partition: %s', bare.name, fix)
        ELSE coalesce((SELECT format('weir doesn''t check statements that name %s, the parent of its table: point the view at the parent, and %s', inhparent::regclass, fix)
                         FROM pg_inherits WHERE inhrelid = ANY (known.tables) AND inhparent <> ALL (known.tables) LIMIT 1), '') END;
    RETURN NEXT;
END
$function$;

CREATE OR REPLACE FUNCTION weir.uncounted_usage(tenant text, meter_name text, during tstzrange, aggregate text)
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    present  pg_snapshot := pg_current_snapshot();
    query    text := $q$
        SELECT coalesce(jsonb_agg(g), '[]')
          FROM (SELECT min(at) AS at, max(at) AS last_at, dimensions, key, sum(value) AS value, sum(CASE WHEN value < 0 THEN -1 ELSE 1 END) AS count,
                       max(value) AS max, (max(place))[2] AS recorded, CASE $4 WHEN 'last' THEN (max(place || value))[3] ELSE min(value) END AS last
                  FROM (SELECT at, round(value, least(scale(value), 20)) AS value, CASE WHEN $4 NOT IN ('sum', 'count') THEN dimensions END AS dimensions,
                               CASE WHEN $4 IN ('unique', 'time_weighted') THEN key END COLLATE "C" AS key, place
                          FROM (SELECT value, at, dimensions, key, CASE $4 WHEN 'last' THEN -- as a pass orders them
                                       ARRAY[extract(epoch FROM at), xact::text::numeric * 1e25 + row_number() OVER (%s)] END AS place
                                  FROM weir.%I WHERE (%s) AND tenant_key = $1 COLLATE "C" AND meter = $2 COLLATE "C" OFFSET 0) r
                         WHERE at <@ $3 AND abs(value) < 1e30 AND (key IS NULL OR octet_length(key) <= 255)
                           AND (dimensions IS NULL OR jsonb_typeof(dimensions) = 'object' AND octet_length(dimensions::text) <= 800)) r
                 GROUP BY CASE $4 WHEN 'time_weighted' THEN at ELSE date_bin('1 hour', at, '2000-01-01Z') END, dimensions, key) g$q$;
    source   record;
    recent   text;
    ids      xid8[];
    id       xid8;
    part     jsonb;
    groups   jsonb := '[]';
BEGIN
    FOR source IN SELECT CASE c.source WHEN 'usage' THEN 'usage' ELSE 'source_' || c.source END AS relation, c.snapshot, c.cut_at,
                         c.copied OR pg_snapshot_xmax(c.snapshot) > pg_snapshot_xmax(present) AS copied,
                         CASE c.source WHEN 'usage' THEN 'ORDER BY cmin::text::bigint, ctid' END AS sorted
                    FROM weir.cursors c LOOP
        IF source.copied AND source.relation <> 'usage' THEN
            RAISE EXCEPTION 'weir can''t tell which rows of weir.% are counted, since their transaction ids aren''t this server''s', source.relation
                USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Run weir doctor.';
        END IF;
        -- The ids are written out, so that the planner finds their partitions. A transaction that still runs shows no rows, and
        -- may have millions that the index would lead to: it is then among the oldest.
        SELECT concat_ws(' OR ', 'false',
               (SELECT string_agg(format('xact >= %L AND xact < %L', lower(r), upper(r)), ' OR ')
                  FROM unnest(int8multirange(int8range(least(pg_snapshot_xmax(source.snapshot), pg_snapshot_xmax(present))::text::bigint,
                                                       pg_snapshot_xmax(present)::text::bigint))
                              - (SELECT coalesce(range_agg(int8range(x::text::bigint, x::text::bigint, '[]')), '{}')
                                   FROM (SELECT x FROM pg_snapshot_xip(present) x WHERE x >= pg_snapshot_xmax(source.snapshot) LIMIT 3) oldest)) r),
               (SELECT format('xact = ANY (%L)', array_agg(x))
                  FROM (SELECT x FROM pg_snapshot_xip(source.snapshot) x WHERE pg_visible_in_snapshot(x, present)
                         UNION ALL
                        SELECT x FROM pg_current_xact_id_if_assigned() x WHERE x IS NOT NULL) ended
                HAVING count(*) > 0))
          INTO recent;
        IF source.copied THEN -- The rows that were written here are newer than the original's last pass.
            recent := format('inserted_at > %L OR NOT pg_visible_in_snapshot(xact, %L)',
                             to_json(source.cut_at) #>> '{}', source.snapshot);
        END IF;
        CONTINUE WHEN recent = 'false';
        BEGIN
            EXECUTE format(query, source.sorted, source.relation, recent) INTO part USING tenant, meter_name, during, aggregate;
            groups := groups || part;
        EXCEPTION WHEN data_exception THEN -- an attached table's view fails for a row, whose transaction waits
            BEGIN
                EXECUTE format('SELECT ARRAY(SELECT DISTINCT xact FROM weir.%I WHERE %s)', source.relation, recent) INTO ids;
            EXCEPTION WHEN data_exception THEN -- its filter fails
                EXECUTE format('SELECT ARRAY(SELECT DISTINCT xact FROM (SELECT mark FROM weir.tallies WHERE view = $1) t (xact)
                                              WHERE %s)', recent) INTO ids USING source.relation;
            END;
            FOREACH id IN ARRAY ids LOOP
                BEGIN
                    EXECUTE format(query, source.sorted, source.relation, format('xact = %L', id)) INTO part USING tenant, meter_name, during, aggregate;
                    groups := groups || part;
                EXCEPTION WHEN data_exception THEN
                    NULL;
                END;
            END LOOP;
        END;
    END LOOP;
    RETURN groups;
END
$function$;

CREATE OR REPLACE FUNCTION weir.period_total(tenant text, meter_name text, begins timestamp with time zone, ends timestamp with time zone, uncounted boolean, OUT total numeric, OUT latest timestamp with time zone, OUT additive boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'on'
 SET jit TO 'off'
 SET max_parallel_workers_per_gather TO '0'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
#variable_conflict use_column
DECLARE
    kind    text;
    spans   tstzmultirange; -- when the meter has that aggregate
    listed  text[];         -- its dimensions as the period begins
    loose   jsonb;          -- the usage that is in no window
    part    numeric;
    newest  timestamptz;
    reached timestamptz;
    planned weir.planned_meters; -- its settings while no relay has stored any
BEGIN
    IF uncounted AND NOT EXISTS (SELECT FROM weir.meters WHERE meter = meter_name)
       AND has_table_privilege('weir.planned_meters', 'SELECT') THEN
        SELECT * INTO planned FROM weir.planned_meters WHERE meter = meter_name;
        IF NOT EXISTS (SELECT FROM weir.planned_meters UNION ALL SELECT FROM weir.meters) THEN
            RAISE WARNING 'weir knows no meters yet, so it takes % for a sum', to_json(left(meter_name, 100))
                USING HINT = 'Run weir migrate up with your configuration, or start a relay.';
            planned.aggregate := 'sum';
        END IF;
    END IF;
    -- Each aggregate counts the usage of its own time.
    FOR kind, spans, listed IN
        SELECT aggregate, range_agg(span), (array_agg(dimensions::text ORDER BY valid_from) FILTER (WHERE span && tstzrange(begins, ends)))[1]::text[]
          FROM (SELECT *, tstzrange(valid_from, lead(valid_from) OVER (ORDER BY valid_from)) AS span FROM weir.meters WHERE meter = meter_name) m
         GROUP BY aggregate
        HAVING bool_or(span && tstzrange(begins, ends))
         UNION ALL
        SELECT planned.aggregate, '{(,)}', planned.dimensions WHERE planned.aggregate IS NOT NULL
    LOOP
        spans := spans * tstzmultirange(tstzrange(CASE WHEN kind NOT IN ('last', 'time_weighted') THEN begins END, ends));
        SELECT coalesce(jsonb_agg(t), '[]') INTO loose
          FROM weir.cursors c, LATERAL (
               SELECT from_at AS at, last_at, dimensions::jsonb, key, value, count, max, last
                 FROM weir.strays t
                WHERE (t.source, t.meter, t.tenant_key) = (c.source, meter_name, tenant) AND t.from_at <@ spans
               OFFSET 0) t;
        IF uncounted THEN
            loose := loose || weir.uncounted_usage(tenant, meter_name, range_merge(spans), kind);
        END IF;
        IF kind IN ('sum', 'count') OR kind = 'time_weighted' AND ends < now() - interval '840 hours' THEN -- retention thins out old levels
            WITH RECURSIVE sources (source) AS ( -- the index begins with them
                SELECT min(source) FROM weir.windows
                 UNION ALL
                SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM (SELECT w.* FROM sources s, LATERAL (
                           SELECT sum(total) AS total, max(CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END) AS last_at
                             FROM weir.windows w
                            WHERE (w.source, w.tenant_key, w.meter) = (s.source, tenant, meter_name) AND w.from_at > begins - interval '1 hour' AND w.from_at < ends
                              AND w.aggregate = kind AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends) w
                     UNION ALL
                    SELECT CASE kind WHEN 'sum' THEN value WHEN 'count' THEN count END, last_at
                      FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, value numeric, count numeric)
                     WHERE at <@ spans) u;
        ELSIF kind IN ('max', 'unique') THEN
            WITH own AS MATERIALIZED (
                SELECT source, from_at, dimensions, total, CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END AS last_at,
                       row_number() OVER (PARTITION BY dimensions ORDER BY total DESC) = 1 AS largest
                  FROM weir.windows w
                 WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate IN ('max', 'unique') AND w.aggregate = kind
                   AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends AND w.carried IS DISTINCT FROM w.rows
            ), pieces AS MATERIALIZED (
                SELECT s.dimensions COLLATE "C" AS dimensions, l.key COLLATE "C" AS key, l.max, l.last_at
                  FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, dimensions jsonb, key text, max numeric), weir.series(l.dimensions, listed) s
                 WHERE l.at <@ spans
            ), further AS ( -- the keys that may be missing from their series' largest window
                SELECT o.dimensions, k.key
                  FROM own o, LATERAL (
                       SELECT key FROM weir.seen k
                        WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions) = (o.source, tenant, meter_name, o.from_at, o.dimensions)
                       OFFSET 0) k
                 WHERE NOT o.largest
                 UNION
                SELECT dimensions, key FROM pieces WHERE key <> ''
            )
            SELECT CASE kind
                   WHEN 'max' THEN (SELECT sum(total) FROM (SELECT max(total) AS total FROM (SELECT dimensions, total FROM own UNION ALL SELECT dimensions, max FROM pieces) u GROUP BY dimensions) s)
                   ELSE (SELECT coalesce(sum(total), 0) FROM own WHERE largest)
                      + (SELECT count(*)
                           FROM further f
                           LEFT JOIN own o ON o.largest AND o.dimensions = f.dimensions
                          WHERE (SELECT true FROM weir.seen k
                                  WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions, k.key) = (o.source, tenant, meter_name, o.from_at, o.dimensions, f.key)) IS NULL) END,
                   greatest((SELECT max(last_at) FROM own), (SELECT max(last_at) FROM pieces))
              INTO part, newest;
        ELSIF kind = 'last' THEN -- a series keeps its level from earlier periods
            WITH levels AS MATERIALIZED (
                SELECT DISTINCT ON (dimensions) *
                  FROM (SELECT dimensions, total, last_at, names, carried IS DISTINCT FROM rows AS here, -1 AS recorded
                          FROM (SELECT (l.latest).* FROM weir.last_levels(tenant, meter_name, ends, ends) l) w
                         WHERE total IS NOT NULL
                         UNION ALL
                        SELECT s.dimensions, l.last, l.last_at, m.dimensions, true, coalesce(l.recorded, 0)
                          FROM jsonb_to_recordset(loose)
                            AS l (at timestamptz, last_at timestamptz, dimensions jsonb, last numeric, recorded numeric),
                               LATERAL ((SELECT dimensions FROM weir.meters WHERE meter = meter_name AND valid_from <= l.at ORDER BY valid_from DESC LIMIT 1)
                                         UNION ALL
                                        SELECT planned.dimensions WHERE planned.aggregate IS NOT NULL) m,
                               weir.series(l.dimensions, m.dimensions) s
                         WHERE l.at <@ spans) u
                 ORDER BY dimensions, last_at DESC, recorded DESC
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM levels -- another list of dimensions ends all series
             WHERE here AND (names = (SELECT names FROM levels ORDER BY last_at DESC LIMIT 1)) IS NOT FALSE;
        ELSIF EXISTS (SELECT FROM weir.tenants WHERE tenant_key = tenant AND state = 'moved') THEN -- its levels have gone along
            SELECT 0, greatest(max(last_at), (SELECT max(last_at) FROM jsonb_to_recordset(loose) AS l (last_at timestamptz))) INTO part, newest
              FROM weir.windows w
             WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'time_weighted' AND w.held = 'tenant_moved' AND w.from_at < ends;
        ELSE -- Level × time, up to now. A period's last two minutes are billed ahead.
            reached := CASE WHEN ends <= now() + interval '2 minutes' THEN ends ELSE now() END;
            WITH settings AS MATERIALIZED (
                SELECT valid_from, valid_to, era, names, seconds FROM weir.weighted_meters WHERE meter = meter_name
                 UNION ALL
                SELECT '-infinity', 'infinity', '-infinity', planned.dimensions, extract(epoch FROM planned.unit)
                 WHERE planned.aggregate IS NOT NULL
            ), pieces AS MATERIALIZED (
                SELECT d.dimensions COLLATE "C" AS dimensions, coalesce(l.key, '') COLLATE "C" AS key, l.last_at AS at, l.last AS level, s.names
                  FROM jsonb_to_recordset(loose) AS l (last_at timestamptz, dimensions jsonb, key text, last numeric)
                  JOIN settings s ON l.last_at >= s.valid_from AND l.last_at < s.valid_to, weir.series(l.dimensions, s.names) d
            ), series AS ( -- The running sums of weir.levels hold before fresh.
                SELECT dimensions, min(at) AS fresh
                  FROM (SELECT dimensions, stale_from AS at FROM weir.accruals WHERE (tenant_key, meter) = (tenant, meter_name) UNION ALL SELECT dimensions, at FROM pieces) u
                 GROUP BY 1
            ), areas AS ( -- from the start of time to either end
                SELECT e.dimensions, m.sign * (coalesce(b.area, 0) + coalesce(c.area, 0)) / s.seconds AS area
                  FROM series e
                  JOIN settings s ON greatest(begins, s.valid_from) < least(reached, s.valid_to)
                 CROSS JOIN LATERAL (VALUES (-1::numeric(21, 20), greatest(begins, s.valid_from)), (1, least(reached, s.valid_to))) m (sign, at)
                  LEFT JOIN LATERAL (
                       SELECT l.total * extract(epoch FROM m.at) - l.moment AS area
                         FROM weir.levels l
                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= s.era AND l.at < least(e.fresh, m.at)
                        ORDER BY l.at DESC
                        LIMIT 1) b ON true
                 CROSS JOIN LATERAL (
                       SELECT sum((c.level - coalesce(c.previous,
                                  (SELECT CASE WHEN o.names = s.names THEN o.level END
                                     FROM weir.levels o -- compared as a row, so that only the primary key fits
                                    WHERE (o.tenant_key, o.meter, o.dimensions) = (tenant, meter_name, e.dimensions)
                                      AND o.key BETWEEN c.key AND c.key AND (o.key, o.at) < (c.key, c.at) AND (o.key, o.at) >= (c.key, s.era)
                                    ORDER BY o.key DESC, o.at DESC
                                    LIMIT 1), 0)) * (extract(epoch FROM m.at) - extract(epoch FROM c.at))) AS area
                         FROM (SELECT key, at, min(level) AS level, lag(min(level)) OVER (PARTITION BY key ORDER BY at) AS previous
                                 FROM (SELECT key, at, CASE WHEN names = s.names THEN level ELSE 0 END AS level
                                         FROM weir.levels l
                                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= greatest(e.fresh, s.era) AND l.at < m.at
                                        UNION ALL
                                       SELECT key, at, level FROM pieces p WHERE p.dimensions = e.dimensions AND p.at >= s.era AND p.at < m.at) u
                                WHERE e.fresh < m.at
                                GROUP BY key, at) c) c
            )
            SELECT sum(area), CASE WHEN sum(area) <> 0 THEN CASE WHEN reached < ends THEN reached ELSE begins + (ends - begins) / 2 END END INTO part, newest
              FROM (SELECT round(sum(area), 9) AS area FROM areas GROUP BY dimensions) a;
        END IF;
        total := trim_scale(coalesce(total, 0) + coalesce(part, 0));
        latest := greatest(latest, newest);
        additive := additive IS NOT FALSE AND kind IN ('sum', 'count');
    END LOOP;
END
$function$;

CREATE OR REPLACE FUNCTION weir.page_sql(entry weir.outbox_tables, way text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    key       text := format(E'(%s\n)::text', entry.key);
    order_key text := format(E'(%s\n)::text', entry.settings ->> 'order_key');
    pending   text := entry.settings ->> 'pending';
    order_by  text := entry.settings ->> 'order_by';
    line      text;
    columns   text;
    results   text := 'count(*)::int AS rows, array_agg(weir_table) AS tables, array_agg(weir_place) AS places,
               array_agg(weir_version) AS versions, array_agg(weir_key) AS keys, array_agg(weir_line) AS lines';
BEGIN
    IF way IN ('lookup', 'drafts') THEN
        -- Each key gets its own look-up. A join would scan the whole index whenever ANALYZE has found the table empty.
        -- CASE and tableoid hide all other ways from the planner. Partitions share values of ctid, so the key is checked again.
        SELECT format($where$ctid = ANY (ARRAY(SELECT weir_found.ctid
                                                 FROM %3$s, LATERAL (SELECT ctid FROM %4$s WHERE (%1$s) = (%2$s) OFFSET 0) weir_found))
                             AND CASE WHEN (%1$s) IN (SELECT %2$s FROM %3$s) AND (%5$s
                                      ) THEN true END$where$,
                      string_agg(quote_ident(k.name), ', '), string_agg(format('($4)[weir_at + %s]::%s', k.number, k.type), ', '),
                      format('generate_series(0, cardinality($4) - 1, %s) weir_at', count(*)), entry.relation,
                      CASE way WHEN 'drafts' THEN weir.draft_sql(entry) ELSE pending END)
          INTO pending
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        IF way = 'drafts' THEN
            RETURN format('SELECT count(*) > 0 FROM %s WHERE %s', entry.relation, pending);
        END IF;
        order_by := 'tableoid = 0, ' || order_by;
    ELSIF way = 'keys' THEN
        SELECT format(' ARRAY[%s] AS weir_columns,', string_agg(format('%I::text COLLATE "C"', k.name), ', '))
          INTO columns
          FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
        results := 'array_agg(weir_columns)';
    ELSIF way = 'tolerant' THEN
        key := format('weir.text_or_null(%L, %s.*)', key, entry.relation);
        order_key := format('weir.text_or_null(%L, %s.*)', order_key, entry.relation);
    END IF;
    key := format('coalesce(%s, ctid::text) COLLATE "C"', key);
    line := format($$left(coalesce('order_key ' || %s COLLATE "C", 'row ' || %s), 300)$$, order_key, key);
    RETURN format($sql$
        SELECT %6$s
          FROM (SELECT *
                  FROM (SELECT tableoid AS weir_table, ctid AS weir_place, xmin AS weir_version, cmin AS weir_command,
                               %4$s AS weir_key, %5$s AS weir_line,%7$s
                               rank() OVER (ORDER BY %3$s
                               ) AS weir_rank
                          FROM %1$s
                         WHERE (%2$s
                               ) AND (cardinality($2) = 0 OR %5$s NOT IN (SELECT unnest($2)))
                         ORDER BY %3$s
                         FETCH FIRST ($1) ROWS WITH TIES) first_rows
                 ORDER BY weir_rank, array_position($3, weir_key), weir_command::text::bigint, weir_place
                 LIMIT $1) page$sql$,
        entry.relation, pending, order_by, key, line, results, columns);
END
$function$;

CREATE OR REPLACE FUNCTION weir.notice_two_ways(counted json)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET plan_cache_mode TO 'force_generic_plan'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    suspect  record;
    earliest timestamptz;
BEGIN
    FOR suspect IN
        SELECT DISTINCT ON (r.meter) known.m, known.tables, known.answered_to, r.xact
          FROM (SELECT meter, tenant_key, max(at) AS at, max(xact) AS xact, array_agg(DISTINCT split_part(coalesce(key, ''), ':', 1)) AS origins
                  FROM json_to_recordset(counted) AS c (meter text COLLATE "C", tenant_key text COLLATE "C", key text, at timestamptz, xact numeric)
                 GROUP BY 1, 2
                 LIMIT 50) r,
               LATERAL (SELECT m, ARRAY(SELECT source::text FROM weir.followed_meters f WHERE f.meter = m.meter) AS tables,
                               coalesce(t.answered_to, '-infinity') AS answered_to, t.since
                          FROM weir.meters m
                          LEFT JOIN weir.two_ways t USING (meter)
                         WHERE m.meter = r.meter AND m.valid_from <= r.at
                         ORDER BY m.valid_from DESC
                         LIMIT 1) known,
               LATERAL (SELECT weir.customer_of(r.tenant_key, known.m, r.at) AS customer OFFSET 0) payer
         WHERE (known.m).aggregate IN ('sum', 'count') AND known.since IS NULL AND known.answered_to < 'infinity'
           AND (known.tables <> '{}' AND NOT r.origins COLLATE "C" <@ known.tables
                OR EXISTS (SELECT FROM (SELECT * FROM weir.outbox o
                                         WHERE o.payload ? 'customer'
                                           AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END)
                                               = hashtext(payer.customer)
                                           AND o.inserted_at > least(r.at, now()) - interval '1 day'
                                         ORDER BY o.inserted_at DESC
                                         LIMIT 20) latest
                            WHERE weir.is_own_event(subject_kind, subject_ref, exporter, mode, payload, known.m)))
         ORDER BY r.meter, r.xact DESC
    LOOP
        WITH events AS MATERIALIZED (
            SELECT *, lag(quantity) OVER w = quantity AND lag(is_copy) OVER w <> is_copy AS follows
              FROM weir.match_ways(suspect.m, suspect.tables, suspect.answered_to, suspect.xact::text::xid8, sampled => true)
            WINDOW w AS (PARTITION BY pair, customer ORDER BY recorded_at)
        ), quantities AS (
            SELECT pair, quantity, bool_or(doubled) AND 2 * count(*) FILTER (WHERE is_copy) = count(*) AS is_even,
                   bool_or(follows) AS follows
              FROM events
             WHERE meanwhile
             GROUP BY pair, customer, quantity
        )
        SELECT min(recorded_at) INTO earliest
          FROM events
         WHERE is_copy
           AND (together
                OR partners >= 100 AND (SELECT count(*) FROM events WHERE is_copy AND partners >= 100) >= 100
                OR doubled AND pair = ANY (ARRAY(SELECT pair FROM quantities GROUP BY pair
                                                 HAVING count(DISTINCT quantity) FILTER (WHERE is_even AND follows) >= 10
                                                    AND avg(is_even::int) >= 0.8)));

        IF earliest IS NOT NULL THEN -- the sample may have missed the beginning
            INSERT INTO weir.two_ways (meter, since, tables)
            VALUES ((suspect.m).meter, greatest(earliest - interval '1 day', suspect.answered_to), suspect.tables)
                ON CONFLICT (meter) DO UPDATE SET since = excluded.since, tables = excluded.tables;
        END IF;
    END LOOP;
EXCEPTION WHEN lock_not_available THEN -- counting goes on while somebody has locked weir.outbox
    RETURN;
END
$function$;

DROP ROUTINE IF EXISTS weir.note_dropped(weir.views,pg_snapshot,pg_snapshot);

CREATE OR REPLACE FUNCTION weir.match_ways(m weir.meters, tables text[], since timestamp with time zone, upto xid8, sampled boolean)
 RETURNS TABLE(pair integer, is_copy boolean, n bigint, tenant_key text, value numeric, at timestamp with time zone, dimensions jsonb, customer text, quantity numeric, recorded_at timestamp with time zone, together boolean, partners bigint, meanwhile boolean, doubled boolean)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET plan_cache_mode TO 'force_custom_plan'
 SET enable_sort TO 'on'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    has_cutovers constant boolean := EXISTS (SELECT FROM weir.cutovers c WHERE c.meter = m.meter);
    first_xact   constant xid8 := coalesce((SELECT min(p.lo) FROM weir.usage_partitions p WHERE (p.newest < since) IS NOT TRUE
                                               AND NOT EXISTS (SELECT FROM weir.usage_default)), '0');
BEGIN
    RETURN QUERY
    WITH raw AS MATERIALIZED (
        SELECT row_number() OVER () AS n, u.*, weir.customer_of(u.tenant_key, m, u.at) AS customer
          FROM (SELECT *
                  FROM (SELECT * FROM weir.usage WHERE xact BETWEEN first_xact AND upto
                         ORDER BY xact DESC LIMIT CASE WHEN sampled THEN 3000 END) latest
                 WHERE meter = m.meter AND value > 0 AND inserted_at >= since
                 LIMIT CASE WHEN sampled THEN 300 END) u
         WHERE NOT has_cutovers OR weir.bills(u.tenant_key, u.meter, u.at)
    ), customers AS (
        SELECT customer, CASE WHEN sampled THEN 5 * count(*) + 10 END AS most,
               min(min(inserted_at)) OVER () - interval '1 minute' AS first, max(max(inserted_at)) OVER () AS last
          FROM raw
         GROUP BY customer
    ), events AS MATERIALIZED (
        SELECT CASE WHEN split_part(key, ':', 1) = ANY (tables) THEN 2 ELSE 3 END AS way, n, tenant_key, value, at, dimensions, customer,
               CASE m.aggregate WHEN 'count' THEN 1 ELSE value END AS quantity, inserted_at, xact::xid::text AS xid
          FROM raw
         UNION ALL
        SELECT 1, NULL, NULL, NULL, NULL, NULL, c.customer, (o.payload ->> 'value')::numeric, o.inserted_at, o.xid::text
          FROM customers c, LATERAL (
               (SELECT o.*, o.xmin AS xid FROM weir.outbox o
                 WHERE o.payload ? 'customer'
                   AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END) = hashtext(c.customer)
                   AND o.inserted_at BETWEEN c.first AND c.last
                 ORDER BY o.inserted_at DESC LIMIT c.most)
                UNION ALL
               (SELECT o.*, o.xmin FROM weir.outbox o
                 WHERE o.payload ? 'customer'
                   AND hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END) = hashtext(c.customer)
                   AND o.inserted_at > c.last
                 ORDER BY o.inserted_at LIMIT c.most)) o
         WHERE o.payload ->> 'customer' = c.customer AND weir.is_own_event(o.subject_kind, o.subject_ref, o.exporter, o.mode, o.payload, m)
    ), sides AS (
        SELECT p.pair, e.way = p.later AS is_copy, e.*
          FROM events e, (VALUES (1, 1, 2), (2, 1, 3), (3, 2, 3)) p (pair, earlier, later)
         WHERE e.way IN (p.earlier, p.later)
           AND p.earlier = ANY (ARRAY(SELECT DISTINCT way FROM events)) AND p.later = ANY (ARRAY(SELECT DISTINCT way FROM events))
    ), by_transaction AS (
        SELECT *, count(*) FILTER (WHERE NOT is_copy) OVER w AS partners,
               (sum(quantity) FILTER (WHERE is_copy) OVER w = sum(quantity) FILTER (WHERE NOT is_copy) OVER w) IS TRUE AS together
          FROM sides
        WINDOW w AS (PARTITION BY pair, customer, xid)
    ), by_time AS (
        SELECT *, count(*) FILTER (WHERE NOT is_copy) OVER alike AS originals,
               count(*) FILTER (WHERE NOT is_copy)
                   OVER (alike ORDER BY inserted_at RANGE BETWEEN interval '1 minute' PRECEDING AND interval '1 minute' FOLLOWING) > 0 AS is_near,
               greatest(coalesce(min(inserted_at) FILTER (WHERE is_copy) OVER ways, 'infinity'),
                        coalesce(min(inserted_at) FILTER (WHERE NOT is_copy) OVER ways, 'infinity')) AS both_from,
               least(max(inserted_at) FILTER (WHERE is_copy) OVER ways, max(inserted_at) FILTER (WHERE NOT is_copy) OVER ways) AS both_to
          FROM by_transaction
        WINDOW ways AS (PARTITION BY pair, together), alike AS (PARTITION BY pair, together, customer, quantity)
    )
    SELECT pair, is_copy, n, tenant_key::text COLLATE "default", value, at, dimensions, customer::text COLLATE "default", quantity, inserted_at,
           together, partners, NOT together AND inserted_at BETWEEN both_from AND both_to,
           is_copy AND (together OR is_near AND (both_from <= both_to OR partners > 0) AND originals >= row_number()
                        OVER (PARTITION BY pair, together, customer, quantity, is_copy, is_near ORDER BY inserted_at, at, tenant_key))
      FROM by_time;
END
$function$;

CREATE OR REPLACE FUNCTION weir.import_events(name text, run text, seen text, spans text[], backfill boolean, sources text[], ids text[], tenants text[], meters text[], amounts numeric[], times timestamp with time zone[], dimension_sets jsonb[], keys text[])
 RETURNS TABLE(n integer, reason text)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    own      CONSTANT text := 'import/' || name;
    outlasts CONSTANT interval := '9600 hours'; -- how much longer a name is remembered than its events
    complete timestamptz;
    latest   timestamptz;
    stored   boolean := false;
    highest  text COLLATE "C";
    places   integer[]; -- of the events that aren't recorded
    contents bigint[];
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'weir.import_events: the isolation level must be read committed';
    END IF;
    SELECT since INTO STRICT complete FROM weir.usage_memory;

    IF EXISTS (SELECT FROM unnest(amounts) a WHERE scale(a) > 20) THEN
        amounts := ARRAY(SELECT round(a, least(scale(a), 20)) FROM unnest(amounts) a);
    END IF;

    IF run IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended('weir.' || own, 0));
        SELECT max(event_id) INTO highest FROM weir.usage_events WHERE source = own AND event_id < ':';
        IF highest > seen AND NOT starts_with(highest, run) THEN
            RAISE EXCEPTION 'another import of % has recorded events meanwhile: wait until it has ended, and import again', to_json(name)
                USING ERRCODE = 'object_in_use';
        END IF;
    END IF;

    INSERT INTO weir.usage_events (source, event_id, content, at)
    SELECT own, unnest(spans), pg_current_xact_id()::text::bigint, now() + outlasts
        ON CONFLICT DO NOTHING;

    -- Most batches have only new events, and plain inserts store those in half the time.
    IF complete <= ALL (times) OR backfill THEN
        BEGIN
            WITH given AS MATERIALIZED (
                SELECT unnest(sources) AS source, unnest(ids) AS event_id, unnest(tenants) AS tenant_key, unnest(meters) AS meter,
                       unnest(amounts) AS value, unnest(times) AS at, unnest(dimension_sets) AS dimensions, unnest(keys) AS key
            ), recorded AS (
                INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                SELECT tenant_key, meter, value, at, dimensions, key
                  FROM given
            )
            INSERT INTO weir.usage_events (source, event_id, content, at, negative)
            SELECT source, event_id, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0), greatest(at, now()), value < 0
              FROM given
             ORDER BY source, event_id;
            stored := true;
        EXCEPTION WHEN unique_violation THEN
            NULL;
        END;
    END IF;

    IF NOT stored THEN
        WITH given AS MATERIALIZED (
            SELECT *, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS content,
                   row_number() OVER (PARTITION BY source, event_id ORDER BY n) = 1 AS first
              FROM unnest(sources, ids, tenants, meters, amounts, times, dimension_sets, keys)
                   WITH ORDINALITY AS e (source, event_id, tenant_key, meter, value, at, dimensions, key, n)
        ), added AS (
            INSERT INTO weir.usage_events (source, event_id, content, at, negative)
            SELECT source, event_id, content, greatest(at, now()), value < 0
              FROM given
             WHERE first
               AND (at >= complete OR backfill)
             ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
                ON CONFLICT DO NOTHING
         RETURNING source, event_id
        ), judged AS MATERIALIZED (
            SELECT g.*, g.first AND a.event_id IS NOT NULL AS fresh
              FROM given g
              LEFT JOIN added a USING (source, event_id)
        ), recorded AS (
            INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT tenant_key, meter, value, at, dimensions, key
              FROM judged
             WHERE fresh
        )
        SELECT array_agg(n::integer), array_agg(content)
          INTO places, contents
          FROM judged
         WHERE NOT fresh;
    END IF;

    -- This statement sees what the first one has waited for.
    IF places IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content IS NULL THEN 'forgotten'
                         WHEN e.content <> r.content OR e.negative <> (g.value < 0) THEN 'different' ELSE 'existing' END
          FROM unnest(places, contents) r (n, content)
          JOIN unnest(sources, ids, amounts) WITH ORDINALITY g (source, event_id, value, n) ON g.n = r.n
          LEFT JOIN weir.usage_events e ON (e.source, e.event_id) = (g.source, g.event_id)
         ORDER BY r.n;
    END IF;
    SELECT since INTO STRICT latest FROM weir.usage_memory;
    IF latest <> complete AND latest > ANY (times) THEN -- one of the ids may have been free only because it was removed
        RAISE EXCEPTION 'weir.usage_events: old events were forgotten meanwhile'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION weir.guard(view text, final text DEFAULT NULL::text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET client_min_messages TO 'warning'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = guard.view);
    problem text := (SELECT h.problem FROM weir.hindrance(view, weir.counted(view)) h WHERE guard_helps IS NOT TRUE);
    t       record;
    holds   text;
    called  name;
    part    text[];
BEGIN
    IF NOT EXISTS (SELECT FROM weir.tables_behind(view, known.mark)) THEN
        RAISE EXCEPTION 'weir.guard: weir.% is not the view of an attached table or a subscription', view
            USING ERRCODE = 'undefined_table', HINT = 'Write source_NAME or subscription_NAME. The view must read the table''s column of type xid8.';
    ELSIF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    final := nullif(coalesce(final, weir.final_of(view)), '');
    PERFORM weir.unguard(view);
    FOR t IN SELECT * FROM weir.tables_behind(view, known.mark) LOOP
        IF t.top AND final IS NOT NULL THEN
            -- An index takes only a condition that depends on nothing but the row. A view writes it with the row's name.
            EXECUTE format('CREATE TEMP TABLE weir_row (LIKE %s); CREATE INDEX ON pg_temp.weir_row (%I) WHERE (%3$s);
                            CREATE TEMP VIEW weir_final AS SELECT FROM pg_temp.weir_row, (SELECT) other WHERE (%3$s) IS TRUE', t.id, known.mark, final);
            holds := substring(pg_get_viewdef('pg_temp.weir_final'::text::regclass) FROM '\sWHERE (.*);$');
            DROP TABLE pg_temp.weir_row CASCADE;
        END IF;
        PERFORM weir.watch_table(view, known.mark, t.id);
        FOREACH part SLICE 1 IN ARRAY ARRAY[
            ['begun', 'BEFORE INSERT', format('FOR EACH ROW WHEN (NEW.%I = CASE WHEN %s THEN ''1'' ELSE pg_current_xact_id() END)', known.mark, replace(holds, 'weir_row.', 'NEW.'))],
            ['final', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (%2$s AND (OLD.%1$I = ''1'' OR OLD.%1$I = ''0'' AND NOT %3$s) OR OLD.%1$I > ''1'' AND NEW.%1$I = ''1'')',
                                              known.mark, replace(holds, 'weir_row.', 'NEW.'), replace(holds, 'weir_row.', 'OLD.'))]] LOOP
            CONTINUE WHEN final IS NULL OR NOT t.top;
            called := format('weir_%s_%s', part[1], left(md5(view || t.id::oid), 8));
            EXECUTE format('CREATE TRIGGER %I %s ON %s %s EXECUTE FUNCTION weir.mark_final(%L, %L)',
                           called, part[2], t.id, part[3], view, known.mark);
        END LOOP;
        -- Postgres clones row triggers to a new partition, if its creator may execute their function.
        EXECUTE (SELECT coalesce(min(format('GRANT EXECUTE ON FUNCTION weir.mark_final TO %s', relowner::regrole)), '')
                   FROM pg_class WHERE oid = t.id AND relkind = 'p' AND final IS NOT NULL AND NOT has_function_privilege(relowner, 'weir.mark_final()', 'EXECUTE'));
        IF t.top AND final IS NOT NULL THEN -- rows that were written without the trigger: some can still wait, and some are final
            EXECUTE format('ALTER TABLE %1$s DISABLE TRIGGER %5$I; UPDATE %1$s SET %2$I = ''1'' WHERE %3$s AND (%4$s) IS NOT TRUE;
                            UPDATE %1$s SET %2$I = pg_current_xact_id() WHERE %2$I = ''1'' AND (%4$s); ALTER TABLE %1$s ENABLE TRIGGER %5$I',
                           t.id, known.mark, weir.uncounted(known.mark, weir.counted(view)), final, 'weir_final_' || left(md5(view || t.id::oid), 8));
        END IF;
    END LOOP;
    UPDATE weir.views v SET guarded = true, final = guard.final, names = '{}' WHERE v.view = guard.view;
    PERFORM weir.note_tables(view);
    UPDATE weir.views v SET tables = ARRAY(SELECT unnest(v.tables) UNION SELECT unnest(known.tables)) -- the next pass must know which have left
     WHERE v.view = guard.view AND EXISTS (SELECT FROM weir.staged_rows s WHERE 'subscription_' || s.subscription = v.view);
    problem := weir.hidden_rows(view, weir.counted(view)); -- row security stops only a table with triggers
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION weir.extend_usage()
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    next    bigint := pg_snapshot_xmax(pg_current_snapshot())::text;
    lo      bigint;
    hourly  bigint;
    made    integer := 0;
    part    text;
    allowed boolean;
BEGIN
    SELECT max(p.hi::text::bigint) INTO lo FROM weir.usage_partitions p;
    -- By the ids since the newest partition that is ten minutes old.
    SELECT ceil((next - p.made_xact::text::bigint) * 3600 / extract(epoch FROM clock_timestamp() - p.made_at))
      INTO hourly
      FROM weir.usage_partitions p
     WHERE p.made_at < clock_timestamp() - interval '10 minutes'
     ORDER BY p.made_at DESC
     LIMIT 1;
    hourly := greatest(hourly, 100000);
    -- Ids that are in use, or will be before this commits, belong to the default partition.
    lo := greatest(lo, next + hourly / 10);
    IF lo >= next + 24 * hourly THEN
        RETURN 0;
    END IF;
    allowed := weir.standbys_allow_locks();
    IF allowed IS NOT TRUE THEN
        RETURN CASE WHEN NOT allowed THEN 0 END;
    END IF;
    EXECUTE format('ALTER TABLE weir.usage_default ADD CONSTRAINT vacant CHECK (xact < %L OR xact >= %L)', lo, next + 25 * hourly);
    WHILE lo < next + 24 * hourly LOOP
        part := 'usage_' || lo;
        EXECUTE format('CREATE TABLE weir.%I (LIKE weir.usage INCLUDING ALL)', part); -- PARTITION OF would lock out producers
        EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.%I FOR VALUES FROM (%L) TO (%L)', part, lo, lo + hourly);
        PERFORM weir.close_partition(part);
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES (part, lo::text::xid8, (lo + hourly)::text::xid8);
        lo := lo + hourly;
        made := made + 1;
    END LOOP;
    ALTER TABLE weir.usage_default DROP CONSTRAINT vacant;
    RETURN made;
END
$function$;

DROP ROUTINE IF EXISTS weir.dropping(regclass,regclass);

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
        RAISE EXCEPTION 'a renewed row would count twice if it were dismissed: run SELECT weir.bill_escaped(%, ''renewed'')', quote_literal(OLD.view)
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
        RETURN NULL;
    END IF;
    problem := coalesce(weir.hidden_rows(name, OLD.snapshot), weir.dropped_rows(name, OLD.snapshot, NEW.snapshot));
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
    PERFORM weir.note_tables(name);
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
    shared boolean := EXISTS (SELECT FROM weir.sharers(view));
    alone  boolean := shared;
    twins  bigint[] := ARRAY(SELECT unnest(array_agg(r.id)) FROM weir.escaped_rows r -- one row may have been put back, and deleted again
                              WHERE r.view = bill_escaped.view AND r.what = bill_escaped.what GROUP BY r.data HAVING count(*) > 1);
BEGIN
    IF tops = '{}' OR (what IN ('copied', 'changed', 'deleted', 'renewed')) IS NOT TRUE THEN
        RAISE EXCEPTION 'weir.bill_escaped: name the view, as source_NAME or subscription_NAME, and copied, changed, deleted or renewed' USING ERRCODE = 'invalid_parameter_value';
    ELSIF pg_visible_in_snapshot(pg_current_xact_id(), weir.counted(view)) THEN
        RAISE EXCEPTION 'weir.bill_escaped: the server''s transaction ids went backwards: try again when they have passed %', pg_snapshot_xmax(weir.counted(view))
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF what = 'deleted' AND EXISTS (SELECT FROM weir.escaped_rows r WHERE r.view = bill_escaped.view AND r.what = 'renewed' AND pg_visible_in_snapshot(r.mark, weir.counted(r.view))) THEN
        RAISE EXCEPTION 'weir.bill_escaped: a deleted row may be a renewed one, which is billed: run SELECT weir.bill_escaped(%, ''renewed'') first', quote_literal(view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    -- A pass that has begun may still see a deleted row. This waits for that pass, or makes it fail.
    UPDATE weir.cursors SET cut = cut + 1, written_at = CASE WHEN copied THEN written_at ELSE now() END WHERE 'source_' || source = view;
    DELETE FROM weir.escaped_rows r
     WHERE r.view = bill_escaped.view AND r.id = ANY (ARRAY(SELECT weir.harmless_notes(bill_escaped.view)));
    PERFORM set_config('weir.moving', 'billing', true);
    SET CONSTRAINTS ALL IMMEDIATE; -- a deferred one would refuse the commit, and so all rows
    FOR e IN SELECT * FROM weir.escaped_rows r
              WHERE r.view = bill_escaped.view AND r.what = bill_escaped.what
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
                    RAISE EXCEPTION 'weir.bill_escaped: % has no key, and a renewed row has changed since, so it can''t be found', target USING ERRCODE = 'no_data_found',
                        HINT = 'weir.escaped_rows has the new marks in data. In the rows that have them, set weir_xact to ''2'' if they are billed, or else to DEFAULT. Then try again.';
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
                        RAISE EXCEPTION 'a row of %, or an equal note, has the key of the saved row %', target, e.id USING ERRCODE = 'unique_violation';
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
        RAISE WARNING 'weir.bill_escaped: rows that a constraint refuses stay in weir.escaped_rows, % in all: %', barred, reason
            USING HINT = format('Correct them in its column data, and call weir.bill_escaped again. Or %s, and delete them from weir.escaped_rows.',
                                CASE WHEN starts_with(view, 'source_') THEN 'record their usage in weir.usage' ELSE 'enqueue their items yourself' END);
    END IF;
    IF gone > 0 THEN
        RAISE WARNING 'weir.bill_escaped: changed rows that were deleted since stay in weir.escaped_rows, % in all', gone
            USING HINT = 'Insert rows with the usage that isn''t billed. Then delete these from weir.escaped_rows.';
    END IF;
    RETURN billed;
END
$function$;

ALTER TABLE weir.escaped_rows DROP CONSTRAINT IF EXISTS escaped_rows_what_check,
    ADD CONSTRAINT escaped_rows_what_check CHECK (what = ANY (ARRAY['copied'::text, 'changed'::text, 'deleted'::text, 'renewed'::text, 'lost'::text])) NOT VALID;
-- +goose StatementEnd

ALTER TABLE weir.escaped_rows VALIDATE CONSTRAINT escaped_rows_what_check;

ALTER TABLE weir.two_ways DROP COLUMN IF EXISTS tenants;

SELECT weir.create_move_functions();
