-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
-- The setting usage.customers_query, as weir.configure has applied it. It has at most one row.
CREATE TABLE IF NOT EXISTS weir.customers_query (
    query     text NOT NULL,
    completed text NOT NULL                                                  -- with all the columns of weir.who_pays
);

-- The setting usage.tables, as weir.configure has applied it: a row for each meter of each table.
CREATE TABLE IF NOT EXISTS weir.followed_meters (
    source      text COLLATE "C" NOT NULL,
    meter       text COLLATE "C" NOT NULL,
    mapping     jsonb NOT NULL,
    began       timestamptz NOT NULL,                                        -- earlier events aren't billed
    mapped_from timestamptz NOT NULL,                                        -- later events were recorded by this mapping
    unread      tstzrange,                                                   -- the events that weir.catch_up has yet to compare with the recorded usage
    trusted_at  timestamptz,                                                 -- when it was certain that none of those was billed; NULL: a person decides
    row_key     text,                                                        -- SQL that names a row
    relation    oid,                                                         -- the table, until a dump renumbers it
    columns     jsonb,                                                       -- the numbers of those that the mapping names, by their names
    digest      text,                                                        -- of the triggers' function

    CONSTRAINT followed_meters_pkey PRIMARY KEY (source, meter)
);

-- What is billed for each followed row that has a start and an end. A recorded level can be lowered but never raised,
-- so a row is billed in pieces, each under a key of its own.
CREATE TABLE IF NOT EXISTS weir.spans (
    meter   text COLLATE "C" NOT NULL,
    key     text COLLATE "C" NOT NULL,
    seen    jsonb,                                                           -- the row's latest weir.reading
    seen_at timestamptz,
    pieces  jsonb,                                                           -- a weir.reading for each, the oldest first

    CONSTRAINT spans_pkey PRIMARY KEY (meter, key)
);

-- Usage of followed tables that is set aside, since it can't be billed, or may not be meant.
CREATE TABLE IF NOT EXISTS weir.waiting_usage (
    id       bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    source   text COLLATE "C" NOT NULL,
    meter    text COLLATE "C" NOT NULL,
    reason   text NOT NULL,                                                  -- docs/following.md lists them
    usage    jsonb,                                                          -- a weir.reading; NULL if it isn't known
    was      jsonb,                                                          -- if the mapping has failed: some columns of the row before the change,
    data     jsonb,                                                          -- and after it
    columns  jsonb,                                                          -- their numbers by their names, to follow a later renaming
    noted_at timestamptz NOT NULL DEFAULT clock_timestamp(),

    CONSTRAINT waiting_usage_pkey PRIMARY KEY (id)
);

ALTER TABLE weir.customers_query REPLICA IDENTITY FULL;

ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS tenant_name text;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.customers_name_idx;

CREATE INDEX CONCURRENTLY customers_name_idx ON weir.customers (hashtext(lower(tenant_name))) WHERE tenant_name IS NOT NULL;

-- +goose StatementBegin
CREATE INDEX IF NOT EXISTS waiting_usage_data_idx ON weir.waiting_usage USING hash (data);

CREATE INDEX IF NOT EXISTS waiting_usage_key_idx ON weir.waiting_usage USING hash ((usage ->> 'key') COLLATE "C");

-- Makes the database agree with usage.tables and usage.customers_query, and returns the settings that it has applied.
-- An absent one changes nothing. Call weir.catch_up next, best in a new transaction: this one blocks the tables' writers.
CREATE OR REPLACE FUNCTION weir.configure(settings jsonb, confirmed boolean)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET client_min_messages TO 'warning'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    given   text := settings ->> 'customers';
    setting text := 'usage';
    entry   record;
    reduced text[];
    columns text;
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'apply these settings at the isolation level READ COMMITTED';
    END IF;
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    FOR entry IN SELECT * FROM weir.to_confirm(settings) LOOP
        IF confirmed IS NOT TRUE THEN
            RAISE EXCEPTION 'pass confirmed => true to do this: %',
                            (SELECT string_agg(change, ' ') FROM weir.to_confirm(settings));
        END IF;
        DELETE FROM weir.followed_meters WHERE (source, meter) = (entry.source, entry.meter);
        IF FOUND THEN
            EXECUTE concat((SELECT 'LOCK ' || min(tgrelid)::regclass || ' IN SHARE ROW EXCLUSIVE MODE'
                              FROM pg_trigger WHERE tgfoid = to_regproc('weir.table_' || entry.source)));
            PERFORM weir.end_spans(entry.source, entry.meter, NULL);
            DELETE FROM weir.waiting_usage WHERE (source, meter, reason) = (entry.source, entry.meter, 'unreadable');
            reduced := reduced || entry.source;
        END IF;
    END LOOP;
    FOR entry IN SELECT oid::regprocedure AS id, key FROM pg_proc, substring(proname FROM '^table_(.*)') key
                  WHERE pronamespace = 'weir'::regnamespace AND NOT settings -> 'tables' ? key LOOP
        EXECUTE format('DROP FUNCTION %s CASCADE', entry.id);
        RETURN NEXT 'the removal of usage.tables.' || entry.key;
    END LOOP;
    FOR entry IN SELECT * FROM jsonb_each(settings -> 'tables') LOOP
        setting := 'usage.tables.' || entry.key;
        IF weir.follow_table(entry.key, entry.value) THEN
            RETURN NEXT setting;
        ELSIF entry.key = ANY (reduced) THEN
            PERFORM weir.create_triggers(entry.key, min(relation)) FROM weir.followed_meters WHERE source = entry.key;
            RETURN NEXT setting;
        END IF;
    END LOOP;

    IF given IS NULL THEN
        RETURN;
    ELSIF given !~ 'weir_customers' THEN
        DROP VIEW IF EXISTS public.weir_customers;
    END IF;
    setting := 'usage.customers_query';
    EXECUTE format(E'SELECT q.* FROM (SELECT) one LEFT JOIN (%s\n) q ON false', given) INTO entry;
    SELECT string_agg(CASE WHEN i < 3 OR to_jsonb(entry) ? name THEN name ELSE 'NULL' END || '::' || type, ', ')
      INTO columns
      FROM unnest('{tenant_key,customer,paying,meters,exporter,name}'::text[],
                  '{text,text,boolean,text[],text,text}'::text[]) WITH ORDINALITY c (name, type, i);
    columns := format(E'SELECT %s FROM (%s\n) q', columns, given);
    EXECUTE columns || ' LIMIT 0';
    IF columns IS DISTINCT FROM (SELECT completed FROM weir.customers_query) THEN
        DELETE FROM weir.customers_query;
        INSERT INTO weir.customers_query VALUES (given, columns);
        RETURN NEXT setting;
    END IF;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR invalid_schema_name OR raise_exception THEN
    RAISE EXCEPTION '%: %', setting, SQLERRM || CASE WHEN SQLSTATE IN ('42P01', '42703', '42883', '42704') THEN
        ': run your own migrations first, or correct the setting; tables, functions and types need their schema'
        ELSE '' END;
END
$function$;
REVOKE ALL ON ROUTINE weir.configure(jsonb,boolean) FROM PUBLIC;

-- Ends the attachments by mark of a table that is followed from now on. What they haven't counted becomes raw usage.
-- The caller has locked the table.
CREATE OR REPLACE FUNCTION weir.convert_attachment(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    c       record;
    problem text;
    unread  text;
BEGIN
    FOR c IN SELECT view, source, snapshot, copied FROM weir.cursors k JOIN weir.views ON view = 'source_' || source
              WHERE relation = ANY (tables) FOR UPDATE OF k LOOP
        PERFORM weir.settle_escaped(c.view, array_agg(id ORDER BY id), true)
           FROM weir.escaped_rows
          WHERE view = c.view AND what IN ('changed', 'copied', 'deleted')
            AND id NOT IN (SELECT weir.harmless_notes(c.view))
            AND (certain OR (what = 'deleted') <> pg_visible_in_snapshot(mark, c.snapshot))
          GROUP BY what;
        problem := coalesce(nullif((SELECT s.problem FROM weir.view_state(c.view) s), ''),
                            CASE WHEN c.copied THEN 'its marks come from another server: run weir doctor' END);
        IF problem IS NOT NULL THEN
            RAISE EXCEPTION 'weir.% can''t be converted yet: %', c.view, problem;
        END IF;
        unread := weir.uncounted('xact', c.snapshot);
        EXECUTE format('INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                        SELECT tenant_key, meter, value, at, coalesce(dimensions, ''{}''), key FROM weir.%I WHERE %s',
                       c.view, unread);
        EXECUTE format('WITH counted AS (
                            SELECT meter, min(at) AS at
                              FROM (SELECT meter, at FROM weir.%I WHERE %s OR xact = ''1''
                                     UNION ALL
                                    SELECT meter, coalesce(first_at, from_at) FROM weir.windows WHERE source = $1) u
                             GROUP BY meter
                        ), continued AS (
                            UPDATE weir.followed_meters m SET began = least(began, at), mapped_from = clock_timestamp()
                              FROM counted c WHERE (m.source, m.meter) = ($2, c.meter) RETURNING m.meter
                        )
                        SELECT min(meter) FROM counted WHERE meter NOT IN (TABLE continued)', c.view, unread)
           INTO problem USING c.source, name;
        IF problem IS NOT NULL THEN
            RAISE EXCEPTION 'weir.% also counts the meter %: add it to the table''s meters', c.view, problem;
        END IF;
        PERFORM weir.unguard(c.view), weir.detach_usage(c.source, true);
        EXECUTE format('DROP VIEW weir.%I', c.view);
    END LOOP;
    -- Rows that weren't final may be inside the new filter.
    EXECUTE format('SELECT weir.record_changes($1, NULL, ARRAY(%s), now(), '''')',
                   weir.readings_sql(ARRAY(SELECT m FROM weir.followed_meters m WHERE source = name),
                                     format('(SELECT * FROM %s WHERE weir_xact = ''1'')', relation))) USING name;
    EXECUTE format('ALTER TABLE %s DROP COLUMN weir_xact', relation);
END
$function$;
REVOKE ALL ON ROUTINE weir.convert_attachment(text,regclass) FROM PUBLIC;

-- Creates the function that records a followed table's usage, and its triggers. The mapping stands in it as static SQL,
-- so that Postgres keeps its plans but knows of no dependency on a column.
--
-- Postgres lists the old and the new rows of a statement in the same order. A statement that names a partition fires no
-- statement trigger of the parent, so an inherited row trigger takes over while no statement on the parent runs.
-- It also takes over for a MERGE, whose transition tables mistake a row that moves to another partition. To row
-- triggers, such a move is the DELETE of a row that was about to be updated, and then an INSERT.
CREATE OR REPLACE FUNCTION weir.create_triggers(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    meters  weir.followed_meters[] := ARRAY(SELECT m FROM weir.followed_meters m WHERE source = name ORDER BY meter);
    portion int := 400000 / cardinality(meters); -- rows, so that a statement of any size fits into memory
    rows    text := format('(TABLE %%s_rows OFFSET weir_done LIMIT %s)', portion);
    called  text := format('weir.%I()', 'table_' || name);
    depth   text := format('coalesce(nullif(current_setting(%L, true), ''''), ''0'')::int', 'weir.in_' || name);
    body    text := format($body$
#variable_conflict use_column
DECLARE
    weir_old  weir.reading[];
    weir_new  weir.reading[];
    weir_done bigint := 0;
    weir_read int;
    weir_hold text;
    weir_kept text;
    weir_was  jsonb[];
    weir_data jsonb[];
BEGIN
    IF TG_NARGS > 0 THEN -- the table is partitioned
        IF TG_LEVEL = 'STATEMENT' THEN
            GET DIAGNOSTICS weir_hold = PG_CONTEXT;
            IF %2$s = 0 AND (TG_WHEN = 'AFTER'
                OR concat(current_query(), weir_hold) ~* 'merge[[:space:]]+into|^[[:space:]]*execute') THEN
                RETURN NULL;
            END IF;
            PERFORM set_config('weir.in_' || %1$L, (%2$s + TG_ARGV[0]::int)::text, true);
        ELSIF TG_OP = 'DELETE' THEN
            PERFORM set_config('weir.moved_' || %1$L, to_json(OLD)::text, true);
            RETURN NULL;
        ELSIF current_setting('weir.moved_' || %1$L, true) <> '' THEN
            OLD := json_populate_record(NEW, current_setting('weir.moved_' || %1$L)::json);
            TG_OP := 'UPDATE';
            PERFORM set_config('weir.moved_' || %1$L, '', true);
        END IF;
    END IF;
    IF TG_WHEN = 'BEFORE' OR lower(current_setting('weir.moving', true)) IN ('on', 'true', '1') THEN
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' THEN
        PERFORM weir.end_spans(%1$L, NULL, NULL);
        RETURN NULL;
    END IF;%8$s
    LOOP
        BEGIN -- THIS BLOCK ONLY READS, so it takes no subtransaction's id.
            IF TG_LEVEL = 'ROW' THEN
                weir_old := CASE TG_OP WHEN 'UPDATE' THEN ARRAY(%3$s) END;
                weir_new := ARRAY(%4$s);
            ELSIF TG_OP = 'INSERT' THEN
                weir_new := ARRAY(%6$s);
            ELSIF TG_OP = 'UPDATE' THEN
                SELECT ARRAY(%5$s), ARRAY(%6$s) INTO weir_old, weir_new;
                EXIT WHEN weir_old = weir_new AND cardinality(weir_new) < %7$s;
            ELSE
                weir_old := ARRAY(%5$s);
            END IF;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            -- Of texts and documents, only those are kept that the mapping names, or did before they were renamed.
            SELECT string_agg(DISTINCT quote_ident(attname), ', ') INTO weir_kept
              FROM weir.followed_meters, pg_attribute
              JOIN pg_type t ON t.oid = atttypid
             WHERE source = %1$L AND attrelid = coalesce(pg_partition_root(TG_RELID), TG_RELID) AND attnum > 0
               AND (typcategory IN ('N', 'D', 'T', 'B', 'E') OR typname = 'uuid' OR columns ? attname
                    OR attrelid = relation AND jsonb_path_query_array(columns, '$.*') @> to_jsonb(attnum));
            weir_kept := concat(weir_kept);
        END;
        -- The script of pg_dump turns check_function_bodies off.
        weir_hold := CASE WHEN current_setting('session_replication_role') = 'replica'
                            OR current_setting('check_function_bodies') = 'off' THEN 'loaded' END;
        IF weir_kept IS NULL THEN
            weir_read := weir.record_changes(%1$L, weir_old, weir_new, clock_timestamp(), weir_hold);
        ELSE
            EXECUTE (SELECT 'SELECT ' || string_agg(CASE TG_OP WHEN lacking THEN 'NULL::jsonb[]' ELSE
                            format('ARRAY(SELECT to_jsonb(r.*) FROM (SELECT %%s FROM %%s t OFFSET $3 LIMIT %7$s) r)',
                                   weir_kept, CASE TG_LEVEL WHEN 'ROW' THEN one ELSE many END) END, ', ')
                       FROM (VALUES ('INSERT', '(SELECT ($1).*)', 'old_rows'),
                                    ('DELETE', '(SELECT ($2).*)', 'new_rows')) s (lacking, one, many))
               INTO weir_was, weir_data USING OLD, NEW, weir_done;
            PERFORM weir.record_rows(m, coalesce(pg_partition_root(TG_RELID), TG_RELID), weir_was, weir_data,
                                     clock_timestamp(), weir_hold)
               FROM weir.followed_meters m WHERE source = %1$L;
            weir_read := cardinality(coalesce(weir_data, weir_was));
        END IF;
        EXIT WHEN weir_read < %7$s OR TG_LEVEL = 'ROW';
        weir_done := weir_done + %7$s;
    END LOOP;
    RETURN NULL;
END
$body$, name, depth, weir.readings_sql(meters, '(SELECT OLD.*)'), weir.readings_sql(meters, '(SELECT NEW.*)'),
        weir.readings_sql(meters, format(rows, 'old')), weir.readings_sql(meters, format(rows, 'new')), portion,
        weir.shortcut_sql(meters));
    spans   boolean := meters[1].mapping ->> 'kind' = 'span';
    tree    regclass[] := relation || ARRAY(SELECT relid FROM pg_partition_tree(relation));
    place   text := 'concat(OLD.tableoid, OLD.ctid)';
    step    text;
BEGIN
    IF EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure(called) AND tgrelid <> ALL (tree)) THEN
        EXECUTE format('DROP FUNCTION %s CASCADE', called); -- another table has taken the place of that one
    END IF;
    EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
                    SET search_path = pg_catalog, pg_temp SET row_security = off SET jit = off
                    SET plan_cache_mode = force_generic_plan SET standard_conforming_strings = on SET TimeZone = %L
                    AS %L; REVOKE ALL ON FUNCTION %1$s FROM PUBLIC', called, meters[1].mapping ->> 'zone', body);
    FOR step IN
        SELECT format('REVOKE ALL ON FUNCTION %s FROM %s', called, grantee::regrole)
          FROM pg_proc, aclexplode(proacl)
         WHERE oid = called::regprocedure AND grantee <> proowner
         UNION ALL -- whoever adds a partition needs it
        SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s', called, relowner::regrole)
          FROM pg_class WHERE oid = relation AND relkind = 'p'
         UNION ALL
        SELECT format('CREATE OR REPLACE TRIGGER %1$I %2$s ON %3$s %4$s EXECUTE FUNCTION weir.%5$I(%6$s);
                       ALTER TABLE %3$s ENABLE ALWAYS TRIGGER %1$I', 'weir_' || name || job, event, oid::regclass, rest,
                      'table_' || name, CASE relkind WHEN 'p' THEN quote_literal(change) END)
          FROM pg_class, LATERAL (VALUES
               ('_insert', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows', -1, true),
               ('_update', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows', -1, true),
               ('_delete', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows', 0, spans),
               ('_empty', 'AFTER TRUNCATE', '', 0, spans),
               ('_parent', 'BEFORE INSERT OR UPDATE', '', 1, relkind = 'p'),
               ('_row', 'AFTER INSERT OR UPDATE', format('FOR EACH ROW WHEN (%s = 0)', depth), 0, relkind = 'p'),
               ('_place', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (set_config(''weir.place'', %s, true) IS NULL)',
                                                  place), 0, relkind = 'p'),
               ('_move', 'AFTER DELETE',
                format('FOR EACH ROW WHEN (%s = 0 AND current_setting(''weir.place'', true) = %s)', depth, place),
                0, relkind = 'p')) t (job, event, rest, change, wanted)
         WHERE wanted AND oid = relation
    LOOP
        EXECUTE step;
    END LOOP;
    UPDATE weir.followed_meters SET digest = md5(body) WHERE source = name;
END
$function$;
REVOKE ALL ON ROUTINE weir.create_triggers(text,regclass) FROM PUBLIC;

-- Drops a view, and the triggers that depend on columns of its tables, so that the columns' types can change. Call
-- weir.restore_view in the same transaction. The view of customers that weir init has made goes along with a source's.
CREATE OR REPLACE FUNCTION weir.drop_view(view text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    dropped regclass[] := ARRAY(
        SELECT oid FROM pg_class
         WHERE oid = to_regclass(format('weir.%I', view))
            OR starts_with(view, 'source_') AND relname = 'weir_customers' AND relnamespace = to_regnamespace('public')
           AND relkind = 'v' AND pg_has_role(relowner, 'USAGE')
         ORDER BY relname <> 'weir_customers');
BEGIN
    IF view IN (SELECT 'source_' || source FROM weir.followed_meters EXCEPT SELECT v.view FROM weir.views v) THEN
        RETURN; -- the application's migration is older than the table's conversion
    END IF;
    UPDATE weir.views v
       SET saved = concat((SELECT string_agg(concat(
                          format('CREATE VIEW %1$s %2$s AS %3$s ALTER VIEW %1$s OWNER TO %4$s;', c.oid::regclass,
                                 'WITH (' || array_to_string(c.reloptions, ', ') || ')', pg_get_viewdef(c.oid), c.relowner::regrole),
                          (SELECT string_agg(format('GRANT SELECT ON %s TO %s;', c.oid::regclass, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), '')
                             FROM aclexplode(c.relacl) WHERE privilege_type = 'SELECT')), '' ORDER BY array_position(dropped, c.oid::regclass))
                             FROM pg_class c WHERE c.oid = ANY (dropped)),
                          (SELECT string_agg(pg_get_triggerdef(id) || ';', '') FROM weir.guards(v.view) WHERE job IN ('begun', 'final') AND NOT cloned))
     WHERE v.view = drop_view.view AND to_regclass(format('weir.%I', v.view)) IS NOT NULL;
    IF NOT FOUND THEN
        RAISE EXCEPTION 'weir.drop_view: weir.% is not the view of an attached table or a subscription', view USING ERRCODE = 'undefined_table';
    END IF;
    EXECUTE format('DROP VIEW %s;', array_to_string(dropped, ', '))
         || (SELECT coalesce(string_agg(format('DROP TRIGGER %I ON %s', name, relation), ';'), '') FROM weir.guards(view) WHERE job IN ('begun', 'final') AND NOT cloned);
END
$function$;

-- Applies one entry of usage.tables, and reports whether that has changed anything. Only then it locks the table.
CREATE OR REPLACE FUNCTION weir.follow_table(name text, mappings jsonb)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    shared   jsonb := jsonb_path_query_first(mappings, '$.*');
    target   regclass := shared ->> 'table';
    spans    boolean := shared ->> 'kind' = 'span';
    attached boolean := EXISTS (SELECT FROM weir.views WHERE mark = 'weir_xact' AND target = ANY (tables));
    changed  boolean := attached;
    keys     text;
    given    record;
    was      weir.followed_meters;
    m        weir.followed_meters;
    since    timestamptz;
BEGIN
    PERFORM set_config('TimeZone', shared ->> 'zone', true);
    -- A text in the primary key may be an address or a secret.
    SELECT string_agg(format(CASE WHEN attname = 'id' OR atttypid = ANY ('{int2,int4,int8,uuid}'::regtype[]) THEN '%I'
                                  ELSE 'md5(to_json(%I)::text)' END, attname), ', ' ORDER BY array_position(indkey, attnum))
      INTO keys
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND indisprimary;
    IF EXISTS (SELECT FROM pg_class
                WHERE oid = target AND (relispartition OR relkind = 'r' AND oid IN (SELECT inhparent FROM pg_inherits))
                   OR oid = ANY (target || ARRAY(SELECT relid FROM pg_partition_tree(target)))
                      AND (relkind NOT IN ('r', 'p') OR oid IN (SELECT srrelid FROM pg_subscription_rel)))
       OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = target AND tgfoid = to_regproc('citus_truncate_trigger')) THEN
        RAISE EXCEPTION 'triggers wouldn''t see all writes to %: see the limits in docs/following.md', target;
    ELSIF spans AND (keys IS NULL OR attached OR pg_partition_root(target) IS NOT NULL) THEN
        RAISE EXCEPTION 'until needs a table with a primary key, and without partitions or an attachment by mark';
    END IF;

    FOR given IN SELECT * FROM jsonb_each(mappings) LOOP
        DELETE FROM weir.followed_meters WHERE (source, meter) = (name, given.key) RETURNING * INTO was;
        m := was;
        m.source := name;
        m.meter := given.key;
        m.mapping := given.value;
        m.relation := target;
        m.row_key := format('left(concat_ws('':'', %L, %s), 240)', name,
                            coalesce(keys, format(E'extract(epoch FROM (%s\n)::timestamptz)', shared ->> 'at')));
        SELECT jsonb_object_agg(attname, attnum) INTO m.columns
          FROM pg_attribute, jsonb_each_text(m.mapping - '{table,kind,zone}'::text[] || jsonb_build_object('id', keys))
         WHERE attrelid = target AND attnum > 0
           AND value ~* format('(?<!\w)%s(?!\w)', regexp_replace(attname, '\W', '\\\&+', 'g'));
        EXECUTE weir.readings_sql(ARRAY[m], format('(TABLE %s LIMIT 0)', target));
        IF (m.mapping, m.row_key) IS DISTINCT FROM (was.mapping, was.row_key) OR NOT weir.is_followed(m) THEN
            changed := true;
            since := CASE WHEN NOT attached AND m.mapping -> 'since' IS DISTINCT FROM was.mapping -> 'since'
                          THEN m.mapping ->> 'since' END;
            IF since < coalesce(was.began, 'infinity') THEN
                m.began := since;
                m.unread := range_merge(tstzrange(since, was.began), coalesce(was.unread, 'empty'));
                m.trusted_at := CASE WHEN was.unread IS NULL
                    AND NOT EXISTS (SELECT FROM weir.windows WHERE meter = m.meter AND last_at <@ m.unread)
                    AND NOT EXISTS (SELECT FROM weir.usage WHERE meter = m.meter AND at <@ m.unread) THEN now() END;
            END IF;
            EXECUTE format('LOCK %s IN %s EXCLUSIVE MODE', target,
                           CASE WHEN attached THEN 'ACCESS' ELSE 'SHARE ROW' END);
            IF m.began IS NULL THEN -- after the newest row, if that is quick to find
                EXECUTE format(E'SELECT CASE WHEN count(*) = 50000 THEN $1 ELSE least($1, coalesce(max(coalesce(%s,
                                 (%s\n)::timestamptz)) + ''1 us'', ''-infinity'')) END FROM (TABLE %s LIMIT $2) %I',
                               shared ->> 'until', shared ->> 'at', target, (parse_ident(shared ->> 'table'))[2])
                   INTO m.began
                  USING clock_timestamp(), CASE WHEN shared ->> 'kind' LIKE '%counters' THEN 0 ELSE 50000 END;
            END IF;
            IF spans OR was.digest IS NOT NULL AND NOT weir.is_followed(was) THEN
                m.unread := tstzrange(least(lower(m.unread), m.mapped_from), NULL);
                m.trusted_at := CASE WHEN spans AND since IS NOT NULL THEN m.trusted_at
                                     WHEN was.began IS NULL THEN now() END;
            END IF;
            m.mapped_from := CASE WHEN was.began IS NULL THEN m.began
                                  WHEN m.mapping = was.mapping THEN m.mapped_from ELSE clock_timestamp() END;
        END IF;
        INSERT INTO weir.followed_meters SELECT m.*;
    END LOOP;
    IF attached THEN
        PERFORM weir.convert_attachment(name, target);
    END IF;
    IF changed THEN
        PERFORM weir.create_triggers(name, target);
    END IF;
    RETURN changed;
END
$function$;
REVOKE ALL ON ROUTINE weir.follow_table(text,jsonb) FROM PUBLIC;

-- Reports whether a table has weir's triggers as they were made. Whoever disables a trigger and enables it again leaves
-- a trace: it no longer fires always.
CREATE OR REPLACE FUNCTION weir.is_followed(m weir.followed_meters)
 RETURNS boolean
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(bool_and((SELECT count(*) FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                           WHERE tgrelid = t.oid AND tgenabled = 'A' AND md5(prosrc) = m.digest)
                         >= CASE WHEN t.relispartition THEN 3 WHEN t.relkind = 'p' THEN 6
                                 WHEN m.mapping ->> 'kind' = 'span' THEN 4 ELSE 2 END), false)
  FROM pg_class c
  JOIN pg_namespace n ON n.oid = relnamespace
  LEFT JOIN pg_partition_tree(c.oid) ON true
  JOIN pg_class t ON t.oid = coalesce(relid, c.oid), parse_ident(m.mapping ->> 'table') name
 WHERE nspname = name[1]::name AND c.relname = name[2]::name
$function$;
REVOKE ALL ON ROUTINE weir.is_followed(weir.followed_meters) FROM PUBLIC;

-- Runs usage.customers_query. Postgres knows of no dependency, so the application's migrations can change its tables.
CREATE OR REPLACE FUNCTION weir.query_customers()
 RETURNS TABLE(tenant_key text, customer text, paying boolean, meters text[], exporter text, name text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER ROWS 100000
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
AS $function$
DECLARE
    query text := (SELECT completed FROM weir.customers_query);
BEGIN
    IF query IS NOT NULL THEN
        RETURN QUERY EXECUTE query;
    ELSE -- no rows would mean that all tenants are gone
        RAISE EXCEPTION 'this database lacks usage.customers_query: run weir migrate up';
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.query_customers() FROM PUBLIC;

-- Returns a query with one column: the weir.reading of each meter, for each row of a relation in its order.
-- A line ends after each piece of the settings, which may end in a comment.
CREATE OR REPLACE FUNCTION weir.readings_sql(meters weir.followed_meters[], relation text)
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT format(E'SELECT unnest(ARRAY[%s]) FROM (SELECT *, (%s\n)::text AS weir_tenant FROM %s %4$I OFFSET 0) %4$I',
              string_agg(format(
                  E'ROW(%L, %L, %L, weir_tenant, CASE WHEN (%s\n) THEN (%s\n)::numeric END, (%s\n)::timestamptz, '
                  '%s, (%s\n)::jsonb, (%s\n), NULL)::weir.reading',
                  meter, kind, began, "where", value, at, until, dimensions, coalesce(key, row_key)),
                  ', ' ORDER BY meter),
              min(tenant), readings_sql.relation, min((parse_ident("table"))[2]))
  FROM unnest(meters), jsonb_to_record(mapping)
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, until text, dimensions text, key text)
$function$;
REVOKE ALL ON ROUTINE weir.readings_sql(weir.followed_meters[],text) FROM PUBLIC;

-- Creates what weir.drop_view has dropped, with the view's owner and readers.
CREATE OR REPLACE FUNCTION weir.restore_view(view text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    statements text := (SELECT saved FROM weir.views v WHERE v.view = restore_view.view);
BEGIN
    IF view IN (SELECT 'source_' || source FROM weir.followed_meters EXCEPT SELECT v.view FROM weir.views v) THEN
        RETURN; -- the application's migration is older than the table's conversion
    END IF;
    IF statements IS NULL THEN
        RAISE EXCEPTION 'weir.restore_view: weir.drop_view hasn''t dropped weir.%', view USING ERRCODE = 'undefined_object';
    END IF;
    EXECUTE statements;
    PERFORM weir.close_view(view);
    UPDATE weir.views v SET saved = NULL WHERE v.view = restore_view.view;
EXCEPTION WHEN undefined_column OR undefined_table THEN
    RAISE EXCEPTION 'weir.restore_view: %', SQLERRM USING ERRCODE = SQLSTATE,
        HINT = 'Rename columns and tables before weir.drop_view or after weir.restore_view: the view follows a new name by itself.';
END
$function$;

-- Bills or dismisses the usage that a followed table has set aside for one reason, up to a time. It returns that usage.
CREATE OR REPLACE FUNCTION weir.settle_waiting(name text, why text, up_to timestamp with time zone, bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    w weir.waiting_usage;
BEGIN
    FOR w IN DELETE FROM weir.waiting_usage WHERE source = name AND reason = why AND noted_at <= up_to RETURNING * LOOP
        IF bill AND why IN ('unreadable', 'invalid', 'unknown') THEN
            RAISE EXCEPTION 'usage that is % can''t be billed as it is: weir doctor says what to do', why;
        ELSIF bill THEN
            PERFORM weir.record_changes(name, NULL, ARRAY[jsonb_populate_record(NULL::weir.reading, w.usage)],
                                        w.noted_at, '');
        END IF;
        RETURN NEXT w;
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.settle_waiting(text,text,timestamp with time zone,boolean) FROM PUBLIC;

-- Returns the part of a trigger that records the usual statement at half the cost: one valid and recent row of sums,
-- which is new or changes only its quantities. It leaves all else to weir.record_changes, whose rules it must follow.
CREATE OR REPLACE FUNCTION weir.shortcut_sql(meters weir.followed_meters[])
 RETURNS text
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT format($part$
    DECLARE
        weir_r    weir.reading;
        weir_to   numeric[];
        weir_from numeric[];
        weir_same boolean;
    BEGIN
        BEGIN
            IF TG_OP = 'INSERT' THEN
                SELECT %1$s, %2$s, 0 FROM new_rows %3$I
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value;
            ELSIF (SELECT ROW(%1$s) FROM old_rows %3$I) = (SELECT ROW(%1$s) FROM new_rows %3$I) THEN
                RETURN NULL;
            ELSE
                SELECT n.*, 0, o.v, (o.t, o.a, o.d) = (n.t, n.a, n.d) IS TRUE
                  FROM (SELECT %1$s FROM old_rows %3$I) o (t, a, d, v),
                       (SELECT %1$s, %2$s FROM new_rows %3$I) n (t, a, d, v, k)
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value,
                              weir_from, weir_same;
            END IF;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            weir_same := false;
        END;
        IF weir_same IS NOT FALSE AND weir.recordable(weir_r) AND 1e29 > ALL (weir_to || weir_from)
           AND 0 <= ALL (weir_to || weir_from) AND %4$s AND current_setting('session_replication_role') <> 'replica'
           AND current_setting('check_function_bodies') = 'on' THEN
            INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT weir_r.tenant_key, (%5$L::text[])[i], weir_to[i] - coalesce(weir_from[i], 0), %6$s,
                   weir_r.dimensions, weir_r.key
              FROM generate_subscripts(weir_to, 1) i
             WHERE weir_to[i] <> coalesce(weir_from[i], 0);
            RETURN NULL;
        END IF;
    END;$part$,
       format(E'(%s\n)::text COLLATE "C", (%s\n)::timestamptz, (%s\n)::jsonb, ARRAY[%s]', min(tenant), min(at),
              min(dimensions),
              string_agg(format(E'coalesce(CASE WHEN (%s\n) THEN (%s\n)::numeric END, 0)', "where", value), ', ')),
       min(row_key), min((parse_ident("table"))[2]),
       CASE WHEN min(kind) LIKE '%counters' THEN '0 < ALL (weir_to)'
            ELSE format('weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(began)) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END)
  FROM unnest(meters), jsonb_to_record(mapping)
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text)
HAVING bool_and(kind ~ 'sum|count')
$function$;
REVOKE ALL ON ROUTINE weir.shortcut_sql(weir.followed_meters[]) FROM PUBLIC;

-- Lists what weir.configure would end or replace. A row with a source stands for a meter that it would remove.
CREATE OR REPLACE FUNCTION weir.to_confirm(settings jsonb)
 RETURNS TABLE(change text, source text, meter text)
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT format('Stop billing %s from %s.', meter, mapping ->> 'table'), source, meter
  FROM weir.followed_meters
 WHERE settings ? 'tables'
   AND replace(settings #>> ARRAY['tables', source, meter, 'kind'], 'restarting_', '')
       IS DISTINCT FROM replace(mapping ->> 'kind', 'restarting_', '')
 UNION
SELECT format('Convert the attachment %s: bill its uncounted and escaped rows, and drop its view and %s.weir_xact.',
              substr(view, 8), t #>> '{}'), NULL, NULL
  FROM weir.views, jsonb_path_query(settings, '$.tables.*.*.table') t
 WHERE mark = 'weir_xact' AND to_regclass(t #>> '{}') = ANY (tables)
 UNION
SELECT 'Replace the view public.weir_customers with usage.customers_query. The view says:'
       || regexp_replace(definition, '[[:space:]]+', ' ', 'g'), NULL, NULL
  FROM pg_views
 WHERE (schemaname, viewname) = ('public', 'weir_customers') AND settings ->> 'customers' !~ 'weir_customers'
 ORDER BY 1
$function$;
REVOKE ALL ON ROUTINE weir.to_confirm(jsonb) FROM PUBLIC;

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

-- Only a type: what a row of a followed table says about one meter. The value is NULL outside the filter. The kind is
-- span, counters, restarting_counters, or for events the meter's aggregate. The reason says why it is set aside.
CREATE OR REPLACE VIEW weir.reading AS
SELECT NULL::text AS meter, NULL::text AS kind, NULL::timestamptz AS began, NULL::text AS tenant_key, NULL::numeric AS value,
  NULL::timestamptz AS at, NULL::timestamptz AS until, NULL::jsonb AS dimensions, NULL::text AS key, NULL::text AS reason WHERE false;

-- Bills the usage of followed tables that can be read by now, and looks for rows that no trigger has recorded.
--
-- Triggers record a change in its own transaction. So one statement sees a table and its recorded usage at the same
-- point, and their difference is exact without a lock. Only rows with a start and an end need one.
CREATE OR REPLACE FUNCTION weir.catch_up()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m       weir.followed_meters;
    kind    text;
    rows    text;
    hold    text;
    waited  record;
    missed  weir.reading[];
    trimmed timestamptz; -- weir.usage has all that was recorded later
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        kind := m.mapping ->> 'kind';
        rows := format('(SELECT r, (r).* FROM (%s) q (r))', weir.readings_sql(ARRAY[m], m.mapping ->> 'table'));
        FOR waited IN
            WITH taken AS (DELETE FROM weir.waiting_usage
                            WHERE (source, meter, reason) = (m.source, m.meter, 'unreadable') RETURNING *)
            SELECT array_agg(o) FILTER (WHERE was IS NOT NULL) AS olds,
                   array_agg(n) FILTER (WHERE data IS NOT NULL) AS news, noted_at, usage ->> 'reason' AS hold
              FROM taken, LATERAL ( -- a column that is renamed since also gets its new name
                   SELECT was || coalesce(jsonb_object_agg(attname, was -> key), '{}') AS o,
                          data || coalesce(jsonb_object_agg(attname, data -> key), '{}') AS n
                     FROM jsonb_each(columns)
                     JOIN pg_attribute ON attrelid = m.relation AND to_jsonb(attnum) = value
                    WHERE columns -> '' = to_jsonb(m.relation)) renamed
             GROUP BY noted_at, usage, was IS NULL, data IS NULL
             ORDER BY noted_at
        LOOP
            PERFORM weir.record_rows(m, (m.mapping ->> 'table')::regclass, waited.olds, waited.news, waited.noted_at,
                                     waited.hold);
        END LOOP;
        CONTINUE WHEN (m.source, m.meter, 'unreadable') IN (SELECT source, meter, reason FROM weir.waiting_usage);
        IF (m.source, m.meter, 'invalid') IN (SELECT source, meter, reason FROM weir.waiting_usage) THEN
            EXECUTE format($q$
                WITH found AS (
                    DELETE FROM weir.waiting_usage w
                     USING (SELECT key, min(tenant_key) AS tenant FROM %s t GROUP BY key HAVING count(*) = 1) t
                     WHERE (source, meter, usage ->> 'key') = ($1, $2, key)
                       AND usage ->> 'tenant_key' IS NULL AND tenant IS NOT NULL
                 RETURNING jsonb_populate_record(NULL::weir.reading, usage || jsonb_build_object('tenant_key', tenant)))
                SELECT weir.record_changes($1, NULL, ARRAY(TABLE found), now(), '')$q$, rows) USING m.source, m.meter;
        END IF;
        CONTINUE WHEN m.unread IS NULL;

        LOCK weir.usage IN ACCESS SHARE MODE;
        trimmed := (SELECT coalesce(max(newest), '-infinity') FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
        hold := CASE WHEN m.trusted_at > trimmed THEN '' ELSE 'missed' END;
        IF kind = 'span' THEN
            EXECUTE format('LOCK %s IN SHARE MODE', m.mapping ->> 'table');
            EXECUTE format('SELECT weir.end_spans($1, $2, ARRAY(SELECT key FROM %s t))', rows) USING m.source, m.meter;
            EXECUTE format($q$
                SELECT weir.record_changes($1, array_agg(ROW(t.meter, kind, NULL, NULL, NULL, NULL, NULL, NULL, t.key,
                                                             NULL)::weir.reading), array_agg(r), clock_timestamp(),
                                           CASE WHEN seen IS NULL THEN $2 ELSE '' END)
                  FROM %s t LEFT JOIN weir.spans s USING (meter, key)
                 WHERE coalesce(until > now() OR (seen ->> 'until')::timestamptz <> until, until > began)
                   AND (seen IS NOT NULL OR value <> 0)
                 GROUP BY seen IS NULL$q$, rows)
              USING m.source, hold;
        ELSIF kind LIKE '%counters' THEN -- nobody knows what they have gained
            EXECUTE format('INSERT INTO weir.waiting_usage (source, meter, reason) SELECT $1, $2, ''unknown''
                              FROM %s t LIMIT 1', rows) USING m.source, m.meter;
        ELSE
            FOR missed IN EXECUTE format($q$
                WITH sides AS (
                    SELECT tenant_key COLLATE "C", at, dimensions, key COLLATE "C", value, 1 AS sign FROM %s t
                     UNION ALL
                    SELECT tenant_key, at, dimensions, key, value, -1 FROM weir.usage WHERE meter = $1
                     UNION ALL
                    SELECT tenant_key, at, dimensions, key, value, -1
                      FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) WHERE w.meter = $1
                ), compared AS (
                    SELECT tenant_key, at, dimensions, key, level, min(sign) = 1 AS unseen, sum(amount) AS lacking,
                           max(max(sign)) OVER own = 1 AND sum(sum(amount)) OVER own <> 0 AS differs
                      FROM sides, trim_scale(round(sign * value, 20)) amount,
                           LATERAL (SELECT CASE WHEN $2 NOT IN ('sum', 'count') THEN value END) l (level)
                     WHERE at <@ $3 AND (level IS NOT NULL OR starts_with(key, $4 || ':'))
                     GROUP BY 1, 2, 3, 4, 5
                    WINDOW own AS (PARTITION BY key)
                )
                SELECT array_agg(r)
                  FROM (SELECT ROW($1, $2, NULL, tenant_key, coalesce(level, trim_scale(round(lacking, 20) / copies)),
                                   at, NULL, dimensions, key, NULL)::weir.reading AS r, row_number() OVER () AS i
                          FROM compared, abs(CASE $2 WHEN 'count' THEN lacking ELSE 1 END) copies,
                               generate_series(1, copies)
                         WHERE CASE WHEN level IS NOT NULL THEN unseen ELSE differs OR $5 = '' AND lacking > 0 END) u
                 GROUP BY i / 50000$q$, rows)
                USING m.meter, kind, m.unread * tstzrange(CASE WHEN hold <> '' THEN trimmed END, NULL, '()'),
                      m.source, hold
            LOOP
                PERFORM weir.record_changes(m.source, NULL, missed, now(), hold);
            END LOOP;
        END IF;
        UPDATE weir.followed_meters SET unread = NULL, trusted_at = NULL WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.catch_up() FROM PUBLIC;

-- Returns the usage that the change of a row from o to n bills. These are the rules for events and counters.
-- It has its caller's search path, since setting one would slow down each write.
CREATE OR REPLACE FUNCTION weir.difference(o weir.reading, n weir.reading, moment timestamp with time zone)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    moved boolean; -- the usage belongs to another tenant, time or series now
BEGIN
    IF n.tenant_key IS NULL AND o.tenant_key IS NOT NULL THEN -- anonymised
        n.tenant_key := o.tenant_key;
        n.value := greatest(o.value, n.value);
    END IF;
    IF o.value IS NOT NULL AND NOT weir.recordable(o) THEN
        DELETE FROM weir.waiting_usage
         WHERE id = (SELECT id FROM weir.waiting_usage
                      WHERE usage ->> 'key' = o.key COLLATE "C" AND meter = o.meter
                        AND usage -> 'value' = to_jsonb(o.value) AND reason = 'invalid'
                      LIMIT 1 FOR UPDATE SKIP LOCKED);
        IF FOUND OR o.tenant_key IS NOT NULL THEN -- it was never billed
            o := NULL;
        END IF;
    END IF;
    IF o.at < o.began THEN
        RETURN NULL;
    END IF;
    moved := o.tenant_key IS NOT NULL
         AND (o.tenant_key, o.at, o.dimensions) IS DISTINCT FROM (n.tenant_key, n.at, n.dimensions);
    IF n.kind LIKE '%counters' THEN
        moved := false;
        IF o.value > 0 AND coalesce(n.value, 0) = 0 THEN
            IF n.kind <> 'counters' THEN
                RETURN NULL;
            END IF;
            n.reason := 'reset';
        END IF;
    ELSIF moved AND o.value IS NOT NULL AND weir.recordable(n) THEN -- what is invoiced stays where it is
        moved := (SELECT ends FROM weir.period(o.tenant_key, o.meter, o.at)) > moment;
    END IF;

    IF n.kind IN ('max', 'unique', 'last', 'time_weighted') THEN
        IF n.kind IN ('last', 'time_weighted') AND o.value <> n.value AND NOT moved THEN
            n.reason := 'level';
            n.at := moment;
        END IF;
        RETURN CASE WHEN moved OR (o.value, o.key) IS DISTINCT FROM (n.value, n.key) THEN ARRAY[n] END;
    ELSIF moved OR abs(n.value) >= 1e29 THEN
        o.value := -o.value;
        RETURN ARRAY[o, n];
    END IF;
    n.value := coalesce(n.value, 0) - coalesce(o.value, 0);
    RETURN ARRAY[n];
END
$function$;
REVOKE ALL ON ROUTINE weir.difference(weir.reading,weir.reading,timestamp with time zone) FROM PUBLIC;

-- Records what rows of a followed table bill, or sets it aside. olds and news have their readings in the same order;
-- olds is NULL for new rows, and news for deleted ones. hold is a reason to set all aside, or '' if all are meant.
-- It returns how many readings there are.
--
-- IT MUST NOT FAIL, and catches no error: a block that did would take a subtransaction's id for each statement.
CREATE OR REPLACE FUNCTION weir.record_changes(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, hold text)
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    o       weir.reading;
    n       weir.reading;
    entries weir.reading[];
    billed  weir.reading[];
    aged    jsonb; -- for each meter, how many events of over a day ago this transaction has written
BEGIN
    FOR i IN 1..coalesce(cardinality(news), cardinality(olds), 0) LOOP
        n := news[i];
        IF olds IS NULL THEN
            entries := entries || n;
        ELSE
            o := olds[i];
            CONTINUE WHEN o = n;
            IF o.kind <> 'span' THEN
                CONTINUE WHEN news IS NULL;
                FOREACH n IN ARRAY coalesce(weir.difference(o, n, moment), '{}') LOOP
                    entries := entries || n;
                END LOOP;
            ELSIF news IS NULL THEN
                PERFORM weir.record_span(o, moment, true);
                UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
                 WHERE usage ->> 'key' = o.key COLLATE "C" AND o.until > moment;
                CONTINUE;
            ELSE
                DELETE FROM weir.waiting_usage WHERE usage ->> 'key' = o.key COLLATE "C" AND meter = o.meter;
                UPDATE weir.spans SET key = n.key, seen = seen || jsonb_build_object('key', n.key)
                 WHERE (meter, key) = (o.meter, o.key) AND o.key <> n.key
                   AND NOT EXISTS (SELECT FROM weir.spans WHERE (meter, key) = (n.meter, n.key));
                IF n.tenant_key IS NULL THEN -- anonymised
                    SELECT max(seen ->> 'tenant_key'), coalesce(max(seen ->> 'value')::numeric, n.value)
                      INTO n.tenant_key, n.value
                      FROM weir.spans WHERE (meter, key) = (n.meter, n.key);
                END IF;
                entries := entries || n;
            END IF;
        END IF;
        IF coalesce(n.until, n.at) < moment - interval '24 hours' THEN
            CONTINUE WHEN hold IS NOT NULL OR coalesce(n.until, n.at) < n.began OR n.kind LIKE '%counters';
            aged := coalesce(aged, nullif(current_setting('weir.aged', true), '')::jsonb, '{}');
            aged[n.meter] := coalesce(aged[n.meter]::int, 0) + 1;
        END IF;
    END LOOP;
    IF aged IS NOT NULL THEN
        PERFORM set_config('weir.aged', aged::text, true);
    END IF;

    FOREACH n IN ARRAY coalesce(entries, '{}') LOOP
        IF n.kind LIKE '%counters' AND hold IS DISTINCT FROM '' THEN
            n.at := moment;
        END IF;
        CONTINUE WHEN (n.kind <> 'span' OR olds IS NULL) AND (n.value IS NULL
                   OR n.value = 0 AND n.kind NOT IN ('max', 'unique', 'last', 'time_weighted')
                   OR n.at >= '2000-01-01Z' AND coalesce(n.until, n.at) < n.began);
        n.reason := CASE
            WHEN n.value IS NOT NULL AND NOT weir.recordable(n) THEN 'invalid'
            WHEN hold IS NOT NULL THEN nullif(hold, '')
            WHEN aged[n.meter]::int >= 1000 AND coalesce(n.until, n.at) < moment - interval '24 hours' THEN 'old'
            ELSE n.reason END;
        IF n.reason IS NOT NULL THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage)
            VALUES (source, n.meter, n.reason, to_jsonb(n));
        ELSIF n.kind = 'span' THEN
            PERFORM weir.record_span(n, moment, false);
        ELSE
            billed := billed || n;
        END IF;
    END LOOP;
    IF billed IS NOT NULL THEN
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, at, dimensions, key FROM unnest(billed);
    END IF;
    RETURN cardinality(coalesce(news, olds));
END
$function$;
REVOKE ALL ON ROUTINE weir.record_changes(text,weir.reading[],weir.reading[],timestamp with time zone,text) FROM PUBLIC;

-- Is weir.record_changes for rows in JSON, and one meter. It sets aside the rows for which the mapping fails, and finds
-- them by halving.
CREATE OR REPLACE FUNCTION weir.record_rows(m weir.followed_meters, relation regclass, olds jsonb[], news jsonb[], moment timestamp with time zone, hold text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    half   int := cardinality(coalesce(news, olds)) / 2;
    query  text;
    before weir.reading[];
    after  weir.reading[];
    single boolean := half = 0; -- the cause may be in the only row
    waited weir.waiting_usage;
BEGIN
    BEGIN
        SELECT format('SELECT nullif(ARRAY(%s), ''{}'')', weir.readings_sql(ARRAY[m],
               format('(SELECT r.* FROM unnest($1) j, jsonb_to_record(j) r (%s))',
                      string_agg(format('%I %s', attname, format_type(atttypid, atttypmod)), ', '))))
          INTO query
          FROM pg_attribute
         WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname;
        EXECUTE query INTO before USING olds;
        EXECUTE query INTO after USING news;
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        query := NULL;
        IF SQLSTATE !~ '^(2|P)' THEN -- the cause isn't in a row
            half := 0;
            single := false;
        END IF;
    END;
    -- A change of a row that waits may correct it. SERIALIZABLE writers leave that to weir.catch_up: they would conflict.
    IF query IS NULL AND single AND olds IS NOT NULL AND news IS NOT NULL
       AND (moment < now() OR current_setting('transaction_isolation') <> 'serializable') THEN
        DELETE FROM weir.waiting_usage
         WHERE id = (SELECT id FROM weir.waiting_usage
                      WHERE (source, meter, reason, data) = (m.source, m.meter, 'unreadable', olds[1])
                      LIMIT 1 FOR UPDATE SKIP LOCKED)
        RETURNING * INTO waited;
    END IF;
    IF waited.id IS NOT NULL THEN
        PERFORM weir.record_rows(m, relation, CASE WHEN waited.was IS NOT NULL THEN ARRAY[waited.was] END, news, moment,
                                 coalesce(waited.usage ->> 'reason', hold));
    ELSIF query IS NOT NULL THEN
        PERFORM weir.record_changes(m.source, before, after, moment, hold);
    ELSIF half > 0 THEN
        PERFORM weir.record_rows(m, relation, olds[:half], news[:half], moment, hold),
                weir.record_rows(m, relation, olds[half + 1:], news[half + 1:], moment, hold);
    ELSE
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at, columns)
        SELECT m.source, m.meter, 'unreadable', jsonb_build_object('reason', hold), o, n, moment,
               (SELECT jsonb_object_agg(attname, attnum) || jsonb_build_object('', min(attrelid))
                  FROM pg_attribute WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname)
          FROM unnest(olds, news) r (o, n)
         WHERE o IS DISTINCT FROM n;
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.record_rows(weir.followed_meters,regclass,jsonb[],jsonb[],timestamp with time zone,text) FROM PUBLIC;

-- Bills a row with a start and an end as it is now. These are the rules for such rows.
CREATE OR REPLACE FUNCTION weir.record_span(n weir.reading, moment timestamp with time zone, deleted boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    known weir.spans;
    o     weir.reading;
    piece weir.reading;
    kept  weir.reading[];
    steps weir.reading[]; -- the levels to record
    cut   timestamptz;    -- the new reading holds from here on
BEGIN
    -- Unlike a SELECT, this takes no predicate lock.
    INSERT INTO weir.spans AS s (meter, key) VALUES (n.meter, n.key)
        ON CONFLICT (meter, key) DO UPDATE SET seen = s.seen RETURNING * INTO known;
    IF moment < now() AND moment < known.seen_at THEN -- the change has waited, and a later one is recorded
        RETURN;
    END IF;
    o := jsonb_populate_record(o, known.seen);
    IF deleted THEN
        n := o;
        n.until := least(o.until, moment);
    END IF;
    cut := CASE
        WHEN (o.tenant_key, o.value, o.at, o.dimensions) = (n.tenant_key, n.value, n.at, n.dimensions)
        THEN least(o.until, n.until)
        WHEN n.at >= o.until THEN n.at -- started again
        WHEN o.value IS NULL OR n.value IS NULL OR o.at <> n.at THEN '-infinity'
        WHEN o.until > moment THEN least(moment, n.until)
        WHEN o.tenant_key <> n.tenant_key
        THEN least((SELECT begins FROM weir.period(o.tenant_key, o.meter, moment)), n.until)
        ELSE '-infinity' END;
    FOR piece IN SELECT * FROM jsonb_populate_recordset(NULL::weir.reading, known.pieces) LOOP
        IF piece.until = cut AND cut < n.until AND piece.at > greatest(cut - interval '1 day', n.at) THEN
            cut := piece.at; -- an end that moves on every minute makes one piece a day
        END IF;
        IF piece.until > cut THEN
            piece.until := greatest(piece.at, cut);
            steps := steps || piece;
            steps[cardinality(steps)].at := NULL; -- its start is recorded
        END IF;
        IF piece.at < piece.until AND (n.at >= o.until) IS NOT TRUE THEN -- no later change concerns an earlier run
            kept := kept || piece;
        END IF;
    END LOOP;
    piece := n;
    piece.at := greatest(n.at, n.began, cut);
    piece.key := left(n.key, 60) || '#' || left(md5(gen_random_uuid()::text), 12);
    IF piece.at < n.until AND n.value <> 0 THEN
        steps := steps || piece;
        kept := kept || piece;
    END IF;
    INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
    SELECT tenant_key, meter, level, since, dimensions, key
      FROM unnest(steps), LATERAL (VALUES (value, at), (0, until)) l (level, since)
     WHERE since < '2200-01-01Z';
    IF deleted THEN
        DELETE FROM weir.spans WHERE (meter, key) = (known.meter, known.key);
    ELSE
        INSERT INTO weir.spans (meter, key) VALUES (n.meter, n.key)
            ON CONFLICT (meter, key) DO UPDATE SET seen = to_jsonb(n), seen_at = moment, pieces = to_jsonb(kept);
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.record_span(weir.reading,timestamp with time zone,boolean) FROM PUBLIC;

-- Ends the rows of a followed table that have a start and an end, except those that are left. No meter stands for all.
CREATE OR REPLACE FUNCTION weir.end_spans(source text, meter_name text, left_keys text[])
 RETURNS void
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT weir.record_span(jsonb_populate_record(NULL::weir.reading, seen), clock_timestamp(), true)
  FROM weir.spans
 WHERE starts_with(key, source || ':') AND meter = coalesce(meter_name, meter)
   AND NOT EXISTS (SELECT FROM unnest(left_keys) k WHERE k = key)
$function$;
REVOKE ALL ON ROUTINE weir.end_spans(text,text,text[]) FROM PUBLIC;

-- Reports whether weir.usage takes a reading. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.recordable(r weir.reading)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT (octet_length(r.tenant_key) BETWEEN 1 AND 255 AND abs(r.value) < 1e29 AND octet_length(r.key) <= 255
        AND r.at >= '2000-01-01Z' AND r.at < '2200-01-01Z'
        AND jsonb_typeof(r.dimensions) = 'object' AND octet_length(r.dimensions::text) <= 800) IS TRUE
$function$;
REVOKE ALL ON ROUTINE weir.recordable(weir.reading) FROM PUBLIC;

-- The rows of usage.customers_query. Relays copy them into weir.customers.
CREATE OR REPLACE VIEW weir.who_pays AS SELECT * FROM weir.query_customers() c;
-- +goose StatementEnd
