-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS key_sequence text;

ALTER TABLE weir.outbox_tables ADD COLUMN IF NOT EXISTS moved_keys jsonb NOT NULL DEFAULT '{}'::jsonb;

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
        INSERT INTO weir.outbox_tables (name, settings, relation, key, time_column, timed, origin, key_sequence, moved_keys)
        VALUES (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed, entry.origin,
                entry.key_sequence, entry.moved_keys)
            ON CONFLICT ON CONSTRAINT outbox_tables_pkey DO UPDATE
           SET settings = excluded.settings, relation = excluded.relation, key = excluded.key,
               time_column = excluded.time_column, timed = excluded.timed, origin = excluded.origin,
               key_sequence = excluded.key_sequence, moved_keys = excluded.moved_keys;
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

-- Gives each outbox table its three functions, and drops those of former ones. The settings stand in them as static SQL, so
-- that Postgres keeps their plans but knows of no dependency on a column. Only weir.move_next calls them.
CREATE OR REPLACE FUNCTION weir.create_move_functions()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET client_min_messages TO 'warning'
AS $function$
DECLARE
    mover  constant regrole := (SELECT proowner FROM pg_proc WHERE oid = 'weir.move_next'::regproc);
    wanted record;
    unused regprocedure;
BEGIN
    FOR unused IN
        SELECT oid
          FROM pg_proc, substring(proname FROM '^(?:usual|page|batch)_of_(.*)') subscription
         WHERE pronamespace = 'weir'::regnamespace AND subscription IS NOT NULL
           AND subscription NOT IN (SELECT name FROM weir.outbox_tables)
    LOOP
        EXECUTE format('DROP FUNCTION %s', unused);
    END LOOP;
    FOR wanted IN
        SELECT t.name AS subscription, f.*
          FROM weir.outbox_tables t,
               LATERAL (SELECT * FROM weir.usual_function_sql(t)
                         UNION ALL SELECT * FROM weir.page_function_sql(t)
                         UNION ALL SELECT * FROM weir.batch_function_sql(t)) f
         WHERE f.body IS DISTINCT FROM (SELECT prosrc FROM pg_proc WHERE oid = to_regproc('weir.' || f.name)) COLLATE "C"
    LOOP
        PERFORM pg_advisory_xact_lock(weir.move_lock(wanted.subscription));
        EXECUTE format('DROP FUNCTION IF EXISTS weir.%1$I;
                        CREATE FUNCTION weir.%1$I(%2$s) LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS %3$L;
                        REVOKE ALL ON FUNCTION weir.%1$I FROM PUBLIC;
                        ALTER FUNCTION weir.%1$I OWNER TO %4$s', wanted.name, wanted.arguments, wanted.body, mover);
    END LOOP;
END
$function$;

-- Returns SQL for the time at which a row of an outbox table was created. That is NULL if the table has no such column,
-- or has lost it. A column that pending or the mark names doesn't count, since it may change when a row is set back.
CREATE OR REPLACE FUNCTION weir.creation_time_sql(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(min(quote_ident(attname)), 'NULL') || '::timestamptz'
  FROM pg_attribute
 WHERE attrelid = to_regclass(entry.relation) AND attname = entry.time_column
   AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
   AND NOT weir.mentions(concat_ws(' ', entry.settings ->> 'pending', entry.settings ->> 'set'), attname)
$function$;
REVOKE ALL ON ROUTINE weir.creation_time_sql(weir.outbox_tables) FROM PUBLIC;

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
    numbers constant boolean := EXISTS (SELECT FROM weir.primary_key_columns(to_regclass(entry.relation))
                                         WHERE type IN ('smallint', 'integer', 'bigint', 'numeric'));
    -- A row with a known item has come again. But a number may be a new row's if the old row was deleted and
    -- weir.sequence_restarted can't watch its sequence.
    repeats constant boolean := entry.settings ? 'key' OR NOT numbers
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

-- Whoever removes one half of an item must remove the other in the same statement, as retention does.
-- After TRUNCATE, with which tests start over, outbox tables may use their keys again.
CREATE OR REPLACE FUNCTION weir.keep_together()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    torn bigint;
BEGIN
    IF TG_RELID NOT IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.keep_together() belongs to weir''s tables alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        UPDATE weir.outbox_tables SET moved_keys = '{}' WHERE moved_keys <> '{}';
        SELECT id INTO torn FROM weir.outbox LIMIT 1;
        IF NOT FOUND THEN
            SELECT id INTO torn FROM weir.deliveries LIMIT 1;
        END IF;
    ELSIF TG_RELID = 'weir.outbox'::regclass THEN
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.deliveries d WHERE d.id = r.id LIMIT 1) d LIMIT 1;
    ELSE
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.outbox o WHERE o.id = r.id LIMIT 1) o LIMIT 1;
    END IF;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.%: this would leave half of item %', TG_TABLE_NAME, torn
            USING ERRCODE = 'restrict_violation',
                  HINT = 'Use weir abandon to give items up, and weir gc to remove them.';
    END IF;
    RETURN NULL;
END
$function$;

-- Returns the rising sequence that numbers the references of an outbox table's items. It is NULL unless they are built
-- from a primary key of one integer column, and moves may read that column's sequence.
CREATE OR REPLACE FUNCTION weir.key_sequence(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT q.seqrelid::regclass::text
  FROM pg_constraint k
  JOIN pg_attribute a ON a.attrelid = k.conrelid AND ARRAY[a.attnum] = k.conkey
  LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
  JOIN pg_sequence q ON q.seqincrement > 0
   AND (pg_get_expr(d.adbin, d.adrelid) = format('nextval(%L::regclass)', q.seqrelid::regclass)
        OR q.seqrelid IN (SELECT objid FROM pg_depend -- an identity column's
                           WHERE (classid, refobjid, refobjsubid, deptype) = ('pg_class'::regclass, a.attrelid, a.attnum, 'i')))
  JOIN pg_class c ON c.oid = q.seqrelid
  JOIN pg_proc mover ON mover.oid = to_regproc('weir.move_next')
 WHERE k.conrelid = to_regclass(entry.relation) AND k.contype = 'p' AND a.atttypid = ANY ('{int2,int4,int8}'::regtype[])
   AND NOT entry.settings ? 'key' AND entry.settings @? '$.items[*] ? (!exists(@.subject_ref))'
   AND has_schema_privilege(mover.proowner, c.relnamespace, 'USAGE') AND has_sequence_privilege(mover.proowner, q.seqrelid, 'SELECT')
$function$;
REVOKE ALL ON ROUTINE weir.key_sequence(weir.outbox_tables) FROM PUBLIC;

-- Returns the highest value that a sequence may have given since it was last set, or NULL if it can't be read.
CREATE OR REPLACE FUNCTION weir.last_drawn(sequence regclass)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    drawn bigint;
BEGIN
    IF has_sequence_privilege(sequence, 'SELECT') THEN
        drawn := pg_sequence_last_value(sequence);
        IF drawn IS NULL THEN
            EXECUTE format('SELECT last_value - (NOT is_called)::int FROM %s', sequence) INTO drawn;
        END IF;
    END IF;
    RETURN drawn;
END
$function$;
REVOKE ALL ON ROUTINE weir.last_drawn(regclass) FROM PUBLIC;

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
BEGIN
    IF marking AND state IN ('42P01', '42883', '42704') THEN
        RETURN error || ': give the table''s trigger functions their own path, with ALTER FUNCTION … SET search_path = public, pg_temp';
    ELSIF state IN ('WE001', 'WR003') AND entry.settings @? '$.items[*] ? (!exists(@.subject_ref))' THEN
        IF twin IS NOT NULL THEN
            RETURN format('%s, and subscriptions.%s sends this table to the same lane. To send a row twice, give one item another '
                          'name, and set its lane. Otherwise let their settings pending exclude each other, and %s this row',
                          error, twin, cure);
        END IF;
        RETURN format('%s, so a row with this key was sent before. If this is that row, %s it. If it is a new event, it needs a new '
                      'key: see docs/relay/own-outbox.md#each-row-needs-a-new-key', error, cure);
    END IF;
    RETURN error;
END
$function$;

-- Makes items of the next pending rows of an outbox table, and marks or deletes those rows. It is one statement, so that
-- a relay that freezes holds no lock on the application's rows. With the definer's rights, a relay needs none on the table.
-- If there is nothing to do, it writes nothing.
--
-- The types request and reply in subscription/move_call.go describe the arguments and the results.
CREATE OR REPLACE FUNCTION weir.move_next(subscription text, page_size integer DEFAULT 1000, history text DEFAULT NULL::text, message_lanes text[] DEFAULT NULL::text[], emptied_ago interval DEFAULT NULL::interval, INOUT place tid DEFAULT NULL::tid, crowded boolean DEFAULT false, INOUT uncounted_items bigint DEFAULT 0, INOUT uncounted_skipped bigint DEFAULT 0, announced text[] DEFAULT NULL::text[], unannounced bigint[] DEFAULT '{}'::bigint[], known_basis text DEFAULT NULL::text, INOUT usual boolean DEFAULT false, OUT outcome text, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT unmatched text, OUT repeated bigint, OUT held jsonb, OUT holding boolean, OUT wasted_pages bigint, OUT key_columns text[], OUT running bigint[], OUT basis text)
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
    -- A commit is in the WAL before its rows are visible. Until then, its transaction counts as running.
    alone   constant boolean := age(pg_snapshot_xmin(pg_current_snapshot())::xid) <= 0;
    my_turn constant boolean := pg_try_advisory_xact_lock(weir.move_lock(subscription));
    stored  record;
    entry   weir.outbox_tables;
    here    text;
    since   timestamptz;
    emptied boolean;
    more    boolean;
    soon    boolean;
    undone  text[];
    ignored text; -- an assignment costs less than PERFORM
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'weir.move_next needs the isolation level READ COMMITTED';
    END IF;
    -- Beside an old snapshot, the index leads to all versions of the row.
    SELECT * INTO entry FROM weir.outbox_tables t WHERE t.ctid = place;
    IF entry.name IS DISTINCT FROM subscription THEN
        SELECT t AS entry, t.ctid AS place INTO stored FROM weir.outbox_tables t WHERE t.name = subscription;
        entry := stored.entry;
        place := stored.place;
    END IF;
    relation := coalesce(to_regclass(entry.relation), 0);
    timed := entry.timed IS TRUE;
    quiet := false;
    skipped := 0;
    repeated := 0;
    IF entry.name IS NULL OR NOT my_turn THEN
        outcome := CASE WHEN entry.name IS NULL THEN 'unknown' ELSE 'busy' END;
        RETURN;
    END IF;

    here := (pg_control_system()).system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || '/'
            || split_part(pg_relation_filepath('pg_catalog.pg_class'), '/', -2); -- as in machine/sql/history.sql
    IF history IS NULL THEN
        history := (SELECT CASE WHEN h.copied THEN '' ELSE h.history END FROM weir.home h WHERE h.seen_at IS NOT NULL);
    END IF;
    IF history <> here THEN
        outcome := 'copy';
        RETURN;
    END IF;

    ignored := set_config('TimeZone', entry.settings ->> 'time_zone', true);
    ignored := set_config('weir.message_lanes', message_lanes::text, true); -- for weir.vet
    SET CONSTRAINTS ALL IMMEDIATE; -- at the commit, a row's error would stop all others
    since := greatest(entry.emptied_at, now() - emptied_ago);
    PERFORM FROM weir.held_rows h WHERE h.subscription = subscription LIMIT 1;
    holding := FOUND;
    IF usual AND NOT holding AND NOT crowded THEN
        EXECUTE 'SELECT * FROM weir.usual_of_' || entry.name || '($1, $2, $3, $4)'
           INTO reached, emptied, ids, lanes, wasted_pages
          USING page_size, weir.move_deadline(), since, (entry.moved_keys -> 'highest')::bigint;
    END IF;
    IF reached IS NULL THEN
        SELECT *
          INTO holding, reached, emptied, more, soon, ids, lanes, skipped, repeated, held, undone, wasted_pages, key_columns, running, basis
          FROM weir.move_carefully(entry, page_size, since, crowded, announced, unannounced, known_basis, holding);
        usual := false;
        unmatched := entry.settings ->> 'unmatched';
        uncounted_skipped := uncounted_skipped + skipped;
    END IF;
    uncounted_items := uncounted_items + coalesce(cardinality(ids), 0);
    outcome := CASE WHEN more OR NOT emptied THEN 'more' ELSE 'done' END;
    quiet := alone AND NOT timed AND soon IS NOT TRUE;

    IF reached = 0 THEN
        IF uncounted_items + uncounted_skipped = 0 AND entry.emptied_at BETWEEN now() - interval '1 minute' AND clock_timestamp() THEN
            RETURN;
        END IF;
    END IF;
    IF crowded THEN -- each version of the row would stay, so mere counts wait. The first skipped row raises a problem.
        IF (CASE WHEN emptied THEN entry.emptied_at ELSE entry.moved_at END) BETWEEN now() - interval '10 s' AND clock_timestamp()
           AND undone = entry.undone AND (skipped = 0 OR entry.skipped > 0)
           AND (entry.key_sequence IS NULL OR entry.moved_keys <> '{}' OR coalesce(ids, '{}') = '{}') THEN
            quiet := false;
            RETURN;
        END IF;
    END IF;
    IF entry.key_sequence IS NOT NULL AND ids <> '{}' -- of moves in quick succession, only a few pay for this
       AND ((entry.moved_keys ->> 'at')::timestamptz BETWEEN now() - interval '20 ms' AND now()) IS NOT TRUE THEN
        entry.moved_keys := weir.moved_keys(entry, ids[cardinality(ids) - jsonb_array_length(entry.settings -> 'items') + 1:]);
    END IF;
    UPDATE weir.outbox_tables t
       SET items = t.items + uncounted_items,
           skipped = t.skipped + uncounted_skipped,
           moved_at = now(),
           emptied_at = CASE WHEN emptied THEN now() ELSE t.emptied_at END,
           moved_keys = entry.moved_keys,
           undone = coalesce(undone, '{}')
     WHERE t.ctid = place
    RETURNING t.ctid, 0, 0 INTO place, uncounted_items, uncounted_skipped;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'somebody has changed weir.outbox_tables during a move' USING ERRCODE = 'lock_not_available';
    END IF;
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
    move_batch constant text := 'SELECT * FROM weir.batch_of_' || entry.name || '($1, $2, $3, $4, $5, $6, $7, $8)
                                 batch (moved, locked, cut_short, ids, lanes, skipped, repeated, error, state, marking)';
    size       integer := 200;
    tries      integer := 0;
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
        EXECUTE move_batch INTO batch USING numbers, page.tables, page.places, page.versions, until, since, page.lines, singly;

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

        IF rehearsed IS NULL THEN -- raises what isn't the fault of a row
            EXECUTE move_batch USING '{}'::integer[], page.tables, page.places, page.versions, until, since, page.lines, false;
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

-- Returns an entry's column moved_keys as it is after the items with these ids. Its fields are:
--
--   highest     the highest key among the moved rows that the sequence had given
--   at          when that row was moved
--   payload     a hash of the payload of one of its items
--   file        the sequence's file at that time, which RESTART replaces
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
    sequence constant regclass := to_regclass(entry.key_sequence);
    drawn    constant bigint := weir.last_drawn(sequence);
    item     record;
BEGIN
    SELECT key, o.inserted_at, o.payload
      INTO item
      FROM weir.outbox o, LATERAL (SELECT substring(substr(o.subject_ref, length(prefix) + 1) FROM '^[0-9]+')::numeric) k (key)
     WHERE o.id = ANY (ids) AND starts_with(o.subject_ref, prefix)
     ORDER BY key > drawn, key DESC
     LIMIT 1;
    IF item.key > drawn THEN
        RETURN entry.moved_keys || jsonb_build_object('undrawn_at', item.inserted_at);
    ELSIF item.key <= drawn AND item.key > coalesce((entry.moved_keys -> 'highest')::bigint, -1) THEN
        RETURN entry.moved_keys || jsonb_build_object('highest', item.key, 'at', item.inserted_at,
                                                      'payload', jsonb_hash_extended(item.payload, 0),
                                                      'file', pg_relation_filenode(sequence)::bigint);
    END IF;
    RETURN entry.moved_keys;
END
$function$;
REVOKE ALL ON ROUTINE weir.moved_keys(weir.outbox_tables,bigint[]) FROM PUBLIC;

-- Returns what stands before a row's key in the subject_ref of its items, unless they have their own.
CREATE OR REPLACE FUNCTION weir.reference_prefix(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    RETURN concat(entry.origin || '/', entry.relation, '@' || (entry.settings ->> 'key_version'), ':');
END
$function$;
REVOKE ALL ON ROUTINE weir.reference_prefix(weir.outbox_tables) FROM PUBLIC;

-- Checks the settings of an outbox table against the database, and returns the row that weir.outbox_tables would get.
-- An error names the setting, and says what to do. It changes nothing.
CREATE OR REPLACE FUNCTION weir.resolve_outbox_table(name text, settings jsonb)
 RETURNS weir.outbox_tables
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
#variable_conflict use_variable
DECLARE
    id      regclass := to_regclass(settings ->> 'table');
    deletes boolean := NOT settings ? 'set';
    setting text := '.table';
    query   text;
    entry   weir.outbox_tables;
BEGIN
    IF id IS NULL THEN
        RAISE EXCEPTION 'there is no table %: run your own migrations first, or correct the setting', settings ->> 'table';
    ELSIF NOT EXISTS (SELECT FROM pg_class WHERE oid = id AND relkind IN ('r', 'p') AND relnamespace <> 'weir'::regnamespace) THEN
        RAISE EXCEPTION '% is not a table of yours: name the table itself, and read other tables in subqueries', id;
    ELSIF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = id AND tgfoid = to_regproc('pg_catalog.citus_truncate_trigger')) THEN
        RAISE EXCEPTION 'Citus manages %, so its rows are on other servers: see docs/operate/citus.md', id;
    ELSIF EXISTS (SELECT FROM weir.subscriptions s WHERE s.name = name) THEN
        RAISE EXCEPTION 'a subscription with a mark has this name: end it first, as docs/relay/tables.md shows';
    ELSIF row_security_active(id) THEN
        RAISE EXCEPTION 'row security may hide rows of % from %: give that role BYPASSRLS, or make it the table''s owner '
                        'and don''t force row security', id, current_user;
    ELSIF NOT (has_table_privilege(id, 'SELECT') AND has_table_privilege(id, 'UPDATE')
               AND (NOT deletes OR has_table_privilege(id, 'DELETE'))) THEN
        RAISE EXCEPTION 'the owner of weir''s schema moves the rows: run GRANT SELECT, UPDATE, DELETE ON % TO %', id, quote_ident(current_user);
    END IF;

    setting := '.after_move';
    IF deletes AND EXISTS (SELECT FROM pg_constraint WHERE conrelid = id AND confrelid = id AND confdeltype = 'c') THEN
        RAISE EXCEPTION 'deleting a row of % also deletes rows that refer to it, which may be pending: mark the rows instead', id;
    ELSIF deletes AND EXISTS (SELECT FROM pg_trigger t JOIN pg_proc p ON p.oid = t.tgfoid
                               WHERE t.tgrelid = id AND p.pronamespace = 'weir'::regnamespace) THEN
        RAISE EXCEPTION 'weir also reads % in another way, in which a deleted row is refunded or missed: mark the rows instead', id;
    END IF;

    setting := '.time_zone';
    PERFORM set_config('TimeZone', settings ->> 'time_zone', true);

    setting := '.key';
    entry.name := name;
    entry.settings := settings - 'database';
    entry.relation := id::text;
    SELECT CASE count(*) WHEN 1 THEN min(quote_ident(k.name)) ELSE 'ROW(' || string_agg(quote_ident(k.name), ', ' ORDER BY k.number) || ')' END
      INTO entry.key
      FROM weir.primary_key_columns(id) k;
    entry.key := coalesce(settings ->> 'key', entry.key);
    IF entry.key IS NULL THEN
        RAISE EXCEPTION '% has no primary key: name a column that is different in each row', id;
    END IF;
    -- The field database says that there are several, and has this one's label if that is known. A table keeps its
    -- references, also under another entry's name, until key_version changes.
    SELECT t.origin, t.moved_keys
      INTO entry.origin, entry.moved_keys
      FROM weir.outbox_tables t
     WHERE t.relation = entry.relation AND t.settings -> 'key_version' IS NOT DISTINCT FROM settings -> 'key_version'
     ORDER BY t.name <> name, t.name
     LIMIT 1;
    IF NOT FOUND AND settings ? 'database' THEN
        entry.origin := coalesce(nullif(settings ->> 'database', ''), left(gen_random_uuid()::text, 13));
    END IF;
    entry.key_sequence := weir.key_sequence(entry);
    IF entry.moved_keys IS NULL OR entry.key_sequence IS NULL THEN
        entry.moved_keys := '{}';
    END IF;
    entry.time_column := (
        SELECT attname
          FROM pg_attribute
         WHERE attrelid = id AND attnum > 0 AND atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype)
         ORDER BY btrim(split_part(settings ->> 'order_by', ',', 1), ' "') = attname DESC,
                  attname ~* 'creat|insert|added|occur' DESC, attnotnull DESC, atthasdef DESC, attnum
         LIMIT 1);

    FOR setting, query IN
        SELECT '.pending', format(E'SELECT FROM %s WHERE (%s\n)', id, settings ->> 'pending')
         UNION ALL
        SELECT '.order_by', format(E'SELECT rank() OVER (ORDER BY %s\n) FROM %s', settings ->> 'order_by', id)
         UNION ALL
        SELECT '.' || field, format(E'SELECT (%s\n)::text FROM %s', settings ->> field, id)
          FROM unnest('{key,order_key}'::text[]) field
         WHERE settings ? field
         UNION ALL
        SELECT '.after_move', format(E'UPDATE %s SET %s\n WHERE false', id, settings ->> 'set')
         WHERE NOT deletes
         UNION ALL
        SELECT format('.items.%s.%s', item ->> 'name', field),
               format(E'SELECT (%s\n)::%s FROM %s', item ->> field,
                      CASE field WHEN 'payload' THEN 'jsonb' WHEN 'where' THEN 'boolean' ELSE 'text' END, id)
          FROM jsonb_array_elements(settings -> 'items') item,
               unnest('{where,tenant_key,subject_kind,subject_ref,destination_account,payload,traceparent}'::text[]) field
         WHERE item ? field
    LOOP
        EXECUTE 'EXPLAIN ' || query;
    END LOOP;
    setting := '';
    PERFORM weir.plan_move(entry);
    entry.timed := weir.is_timed(id, settings ->> 'pending');
    RETURN entry;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR invalid_schema_name OR feature_not_supported OR raise_exception THEN
    RAISE EXCEPTION 'subscriptions.%: %', name || setting, SQLERRM || CASE WHEN SQLSTATE IN ('42P01', '42703', '42883', '42704') THEN
        ': the setting is SQL, in which texts need single quotes, and other tables, functions and types their schema' ELSE '' END;
END
$function$;

-- Returns the error with which the rows of an outbox table are held after a restart of its sequence.
CREATE OR REPLACE FUNCTION weir.restart_error(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT format('the table''s sequence was restarted, so new rows would get the identifiers of old ones. Set '
              'subscriptions.%s.key_version: %s and run weir migrate up. That sends every pending row as a new event, so first '
              '%s any that was sent before',
              entry.name, coalesce((entry.settings ->> 'key_version')::bigint, 1) + 1,
              CASE WHEN entry.settings ? 'set' THEN 'mark' ELSE 'delete' END)
$function$;
REVOKE ALL ON ROUTINE weir.restart_error(weir.outbox_tables) FROM PUBLIC;

-- Reports whether the sequence of an outbox table gives keys that weir has moved before. keys are those of a page, which
-- MUST HAVE BEEN READ BEFORE this call.
--
-- A low key proves nothing: its row may have committed late, or have been set back to pending. But after a restart,
-- either the sequence is below the highest moved key, or it has given that key to another row.
CREATE OR REPLACE FUNCTION weir.sequence_restarted(entry weir.outbox_tables, keys text[])
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    sequence   constant regclass := to_regclass(entry.key_sequence);
    drawn      constant bigint := weir.last_drawn(sequence);
    highest    constant bigint := entry.moved_keys -> 'highest';
    moved_at   constant timestamptz := entry.moved_keys ->> 'at';
    marks      constant boolean := entry.settings ? 'set';
    pending    text;
    created_at text;
    again      record; -- the pending row with the highest key
    alone      boolean;
    old_rows   boolean;
    changed    boolean;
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

    pending := format(E'(%s\n)', entry.settings ->> 'pending');
    created_at := weir.creation_time_sql(entry);
    EXECUTE format('SELECT true AS pending, %s AS created_at FROM %s WHERE %s = $1 AND %s', created_at, entry.relation, entry.key, pending)
       INTO again USING highest;
    IF again.pending IS NULL THEN
        RETURN false;
    END IF;

    IF marks THEN -- a sequence that has begun anew can't have passed the old rows
        EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE %s < $1 AND %s IS NOT TRUE AND (%s > $2) IS NOT TRUE)',
                       entry.relation, entry.key, pending, created_at) INTO old_rows USING highest, moved_at;
        IF old_rows THEN
            RETURN false;
        END IF;
    END IF;
    IF pg_relation_filenode(sequence)::bigint <> (entry.moved_keys -> 'file')::bigint THEN
        RETURN true;
    END IF;
    -- A restart gives the lower keys again too. A row that comes alone may owe a later time to its producer's clock.
    EXECUTE format('SELECT $1 > 1 AND NOT EXISTS (SELECT FROM %s WHERE %s < $1 AND %s)', entry.relation, entry.key, pending)
       INTO alone USING highest;
    IF again.created_at > moved_at + (CASE WHEN alone THEN interval '1 minute' ELSE interval '0' END) THEN
        RETURN true;
    ELSIF alone OR marks AND again.created_at IS NOT NULL THEN -- a person may have corrected its payload
        RETURN false;
    ELSIF NOT marks AND again.created_at IS NULL THEN -- new rows may equal the old ones
        RETURN true;
    END IF;
    EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE %s = $1 AND $2 <> ALL (SELECT jsonb_hash_extended(weir_items.payload, 0) FROM (%s) weir_items))',
                   entry.relation, entry.key, weir.items_sql(entry, 'now()'))
       INTO changed USING highest, (entry.moved_keys -> 'payload')::bigint;
    RETURN changed;
EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
    RETURN false; -- the move holds the row that the settings fail for
END
$function$;
REVOKE ALL ON ROUTINE weir.sequence_restarted(weir.outbox_tables,text[]) FROM PUBLIC;

-- Returns the name of another entry that can make the same item of the same row, or NULL.
CREATE OR REPLACE FUNCTION weir.twin_entry(entry weir.outbox_tables)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT min(t.name)
  FROM weir.outbox_tables t, jsonb_array_elements(t.settings -> 'items') theirs, jsonb_array_elements(entry.settings -> 'items') ours
 WHERE t.relation = entry.relation AND t.settings ->> 'set' <> coalesce(entry.settings ->> 'set', '')
   AND (theirs -> 'lane', theirs -> 'suffix') = (ours -> 'lane', ours -> 'suffix')
$function$;
REVOKE ALL ON ROUTINE weir.twin_entry(weir.outbox_tables) FROM PUBLIC;

-- Returns the function weir.usual_of_NAME, which makes the usual move in one statement: no row is locked, and each becomes
-- new items. Otherwise it changes nothing and returns NULL for rows, and the caller takes the careful way.
--
-- It also gives way if the rows may follow a restart of the sequence. weir_highest is the highest moved key.
--
-- It is only for a table that is ordered by its primary key, since a move that it takes back erases the rows' cmin. Nor is
-- it for one that has partitions or another entry, or whose marks may be slow.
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
    moving  text;
BEGIN
    name := 'usual_of_' || entry.name;
    arguments := 'weir_size integer, weir_until timestamptz, weir_since timestamptz, weir_highest bigint DEFAULT NULL,
        OUT weir_rows integer, OUT weir_emptied boolean, OUT weir_ids bigint[], OUT weir_lanes text[], OUT weir_wasted bigint';
    IF ARRAY[btrim(entry.settings ->> 'order_by')] <> ARRAY(SELECT quote_ident(k.name) COLLATE "default" FROM weir.primary_key_columns(id) k)
       OR weir.mark_calls_code(entry)
       OR (SELECT relkind = 'p' OR relhassubclass FROM pg_class WHERE oid = id)
       OR EXISTS (SELECT FROM weir.outbox_tables t WHERE t.name <> entry.name AND id = ANY (weir.with_descendants(to_regclass(t.relation)))) THEN
        body := 'BEGIN END';
        RETURN;
    END IF;
    IF entry.settings ? 'set' THEN
        marking := format(E'UPDATE %s SET %s\n FROM %s RETURNING (%s\n) IS NOT TRUE',
                          entry.relation, entry.settings ->> 'set', chosen, entry.settings ->> 'pending');
    END IF;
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
        ), added AS (
            INSERT INTO weir.outbox (exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                                     destination_account, payload, order_key, traceparent, due_at)
            SELECT exporter, mode, mapping_version, tenant_key, subject_kind, subject_ref,
                   destination_account, payload, order_key, traceparent, due_at
              FROM weir_wanted
                ON CONFLICT DO NOTHING
            RETURNING id, exporter
        )
        SELECT ARRAY(SELECT id FROM added), ARRAY(SELECT exporter FROM added), cardinality(ARRAY(SELECT 1 FROM weir_wanted)),
               ARRAY(SELECT weir_key::bigint FROM weir_taken), cardinality(ARRAY(SELECT 1 FROM weir_marked WHERE gone))$sql$,
        key, pending, entry.relation, weir.items_sql(entry, '$3'), marking);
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
    ELSIF NOT weir_triggers THEN
        %3$s;
        weir_rows := cardinality(weir_keys);
        IF weir_rows = 0 OR weir_gone <> weir_rows OR weir_due <> cardinality(weir_ids) THEN
            RAISE EXCEPTION 'this move is not the usual one';
        END IF;
        weir_emptied := weir_rows < weir_size AND clock_timestamp() < weir_until;
        IF weir_keys[1] <= weir_highest THEN
            IF weir_highest = ANY (weir_keys) OR NOT weir_emptied AND weir_highest > weir_keys[weir_rows]
               OR weir_highest > weir.last_drawn(to_regclass(%4$L)) THEN
                RAISE EXCEPTION 'the sequence may have been restarted';
            END IF;
        END IF;
        weir_wasted := weir_wasted - weir_rows;
    END IF;
EXCEPTION WHEN OTHERS THEN
    weir_rows := NULL;
    weir_ids := NULL;
    weir_lanes := NULL;
END
$body$, entry.relation,
        weir.prepared_sql(format('SELECT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = %L::regclass AND tgtype & 24 <> 0) %s LIMIT 1',
                                 entry.relation, pending), 1, 'weir_triggers'),
        weir.prepared_sql(moving, 3, 'weir_ids, weir_lanes, weir_due, weir_keys, weir_gone'), entry.key_sequence);
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Finds what the entries have moved so far, and decides about the rows that are held for their keys.
DO $$
DECLARE
    zone      constant text := current_setting('TimeZone');
    entry     weir.outbox_tables;
    held_keys text[];
    found_row boolean;
BEGIN
    FOR entry IN SELECT * FROM weir.outbox_tables LOOP
        -- The function gets another argument, also where its body stays the same. The last step makes it anew.
        PERFORM pg_advisory_xact_lock(weir.move_lock(entry.name));
        EXECUTE format('DROP FUNCTION IF EXISTS weir.%I', 'usual_of_' || entry.name);

        entry.key_sequence := weir.key_sequence(entry);
        CONTINUE WHEN entry.key_sequence IS NULL;
        BEGIN
            entry.moved_keys := weir.moved_keys(entry, ARRAY(SELECT id FROM weir.outbox ORDER BY id DESC LIMIT 100000));
            -- If its items are gone, the sequence tells how far the entry has come.
            EXECUTE format('SELECT EXISTS (SELECT FROM %s)', entry.relation) INTO found_row;
            IF entry.moved_keys = '{}' AND entry.items > 0 AND (entry.settings ? 'set' OR NOT found_row) THEN
                SELECT coalesce(jsonb_agg(jsonb_build_object('highest', drawn, 'at', clock_timestamp(),
                                                             'file', pg_relation_filenode(q.seqrelid)::bigint)) -> 0, '{}')
                  INTO entry.moved_keys
                  FROM pg_sequence q, weir.last_drawn(to_regclass(entry.key_sequence)) drawn
                 WHERE q.seqrelid = to_regclass(entry.key_sequence) AND q.seqincrement = 1 AND q.seqcache = 1 AND drawn > 0;
            END IF;

            -- A row that is younger than its item is a new one.
            held_keys := ARRAY(SELECT key FROM weir.held_rows WHERE subscription = entry.name AND error LIKE '%key was used before%');
            IF held_keys <> '{}' THEN
                PERFORM set_config('TimeZone', entry.settings ->> 'time_zone', true);
                EXECUTE format('SELECT bool_or(coalesce(%s > (
                                           SELECT min(o.inserted_at)
                                             FROM (%s) i
                                             JOIN weir.outbox o ON o.identity = weir.identity(i.tenant_key, i.subject_kind, i.subject_ref,
                                                  i.exporter, i.destination_account, i.mode, i.mapping_version)), $2))
                                  FROM %s WHERE %s = ANY ($1::bigint[])',
                               weir.creation_time_sql(entry), weir.items_sql(entry, 'now()'), entry.relation, entry.key)
                   INTO found_row USING held_keys, NOT entry.settings ? 'set';
                PERFORM set_config('TimeZone', zone, true);
                UPDATE weir.held_rows SET error = weir.restart_error(entry) WHERE found_row AND subscription = entry.name AND key = ANY (held_keys);
            END IF;
        EXCEPTION
            WHEN lock_not_available OR deadlock_detected THEN
                RAISE;
            WHEN OTHERS THEN -- the table no longer fits its settings, and weir migrate up repeats this once it does
                CONTINUE;
        END;
        UPDATE weir.outbox_tables SET key_sequence = entry.key_sequence, moved_keys = entry.moved_keys WHERE name = entry.name;
    END LOOP;
    UPDATE weir.held_rows SET retry_at = now() WHERE error LIKE '%key_version%';
    PERFORM weir.create_move_functions();
END
$$;
-- +goose StatementEnd
