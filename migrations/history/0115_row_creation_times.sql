-- +goose Up

-- +goose StatementBegin
-- In the order in which a move locks these tables.
ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS earlier_prefixes text[];

ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS configured_at timestamp with time zone NOT NULL DEFAULT now();

ALTER TABLE weir.outbox ADD COLUMN IF NOT EXISTS row_created_at timestamp with time zone;

ALTER TABLE weir.removed_items ADD COLUMN IF NOT EXISTS row_created_at timestamp with time zone;

-- Keeps the identities of deleted items. Those of a message broker's lane are forgotten, since its consumers expect
-- repeats, and so are those whose removal asks for it. Abandoned items are never forgotten, nor are those of a lane
-- that bills or has a meter.
--
-- Merged items need no identity either:
-- their window never repeats a revision, and outlasts the time in which a provider takes their usage.
CREATE OR REPLACE FUNCTION weir.note_removed()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    brokers text[];
    forgets boolean := current_setting('weir.forget_identities', true) IS NOT DISTINCT FROM 'true';
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.note_removed() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF EXISTS (SELECT FROM weir.removals WHERE merged_in = pg_current_xact_id()) THEN
        RETURN NULL;
    END IF;
    DELETE FROM weir.merged_items WHERE id = ANY (ARRAY(SELECT id FROM removed WHERE subject_kind = 'window'));
    brokers := ARRAY(SELECT l.key
                       FROM weir.relays r, jsonb_each(r.lanes) l
                      GROUP BY l.key
                     HAVING bool_and(coalesce(l.value ->> 'type', '') IN ('kafka', 'nats', 'rabbitmq')));
    INSERT INTO weir.removed_items (identity, exporter, row_created_at)
    SELECT o.identity, o.exporter, o.row_created_at
      FROM removed o
     WHERE o.exporter <> ALL (brokers) AND NOT forgets
        OR o.exporter = ANY (ARRAY(SELECT DISTINCT exporter FROM weir.meters))
        OR o.exporter = ANY (ARRAY(SELECT exporter FROM weir.lane_controls WHERE bills))
        OR (SELECT true FROM weir.operations p WHERE p.item_id = o.id AND p.action = 'abandon' LIMIT 1)
        ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$function$;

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
        weir.prepared_sql(statements.marking, 4, 'weir_gone'), entry.settings @> '{"unmatched": "hold"}', before, after, deleted);
END
$function$;

-- Begins a move, whatever its way: takes the lock, finds the entry, and makes sure that this database is no copy.
-- refusal is unknown, busy or copy if no row may be moved. since is when the table was last known to be empty. holding
-- says that rows are held. alone says that no other transaction was writing, so every commit in the WAL is visible.
CREATE OR REPLACE FUNCTION weir.begin_move(subscription text, history text, message_lanes text[], emptied_ago interval, INOUT place tid, OUT refusal text, OUT entry weir.outbox_tables, OUT since timestamp with time zone, OUT holding boolean, OUT alone boolean)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    my_turn constant boolean := pg_try_advisory_xact_lock(weir.move_lock(subscription));
    stored  record;
    here    text;
    ignored text; -- an assignment costs less than PERFORM
BEGIN
    alone := age(pg_snapshot_xmin(pg_current_snapshot())::xid) <= 0;
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'a move needs the isolation level READ COMMITTED';
    END IF;
    -- Beside an old snapshot, the index leads to all versions of the row.
    SELECT * INTO entry FROM weir.outbox_tables t WHERE t.ctid = place;
    IF entry.name IS DISTINCT FROM subscription THEN
        SELECT t AS entry, t.ctid AS place INTO stored FROM weir.outbox_tables t WHERE t.name = subscription;
        entry := stored.entry;
        place := stored.place;
    END IF;
    IF entry.name IS NULL OR NOT my_turn THEN
        refusal := CASE WHEN entry.name IS NULL THEN 'unknown' ELSE 'busy' END;
        RETURN;
    END IF;

    here := (pg_control_system()).system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/'
            || split_part(pg_relation_filepath('pg_catalog.pg_class'), '/', -2); -- as in machine/sql/history.sql
    IF history IS NULL THEN
        history := (SELECT CASE WHEN h.copied THEN '' ELSE h.history END FROM weir.home h WHERE h.seen_at IS NOT NULL);
    END IF;
    IF history <> here THEN
        refusal := 'copy';
        RETURN;
    END IF;

    IF entry.key_sequence IS NOT NULL AND to_regclass(entry.key_sequence) IS NULL THEN -- weir.record_move stores its new name
        entry.key_sequence := coalesce(weir.key_sequence(entry), entry.key_sequence);
    END IF;

    ignored := set_config('TimeZone', entry.settings ->> 'time_zone', true);
    ignored := set_config('weir.message_lanes', message_lanes::text, true); -- for weir.vet
    SET CONSTRAINTS ALL IMMEDIATE; -- at the commit, a row's error would stop all others
    since := greatest(entry.emptied_at, now() - emptied_ago);
    PERFORM FROM weir.held_rows h WHERE h.subscription = subscription LIMIT 1;
    holding := FOUND;
END
$function$;

-- Makes the database agree with those entries of the setting subscriptions that name a table, and returns the settings
-- that it has applied. It takes no lock that the application's writes wait for.
CREATE OR REPLACE FUNCTION weir.configure_outbox_tables(settings jsonb, confirmed boolean)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
#variable_conflict use_variable
DECLARE
    former  text[];
    changes text;
    applied text[];
    given   record;
    entry   weir.outbox_tables;
BEGIN
    LOCK weir.outbox_tables IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out another such call, but no move
    IF confirmed IS NOT TRUE THEN
        changes := (SELECT string_agg(change, ' ') FROM weir.outbox_tables_to_confirm(settings));
        IF changes IS NOT NULL THEN
            RAISE EXCEPTION 'pass confirmed => true to do this: %', changes;
        END IF;
    END IF;
    former := ARRAY(SELECT t.relation FROM weir.outbox_tables t);

    FOR given IN SELECT * FROM jsonb_each(settings) LOOP
        entry := weir.resolve_outbox_table(given.key, given.value);
        CONTINUE WHEN EXISTS (SELECT FROM weir.outbox_tables t
                               WHERE (t.name, t.settings, t.relation, t.key, t.time_column, t.timed, t.key_sequence) IS NOT DISTINCT FROM
                                     (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed,
                                      entry.key_sequence));
        IF entry.key_sequence IS NOT NULL AND entry.moved_keys = '{}' THEN -- an earlier entry may have moved rows
            entry.moved_keys := weir.moved_keys(entry, ARRAY(SELECT id FROM weir.outbox ORDER BY id DESC LIMIT 100000));
        END IF;
        PERFORM pg_advisory_xact_lock(weir.move_lock(entry.name));
        INSERT INTO weir.outbox_tables (name, settings, relation, key, time_column, timed, origin, key_sequence, moved_keys, earlier_prefixes)
        VALUES (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed, entry.origin,
                entry.key_sequence, entry.moved_keys, weir.earlier_prefixes(entry))
            ON CONFLICT ON CONSTRAINT outbox_tables_pkey DO UPDATE
           SET settings = excluded.settings, relation = excluded.relation, key = excluded.key,
               time_column = excluded.time_column, timed = excluded.timed, origin = excluded.origin,
               key_sequence = excluded.key_sequence, moved_keys = excluded.moved_keys,
               earlier_prefixes = excluded.earlier_prefixes, configured_at = excluded.configured_at;
        -- The next move tries held rows with the new settings. Those of a restart may be its only remaining sign.
        DELETE FROM weir.held_rows h WHERE h.subscription = entry.name AND (entry.moved_keys = '{}' OR h.error <> weir.restart_error(entry));
        applied := applied || entry.name;
    END LOOP;

    PERFORM pg_advisory_xact_lock(weir.move_lock(t.name)) FROM weir.outbox_tables t WHERE NOT settings ? t.name;
    RETURN QUERY
    WITH removed AS (DELETE FROM weir.outbox_tables t WHERE NOT settings ? t.name RETURNING t.name)
    SELECT ('the removal of subscriptions.' || name) COLLATE "default" FROM removed ORDER BY 1;

    applied := applied || ARRAY(SELECT weir.publish_outbox_tables(former));
    PERFORM weir.create_move_functions();
    RETURN QUERY SELECT DISTINCT 'subscriptions.' || name FROM unnest(applied) name ORDER BY 1;
END
$function$;

-- Counts the first so many pending rows of an outbox table, or all if most is NULL, and finds their times.
CREATE OR REPLACE FUNCTION weir.count_pending(entry weir.outbox_tables, most bigint, OUT pending bigint, OUT oldest timestamp with time zone, OUT newest timestamp with time zone)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    -- Rows still move after the application has dropped this column.
    time_column constant name := (SELECT attname FROM pg_attribute WHERE attrelid = to_regclass(entry.relation) AND attname = entry.time_column);
BEGIN
    PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
    EXECUTE format(E'SELECT count(*), min(at) FILTER (WHERE isfinite(at)), max(at) FILTER (WHERE isfinite(at))
                       FROM (SELECT %s::timestamptz FROM %s WHERE (%s\n) %s\n LIMIT $1) pending (at)',
                   coalesce(quote_ident(time_column), 'NULL'), entry.relation, entry.settings ->> 'pending',
                   CASE WHEN most IS NOT NULL THEN 'ORDER BY ' || (entry.settings ->> 'order_by') END)
       INTO pending, oldest, newest USING most;
END
$function$;

-- Returns the column that says when a row of an outbox table was created, or NULL. That is one with such a name, or else
-- the entry's time_column, if every row seems to get it at its insert, and to keep it when it is set back to pending.
CREATE OR REPLACE FUNCTION weir.creation_column(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT attname::text
  FROM pg_attribute, LATERAL (SELECT attname ~* '^(creat|insert)') n (named_so)
 WHERE attrelid = to_regclass(entry.relation) AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
   AND NOT weir.mentions(coalesce(entry.settings ->> 'set', ''), attname)
   AND (named_so
        OR attname = entry.time_column
           AND (attnotnull OR atthasdef OR attname ~* 'creat|added|occur' OR weir.mentions(entry.settings ->> 'order_by', attname))
           AND attname !~* 'updat|modif' AND NOT weir.mentions(entry.settings ->> 'pending', attname))
 ORDER BY named_so DESC, attnum
 LIMIT 1
$function$;
REVOKE ALL ON ROUTINE weir.creation_column FROM PUBLIC;

DROP ROUTINE IF EXISTS weir.creation_time_sql;

-- Returns the values that weir.reference_prefix has had for an entry's table under other key_versions. If no stored entry
-- has kept them, it assumes the versions from 1 on, at most 20, each with and without the database's label.
CREATE OR REPLACE FUNCTION weir.earlier_prefixes(entry weir.outbox_tables)
 RETURNS text[]
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(
    (SELECT array_remove(array_agg(DISTINCT prefix), weir.reference_prefix(entry))
       FROM weir.outbox_tables t, unnest(t.earlier_prefixes || weir.reference_prefix(t)) prefix
      WHERE t.relation = entry.relation AND t.earlier_prefixes IS NOT NULL),
    (SELECT array_agg(DISTINCT concat(origin || '/', entry.relation, '@' || nullif(version, 1), ':'))
       FROM generate_series(1, least(coalesce((entry.settings ->> 'key_version')::bigint, 1) - 1, 20)) version,
            unnest(ARRAY[entry.origin, NULL]) origin),
    '{}')
$function$;
REVOKE ALL ON ROUTINE weir.earlier_prefixes FROM PUBLIC;

-- Returns the INSERT of a move, for the rows of weir.items_sql in weir_wanted. It leaves out each item that is there
-- already, or that an earlier key_version may have sent. Its caller notices that, and has those rows compared.
CREATE OR REPLACE FUNCTION weir.insert_items_sql(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
AS $function$
DECLARE
    marks    constant boolean := entry.settings ? 'set';
    only_new text;
BEGIN
    -- A row that was created after the settings were applied has no earlier item. The day allows for any clock and zone.
    IF entry.earlier_prefixes <> '{}' AND weir.keys_may_recur(entry) AND weir.twin_entry(entry) IS NULL
       AND (marks OR weir.creation_column(entry) IS NOT NULL) THEN
        only_new := format($sql$
             WHERE CASE WHEN may_repeat OR row_created_at BETWEEN %L AND now() + interval '1 day' THEN true
                        ELSE (weir.recognise_item(weir_wanted, %L, %L, %L)).verdict = 'new' END$sql$,
            entry.configured_at + interval '1 day', weir.reference_prefix(entry), entry.earlier_prefixes, marks);
    END IF;
    RETURN format($sql$
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                                     destination_account, payload, order_key, traceparent, due_at, row_created_at)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                   destination_account, payload, order_key, traceparent, due_at, row_created_at
              FROM weir_wanted%s
                ON CONFLICT DO NOTHING$sql$, only_new);
END
$function$;
REVOKE ALL ON ROUTINE weir.insert_items_sql FROM PUBLIC;

-- Returns the query for the items of one row of an outbox table, to be joined laterally. since is SQL for the latest time
-- at which the row is known not to have been pending. may_repeat says that the row may go if the item is there already.
-- Otherwise its key may recur, and weir.recognise_item decides.
CREATE OR REPLACE FUNCTION weir.items_sql(entry weir.outbox_tables, since text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix  constant text := weir.reference_prefix(entry);
    repeats constant boolean := NOT weir.keys_may_recur(entry);
    created constant text := CASE WHEN NOT repeats THEN quote_ident(weir.creation_column(entry)) END;
    items   text;
BEGIN
    SELECT string_agg(format(
               E'SELECT %L::text AS exporter, %L::text AS mode, %L::text AS mapping_version,
                        (%s\n)::text AS tenant_key, (%s\n)::text AS subject_kind, (%s\n)::text AS subject_ref,
                        (%s\n)::text AS destination_account, (%s\n)::jsonb AS payload, (%s\n)::text AS order_key,
                        (%s\n)::text AS traceparent, least(greatest(%s, %s), now()) AS due_at,
                        %s::timestamptz AS row_created_at, %L::boolean AS may_repeat
                  WHERE (%s\n)',
               item ->> 'lane', item ->> 'mode', item ->> 'mapping_version', item ->> 'tenant_key', item ->> 'subject_kind',
               coalesce(item ->> 'subject_ref', format(E'%L || (%s\n)::text || %L', prefix, entry.key, item ->> 'suffix')),
               item ->> 'destination_account', item ->> 'payload', entry.settings ->> 'order_key', item ->> 'traceparent',
               -- A row without a time has most likely just arrived, unless nobody has looked for a while.
               format($$coalesce(%s, CASE WHEN %s > now() - interval '2 s' THEN now() END)$$, weir.row_time_sql(entry), since),
               since, coalesce(created, 'NULL'), repeats OR item ? 'subject_ref', item ->> 'where'), ' UNION ALL ' ORDER BY number)
      INTO items
      FROM jsonb_array_elements(entry.settings -> 'items') WITH ORDINALITY i (item, number);
    RETURN items;
END
$function$;

-- Adds the likely cause and its cure to the error with which a row of an outbox table is held.
CREATE OR REPLACE FUNCTION weir.move_error(entry weir.outbox_tables, error text, state text, marking boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    twin constant text := weir.twin_entry(entry);
    cure constant text := CASE WHEN entry.settings ? 'set' THEN 'mark' ELSE 'delete' END;
    more text;
BEGIN
    IF marking AND state IN ('42P01', '42883', '42704') THEN
        RETURN error || ': give the table''s trigger functions their own path, with ALTER FUNCTION … SET search_path = public, pg_temp';
    ELSIF state IN ('WE001', 'WR003') AND entry.settings @? '$.items[*] ? (!exists(@.subject_ref))' THEN
        IF twin IS NOT NULL THEN
            RETURN format('%s, and subscriptions.%s sends this table to the same lane. To send a row twice, give one item another '
                          'name, and set its lane. Otherwise let their settings pending exclude each other, and %s this row',
                          error, twin, cure);
        END IF;
        IF weir.keys_may_recur(entry) AND weir.creation_column(entry) IS NULL THEN
            more := '. To let weir recognise a repeat, set key to the event''s own id, or add a column created_at';
        ELSIF weir.keys_may_recur(entry) THEN
            more := format('. After a restart of the sequence, set subscriptions.%s.key_version: %s. weir recognises a repeat only by '
                           'the setting key, or by an equal payload and a created_at with fractions of a second',
                           entry.name, coalesce((entry.settings ->> 'key_version')::bigint, 1) + 1);
        END IF;
        RETURN format('%s, so a row with this key was sent before. If this is that row, %s it. If it is a new event, it needs a new '
                      'key: see docs/relay/own-outbox.md#each-row-needs-a-new-key%s', error, cure, more);
    END IF;
    RETURN error;
END
$function$;

-- Moves a page of rows in batches, which grow while they succeed, and shrink until they have found a row that fails.
-- reached is how many rows it has dealt with: at least one, and no more than keep its locks to a quarter of a second.
-- After a restart of the table's sequence, it holds all rows instead.
-- blocked has the lines that it has held, and held their new errors. since is $6 of weir.move_sql.
CREATE OR REPLACE FUNCTION weir.move_page(entry weir.outbox_tables, page record, since timestamp with time zone[], OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT blocked text[], OUT held jsonb, OUT undone text[])
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    -- Postgres keeps only 64 subtransactions of a session in memory. More slow down all other sessions.
    most_tries constant integer := 50;
    until      constant timestamptz := weir.move_deadline();
    move_batch constant text := 'SELECT * FROM weir.batch_of_' || entry.name || '($1, $2, $3, $4, $5, $6, $7, $8, $9)
                                 batch (moved, locked, cut_short, ids, lanes, skipped, repeated, error, state, marking)';
    size       integer := 200;
    tries      integer := 0;
    compare    boolean := false; -- costs more, so only once a row has come under a known key
    cautious   boolean;
    singly     boolean;
    rehearsed  boolean;
    began      timestamptz;
    last       integer;
    numbers    integer[];
    number     integer;
    batch      record;
    restart    text;
BEGIN
    reached := 0;
    skipped := 0;
    repeated := 0;
    blocked := '{}';
    undone := entry.undone;
    IF page.rows > 0 AND entry.key_sequence IS NOT NULL THEN
        IF weir.sequence_restarted(entry, page.keys) THEN
            restart := weir.restart_error(entry);
            SELECT array_agg(line), jsonb_agg(jsonb_build_object('key', key, 'error', restart))
                                    FILTER (WHERE weir.hold_row(entry.name, line, key, restart, locked => false))
              INTO blocked, held
              FROM (SELECT DISTINCT ON (line) line, key
                      FROM unnest(page.lines, page.keys) WITH ORDINALITY r (line, key, n)
                     ORDER BY line, n) first_rows;
            reached := page.rows;
            RETURN;
        END IF;
    END IF;
    -- If a mark runs a trigger, a query or a function, batches begin with one row, stay small, and go by the time that the
    -- last one took. If that code runs for each row, any row may be the slow one, so they also watch the clock between marks.
    IF page.rows > 1 THEN
        SELECT weir.mark_calls_code(entry) OR count(*) > 0, weir.mark_calls_code(entry) OR bool_or(tgtype & 1 = 1)
          INTO cautious, singly
          FROM pg_trigger
         WHERE tgrelid = ANY (page.tables || to_regclass(entry.relation)::oid) AND tgtype & 24 <> 0; -- DELETE or UPDATE
        IF cautious THEN
            size := 1;
        END IF;
    END IF;
    WHILE reached < page.rows AND (reached = 0 OR tries < most_tries AND clock_timestamp() < until) LOOP
        last := least(reached + size, page.rows);
        numbers := ARRAY(SELECT reached + n::int
                           FROM unnest(page.lines[reached + 1:last]) WITH ORDINALITY l (line, n)
                          WHERE line <> ALL (blocked));
        IF numbers = '{}' THEN
            reached := last;
            CONTINUE;
        END IF;
        tries := tries + 1;
        began := clock_timestamp();
        EXECUTE move_batch INTO batch USING numbers, page.tables, page.places, page.versions, until, since, page.lines, singly, compare;

        IF batch.error IS NULL THEN
            ids := ids || batch.ids;
            lanes := lanes || batch.lanes;
            skipped := skipped + batch.skipped;
            repeated := repeated + batch.repeated;
            FOREACH number IN ARRAY coalesce(batch.locked, '{}') LOOP
                PERFORM weir.hold_row(entry.name, page.lines[number], page.keys[number], 'another transaction has locked the row', true);
                blocked := blocked || page.lines[number];
            END LOOP;
            IF undone <> '{}' THEN
                undone := ARRAY(SELECT key FROM unnest(undone) key WHERE key NOT IN (SELECT page.keys[n] FROM unnest(batch.moved) n));
            END IF;
            IF batch.cut_short THEN
                reached := batch.moved[cardinality(batch.moved)];
                RETURN;
            END IF;
            reached := last;
            EXIT WHEN reached = page.rows;
            IF cautious THEN
                size := greatest(1, least(4 * cardinality(batch.moved), 32,
                                          cardinality(batch.moved) * extract(epoch FROM until - clock_timestamp())
                                          / greatest(extract(epoch FROM clock_timestamp() - began), 0.000001)));
            ELSE
                size := 2 * size;
            END IF;
            CONTINUE;
        END IF;

        IF batch.state IN ('WE001', 'WR003') AND batch.marking IS NOT TRUE AND NOT compare THEN
            compare := true;
            CONTINUE;
        END IF;
        IF rehearsed IS NULL THEN -- raises what isn't the fault of a row
            EXECUTE move_batch USING '{}'::integer[], page.tables, page.places, page.versions, until, since, page.lines, false, compare;
            rehearsed := true;
        END IF;
        IF batch.marking THEN
            undone := (undone || ARRAY(SELECT page.keys[n]
                                         FROM unnest(numbers) n
                                        WHERE starts_with(page.lines[n], 'order_key ') AND page.keys[n] <> ALL (undone)))[:10000];
        END IF;
        EXIT WHEN batch.state = 'WR004'; -- out of time; the next move begins with one row again
        IF cardinality(numbers) > 1 THEN
            size := CASE WHEN clock_timestamp() < until THEN (last - reached) / 2 ELSE 1 END;
            CONTINUE;
        END IF;
        number := numbers[1];
        batch.error := weir.move_error(entry, batch.error, batch.state, batch.marking);
        IF weir.hold_row(entry.name, page.lines[number], page.keys[number], batch.error,
                         locked => batch.state IN ('55P03', '40P01')) THEN -- lock_not_available, deadlock_detected
            held := coalesce(held, '[]') || jsonb_build_object('key', left(page.keys[number], 200), 'error', left(batch.error, 500));
        END IF;
        blocked := blocked || page.lines[number];
        reached := last;
    END LOOP;
END
$function$;

DROP ROUTINE IF EXISTS weir.move_sql;

-- Returns the statements that move rows of an outbox table. $1 has the rows' numbers in a page, whose tables, places and
-- versions are $2, $3 and $4. So they find a row only as the page has seen it, and not once somebody has changed it.
-- Names begin with weir_ wherever the settings' SQL can see them.
--
-- enqueueing takes the first row, and further ones until the time $5. $6 has for each row of the page the latest time at
-- which it is known not to have been pending.
--
-- comparing does the same for rows of which some have come under a known key: see weir.recognise_item. If a row has a
-- doubtful item, all of its new items are quarantined. A table that deletes its rows gets none, so that the row is held.
-- comparing is NULL if keys can't recur, or if a known item may be another entry's.
CREATE OR REPLACE FUNCTION weir.move_sql(entry weir.outbox_tables, OUT locking text, OUT enqueueing text, OUT comparing text, OUT marking text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    numbers constant text := 'unnest($1) weir_number';
    chosen  constant text := 'ctid = ($3)[weir_number] AND tableoid = ($2)[weir_number] AND xmin = ($4)[weir_number]';
    prefix  constant text := weir.reference_prefix(entry);
    no_time text;
    wanted  text;
BEGIN
    locking := format('SELECT ARRAY(SELECT weir_number FROM %s, LATERAL (SELECT FROM %s WHERE %s FOR UPDATE SKIP LOCKED) weir_row)',
                      numbers, entry.relation, chosen);

    -- If no setting names the column of a row's time, the application may drop it. The statement then finds this one.
    SELECT string_agg(DISTINCT ', NULL::timestamptz AS ' || quote_ident(name), '')
      INTO no_time
      FROM unnest(ARRAY[entry.time_column, weir.creation_column(entry)]) name
     WHERE NOT EXISTS (SELECT FROM jsonb_path_query(entry.settings || jsonb_build_object('key', entry.key), '$.** ? (@.type() == "string")') s
                        WHERE weir.mentions(s #>> '{}', name));
    -- Nothing here sorts, so each row is inserted before the clock is read for the next. OFFSET 0 keeps them in order.
    wanted := format($sql$
        WITH weir_taken AS MATERIALIZED (
            SELECT weir_number%s FROM %s WHERE weir_number = ($1)[1] OR clock_timestamp() < $5
        ), weir_wanted AS MATERIALIZED (
            SELECT weir_number, weir_row.*
              FROM weir_taken, LATERAL (SELECT weir_items.* FROM %s, LATERAL (%s) weir_items WHERE %s OFFSET 0) weir_row
        )$sql$, no_time, numbers, entry.relation, weir.items_sql(entry, '($6)[weir_number]'), chosen);
    enqueueing := format($sql$%s, added AS (%s
            RETURNING id, exporter, subject_ref
        )
        SELECT ARRAY(SELECT id FROM added) AS ids, ARRAY(SELECT exporter FROM added) AS lanes,
               ARRAY(SELECT weir_number FROM weir_taken) AS taken, ARRAY(SELECT weir_number FROM weir_wanted) AS wanted,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM weir_wanted WHERE NOT may_repeat) AS must_be_new,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM added) AS new$sql$, wanted, weir.insert_items_sql(entry));

    IF weir.keys_may_recur(entry) AND weir.twin_entry(entry) IS NULL THEN
        comparing := format($sql$%1$s, compared AS MATERIALIZED (
            SELECT w.*, r.*
              FROM weir_wanted w, weir.recognise_item(w, %2$L, CASE WHEN may_repeat THEN '{}' ELSE %3$L::text[] END, %4$L) r
        ), unsent AS MATERIALIZED (
            SELECT *, NOT may_repeat AND weir_number IN (SELECT weir_number FROM compared WHERE verdict = 'doubtful') AS doubtful
              FROM compared
             WHERE verdict <> 'same'
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, destination_account, payload,
                                     order_key, traceparent, due_at, row_created_at, subject_ref, quarantine_reason)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, destination_account, payload,
                   order_key, traceparent, due_at, row_created_at,
                   CASE WHEN doubtful THEN free_ref ELSE subject_ref END, CASE WHEN doubtful THEN 'maybe_sent_before' END
              FROM unsent
             WHERE %4$L OR NOT doubtful
                ON CONFLICT DO NOTHING
            RETURNING id, exporter, subject_ref
        )
        SELECT ARRAY(SELECT id FROM added) AS ids, ARRAY(SELECT exporter FROM added) AS lanes,
               ARRAY(SELECT weir_number FROM weir_taken) AS taken, ARRAY(SELECT weir_number FROM weir_wanted) AS wanted,
               ARRAY(SELECT exporter || ' ' || CASE WHEN doubtful THEN free_ref ELSE subject_ref END
                       FROM unsent WHERE NOT may_repeat) AS must_be_new,
               ARRAY(SELECT exporter || ' ' || subject_ref FROM added) AS new$sql$,
            wanted, prefix, prefix || entry.earlier_prefixes, entry.settings ? 'set');
    END IF;

    -- It lists the rows that have stopped being pending, as they are now. A trigger may cancel or undo the change.
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s WHERE %s RETURNING weir_number, tableoid, ctid, (%s\n) IS NOT TRUE',
                          entry.relation, entry.settings ->> 'set', numbers, chosen, entry.settings ->> 'pending');
    ELSE
        marking := format('DELETE FROM %s USING %s WHERE %s RETURNING weir_number, tableoid, ctid, true', entry.relation, numbers, chosen);
    END IF;
    marking := format('WITH weir_marked (number, relation, place, gone) AS (%s)
                       SELECT ARRAY(SELECT number FROM weir_marked WHERE gone) AS numbers,
                              ARRAY(SELECT relation FROM weir_marked) AS tables, ARRAY(SELECT place FROM weir_marked) AS places', marking);
END
$function$;
REVOKE ALL ON ROUTINE weir.move_sql FROM PUBLIC;

-- The usual move: takes the next pending rows of an outbox table in one statement, weir.usual_of_NAME. If anything is
-- unusual, it changes nothing, its outcome is declined, and cause says why. error_code is the SQLSTATE of the cause error.
--
-- subscription/README.md describes the ways to move, and the arguments and results that they share.
CREATE OR REPLACE FUNCTION weir.move_usual(subscription text, page_size integer, history text, message_lanes text[], emptied_ago interval, INOUT place tid, OUT outcome text, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT wasted_pages bigint, OUT cause text, OUT error_code text)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET enable_hashjoin TO 'off'
 SET enable_mergejoin TO 'off'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '1.1'
 SET cpu_index_tuple_cost TO '0.005'
AS $function$
#variable_conflict use_variable
DECLARE
    move    constant record := weir.begin_move(subscription, history, message_lanes, emptied_ago, place);
    entry   constant weir.outbox_tables := move.entry;
    emptied boolean;
BEGIN
    relation := to_regclass(entry.relation);
    timed := entry.timed;
    IF move.refusal IS NOT NULL THEN
        outcome := move.refusal;
        RETURN;
    ELSIF move.holding THEN
        cause := 'held';
    ELSE
        EXECUTE 'SELECT * FROM weir.usual_of_' || entry.name || '($1, $2, $3, $4, $5)'
           INTO reached, emptied, ids, lanes, wasted_pages, cause, error_code
          USING page_size, weir.move_deadline(), move.since, (entry.moved_keys -> 'highest')::bigint, entry.key_sequence;
    END IF;
    IF cause IS NOT NULL THEN
        outcome := 'declined';
        RETURN;
    END IF;

    outcome := CASE WHEN emptied THEN 'done' ELSE 'more' END;
    quiet := move.alone AND NOT timed;
    place := weir.record_move(entry, move.place, reached, emptied, ids,
                              items => coalesce(cardinality(ids), 0), skipped => 0, undone => '{}');
END
$function$;

-- Returns an entry's column moved_keys as it is after the items with these ids. Its fields are:
--
--   highest     the highest key among the moved rows that the sequence had given
--   at          when that row was moved
--   created_at  that row's creation time, if it has one
--   undrawn_at  when a row was last moved whose key the sequence hadn't given
--
-- A move passes only its last row's items, and not every move does. So highest may be a little behind, which hides only
-- a sequence that is set back by as little.
CREATE OR REPLACE FUNCTION weir.moved_keys(entry weir.outbox_tables, ids bigint[])
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix   constant text := weir.reference_prefix(entry);
    drawn    constant bigint := weir.last_drawn(to_regclass(entry.key_sequence));
    item     record;
BEGIN
    SELECT key, o.inserted_at, o.row_created_at
      INTO item
      FROM weir.outbox o, LATERAL (SELECT substring(substr(o.subject_ref, length(prefix) + 1) FROM '^[0-9]+')::numeric) k (key)
     WHERE o.id = ANY (ids) AND starts_with(o.subject_ref, prefix) AND o.quarantine_reason IS NULL
     ORDER BY key > drawn, key DESC
     LIMIT 1;
    IF item.key > drawn THEN
        RETURN entry.moved_keys || jsonb_build_object('undrawn_at', item.inserted_at);
    ELSIF item.key <= drawn AND item.key > coalesce((entry.moved_keys -> 'highest')::bigint, -1) THEN
        RETURN entry.moved_keys || jsonb_build_object('highest', item.key, 'at', item.inserted_at, 'created_at', item.row_created_at);
    END IF;
    RETURN entry.moved_keys;
END
$function$;

-- Returns a row's creation time, or NULL if it is in whole seconds: two rows with the same key may share such a time.
CREATE OR REPLACE FUNCTION weir.precise_time(created_at timestamp with time zone)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
RETURN NULLIF(created_at, date_trunc('second'::text, created_at));
REVOKE ALL ON ROUTINE weir.precise_time FROM PUBLIC;

-- Compares an item of weir.items_sql with those that were made under its row's key before. It looks under each of
-- prefixes, and own_prefix is that of the present key_version. The verdict is:
--
--   same      one of them has its payload and its creation time. ONLY THIS LETS A ROW GO WITHOUT A NEW ITEM.
--   new       there is none, or each is of an earlier key_version and of another row: its time differs. Without two times
--             to compare, it is another row's unless the table marks its rows and the payloads are known to be equal.
--   doubtful  in every other case
--
-- A key's doubtful items have the references KEY#2, KEY#3 and so on. free_ref is the next one under own_prefix.
CREATE OR REPLACE FUNCTION weir.recognise_item(item record, own_prefix text, prefixes text[], marks boolean, OUT verdict text, OUT free_ref text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix    text;
    number    integer;
    reference text;
    wanted    bytea;
    known     record;
    same_time boolean; -- NULL unless both have one
BEGIN
    verdict := 'new';
    FOREACH prefix IN ARRAY prefixes LOOP
        number := 0;
        LOOP
            number := number + 1;
            reference := concat(prefix, substr(item.subject_ref, length(own_prefix) + 1), '#' || nullif(number, 1));
            wanted := weir.identity(item.tenant_key, item.subject_kind, reference, item.exporter, item.destination_account,
                                    item.mode, item.mapping_version);
            SELECT o.payload, o.row_created_at, o.due_at INTO known FROM weir.outbox o WHERE o.identity = wanted
             UNION ALL
            SELECT NULL, r.row_created_at, NULL FROM weir.removed_items r WHERE r.identity = wanted;
            IF NOT FOUND THEN
                EXIT WHEN number > 1;
                CONTINUE; -- KEY#2 may be doubtful because of another item of its row
            END IF;

            same_time := weir.precise_time(known.row_created_at) = weir.precise_time(item.row_created_at);
            IF known.row_created_at IS NULL AND known.due_at = weir.precise_time(item.row_created_at) THEN
                same_time := true; -- items of release 0.9.0 have no creation time, but many became due at that very time
            END IF;
            IF same_time AND known.payload = item.payload THEN
                verdict := 'same';
                RETURN;
            ELSIF prefix = own_prefix OR coalesce(same_time, marks AND known.payload = item.payload) THEN
                verdict := 'doubtful';
            END IF;
        END LOOP;
        IF prefix = own_prefix THEN
            free_ref := reference;
        END IF;
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.recognise_item FROM PUBLIC;

-- Ends a move: adds its counts to the entry at a place, and returns the entry's new place. ids are the move's own items.
-- A look that has found no row writes only once a minute, to show that a relay attends to the table.
CREATE OR REPLACE FUNCTION weir.record_move(entry weir.outbox_tables, place tid, reached integer, emptied boolean, ids bigint[], items bigint, skipped bigint, undone text[])
 RETURNS tid
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
BEGIN
    IF reached = 0 THEN
        IF items + skipped = 0 AND entry.emptied_at BETWEEN now() - interval '1 minute' AND clock_timestamp() THEN
            RETURN place;
        END IF;
    ELSIF entry.key_sequence IS NOT NULL AND ids <> '{}' -- of moves in quick succession, only a few pay for this
          AND ((entry.moved_keys ->> 'at')::timestamptz BETWEEN now() - interval '20 ms' AND now()) IS NOT TRUE THEN
        entry.moved_keys := weir.moved_keys(entry, ids[cardinality(ids) - jsonb_array_length(entry.settings -> 'items') + 1:]);
    END IF;
    UPDATE weir.outbox_tables t
       SET items = t.items + items,
           skipped = t.skipped + skipped,
           moved_at = now(),
           emptied_at = CASE WHEN emptied THEN now() ELSE t.emptied_at END,
           key_sequence = entry.key_sequence,
           moved_keys = entry.moved_keys,
           undone = undone
     WHERE t.ctid = place
    RETURNING t.ctid INTO place;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'somebody has changed weir.outbox_tables during a move' USING ERRCODE = 'lock_not_available';
    END IF;
    RETURN place;
END
$function$;

DROP ROUTINE IF EXISTS weir.repeat_may_be_new;

-- Reports whether the sequence of an outbox table gives keys that weir has moved before. keys are those of a page, which
-- MUST HAVE BEEN READ BEFORE this call.
--
-- A low key proves nothing: its row may have committed late, or have been set back to pending. But after a restart,
-- either the sequence is below the highest moved key, or it has given that key to another row. In the second case,
-- weir.recognise_item can judge each row by itself, unless the items are gone.
CREATE OR REPLACE FUNCTION weir.sequence_restarted(entry weir.outbox_tables, keys text[])
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    drawn      constant bigint := weir.last_drawn(to_regclass(entry.key_sequence));
    highest    constant bigint := entry.moved_keys -> 'highest';
    unknown    boolean; -- the row with the highest key is pending, and neither an item nor its time shows it as moved
BEGIN
    -- The signs pass while the held rows keep their old keys.
    IF EXISTS (SELECT FROM weir.held_rows h WHERE h.subscription = entry.name AND h.error = (SELECT weir.restart_error(entry))) THEN
        RETURN true;
    ELSIF highest IS NULL
          OR NOT EXISTS (SELECT FROM unnest(keys) key WHERE CASE WHEN key ~ '^[0-9]+$' THEN key::numeric <= least(highest, drawn) END) THEN
        RETURN false;
    ELSIF drawn < highest THEN
        RETURN true;
    END IF;

    EXECUTE format($sql$
        SELECT EXISTS (
            SELECT FROM %s
             WHERE %s = $1 AND (%s
                   ) AND NOT EXISTS (
                   SELECT FROM (%s) i
                    WHERE weir.precise_time(i.row_created_at) = $2
                       OR EXISTS (SELECT FROM weir.outbox o
                                   WHERE o.identity = weir.identity(i.tenant_key, i.subject_kind, i.subject_ref, i.exporter,
                                                                    i.destination_account, i.mode, i.mapping_version)
                                  OFFSET 0)))$sql$,
        entry.relation, entry.key, entry.settings ->> 'pending', weir.items_sql(entry, 'now()'))
       INTO unknown USING highest, (entry.moved_keys ->> 'created_at')::timestamptz;
    RETURN unknown;
EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
    RETURN false; -- the move holds the row that the settings fail for
END
$function$;

-- Returns the function weir.usual_of_NAME, which makes the usual move in one statement: no row is locked, and each becomes
-- new items. Otherwise it changes nothing, and returns one of these causes:
--
--   unsuited   the table isn't ordered by its primary key alone: a move that is taken back erases the rows' cmin. Or it
--              has partitions or another entry, or its marks may be slow.
--   locked     another transaction has locked a row or a table
--   row        a row has changed meanwhile, has met no item's where, or is still pending after its mark
--   repeated   an item was there already, or an earlier key_version may have sent it
--   sequence   the rows may follow a restart of weir_sequence. weir_highest is the highest moved key.
--   error      any other error. It returns only the SQLSTATE, since a message may quote a row.
CREATE OR REPLACE FUNCTION weir.usual_function_sql(entry weir.outbox_tables, OUT name text, OUT arguments text, OUT body text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    id      constant regclass := to_regclass(entry.relation);
    pending constant text := format(E'FROM %s WHERE (%s\n) ORDER BY %s', entry.relation, entry.settings ->> 'pending',
                                    entry.settings ->> 'order_by');
    chosen  constant text := '(SELECT weir_table, weir_place FROM weir_wanted) weir_row WHERE ctid = weir_place AND tableoid = weir_table';
    marking text := format('DELETE FROM %s USING %s RETURNING true', entry.relation, chosen);
    key     constant text := CASE WHEN entry.key_sequence IS NULL THEN 'NULL::bigint' ELSE entry.key END;
    probing text;
    moving  text;
BEGIN
    name := 'usual_of_' || entry.name;
    arguments := 'weir_size integer, weir_until timestamptz, weir_since timestamptz, weir_highest bigint DEFAULT NULL,
        weir_sequence text DEFAULT NULL,
        OUT weir_rows integer, OUT weir_emptied boolean, OUT weir_ids bigint[], OUT weir_lanes text[], OUT weir_wasted bigint,
        OUT weir_cause text, OUT weir_error_code text';
    IF ARRAY[btrim(entry.settings ->> 'order_by')] <> ARRAY(SELECT quote_ident(k.name) COLLATE "default" FROM weir.primary_key_columns(id) k)
       OR weir.mark_calls_code(entry)
       OR (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = id)
       OR EXISTS (SELECT FROM weir.outbox_tables t WHERE t.name <> entry.name AND id = ANY (weir.with_descendants(to_regclass(t.relation)))) THEN
        -- weir.create_move_functions renews a function only if its body differs, so new arguments must show there.
        body := format($$BEGIN weir_cause := 'unsuited'; END /* %s */$$, arguments);
        RETURN;
    END IF;
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s RETURNING (%s\n) IS NOT TRUE',
                          entry.relation, entry.settings ->> 'set', chosen, entry.settings ->> 'pending');
    END IF;
    probing := format('SELECT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = %L::regclass AND tgtype & 24 <> 0) %s LIMIT 1',
                      entry.relation, pending);
    -- As in weir.move_sql, rows flow through one by one. One that has changed since the snapshot gets no item and no mark.
    moving := format($sql$
        WITH weir_taken AS MATERIALIZED (
            SELECT weir_table, weir_place, weir_key
              FROM (SELECT *, bool_and(clock_timestamp() < $2) OVER (ROWS UNBOUNDED PRECEDING) AS in_time
                      FROM (SELECT tableoid AS weir_table, ctid AS weir_place, %s AS weir_key %s LIMIT $1 FOR UPDATE NOWAIT) locked) timed
             WHERE in_time
        ), weir_wanted AS MATERIALIZED (
            SELECT *
              FROM weir_taken, LATERAL (SELECT weir_items.* FROM %s, LATERAL (%s) weir_items
                                         WHERE ctid = weir_place AND tableoid = weir_table OFFSET 0) weir_row
        ), weir_marked (gone) AS (%s
        ), added AS (%s
            RETURNING id, exporter
        )
        SELECT ARRAY(SELECT id FROM added), ARRAY(SELECT exporter FROM added), cardinality(ARRAY(SELECT 1 FROM weir_wanted)),
               ARRAY(SELECT weir_key::bigint FROM weir_taken), cardinality(ARRAY(SELECT 1 FROM weir_marked WHERE gone))$sql$,
        key, pending, entry.relation, weir.items_sql(entry, '$3'), marking, weir.insert_items_sql(entry));
    body := format($body$
#variable_conflict use_column
DECLARE
    weir_triggers boolean; -- on DELETE or UPDATE; NULL if no row is pending
    weir_due      integer; -- items
    weir_keys     bigint[];
    weir_gone     integer;
BEGIN
    weir_wasted := pg_stat_get_xact_blocks_fetched(%1$L::regclass);
    %2$s;
    weir_wasted := pg_stat_get_xact_blocks_fetched(%1$L::regclass) - weir_wasted;
    IF weir_triggers IS NULL THEN
        weir_rows := 0;
        weir_emptied := true;
    ELSIF weir_triggers THEN
        weir_cause := 'unsuited';
    ELSE
        %3$s;
        weir_rows := cardinality(weir_keys);
        IF weir_rows = 0 OR weir_gone <> weir_rows OR weir_due <> cardinality(weir_ids) THEN
            weir_cause := CASE WHEN weir_due <> cardinality(weir_ids) THEN 'repeated' ELSE 'row' END;
            RAISE EXCEPTION 'take the move back';
        END IF;
        weir_emptied := weir_rows < weir_size AND clock_timestamp() < weir_until;
        IF weir_keys[1] <= weir_highest THEN
            IF weir_highest = ANY (weir_keys) OR NOT weir_emptied AND weir_highest > weir_keys[weir_rows]
               OR weir_highest > weir.last_drawn(to_regclass(weir_sequence)) THEN
                weir_cause := 'sequence';
                RAISE EXCEPTION 'take the move back';
            END IF;
        END IF;
        weir_wasted := weir_wasted - weir_rows;
    END IF;
EXCEPTION WHEN OTHERS THEN
    weir_rows := NULL;
    weir_ids := NULL;
    weir_lanes := NULL;
    IF SQLSTATE IN ('55P03', '40P01') THEN -- lock_not_available, deadlock_detected
        weir_cause := 'locked';
    ELSIF weir_cause IS NULL THEN
        weir_cause := 'error';
        weir_error_code := SQLSTATE;
    END IF;
END
$body$, entry.relation, weir.prepared_sql(probing, 1, 'weir_triggers'),
        weir.prepared_sql(moving, 3, 'weir_ids, weir_lanes, weir_due, weir_keys, weir_gone'));
END
$function$;
-- +goose StatementEnd

UPDATE weir.outbox_tables t SET earlier_prefixes = weir.earlier_prefixes(t), moved_keys = moved_keys - 'payload' - 'file';

SELECT weir.create_move_functions();
