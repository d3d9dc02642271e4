-- +goose Up

-- +goose StatementBegin
-- Only relays of earlier releases called these functions, or met these triggers. None of those runs on this schema.
DROP TRIGGER IF EXISTS check_weighing ON weir.cursors;
DROP TRIGGER IF EXISTS refuse_old_relay ON weir.windows;
DROP FUNCTION IF EXISTS weir.check_weighing, weir.refuse_old_relay, weir.hold_removed, weir.move_rows, weir.move_next;
DROP FUNCTION IF EXISTS weir.page_sql;

-- Gives each outbox table its four functions, and drops those of former ones. The settings stand in them as static SQL, so
-- that Postgres keeps their plans but knows of no dependency on a column. Only moves call them.
-- internal/engine/collect/subscription/testdata/generated.sql shows those of one table.
CREATE OR REPLACE FUNCTION weir.create_move_functions()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET client_min_messages TO 'warning'
AS $function$
DECLARE
    mover  constant regrole := (SELECT proowner FROM pg_proc WHERE oid = 'weir.move_searched'::regproc);
    wanted record;
    unused regprocedure;
BEGIN
    FOR unused IN
        SELECT oid
          FROM pg_proc, substring(proname FROM '^(?:usual|search|lookup|batch)_of_(.*)') subscription
         WHERE pronamespace = 'weir'::regnamespace AND subscription IS NOT NULL
           AND subscription NOT IN (SELECT name FROM weir.outbox_tables)
    LOOP
        EXECUTE format('DROP FUNCTION %s', unused);
    END LOOP;
    FOR wanted IN
        SELECT t.name AS subscription, f.*
          FROM weir.outbox_tables t,
               LATERAL (SELECT * FROM weir.usual_function_sql(t)
                         UNION ALL SELECT * FROM weir.search_function_sql(t)
                         UNION ALL SELECT * FROM weir.lookup_function_sql(t)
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
  JOIN pg_proc mover ON mover.oid = to_regproc('weir.move_searched')
 WHERE k.conrelid = to_regclass(entry.relation) AND k.contype = 'p' AND a.atttypid = ANY ('{int2,int4,int8}'::regtype[])
   AND NOT entry.settings ? 'key' AND entry.settings @? '$.items[*] ? (!exists(@.subject_ref))'
   AND has_schema_privilege(mover.proowner, c.relnamespace, 'USAGE') AND has_sequence_privilege(mover.proowner, q.seqrelid, 'SELECT')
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
        RAISE EXCEPTION 'Citus manages %, so its rows are on other servers: see docs/operate/several-servers.md#citus', id;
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

-- Refuses a cursor for a view of a table that Citus manages. A cursor finds rows by the ids of this server's
-- transactions, and such a table has those of other servers. Citus gives each of its tables this trigger.
CREATE OR REPLACE FUNCTION weir.refuse_distributed()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    added jsonb := to_jsonb(NEW);
    other text;
BEGIN
    IF to_regproc('pg_catalog.citus_truncate_trigger') IS NULL THEN
        RETURN NEW;
    END IF;
    SELECT b.name INTO other
      FROM weir.tables_behind(coalesce('source_' || (added ->> 'source'), 'subscription_' || (added ->> 'name')),
                              'weir_' || coalesce(added ->> 'name', 'xact')) b
      JOIN pg_trigger g ON g.tgrelid = b.id AND g.tgfoid = to_regproc('pg_catalog.citus_truncate_trigger');
    IF FOUND THEN
        RAISE EXCEPTION 'weir can''t follow %, which Citus manages: its rows are on other servers', other
            USING ERRCODE = 'feature_not_supported', HINT = 'Call the functions of schema weir_citus where you write the rows: see docs/operate/several-servers.md#citus.';
    END IF;
    RETURN NEW;
END
$function$;

REVOKE ALL ON FUNCTION weir.page_sql FROM PUBLIC;

-- The new function belongs to the role that moves rows, whoever migrates.
DO $$
BEGIN
    EXECUTE format('ALTER FUNCTION weir.page_sql OWNER TO %s',
                   (SELECT proowner::regrole FROM pg_proc WHERE oid = 'weir.move_searched'::regproc));
END
$$;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
DROP FUNCTION IF EXISTS weir.page_sql;

-- Refuses the item of a relay that doesn't know cutovers, since it would send all usage to the meter's lane.
CREATE OR REPLACE FUNCTION weir.refuse_old_relay()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.windows'::regclass THEN
        RAISE EXCEPTION 'weir.refuse_old_relay() belongs to weir.windows alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF EXISTS (SELECT FROM weir.cutovers WHERE meter = NEW.meter) THEN
        RAISE EXCEPTION 'the meter % is in shadow mode or has cutovers, which this relay doesn''t know: upgrade it', NEW.meter
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$function$;

-- Deprecated: weir.stage() holds removed items, and no trigger calls this function.
CREATE OR REPLACE FUNCTION weir.hold_removed()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.hold_removed() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN NULL;
END
$function$;

-- Refuses the pass of a relay that doesn't know time-weighted meters. It would take requests for a flush, and those of
-- changed edges, without accruing.
CREATE OR REPLACE FUNCTION weir.check_weighing()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF EXISTS (SELECT FROM weir.meters WHERE aggregate = 'time_weighted') THEN
        RAISE EXCEPTION 'a meter has the aggregate time_weighted, which this relay doesn''t know: upgrade it; newer relays count all usage meanwhile'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$function$;

-- Deprecated: relays of release 0.8.0 call it. It tells from its arguments which way they mean, and searches if that way
-- declines. Its owner is the role that moves rows, so weir.create_move_functions gives the tables' functions to that role.
CREATE OR REPLACE FUNCTION weir.move_next(subscription text, page_size integer DEFAULT 1000, history text DEFAULT NULL::text, message_lanes text[] DEFAULT NULL::text[], emptied_ago interval DEFAULT NULL::interval, INOUT place tid DEFAULT NULL::tid, crowded boolean DEFAULT false, INOUT uncounted_items bigint DEFAULT 0, INOUT uncounted_skipped bigint DEFAULT 0, announced text[] DEFAULT NULL::text[], unannounced bigint[] DEFAULT '{}'::bigint[], known_basis text DEFAULT NULL::text, INOUT usual boolean DEFAULT false, OUT outcome text, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT reached integer, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT unmatched text, OUT repeated bigint, OUT held jsonb, OUT holding boolean, OUT wasted_pages bigint, OUT key_columns text[], OUT running bigint[], OUT basis text)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_variable
DECLARE
    unsent  jsonb;
    blocked boolean;
BEGIN
    outcome := 'declined';
    IF usual AND NOT crowded AND uncounted_items + uncounted_skipped = 0 THEN
        SELECT m.place, m.outcome, m.reached, m.ids, m.lanes, m.relation, m.timed, m.quiet, m.wasted_pages
          INTO place, outcome, reached, ids, lanes, relation, timed, quiet, wasted_pages
          FROM weir.move_usual(subscription, page_size, history, message_lanes, emptied_ago, place) m;
    ELSIF crowded AND known_basis <> '' AND announced IS NOT NULL THEN
        IF unannounced IS NULL THEN
            SELECT * INTO place, uncounted_items, uncounted_skipped, outcome, reached, ids, lanes, unsent, holding, blocked
              FROM weir.move_listed(subscription, page_size, history, message_lanes, emptied_ago, place, uncounted_items,
                                    uncounted_skipped, announced, known_basis);
        ELSE
            SELECT * INTO place, uncounted_items, uncounted_skipped, outcome, reached, ids, lanes, unsent, holding, blocked, running
              FROM weir.move_announced(subscription, page_size, history, message_lanes, emptied_ago, place, uncounted_items,
                                       uncounted_skipped, announced, unannounced, known_basis);
        END IF;
        basis := CASE WHEN NOT blocked THEN known_basis END;
        relation := coalesce((SELECT to_regclass(t.relation) FROM weir.outbox_tables t WHERE t.ctid = place AND t.name = subscription),
                             (SELECT to_regclass(t.relation) FROM weir.outbox_tables t WHERE t.name = subscription));
    END IF;
    usual := usual AND NOT crowded AND outcome <> 'declined';
    IF outcome = 'declined' THEN
        SELECT * INTO place, uncounted_items, uncounted_skipped, outcome, reached, ids, lanes, unsent, holding,
                      relation, timed, quiet, wasted_pages, key_columns, running, basis
          FROM weir.move_searched(subscription, page_size, history, message_lanes, emptied_ago, place, uncounted_items, uncounted_skipped,
                                  crowded, CASE WHEN announced IS NULL OR unannounced IS NULL THEN '{}' ELSE announced END);
    END IF;
    relation := coalesce(relation, 0);
    timed := timed IS TRUE;
    quiet := quiet IS TRUE;
    holding := holding IS TRUE;
    skipped := coalesce((unsent ->> 'skipped')::bigint, 0);
    repeated := coalesce((unsent ->> 'repeated')::bigint, 0);
    unmatched := unsent ->> 'unmatched';
    held := nullif(unsent -> 'held', 'null');
END
$function$;

-- Deprecated: relays of release 0.7.0 call it. It is a search, for a caller that remembers nothing from one move to the next.
CREATE OR REPLACE FUNCTION weir.move_rows(subscription text, OUT outcome text, OUT relation oid, OUT timed boolean, OUT quiet boolean, OUT ids bigint[], OUT lanes text[], OUT skipped bigint, OUT repeated bigint, OUT held jsonb)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    SELECT m.outcome, m.relation, m.timed, m.quiet, m.ids, m.lanes, m.skipped, m.repeated, coalesce(m.held, '[]')
      INTO outcome, relation, timed, quiet, ids, lanes, skipped, repeated, held
      FROM weir.move_next(subscription) m;
END
$function$;

-- Gives each outbox table its four functions, and drops those of former ones. The settings stand in them as static SQL, so
-- that Postgres keeps their plans but knows of no dependency on a column. Only moves call them.
-- internal/engine/collect/subscription/testdata/generated.sql shows those of one table.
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
          FROM pg_proc, substring(proname FROM '^(?:usual|search|lookup|batch)_of_(.*)') subscription
         WHERE pronamespace = 'weir'::regnamespace AND subscription IS NOT NULL
           AND subscription NOT IN (SELECT name FROM weir.outbox_tables)
    LOOP
        EXECUTE format('DROP FUNCTION %s', unused);
    END LOOP;
    FOR wanted IN
        SELECT t.name AS subscription, f.*
          FROM weir.outbox_tables t,
               LATERAL (SELECT * FROM weir.usual_function_sql(t)
                         UNION ALL SELECT * FROM weir.search_function_sql(t)
                         UNION ALL SELECT * FROM weir.lookup_function_sql(t)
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
-- The argument careful comes from a move of release 0.7.0 that has waited for the schema's upgrade.
--
-- The inner query sorts by order_by alone, so that an index serves it whatever the table's statistics say.
CREATE OR REPLACE FUNCTION weir.page_sql(entry weir.outbox_tables, way text DEFAULT NULL::text, careful boolean DEFAULT NULL::boolean)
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
    IF careful IS NOT NULL THEN -- its relay takes this for a busy table, and moves again
        RAISE EXCEPTION 'the schema was upgraded during this move' USING ERRCODE = 'lock_not_available';
    ELSIF way IN ('lookup', 'drafts') THEN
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

-- Refuses a cursor for a view of a table that Citus manages. A cursor finds rows by the ids of this server's
-- transactions, and such a table has those of other servers. Citus gives each of its tables this trigger.
CREATE OR REPLACE FUNCTION weir.refuse_distributed()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    added jsonb := to_jsonb(NEW);
    other text;
BEGIN
    IF to_regproc('pg_catalog.citus_truncate_trigger') IS NULL THEN
        RETURN NEW;
    END IF;
    SELECT b.name INTO other
      FROM weir.tables_behind(coalesce('source_' || (added ->> 'source'), 'subscription_' || (added ->> 'name')),
                              'weir_' || coalesce(added ->> 'name', 'xact')) b
      JOIN pg_trigger g ON g.tgrelid = b.id AND g.tgfoid = to_regproc('pg_catalog.citus_truncate_trigger');
    IF FOUND THEN
        RAISE EXCEPTION 'weir can''t follow %, which Citus manages: its rows are on other servers', other
            USING ERRCODE = 'feature_not_supported', HINT = 'Call the functions of schema weir_citus where you write the rows: see docs/operate/citus.md.';
    END IF;
    RETURN NEW;
END
$function$;

CREATE TRIGGER refuse_old_relay AFTER UPDATE OF revision ON weir.windows FOR EACH ROW
        WHEN (new.revision = (old.revision + 1) AND new.brought IS NULL
        AND current_setting('weir.cutovers', true) IS DISTINCT FROM 'known') EXECUTE FUNCTION weir.refuse_old_relay();

CREATE TRIGGER check_weighing AFTER UPDATE OF cut_at ON weir.cursors FOR EACH ROW WHEN (new.cut = (old.cut + 1)
        AND current_setting('weir.weighs', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION weir.check_weighing();

REVOKE ALL ON FUNCTION weir.check_weighing, weir.refuse_old_relay, weir.hold_removed, weir.move_rows, weir.move_next, weir.page_sql
  FROM PUBLIC;

-- Release 0.11.0 takes the owner of weir.move_next for the role that moves rows.
DO $$
DECLARE
    mover    constant regrole := (SELECT proowner FROM pg_proc WHERE oid = 'weir.move_searched'::regproc);
    restored text;
BEGIN
    FOREACH restored IN ARRAY '{check_weighing,refuse_old_relay,hold_removed,move_rows,move_next,page_sql}'::text[] LOOP
        EXECUTE format('ALTER FUNCTION weir.%I OWNER TO %s', restored, mover);
    END LOOP;
END
$$;
-- +goose StatementEnd
