-- +goose Up

-- +goose StatementBegin
-- Returns the function weir.batch_of_NAME. Its first six arguments are those of weir.move_sql's statements.
--
-- That function moves the rows of a page that have these numbers, except for those that another transaction has locked
-- or changed, and those behind them in their lines. cut_short says that time ran out after the last row of moved. If rows
-- make it fail, it moves none, and returns the error. A ROW LEAVES ONLY WITH NEW ITEMS, UNLESS THE SETTINGS LET IT GO.
--
-- THE ORDER: lock, enqueue, mark. A mark that is rolled back erases the rows' cmin, so whatever else may fail comes first.
-- With singly, it marks one row at a time, and fails with WR004 if it is well past its time before the last one.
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
    doubt      text; -- a further reason why a row whose item is there already may not go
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

    IF weir.keys_may_recur(entry) THEN
        doubt := format($part$
           OR weir.repeat_may_be_new(%L, ARRAY(SELECT weir_tables[n] FROM unnest(weir_moved) n),
                                     ARRAY(SELECT weir_places[n] FROM unnest(weir_moved) n), weir_ids)$part$, entry.name);
    END IF;

    name := 'batch_of_' || entry.name;
    arguments := 'weir_numbers integer[], weir_tables oid[], weir_places tid[], weir_versions xid[], weir_until timestamptz,
        weir_since timestamptz[], weir_lines text[], weir_singly boolean, OUT weir_moved integer[], OUT weir_locked integer[],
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
        IF EXISTS (SELECT unnest(weir_added.must_be_new) EXCEPT ALL SELECT unnest(weir_added.new))%8$s THEN
            RAISE EXCEPTION 'an equal item is there already' USING ERRCODE = 'WR003';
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
$body$, weir.prepared_sql(statements.locking, 4, 'weir_moved'), weir.prepared_sql(statements.enqueueing, 6, 'weir_added'),
        weir.prepared_sql(statements.marking, 4, 'weir_gone'), entry.settings @> '{"unmatched": "hold"}', before, after, deleted, doubt);
END
$function$;

-- Returns the query for the items of one row of an outbox table, to be joined laterally. since is SQL for the latest time
-- at which the row is known not to have been pending. may_repeat says that the row may go if the item is there already.
CREATE OR REPLACE FUNCTION weir.items_sql(entry weir.outbox_tables, since text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix  constant text := weir.reference_prefix(entry);
    -- A row with a known item has come again. But a number may be a new row's if the old row was deleted and
    -- weir.sequence_restarted can't watch its sequence. For other numbers, weir.repeat_may_be_new has the last word.
    repeats constant boolean := NOT weir.keys_may_recur(entry)
                                OR (entry.settings ? 'set' OR entry.key_sequence IS NOT NULL) AND weir.twin_entry(entry) IS NULL;
    items   text;
BEGIN
    SELECT string_agg(format(
               E'SELECT %L::text AS exporter, %L::text AS mode, %L::text AS mapping_version,
                        (%s\n)::text AS tenant_key, (%s\n)::text AS subject_kind, (%s\n)::text AS subject_ref,
                        (%s\n)::text AS destination_account, (%s\n)::jsonb AS payload, (%s\n)::text AS order_key,
                        (%s\n)::text AS traceparent, least(greatest(%s, %s), now()) AS due_at,
                        %L::boolean AS may_repeat
                  WHERE (%s\n)',
               item ->> 'lane', item ->> 'mode', item ->> 'mapping_version', item ->> 'tenant_key', item ->> 'subject_kind',
               coalesce(item ->> 'subject_ref', format(E'%L || (%s\n)::text || %L', prefix, entry.key, item ->> 'suffix')),
               item ->> 'destination_account', item ->> 'payload', entry.settings ->> 'order_key', item ->> 'traceparent',
               -- A row without a time has most likely just arrived, unless nobody has looked for a while.
               format($$coalesce(%s, CASE WHEN %s > now() - interval '2 s' THEN now() END)$$, weir.row_time_sql(entry), since),
               since, repeats OR item ? 'subject_ref', item ->> 'where'), ' UNION ALL ' ORDER BY number)
      INTO items
      FROM jsonb_array_elements(entry.settings -> 'items') WITH ORDINALITY i (item, number);
    RETURN items;
END
$function$;

-- Reports whether a new row of an outbox table may get the reference of an old one: it comes from a primary key with a
-- number, which a sequence may give again.
CREATE OR REPLACE FUNCTION weir.keys_may_recur(entry weir.outbox_tables)
 RETURNS boolean
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT NOT entry.settings ? 'key'
       AND EXISTS (SELECT FROM weir.primary_key_columns(to_regclass(entry.relation))
                    WHERE type IN ('smallint', 'integer', 'bigint', 'numeric'))
$function$;
REVOKE ALL ON ROUTINE weir.keys_may_recur(weir.outbox_tables) FROM PUBLIC;

-- Reports whether one of these rows of an outbox table has an equal item already, and yet may be a new event.
-- new_ids are the items that the move has just made.
--
-- weir.sequence_restarted can miss a sequence that was set back. So A ROW COUNTS AS SENT BEFORE ONLY ON EVIDENCE:
--
--   - It was created before its item.
--   - Or a marked row with a lower key was sent no later than it. So the table wasn't emptied since.
CREATE OR REPLACE FUNCTION weir.repeat_may_be_new(subscription text, tables oid[], places tid[], new_ids bigint[])
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    entry    constant weir.outbox_tables := (SELECT t FROM weir.outbox_tables t WHERE t.name = subscription);
    -- SQL for the time at which a row was first moved, or NULL. An item with its own subject_ref may always repeat.
    sent_at  constant text := format($sql$
        (SELECT min(weir_old.inserted_at)
           FROM (%s) weir_items,
                LATERAL (SELECT o.inserted_at
                           FROM weir.outbox o
                          WHERE o.identity = weir.identity(weir_items.tenant_key, weir_items.subject_kind, weir_items.subject_ref,
                                                           weir_items.exporter, weir_items.destination_account, weir_items.mode,
                                                           weir_items.mapping_version)
                            AND o.id <> ALL ($3)
                         OFFSET 0) weir_old
          WHERE starts_with(weir_items.subject_ref, %L))$sql$, weir.items_sql(entry, 'now()'), weir.reference_prefix(entry));
    key      record;
    old_rows text := 'false';
    doubtful boolean;
BEGIN
    SELECT string_agg(quote_ident(k.name), ', ' ORDER BY k.number) AS columns,
           string_agg(quote_ident(k.name) || ' DESC', ', ' ORDER BY k.number) AS backwards,
           string_agg('weir_key_' || k.number, ', ' ORDER BY k.number) AS aliases
      INTO key
      FROM weir.primary_key_columns(to_regclass(entry.relation)) k;
    IF entry.settings ? 'set' THEN -- a whole page of pending rows may lie between
        old_rows := format(E'EXISTS (SELECT FROM (SELECT CASE WHEN (%s\n) IS NOT TRUE THEN %s END
                                                    FROM %s WHERE (%s) < (%s) ORDER BY %s LIMIT 1000) weir_lower (sent_at)
                                      WHERE weir_lower.sent_at <= weir_sent_at)',
                           entry.settings ->> 'pending', sent_at, entry.relation, key.columns, key.aliases, key.backwards);
    END IF;
    EXECUTE format($sql$
        SELECT EXISTS (
            SELECT FROM unnest($1, $2) weir_chosen (weir_table, weir_place),
                        LATERAL (SELECT %s, %s, %s FROM %s WHERE ctid = weir_place AND tableoid = weir_table
                                 OFFSET 0) weir_row (weir_sent_at, weir_created_at, %s)
             WHERE CASE WHEN weir_sent_at IS NULL OR weir_created_at <= weir_sent_at THEN false ELSE NOT %s END)$sql$,
        sent_at, weir.creation_time_sql(entry), key.columns, entry.relation, key.aliases, old_rows)
       INTO doubtful USING tables, places, new_ids;
    RETURN doubtful;
END
$function$;
REVOKE ALL ON ROUTINE weir.repeat_may_be_new(text,oid[],tid[],bigint[]) FROM PUBLIC;
-- +goose StatementEnd

SELECT weir.create_move_functions();
