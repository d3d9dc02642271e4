-- Returns the function weir.batch_of_NAME. Its first six arguments are those of weir.move_sql's statements.
--
-- That function moves the rows of a page that have these numbers, except for those that another transaction has locked
-- or changed, and those behind them in their lines. cut_short says that time ran out after the last row of moved. If rows
-- make it fail, it moves none, and returns the error. A ROW LEAVES ONLY WITH NEW ITEMS, UNLESS THE SETTINGS LET IT GO.
--
-- THE ORDER: lock, enqueue, mark. A mark that is rolled back erases the rows' cmin, so whatever else may fail comes first.
-- With singly, it marks one row at a time, and fails with WR004 if it is well past its time before the last one.
-- A row under a known key that may recur makes it fail with WR003 or WE001. With compare, it judges such rows instead.
CREATE OR REPLACE FUNCTION weir.batch_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    statements record := weir.move_sql(entry);
    family     oid[] := weir.with_descendants(to_regclass(entry.relation));
    listing    constant text := E'SELECT %L || weir_number FROM unnest($1) weir_number, %s
        WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND CASE WHEN (%s\n) OR (%s\n) AND %s THEN true END';
    still_ours constant text := format(E'EXISTS (SELECT FROM %s WHERE ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number]
        AND CASE WHEN (%s\n) THEN true END OFFSET 0)', entry.relation, weir.later_sql(entry.settings ->> 'pending'));
    elsewhere  text; -- lists the other entries that take the rows $1 too, now or once they are due, each with the row's number
    remaining  text; -- lists those that can still get them
    deleted    text := format('pg_stat_get_xact_tuples_deleted(%L::regclass)', entry.relation);
    enqueueing text := weir.prepared_sql(statements.enqueueing, 6, 'weir_added');
    before     text;
    after      text;
BEGIN
    SELECT 'SELECT ARRAY(' || string_agg(format(listing, t.name || ' ', t.relation, pending, later, still_ours), ' UNION ALL ' ORDER BY t.name) || ')',
           'SELECT ARRAY(' || string_agg(format(listing, t.name || ' ', t.relation, pending, later, 'true'), ' UNION ALL ' ORDER BY t.name) || ')'
      INTO elsewhere, remaining
      FROM weir.outbox_tables t, jsonb_extract_path_text(t.settings, 'pending') pending, weir.later_sql(pending) later
     WHERE t.name <> entry.name AND weir.with_descendants(to_regclass(t.relation)) && family;
    IF elsewhere IS NOT NULL THEN
        before := weir.prepared_sql(elsewhere, 3, 'weir_before') || ';';
        after := format($part$
    IF weir_before <> '{}' THEN
        FOR weir_i IN 1..cardinality(weir_numbers) LOOP
            weir_tables[weir_gone.numbers[weir_i]] := weir_gone.tables[weir_i];
            weir_places[weir_gone.numbers[weir_i]] := weir_gone.places[weir_i];
        END LOOP;
        %s;
        IF NOT weir_before <@ weir_after THEN
            RAISE EXCEPTION 'the row is also pending for subscriptions.%%, now or once it is due, and that entry would never get it: '
                            'keep one entry with an item for each lane, as in items: {events: {}, hooks: {}}, give each entry its own mark, '
                            'or let their settings pending exclude each other',
                            (SELECT min(split_part(b, ' ', 1)) FROM unnest(weir_before) b WHERE b <> ALL (weir_after));
        END IF;
    END IF;$part$, weir.prepared_sql(remaining, 3, 'weir_after'));
    END IF;
    IF entry.settings ? 'set' THEN
        deleted := '0';
    ELSIF (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = family[1]) THEN
        deleted := format('(SELECT sum(pg_stat_get_xact_tuples_deleted(t)) FROM unnest(weir.with_descendants(%L)) t)', entry.relation);
    END IF;

    IF statements.comparing IS NOT NULL THEN
        enqueueing := format(E'IF weir_compare THEN %s;\n    ELSE %s;\n    END IF',
                             weir.prepared_sql(statements.comparing, 6, 'weir_added'), enqueueing);
    END IF;

    name := 'batch_of_' || entry.name;
    arguments := 'weir_numbers integer[], weir_tables oid[], weir_places tid[], weir_versions xid[], weir_until timestamptz,
        weir_since timestamptz[], weir_lines text[], weir_singly boolean, weir_compare boolean DEFAULT false,
        OUT weir_moved integer[], OUT weir_locked integer[],
        OUT weir_cut_short boolean, OUT weir_ids bigint[], OUT weir_lanes text[], OUT weir_skipped bigint,
        OUT weir_repeated bigint, OUT weir_error text, OUT weir_state text, OUT weir_marking boolean';
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_added  record;
    weir_gone   record;
    weir_before text[];
    weir_after  text[];
    weir_count  bigint; -- of deleted rows
BEGIN
    %1$s;
    IF weir_moved <> weir_numbers THEN
        WITH missed AS (
            SELECT n, n <> ALL (weir_moved) AS lacking,
                   count(*) FILTER (WHERE n <> ALL (weir_moved)) OVER (PARTITION BY weir_lines[n] ORDER BY n) AS so_far
              FROM unnest(weir_numbers) n
        )
        SELECT ARRAY(SELECT n FROM missed WHERE so_far = 0 ORDER BY n), ARRAY(SELECT n FROM missed WHERE lacking AND so_far = 1)
          INTO weir_numbers, weir_locked;
    END IF;

    %2$s;
    weir_moved := weir_added.taken;
    IF weir_moved <> weir_numbers THEN
        IF weir_moved <> weir_numbers[:cardinality(weir_moved)] THEN
            RAISE EXCEPTION 'the server''s clock was set back during a move, which weir repeats' USING ERRCODE = 'system_error';
        END IF;
        weir_cut_short := true;
        weir_numbers := weir_moved;
    END IF;
    weir_ids := weir_added.ids;
    weir_lanes := weir_added.lanes;
    weir_skipped := 0;
    IF weir_added.wanted <> weir_moved THEN
        weir_skipped := cardinality(weir_moved) - (SELECT count(DISTINCT n) FROM unnest(weir_added.wanted) n);
        IF weir_skipped > 0 AND %4$L THEN
            RAISE EXCEPTION 'the row meets no item''s where: correct that setting, leave such rows out in pending, or set unmatched: skip';
        END IF;
    END IF;
    weir_repeated := cardinality(weir_added.wanted) - cardinality(weir_ids);
    IF weir_repeated > 0 THEN
        IF EXISTS (SELECT unnest(weir_added.must_be_new) EXCEPT ALL SELECT unnest(weir_added.new)) THEN
            RAISE EXCEPTION 'an item is there already' USING ERRCODE = 'WR003';
        END IF;
    END IF;

    weir_count := %7$s;
    FOR weir_step IN 1..(CASE WHEN weir_singly THEN cardinality(weir_moved) ELSE 1 END) LOOP
        IF weir_singly THEN
            IF weir_step > 1 AND clock_timestamp() > weir_until + interval '25 ms' THEN
                RAISE SQLSTATE 'WR004';
            END IF;
            weir_numbers := weir_moved[weir_step:weir_step];
        END IF;
        %5$s
        weir_marking := true;
        %3$s;
        IF cardinality(weir_gone.numbers) <> cardinality(weir_numbers) THEN
            RAISE EXCEPTION 'the row is still pending after after_move: correct that setting, or the trigger that keeps the row';
        END IF;%6$s
    END LOOP;
    IF %7$s - weir_count > cardinality(weir_moved) THEN
        RAISE EXCEPTION 'deleting the row also deletes other rows of its table, which haven''t been sent: '
                        'mark the rows instead, or remove the ON DELETE CASCADE or the trigger that does it';
    END IF;
EXCEPTION WHEN OTHERS THEN
    -- What fails without rows isn't the fault of one. Nor are errors of the connection, resources or system.
    IF weir_numbers = '{}' OR left(SQLSTATE, 2) IN ('08', '25', '53', '57', '58') THEN
        RAISE;
    END IF;
    weir_error := SQLERRM;
    weir_state := SQLSTATE;
END
$body$, weir.prepared_sql(statements.locking, 4, 'weir_moved'), enqueueing,
        weir.prepared_sql(statements.marking, 4, 'weir_gone'), NOT entry.settings @> '{"unmatched": "skip"}', before, after, deleted);
END
$function$;
