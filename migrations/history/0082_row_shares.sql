-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
-- The times and values of a window's earlier items, which retention has merged into its last one. Whoever adds up
-- items must add these too. In all else they count as that item does, and they are removed with it.
CREATE TABLE IF NOT EXISTS weir.merged_items (
    id          bigint NOT NULL,                                             -- the last item's key in weir.outbox;
    inserted_at timestamptz NOT NULL,                                        -- after TRUNCATE, an id alone may come again
    seconds     smallint[] NOT NULL,                                         -- by which each is dated before that item
    amounts     numeric[] NOT NULL,

    CONSTRAINT merged_items_pkey PRIMARY KEY (id, inserted_at)
);

-- Who was billed how much for an event of a followed table, where the row itself can't tell: the mapping has a lookup,
-- the settings have changed, or a change wasn't billed. Triggers only insert here, so they conflict with nobody.
CREATE TABLE IF NOT EXISTS weir.row_shares (
    row_at     timestamptz NOT NULL,                                         -- with meter and key, names the row
    at         timestamptz,                                                  -- of the usage
    noted_at   timestamptz NOT NULL,                                         -- earlier changes of the row don't see this share
    whole      boolean NOT NULL,                                             -- the row is of earlier settings, and has no usage but its shares
    meter      text COLLATE "C" NOT NULL,
    key        text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C",                                             -- NULL: weir doesn't know who was billed, if anybody
    dimensions jsonb,
    value      numeric NOT NULL,
    seen       numeric NOT NULL                                              -- how much of the row's value this accounts for
);

ALTER TABLE weir.row_shares REPLICA IDENTITY FULL;

ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS earlier jsonb;

ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS shared_from timestamp with time zone;

ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS admitted tstzrange;

ALTER TABLE weir.removals ADD COLUMN IF NOT EXISTS merged_in xid8;

ALTER TABLE weir.usage_events ADD COLUMN IF NOT EXISTS negative boolean;

CREATE INDEX IF NOT EXISTS row_shares_key_idx ON weir.row_shares (key);

CREATE INDEX IF NOT EXISTS row_shares_row_at_idx ON weir.row_shares (row_at);
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.spans_until_idx;

CREATE INDEX CONCURRENTLY spans_until_idx ON weir.spans ((seen ->> 'until'::text) COLLATE "C");

DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_changes_idx;

CREATE INDEX CONCURRENTLY waiting_usage_changes_idx ON weir.waiting_usage (noted_at, id) WHERE reason = ANY (ARRAY['posted'::text, 'pending'::text, 'approved'::text, 'moving'::text]);

DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_late_idx;

CREATE INDEX CONCURRENTLY waiting_usage_late_idx ON weir.waiting_usage (source) WHERE reason = 'late'::text;

DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_locked_idx;

CREATE INDEX CONCURRENTLY waiting_usage_locked_idx ON weir.waiting_usage (source) WHERE reason = 'locked'::text;

DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_unread_idx;

CREATE INDEX CONCURRENTLY waiting_usage_unread_idx ON weir.waiting_usage (source, meter, noted_at) WHERE columns IS NOT NULL;

-- +goose StatementBegin
-- Makes a lookup give way to a lock, with the error lock_not_available. The caller then restores lock_timeout.
-- The changes of spans depend on their order, so they also give way to those that have met a lock before.
CREATE OR REPLACE FUNCTION weir.begin_lookup(name text, kind text)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF kind = 'span' AND pg_trigger_depth() > 0 THEN
        IF EXISTS (SELECT FROM weir.waiting_usage WHERE reason = 'locked' AND source = name) THEN
            RAISE lock_not_available;
        END IF;
    END IF;
    RETURN set_config('lock_timeout', '10ms', true);
END
$function$;
REVOKE ALL ON ROUTINE weir.begin_lookup(text,text) FROM PUBLIC;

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
    missed  weir.reading[];
    trimmed timestamptz; -- weir.usage has all that was recorded later
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    PERFORM weir.find_tenants(true);
    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        kind := m.mapping ->> 'kind';
        rows := format('(SELECT r, (r).* FROM (%s) q (r))', weir.readings_sql(ARRAY[m], m.mapping ->> 'table'));
        PERFORM weir.read_again(m, '{unreadable,locked}');
        CONTINUE WHEN (m.source, m.meter) IN (SELECT source, meter FROM weir.waiting_usage WHERE columns IS NOT NULL);
        IF m.remapped_at > now() - interval '1 hour' -- the new settings may know more tenants
           AND (m.source, m.meter, 'invalid') IN (SELECT source, meter, reason FROM weir.waiting_usage) THEN
            EXECUTE format($q$
                WITH found AS (
                    DELETE FROM weir.waiting_usage w
                     USING (SELECT key, min(tenant_key) AS tenant FROM %s t GROUP BY key HAVING count(*) = 1) t
                     WHERE (source, meter, reason, usage ->> 'key') = ($1, $2, 'invalid', key)
                       AND usage ->> 'tenant_key' IS NULL AND usage ->> 'reason' IS NULL AND tenant IS NOT NULL
                 RETURNING jsonb_populate_record(NULL::weir.reading, usage || jsonb_build_object('tenant_key', tenant)) AS r, noted_at)
                SELECT weir.record_changes($1, NULL, ARRAY[r], noted_at, '') FROM found$q$, rows) USING m.source, m.meter;
        END IF;
        CONTINUE WHEN m.unread IS NULL;

        LOCK weir.usage IN ACCESS SHARE MODE;
        trimmed := (SELECT coalesce(max(newest), '-infinity') FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
        hold := CASE WHEN m.trusted_at > trimmed THEN '' ELSE 'missed' END;
        IF kind = 'span' THEN
            EXECUTE format('LOCK %s IN SHARE MODE', m.mapping ->> 'table');
            EXECUTE format('SELECT weir.end_spans($1, $2, ARRAY(SELECT key FROM %s t))', rows) USING m.source, m.meter;
            EXECUTE format($q$
                SELECT weir.record_span(jsonb_populate_record(r, '{"kind": "drift"}'), clock_timestamp(), false)
                  FROM %s t JOIN weir.spans s USING (meter, key)
                 WHERE (seen ->> 'until')::timestamptz > now() AND (seen_at < $1 OR $2 AND kind = 'span')$q$, rows)
              USING CASE WHEN lower(m.unread) < m.mapped_from THEN m.remapped_at END, weir.varies(m.mapping);
            EXECUTE format($q$
                SELECT weir.record_changes($1, array_agg(ROW(t.meter, kind, NULL, NULL, NULL, NULL, NULL, NULL, t.key,
                                                             NULL)::weir.reading), array_agg(r), clock_timestamp(),
                                           CASE WHEN seen IS NULL THEN $2 ELSE '' END)
                  FROM %s t LEFT JOIN weir.spans s USING (meter, key)
                 WHERE coalesce(until > now() OR (seen ->> 'until')::timestamptz <> until, until > began)
                   AND (seen IS NOT NULL OR value <> 0 AND ($2 = '' OR until > now() - interval '90 days'))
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
                      FROM weir.waiting_usage w, jsonb_populate_recordset(NULL::weir.reading,
                           CASE jsonb_typeof(data) WHEN 'array' THEN data ELSE jsonb_build_array(coalesce(usage, '{}')) END)
                     WHERE w.meter = $1 AND w.reason <> 'posted'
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
                PERFORM weir.record_changes(m.source, NULL, missed, CASE hold WHEN '' THEN '-infinity' ELSE now() END, hold);
            END LOOP;
        END IF;
        UPDATE weir.followed_meters SET unread = NULL, trusted_at = NULL WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
    PERFORM weir.measure_changes(10000);
    PERFORM weir.find_admitted(f) FROM weir.followed_meters f WHERE admitted IS NOT NULL AND unread IS NULL AND weir.is_followed(f);
END
$function$;

-- Returns the number between a and b that is nearest to x. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.clamp(x numeric, a numeric, b numeric)
 RETURNS numeric
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT least(greatest(x, least(a, b)), greatest(a, b))
$function$;
REVOKE ALL ON ROUTINE weir.clamp(numeric,numeric,numeric) FROM PUBLIC;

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
    PERFORM weir.measure_changes(2000); -- by the settings that they were made under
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
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    meters  weir.followed_meters[] := ARRAY(SELECT m FROM weir.followed_meters m WHERE source = name ORDER BY meter);
    portion int := 400000 / cardinality(meters); -- rows, so that a statement of any size fits into memory
    rows    text := format('(TABLE %%s_rows OFFSET weir_done LIMIT %s)', portion);
    called  text := format('weir.%I()', 'table_' || name);
    depth   text := format('coalesce(nullif(current_setting(%L, true), ''''), ''0'')::int', 'weir.in_' || name);
    spans   boolean := meters[1].mapping ->> 'kind' = 'span';
    -- An UPDATE of other columns makes no lookup, which might wait for a lock. A mapping may also read the whole row.
    same    text := (SELECT format($part$
    BEGIN
        IF TG_OP = 'UPDATE' AND TG_LEVEL = 'ROW' THEN
            IF (SELECT %1$s FROM (SELECT OLD.*) t) = (SELECT %1$s FROM (SELECT NEW.*) t) THEN
                RETURN NULL;
            END IF;
        ELSIF TG_OP = 'UPDATE' THEN
            IF (SELECT %1$s FROM old_rows t) IS NOT DISTINCT FROM (SELECT %1$s FROM new_rows t) THEN
                RETURN NULL;
            END IF;
        END IF;
    EXCEPTION WHEN OTHERS THEN
    END;$part$, format('string_agg(record_send(ROW(%s)), '''')', string_agg(DISTINCT format('t.%I', col), ', ')))
                       FROM unnest(meters), jsonb_object_keys(columns || coalesce(earlier -> 'columns', '{}')) col,
                            concat(mapping - 'table') sql,
                            regexp_replace((parse_ident(mapping ->> 'table'))[2], '\W', '.', 'g') alias
                      WHERE col IN (SELECT attname FROM pg_attribute WHERE attrelid = create_triggers.relation)
                     HAVING bool_or(weir.has_lookup(sql)) AND NOT bool_or(sql ~* (alias || '\M(?![\\"]*\.[^*])')));
    -- Each meter's earlier settings read the rows too, for as long as they can.
    earlier text := (SELECT string_agg(format($part$
                BEGIN
                    IF TG_LEVEL = 'ROW' THEN
                        weir_past := ARRAY(%s) || ARRAY(%s);
                    ELSE
                        weir_past := ARRAY(%s) || ARRAY(%s);
                    END IF;
                    FOR weir_i IN 1..cardinality(weir_past) LOOP
                        weir_old[cardinality(weir_new) + (weir_i - 1) * %s + %s] := weir_past[weir_i];
                    END LOOP;
                EXCEPTION WHEN OTHERS OR assert_failure THEN
                END;$part$, weir.readings_sql(ARRAY[e], '(SELECT OLD.*)'), weir.readings_sql(ARRAY[e], '(SELECT NEW.*)'),
                            weir.readings_sql(ARRAY[e], format(rows, 'old')), weir.readings_sql(ARRAY[e], format(rows, 'new')),
                            cardinality(meters), ordinality), '')
                       FROM unnest(meters) WITH ORDINALITY m, jsonb_populate_record(NULL::weir.followed_meters,
                            CASE WHEN weir.has_lookup(m.earlier #>> '{mapping,tenant}')
                                 THEN jsonb_set(m.earlier, '{mapping,tenant}', '"NULL"') ELSE m.earlier END) e
                      WHERE e.mapping ->> 'kind' ~ 'sum|count|span');
    looks   boolean := (SELECT bool_or(weir.has_lookup(concat(mapping - 'table', (m.earlier -> 'mapping') - 'table'))) FROM unnest(meters) m);
    body    text := format($body$
#variable_conflict use_column
DECLARE
    weir_old  weir.reading[];
    weir_new  weir.reading[];
    weir_past weir.reading[];
    weir_wait text %12$s;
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
    IF TG_WHEN = 'BEFORE' THEN
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' THEN
        PERFORM weir.end_spans(%1$L, NULL, NULL);
        RETURN NULL;
    END IF;%8$s
    LOOP
        BEGIN -- THIS BLOCK ONLY READS, so it takes no subtransaction's id.
            IF weir_wait IS NOT NULL THEN
                weir_hold := weir.begin_lookup(%1$L, %11$L);
            END IF;
            IF TG_LEVEL = 'ROW' THEN
                weir_old := CASE TG_OP WHEN 'UPDATE' THEN ARRAY(%3$s) END;
                weir_new := ARRAY(%4$s);
            ELSIF TG_OP = 'INSERT' THEN
                weir_new := ARRAY(%6$s);
            ELSIF TG_OP = 'UPDATE' THEN
                SELECT ARRAY(%5$s), ARRAY(%6$s) INTO weir_old, weir_new;
            ELSE
                weir_old := ARRAY(%5$s);
            END IF;
            IF TG_OP = 'UPDATE' THEN%10$s
            END IF;
            IF weir_wait IS NOT NULL THEN
                weir_hold := set_config('lock_timeout', weir_wait, true);
            END IF;
            EXIT WHEN weir_old = weir_new AND cardinality(weir_new) < %7$s;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            -- Of texts and documents, only those are kept that the mapping names, or did before they were renamed.
            -- The type json takes escapes that jsonb refuses.
            SELECT string_agg(DISTINCT format(CASE typname WHEN 'json' THEN
                       $$regexp_replace(%%I::text, '\\u(0000|d[89a-f]..)', '\\u0020', 'gi')::json AS %%1$I$$
                       ELSE '%%I' END, attname), ', ') INTO weir_kept
              FROM weir.followed_meters, pg_attribute
              JOIN pg_type t ON t.oid = atttypid
             WHERE source = %1$L AND attrelid = coalesce(pg_partition_root(TG_RELID), TG_RELID) AND attnum > 0
               AND (typcategory IN ('N', 'D', 'T', 'B', 'E') OR typname = 'uuid' OR columns ? attname
                    OR attrelid = relation AND jsonb_path_query_array(columns, '$.*') @> to_jsonb(attnum));
            weir_kept := concat(weir_kept);
        END;
        -- The script of pg_dump turns check_function_bodies off.
        weir_hold := CASE WHEN %9$s THEN 'moving'
                          WHEN current_setting('session_replication_role') = 'replica'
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
        concat(same, weir.shortcut_sql(meters)),
        $$lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')$$,
        earlier, meters[1].mapping ->> 'kind', CASE WHEN looks THEN $$:= current_setting('lock_timeout')$$ END);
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

-- Returns the usage that the change of a row from o to n bills. These are the rules for events and counters.
-- It has its caller's search path, since setting one would slow down each write.
CREATE OR REPLACE FUNCTION weir.difference(o weir.reading, n weir.reading, moment timestamp with time zone)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    moved boolean; -- the usage belongs to another tenant, time or series now
BEGIN
    IF o.value IS NOT NULL AND o.until IS NULL AND NOT weir.recordable(o) THEN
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
         AND ((o.tenant_key, o.at, o.dimensions) IS DISTINCT FROM (n.tenant_key, n.at, n.dimensions)
              OR n.kind IN ('sum', 'count') AND o.key <> n.key); -- so that a key's usage adds up to its row's
    IF n.kind LIKE '%counters' THEN
        moved := false;
        IF o.until = n.until OR n.kind <> 'counters' AND n.until IS NOT NULL AND o.value > coalesce(n.value, 0) THEN
            RETURN NULL; -- outside the filter nothing counts, and a restarting counter pauses
        ELSIF n.kind = 'counters' AND n.until IS NOT NULL THEN -- only a person can tell a refund from a pause
            n.value := 0;
        ELSIF n.kind = 'counters' AND o.until IS NOT NULL AND o.value <> 0 THEN
            o.value := 0;
            n.reason := 'reset';
        END IF;
        n.until := NULL;
        IF n.kind = 'counters' AND o.value > 0 AND coalesce(n.value, 0) BETWEEN 0 AND o.value / 100 THEN
            n.reason := 'reset';
        ELSIF n.kind <> 'counters' AND o.value > coalesce(n.value, 0) THEN -- a small fall may be a correction
            n.reason := CASE WHEN n.value > o.value / 2 THEN 'reset' ELSE n.reason END;
            o.value := 0;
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

-- Reports for each event of weir.event_contents whether its value is negative, or returns NULL.
CREATE OR REPLACE FUNCTION weir.event_signs(sources text[], ids text[], nulls text[])
 RETURNS boolean[]
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
SELECT array_agg(coalesce((SELECT negative FROM weir.usage_events WHERE source = g.source AND event_id = g.id),
                          (SELECT negative FROM weir.usage_events WHERE g.source = '' AND source = ANY (nulls) AND event_id = g.id LIMIT 1))
                 ORDER BY g.n)
  FROM unnest(sources, ids) WITH ORDINALITY g (source, id, n)
$function$;
REVOKE ALL ON ROUTINE weir.event_signs(text[],text[],text[]) FROM PUBLIC;

-- Sets aside the events that a new since asks for, and that earlier settings have left unbilled. A person decides,
-- since those may have been right at the time. Where weir.row_shares can't tell, it reports a changed filter.
CREATE OR REPLACE FUNCTION weir.find_admitted(m weir.followed_meters)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
AS $function$
BEGIN
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    m.began := NULL; -- a dismissed event has cost nothing
    EXECUTE format($q$
        INSERT INTO weir.waiting_usage (source, meter, reason, usage)
        SELECT DISTINCT ON (CASE WHEN known THEN row_number() OVER () END)
               $1, $2, CASE WHEN known THEN 'missed' ELSE 'unknown' END, CASE WHEN known THEN to_jsonb(r) END
          FROM (%s) q (r), coalesce((r).at >= $4 AND (r).at > now() - interval '90 days', false) known
         WHERE (r).at <@ $3 AND (r).value <> 0 AND (r).tenant_key IS NOT NULL AND (known OR $5)
           AND NOT EXISTS (SELECT FROM weir.waiting_usage WHERE usage ->> 'key' = (r).key COLLATE "C" AND meter = $2)
           AND NOT EXISTS (SELECT FROM weir.row_shares WHERE (key, meter) = ((r).key, $2) AND (value <> 0 OR tenant_key IS NULL))$q$,
        weir.readings_sql(ARRAY[m], m.mapping ->> 'table'))
      USING m.source, m.meter, m.admitted, m.shared_from, m.mapping -> 'where' <> m.earlier #> '{mapping,where}';
    UPDATE weir.followed_meters SET admitted = NULL WHERE (source, meter) = (m.source, m.meter);
END
$function$;
REVOKE ALL ON ROUTINE weir.find_admitted(weir.followed_meters) FROM PUBLIC;

-- Bills the rows whose lookup finds a tenant by now, as when a deferred foreign key let the parent come later. It marks
-- the others as asked, and looks those up only if told to ask again.
CREATE OR REPLACE FUNCTION weir.find_tenants(again boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
AS $function$
DECLARE
    batch record;
BEGIN
    FOR batch IN
        SELECT source, meter, hold, array_agg(id) AS ids,
               weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass, array_agg(data)) AS rows
          FROM weir.followed_meters m JOIN weir.waiting_usage USING (source, meter), concat(usage ->> 'reason') hold
         WHERE reason = 'invalid' AND data IS NOT NULL AND (again OR NOT usage ? 'asked') AND weir.is_followed(m)
         GROUP BY source, meter, m.*, m.mapping, hold, id / 10000
    LOOP
        WITH found AS (
            DELETE FROM weir.waiting_usage w USING unnest(batch.ids, batch.rows) r (id, j)
             WHERE w.id = r.id AND j ->> 'weir_known' IS NOT NULL
         RETURNING jsonb_populate_record(NULL::weir.reading, usage || jsonb_build_object('tenant_key', j -> 'weir_known')) AS r, noted_at)
        SELECT count(weir.record_changes(batch.source, NULL, ARRAY[r], noted_at, batch.hold)) FROM found INTO batch.hold;
        UPDATE weir.waiting_usage SET usage = usage || '{"asked": true}' WHERE id = ANY (batch.ids) AND NOT usage ? 'asked'
           AND NOT batch.rows[1] ? 'weir_locked';
    END LOOP;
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
    ahead    timestamptz; -- of the latest event that is recorded, which may lie in the future
    renamed  text; -- a pattern for quotes, and for the old and new names of columns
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

    IF shared ->> 'kind' NOT LIKE '%counters'
       AND EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping <> mappings -> meter) THEN
        SELECT greatest(max(at), (SELECT max(last_at) FROM weir.windows
                                   WHERE mappings ? meter AND date_bin('1 hour', from_at, '2000-01-01Z') > now() - interval '2 days'))
               + '1 us' INTO ahead
          FROM weir.usage
         WHERE mappings ? meter AND xact >= (SELECT pg_snapshot_xmin(snapshot) FROM weir.cursors WHERE source = 'usage');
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
                m.trusted_at := CASE WHEN spans AND since IS NOT NULL AND was.began > now() - interval '90 days'
                                     THEN m.trusted_at
                                     WHEN was.began IS NULL THEN CASE WHEN since IS NULL THEN now() ELSE m.trusted_at END END;
            END IF;
            SELECT concat('"', string_agg(format('|\m%s\M', regexp_replace(col, '\W', '.', 'g')), '')) INTO renamed
              FROM jsonb_each(was.columns) a JOIN jsonb_each(m.columns) b USING (value), unnest(ARRAY[a.key, b.key]) col
             WHERE a.key <> b.key;
            IF EXISTS (SELECT FROM jsonb_each_text(was.mapping - '{table,since}'::text[])
                        WHERE regexp_replace(value, renamed, '', 'g') <> regexp_replace(m.mapping ->> key, renamed, '', 'g')) THEN
                m.mapped_from := clock_timestamp();
                m.remapped_at := greatest(clock_timestamp(), ahead);
                m.earlier := to_jsonb(was) - 'earlier';
                m.shared_from := NULL;
            ELSIF was.began IS NULL OR was.mapped_from = was.began THEN
                m.mapped_from := m.began;
            END IF;
            IF since IS NOT NULL AND greatest(since, was.began) < m.remapped_at AND NOT spans THEN
                m.admitted := tstzrange(greatest(since, was.began), m.remapped_at);
            END IF;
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

-- Counts the rows of usage.customers_query, and digests those that have a customer. That costs about one plain scan,
-- while weir.query_customers() stores all rows before it returns any. NULL: there is no such query.
CREATE OR REPLACE FUNCTION weir.glance_at_customers(OUT glance text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
AS $function$
BEGIN
    EXECUTE coalesce((
        SELECT 'SELECT (count(*), sum(hashtextextended(q::text, 0)) FILTER (WHERE customer IS NOT NULL)) FROM ('
               || completed || ') q (tenant_key, customer)'
          FROM weir.customers_query), 'SELECT NULL') INTO glance;
END
$function$;
REVOKE ALL ON ROUTINE weir.glance_at_customers() FROM PUBLIC;

-- Reports whether SQL of usage.tables may read another table: it has a query, or calls a function of the application's.
CREATE OR REPLACE FUNCTION weir.has_lookup(sql text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
SELECT sql ~* '(\m|\\[nrt])(select|table)\M|\.[\w\\"]+\s*\('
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

-- Reports whether an event that is dated before billing began was inserted since. Its changes are billed too if it has
-- a primary key, under which weir.spans notes it. A meter's since is a bound for all rows.
CREATE OR REPLACE FUNCTION weir.is_new_row(name text, r weir.reading, inserted boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    m weir.followed_meters := (SELECT f FROM weir.followed_meters f WHERE (source, meter) = (name, r.meter));
BEGIN
    IF m.mapping ? 'since' THEN
        RETURN false;
    ELSIF NOT m.mapping ? 'key' AND m.row_key !~ 'epoch FROM' THEN -- unlike a SELECT, this takes no predicate lock
        INSERT INTO weir.spans AS s (meter, key, seen, seen_at)
        VALUES (r.meter, r.key, jsonb_build_object('meter', r.meter, 'key', r.key,
                                   'until', CASE WHEN NOT inserted THEN '-infinity' END), -- weir.review_rows forgets it
                CASE WHEN inserted THEN now() END)
            ON CONFLICT (meter, key) DO UPDATE SET seen_at = coalesce(excluded.seen_at, s.seen_at),
                                                   seen = CASE WHEN inserted THEN excluded.seen ELSE s.seen END
        RETURNING seen_at IS NOT NULL INTO inserted;
    END IF;
    RETURN inserted;
END
$function$;

-- Reports whether weir.measure_change takes a reading. If lenient, it may lack its tenant or time.
CREATE OR REPLACE FUNCTION weir.measurable(r weir.reading, lenient boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    r.value := coalesce(r.value, 0);
    IF lenient THEN
        r.tenant_key := coalesce(r.tenant_key, '?');
        r.at := coalesce(r.at, now());
    END IF;
    RETURN weir.recordable(r);
END
$function$;
REVOKE ALL ON ROUTINE weir.measurable(weir.reading,boolean) FROM PUBLIC;

-- Returns the usage that the change of a summed event bills, and notes the row's new shares. A refund or a move takes
-- only what was billed for the row, from those who were billed. If that isn't known, it returns NULL and notes nothing.
-- w.was has the old and the new reading. For a row of earlier settings, their old reading and new value follow.
--
-- What weir.row_shares doesn't account for was billed as the settings of the row's time read it, unless they vary.
CREATE OR REPLACE FUNCTION weir.measure_change(m weir.followed_meters, w weir.waiting_usage)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    o         weir.reading := jsonb_populate_record(NULL::weir.reading, w.was -> 0);
    n         weir.reading := jsonb_populate_record(NULL::weir.reading, w.was -> 1);
    remapped  boolean := jsonb_array_length(w.was) > 2;
    base      weir.reading := jsonb_populate_record(NULL::weir.reading, coalesce(w.was -> 2, w.was -> 0));
    looked_up boolean := weir.has_lookup(m.mapping ->> 'tenant');
    era       weir.followed_meters := jsonb_populate_record(m, CASE WHEN remapped THEN m.earlier ELSE '{}' END);
    varies    boolean := weir.varies(era.mapping);
    expired   boolean := o.at < now() - interval '90 days';
    before    numeric := coalesce(o.value, 0);
    after     numeric := coalesce(n.value, 0);
    noted     record;
    refund    numeric; -- is still to be taken from the shares
    staying   numeric; -- is neither refunded nor new, and so may move
    taken     numeric;
    moved     numeric;
    share     weir.reading;
    arrival   weir.reading;
    shares    weir.reading[];
    bill      weir.reading[] := '{}';
BEGIN
    SELECT array_agg(ctid) AS places, coalesce(sum(value), 0) AS billed, coalesce(sum(seen), 0) AS seen,
           (remapped OR o.at < m.remapped_at) AND (bool_or(whole) OR coalesce(base.at, o.at) >= m.shared_from) AS whole,
           array_agg(ROW(meter, n.kind, NULL, tenant_key, value, at, NULL, dimensions, key, NULL)::weir.reading
                     ORDER BY noted_at) AS shares
      INTO noted
      FROM weir.row_shares
     WHERE (key, meter) = (o.key, w.meter) AND noted_at <= w.noted_at
       AND (row_at = o.at OR remapped AND base.at IS DISTINCT FROM o.at);
    IF noted.whole AND expired IS NOT TRUE AND (m.row_key !~ 'epoch FROM' OR noted.billed = base.value) THEN
        base.value := 0;
    ELSIF remapped AND (base.at IS NULL OR expired OR noted.whole OR NOT weir.measurable(base, true)
                        OR base.at < (m.earlier ->> 'remapped_at')::timestamptz
                        OR nullif(base.value, 0) / nullif(before, 0) NOT BETWEEN 0.02 AND 50) THEN -- a new unit?
        IF w.reason <> 'approved' THEN
            RETURN CASE WHEN w.reason = 'moving' OR o.value = n.value AND (expired OR o.tenant_key IS NULL) THEN bill END;
        END IF;
        base := o;
        remapped := false;
    ELSIF varies AND NOT expired AND (o.at >= era.mapped_from OR era.mapped_from = era.began) THEN
        base.value := 0;
    ELSIF expired OR varies OR looked_up AND NOT remapped THEN
        base.tenant_key := NULL;
    END IF;
    base.value := weir.clamp(coalesce(base.value, 0) - noted.seen, 0, coalesce(base.value, 0));
    noted.billed := noted.billed + base.value;
    noted.seen := after + CASE WHEN remapped THEN 0 ELSE noted.seen + base.value - before END;
    IF w.reason = 'moving' THEN
        before := 0;
        after := 0;
    ELSIF remapped THEN -- a backfill bills nothing again, and a column that isn't filled yet refunds nothing
        after := CASE WHEN before = n.value OR before = 0 AND n.value = 0 THEN noted.billed
                      WHEN after BETWEEN 0 AND before -- a fall goes as far as either settings say
                      THEN least(after, weir.clamp(coalesce((w.was ->> 3)::numeric, after), noted.billed + after - before, noted.billed))
                      ELSE weir.clamp(noted.billed + after - before, 0, after) END;
        before := noted.billed;
    ELSIF varies AND m.row_key !~ 'epoch FROM' THEN -- a fall refunds its part of the cost, and a rise has today's price
        after := CASE WHEN o.value IS NOT DISTINCT FROM n.value OR before = n.value THEN noted.billed
                      WHEN before * after <= 0 THEN after
                      WHEN after / before > 1 THEN noted.billed + after - before
                      ELSE trunc(noted.billed * after / before, greatest(min_scale(noted.billed), min_scale(after))) END;
        before := noted.billed;
    ELSIF after = 0 AND before <> 0 AND noted.seen = 0 AND m.row_key !~ 'epoch FROM' THEN
        before := noted.billed;
    END IF;
    staying := weir.clamp(before, 0, after);
    refund := before - staying;
    n.value := after - staying;

    FOR share IN
        SELECT w.meter, n.kind, NULL, tenant_key, sum(value), at, NULL, dimensions, o.key, NULL
          FROM unnest(noted.shares || base) WITH ORDINALITY
         GROUP BY tenant_key, at, dimensions HAVING sum(value) <> 0
         ORDER BY tenant_key = o.tenant_key DESC NULLS LAST, dimensions = o.dimensions DESC, max(ordinality) DESC
    LOOP
        share.tenant_key := coalesce(share.tenant_key, CASE w.reason WHEN 'approved' THEN o.tenant_key END);
        n.tenant_key := coalesce(n.tenant_key, share.tenant_key);
        n.at := coalesce(n.at, share.at);
        taken := weir.clamp(refund, 0, share.value);
        moved := 0;
        IF (o.tenant_key, o.at, o.dimensions, o.key) <> (n.tenant_key, n.at, n.dimensions, n.key) THEN
            SELECT CASE WHEN max(ends) > w.noted_at THEN weir.clamp(staying, 0, share.value - taken) ELSE 0 END INTO moved
              FROM weir.period(coalesce(share.tenant_key, o.tenant_key, ''), w.meter, share.at); -- what is invoiced stays
        END IF;
        IF share.tenant_key IS NULL AND taken + moved <> 0 THEN
            RETURN NULL;
        END IF;
        refund := refund - taken;
        staying := staying - moved;
        IF o.tenant_key = n.tenant_key AND share.tenant_key <> n.tenant_key THEN -- only its parent has another tenant
            arrival := n;
            arrival.tenant_key := share.tenant_key;
            arrival.value := moved;
            bill := bill || arrival;
        ELSE
            n.value := n.value + moved;
        END IF;
        shares := shares || share;
        share.value := -taken - moved;
        bill := bill || share;
    END LOOP;
    IF n.value <> 0 AND NOT weir.recordable(n) THEN -- it waits as invalid
        PERFORM weir.record_changes(w.source, NULL, ARRAY[n], w.noted_at, '');
        n.value := 0;
    END IF;
    bill := bill || n;

    DELETE FROM weir.row_shares WHERE ctid = ANY (noted.places) AND key = o.key;
    WITH sums AS (
        SELECT tenant_key, at, dimensions, sum(value) AS value, max(ordinality) AS place,
               CASE WHEN max(ordinality) = cardinality(shares || bill) THEN noted.seen ELSE 0 END AS seen
          FROM unnest(shares || bill) WITH ORDINALITY GROUP BY 1, 2, 3
    )
    INSERT INTO weir.row_shares
    SELECT coalesce(n.at, w.noted_at), at, w.noted_at, (remapped OR n.at < m.remapped_at) IS TRUE, w.meter, n.key,
           tenant_key, dimensions, value, seen
      FROM sums
     WHERE (value <> 0 OR place = cardinality(shares || bill))
       AND (looked_up OR varies OR remapped OR n.at < m.remapped_at OR EXISTS (SELECT FROM sums WHERE value <> seen));
    RETURN bill;
END
$function$;
REVOKE ALL ON ROUTINE weir.measure_change(weir.followed_meters,weir.waiting_usage) FROM PUBLIC;

-- Measures the changes of summed events in their order, and reports whether it has stopped at the limit. A change waits
-- with an earlier one of its row. What a trigger has posted in advance is corrected, or taken back while it waits.
CREATE OR REPLACE FUNCTION weir.measure_changes(most integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    m    weir.followed_meters;
    w    weir.waiting_usage;
    bill weir.reading[];
    hold text;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    -- Once after the settings have changed, the kept usage becomes shares: the earlier columns may be gone.
    FOR m IN SELECT * FROM weir.followed_meters
              WHERE remapped_at IS NOT NULL AND shared_from IS NULL AND mapping ->> 'kind' IN ('sum', 'count') LOOP
        LOCK weir.usage IN ACCESS SHARE MODE;
        SELECT greatest(max(newest) + interval '1 hour',
                        coalesce(m.earlier ->> 'shared_from', m.earlier ->> 'mapped_from', 'infinity')::timestamptz)
          INTO m.shared_from FROM weir.usage_partitions WHERE emptied_at IS NOT NULL;
        WITH replaced AS (
            DELETE FROM weir.row_shares
             WHERE meter = m.meter AND starts_with(key, m.source || ':') AND at >= m.shared_from AND at < m.remapped_at
               AND tenant_key IS NOT NULL
        )
        INSERT INTO weir.row_shares
        SELECT at, at, '-infinity', true, meter, key, tenant_key, dimensions, sum(value), sum(value)
          FROM (SELECT meter, key, tenant_key, at, dimensions, value FROM weir.usage
                 UNION ALL
                SELECT r.meter, key, tenant_key, at, dimensions, -value
                  FROM weir.waiting_usage p, jsonb_populate_recordset(NULL::weir.reading, data) r
                 WHERE p.reason = 'posted' AND value <> 0) u
         WHERE meter = m.meter AND starts_with(key, m.source || ':') AND at >= m.shared_from AND at < m.remapped_at
         GROUP BY at, meter, key, tenant_key, dimensions;
        UPDATE weir.followed_meters SET shared_from = m.shared_from WHERE (source, meter) = (m.source, m.meter);
    END LOOP;

    FOR w IN
        SELECT c.*
          FROM weir.waiting_usage c
         WHERE reason IN ('posted', 'pending', 'approved', 'moving')
           AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters WHERE unread IS NOT NULL)
           AND NOT EXISTS (SELECT FROM weir.waiting_usage -- an unread row may be the same one
                            WHERE columns IS NOT NULL AND (source, meter) = (c.source, c.meter) AND noted_at < c.noted_at)
         ORDER BY noted_at, id
    LOOP
        SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (w.source, w.meter);
        SELECT reason INTO hold FROM weir.waiting_usage
         WHERE usage ->> 'key' = w.was -> 0 ->> 'key' COLLATE "C" AND meter = w.meter
           AND (noted_at < w.noted_at) IS TRUE -- only the key's index helps
         ORDER BY id + 0 LIMIT 1;
        bill := CASE WHEN hold IS NULL THEN weir.measure_change(m, w) END;
        IF bill IS NULL THEN
            hold := CASE WHEN hold IS NULL THEN 'untraced' WHEN hold IN ('old', 'loaded', 'untraced') THEN hold ELSE 'pending' END;
            CONTINUE WHEN w.reason IN (hold, 'moving');
            UPDATE weir.waiting_usage SET reason = hold WHERE id = w.id;
        ELSE
            DELETE FROM weir.waiting_usage WHERE id = w.id;
        END IF;
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, w.meter, sum(value * sign), at, dimensions, key
          FROM (SELECT *, 1 AS sign FROM unnest(bill)
                 UNION ALL
                SELECT *, -1 FROM jsonb_populate_recordset(NULL::weir.reading, w.data) WHERE w.reason = 'posted') u
         GROUP BY tenant_key, at, dimensions, key HAVING sum(value * sign) <> 0;
        most := most - 1;
        EXIT WHEN most = 0;
    END LOOP;
    RETURN most = 0;
END
$function$;
REVOKE ALL ON ROUTINE weir.measure_changes(integer) FROM PUBLIC;

-- Only the items of a message broker's lane are forgotten, unless they were abandoned: a broker bills nothing, its
-- consumers expect repeats, and such a lane may remove millions of items a day. Merged items need no identity either:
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
    INSERT INTO weir.removed_items (identity, exporter)
    SELECT o.identity, o.exporter
      FROM removed o
     WHERE o.exporter <> ALL (brokers)
        OR (SELECT true FROM weir.operations p WHERE p.item_id = o.id AND p.action = 'abandon' LIMIT 1)
        ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$function$;

-- The windows of a tenant that were left unsent as free, and have a payer now. A relay of an earlier release marks
-- them as shadowed.
CREATE OR REPLACE FUNCTION weir.owed_again(tenant text)
 RETURNS SETOF tid
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT w.ctid
  FROM weir.windows w
 WHERE EXISTS (SELECT FROM weir.payers y WHERE y.tenant_key = tenant)
   AND w.tenant_key = tenant AND (w.free IS NOT NULL OR w.shadowed IS NOT NULL) AND w.next_at IS NULL
   AND (SELECT a.configured ? 'shadow' FROM weir.address(w) a) IS NOT TRUE
OFFSET 0 -- or a caller's join may ask for the address of every tenant's free windows
$function$;

-- Returns the conditions of a filter that AND joins and that have no lookup. In doubt it leaves one out.
CREATE OR REPLACE FUNCTION weir.own_filter(sql text)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    token text;
    depth int := 0;
    top   text := ''; -- the last part's tokens outside brackets
    part  text := '';
    parts text[];
BEGIN
    IF NOT weir.has_lookup(sql) THEN
        RETURN format(E'(%s\n)', sql);
    END IF;
    FOR token IN SELECT t[1] FROM regexp_matches(sql, $$'[^']*'|"[^"]*"|--[^\n]*|/\*|[\w.]+|.$$, 'g') t WHERE t[1] !~ '^--' LOOP
        depth := depth + (lower(token) IN ('(', '[', 'case'))::int - (lower(token) IN (')', ']', 'end'))::int;
        IF token ~ $$^[$]|^/\*|\\'$$ OR depth = 0 AND lower(token) IN ('or', 'select', 'table') THEN
            RETURN 'true';
        ELSIF depth = 0 AND lower(token) = 'and' AND top !~* ' between (?!.* and )' THEN
            parts := parts || part;
            part := '';
            top := '';
        ELSE
            part := part || token;
            top := top || CASE depth WHEN 0 THEN ' ' || token || ' ' ELSE '' END;
        END IF;
    END LOOP;
    RETURN CASE WHEN parts IS NOT NULL THEN (SELECT string_agg(weir.own_filter(p), ' AND ') FROM unnest(parts || part) p)
                WHEN top ~ '^\s*\)\s*$' THEN weir.own_filter(substring(part FROM '\((.*)\)')) ELSE 'true' END;
END
$function$;
REVOKE ALL ON ROUTINE weir.own_filter(text) FROM PUBLIC;

-- Records the rows that a meter has set aside unread, in their order.
CREATE OR REPLACE FUNCTION weir.read_again(m weir.followed_meters, reasons text[])
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    waited record;
BEGIN
    FOR waited IN
        WITH taken AS (DELETE FROM weir.waiting_usage
                        WHERE (source, meter) = (m.source, m.meter) AND columns IS NOT NULL AND reason = ANY (reasons) RETURNING *)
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
        IF EXISTS (SELECT FROM weir.waiting_usage
                    WHERE (reason, source, meter, noted_at) = ('locked', m.source, m.meter, waited.noted_at)) THEN
            RAISE lock_not_available;
        END IF;
    END LOOP;
EXCEPTION WHEN lock_not_available THEN -- all go on waiting, in their order
END
$function$;
REVOKE ALL ON ROUTINE weir.read_again(weir.followed_meters,text[]) FROM PUBLIC;

-- Records what rows of a followed table bill, or sets it aside. olds and news have their readings in the same order;
-- olds is NULL for new rows, and news for deleted ones. hold is a reason to set all aside, '' if all are meant, or
-- 'moving' for a data migration. It returns how many readings there are. olds may go on with what the earlier settings
-- read of the old rows, and then of the new ones.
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
    changes weir.reading[];
    entries weir.reading[];
    total   int := coalesce(cardinality(news), cardinality(olds), 0);
    was     weir.reading; -- by the earlier settings
    becomes numeric;
    remaps  jsonb;        -- for each meter, when its settings last changed
    stale   boolean;      -- the row is a summed event of earlier settings
    refill  boolean;      -- and a new column gets what those read
    orphan  boolean;      -- its parent is gone, so only its shares know the tenant
    queued  weir.waiting_usage;
    queue   weir.waiting_usage[];
    billed  weir.reading[];
    lookup  jsonb;
    day_ago timestamptz := moment - interval '24 hours';
    late    timestamptz := moment - CASE WHEN olds IS NULL THEN interval '72 hours' ELSE '24 hours' END;
    aged    int := 0;     -- new events from before then
    shared  jsonb;        -- for each meter of sums, the time before which its events need shares
    drifts  jsonb;        -- the meters by which an unchanged row may read otherwise than it was billed
    leaves  boolean;      -- the row leaves the filter, though today it would cost nothing anyway
BEGIN
    SELECT jsonb_object_agg(meter, remapped_at) FILTER (WHERE remapped_at IS NOT NULL),
           jsonb_object_agg(meter, until) FILTER (WHERE until IS NOT NULL AND mapping ->> 'kind' IN ('sum', 'count')),
           jsonb_agg(meter) FILTER (WHERE until IS NOT NULL AND (remapped_at IS NOT NULL
                                       OR weir.varies(mapping) AND (unread IS NULL OR mapping ->> 'kind' <> 'span')))
      INTO remaps, shared, drifts
      FROM weir.followed_meters f,
           coalesce(CASE WHEN weir.has_lookup(concat_ws(' ', mapping ->> 'tenant', mapping ->> 'value', mapping ->> 'where'))
                         THEN timestamptz 'infinity' END, remapped_at) until
     WHERE f.source = record_changes.source;
    IF olds IS NOT NULL AND total <= 20 AND current_setting('weir.backdated', true) = 'true' THEN
        late := NULL;
    END IF;
    FOR i IN 1..total LOOP
        n := news[i];
        IF n.kind LIKE '%!' THEN
            n.kind := rtrim(n.kind, '!');
        END IF;
        IF olds IS NULL THEN
            IF n.at < n.began AND n.kind <> 'span' AND hold IS NULL THEN
                n.began := CASE WHEN NOT weir.is_new_row(source, n, true) THEN n.began END;
            END IF;
            IF coalesce(n.until, n.at) < late AND hold IS NULL THEN
                aged := aged + 1;
            END IF;
            entries := entries || n;
        ELSE
            o := olds[i];
            was := olds[total + i];
            becomes := (olds[2 * total + i]).value;
            IF o.kind LIKE '%!' THEN
                o.kind := rtrim(o.kind, '!');
            ELSIF n.value IS NULL AND ((news[i]).kind LIKE '%!' OR o.kind = 'span' AND was.value IS NOT NULL AND becomes IS NULL) THEN
                o.value := coalesce(o.value, 0); -- it is refunded, even if something else has put it outside the filter before
            END IF;
            CONTINUE WHEN o = n AND was.value IS NOT DISTINCT FROM becomes;
            IF o.kind <> 'span' THEN
                CONTINUE WHEN news IS NULL OR hold = 'moving' AND (n.kind NOT IN ('sum', 'count') OR o.at < o.began
                                              OR n.at < moment - interval '91 days' OR NOT weir.measurable(o, false));
                IF o.at < o.began AND weir.is_new_row(source, o, false) THEN
                    o.began := NULL;
                    n.began := NULL;
                END IF;
                stale := n.kind IN ('sum', 'count') AND coalesce(o.at, '-infinity') < (remaps ->> n.meter)::timestamptz;
                refill := stale AND was.meter IS NOT NULL AND coalesce(o.value, 0) = 0 AND was.value IS NOT DISTINCT FROM n.value;
                CONTINUE WHEN refill AND o.at < moment - interval '90 days';
                IF stale AND was.value IS DISTINCT FROM becomes
                   AND (coalesce(o.value, 0) = n.value OR o = n OR was.value IS NULL AND o.value <> 0 AND n.value <= becomes) THEN
                    -- Only the earlier settings see all of this change. It counts as far as the present ones agree.
                    o.value := coalesce(was.value, 0);
                    n.value := weir.clamp(coalesce(CASE n.value WHEN 0 THEN becomes ELSE n.value END, 0), o.value, coalesce(becomes, 0));
                END IF;
                IF o = n AND stale IS NOT TRUE THEN
                    CONTINUE;
                ELSIF n.tenant_key IS NULL AND o.tenant_key IS NOT NULL THEN -- anonymised
                    n.tenant_key := o.tenant_key;
                    n.value := greatest(o.value, n.value);
                    n.reason := NULL;
                    CONTINUE WHEN o = n AND was.value IS NOT DISTINCT FROM becomes;
                ELSIF n.kind LIKE '%counters' AND remaps ? n.meter AND coalesce(o.value, 0) = 0
                      AND (was.meter IS NULL AND o.value IS NULL OR was.value <> 0 AND (o.value IS NULL OR n.value >= was.value)) THEN
                    n.reason := 'reset'; -- a new column may be filled with what is billed
                END IF;
                CONTINUE WHEN was.at < o.began AND o.at IS NULL;
                changes := weir.difference(o, n, moment);
                CONTINUE WHEN changes IS NULL;
                IF cardinality(changes) = 1 AND changes[1].value = coalesce(n.value, 0) AND o.value <> 0 THEN
                    o.value := 0; -- it has waited as invalid
                END IF;
                -- All but a plain rise is measured by what the row has cost.
                leaves := o.value = 0 AND n.value IS NULL AND drifts ? n.meter;
                orphan := o.reason = n.reason AND (o.value <> 0 OR leaves);
                IF n.kind IN ('sum', 'count') AND (stale OR orphan OR leaves OR hold IS NOT NULL OR o.at < day_ago OR cardinality(changes) > 1
                       OR weir.clamp(o.value, 0, n.value) <> o.value OR (o.tenant_key, o.at, o.key) <> (n.tenant_key, n.at, n.key))
                   AND weir.measurable(o, stale OR orphan) AND weir.measurable(n, stale OR orphan) THEN
                    queued.meter := n.meter;
                    queued.reason := CASE WHEN hold <> '' THEN hold
                                          WHEN o.at < late AND refill IS NOT TRUE AND (changes[1].value <> 0 OR changes[2].value <> 0) THEN 'late'
                                          WHEN stale OR orphan OR n.at < n.began THEN 'pending' ELSE 'posted' END;
                    IF n.at < n.began THEN
                        n.value := NULL;
                    END IF;
                    queued.was := to_jsonb(ARRAY[o, n]) || CASE WHEN stale THEN jsonb_build_array(coalesce(to_jsonb(was), '{}'), becomes) ELSE '[]' END;
                    queued.data := to_jsonb(changes);
                    queued.usage := jsonb_build_object('key', n.key, 'tenant_key', n.tenant_key,
                                                       'value', coalesce(n.value, 0) - coalesce(o.value, 0));
                    queue := queue || queued;
                ELSE
                    FOREACH n IN ARRAY changes LOOP
                        entries := entries || n;
                    END LOOP;
                END IF;
            ELSIF news IS NULL THEN
                PERFORM weir.record_span(o, moment, true);
                UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
                 WHERE usage ->> 'key' = o.key COLLATE "C" AND o.until > moment;
                CONTINUE;
            ELSE
                IF o.until > o.began AND o.until < moment - interval '90 days' AND o.value <> 0 AND weir.recordable(o) THEN
                    DELETE FROM weir.spans WHERE (meter, key) = (o.meter, o.key); -- as weir.review_rows does
                    CONTINUE WHEN n.tenant_key IS NULL;
                    n.began := o.until;
                    INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
                    SELECT source, n.meter, 'unknown', jsonb_build_object('tenant_key', o.tenant_key), to_jsonb(o)
                     WHERE (hold = 'moving' OR n.at >= o.until OR n.until >= o.until
                            AND (o.tenant_key, o.value, o.at) = (n.tenant_key, n.value, n.at)) IS NOT TRUE;
                END IF;
                FOR queued IN DELETE FROM weir.waiting_usage
                               WHERE usage ->> 'key' = o.key COLLATE "C" AND meter = o.meter RETURNING * LOOP
                    PERFORM weir.record_span(jsonb_populate_record(o, queued.usage), moment, false)
                      WHERE queued.reason = 'late' AND n.at >= o.until; -- a new run doesn't replace that one
                END LOOP;
                IF NOT FOUND AND drifts ? n.meter AND n.tenant_key IS NOT NULL AND hold IS DISTINCT FROM 'moving' THEN
                    o.kind := 'drift';
                    PERFORM weir.record_span(o, moment, false);
                END IF;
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
    END LOOP;
    IF aged > 0 THEN -- A connection's first few don't wait, so that a test with a frozen clock sees its bill.
        aged := aged + concat(0, substring(current_setting('weir.aged', true) FROM '^[0-9]{1,2}'))::int;
        PERFORM set_config('weir.aged', least(aged, 20)::text, false), set_config('weir.backdated', (aged <= 20)::text, true);
        late := CASE WHEN aged > 20 THEN late END;
    END IF;
    IF queue IS NOT NULL THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at)
        SELECT record_changes.source, meter, reason, usage, q.was, data, moment FROM unnest(queue) q;
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, r.meter, value, at, dimensions, key
          FROM unnest(queue) q, jsonb_populate_recordset(NULL::weir.reading, data) r WHERE q.reason = 'posted' AND value <> 0;
    END IF;

    FOREACH n IN ARRAY coalesce(entries, '{}') LOOP
        IF n.kind LIKE '%counters' AND hold IS DISTINCT FROM '' THEN
            CONTINUE WHEN n.until IS NOT NULL;
            n.at := moment;
        END IF;
        CONTINUE WHEN (n.kind <> 'span' OR olds IS NULL AND hold IS DISTINCT FROM '') AND (n.value IS NULL
                   OR n.value = 0 AND n.kind NOT IN ('max', 'unique', 'last', 'time_weighted')
                   OR n.at >= '2000-01-01Z' AND coalesce(n.until, n.at) < n.began);
        lookup := CASE WHEN n.reason LIKE '{%' THEN n.reason END;
        n.reason := CASE
            WHEN hold IS NOT NULL THEN nullif(hold, '')
            WHEN coalesce(n.until, n.at) < day_ago AND n.began IS NULL AND olds IS NULL THEN 'old'
            WHEN lookup IS NULL AND n.reason IS NOT NULL THEN n.reason
            WHEN coalesce(n.until, n.at) < late AND coalesce(n.until, n.at) >= n.began THEN 'late' END;
        IF hold = 'moving' AND n.kind <> 'span' THEN -- a row that is copied may have been billed, but not a new one
            INSERT INTO weir.row_shares
            SELECT n.at, n.at, moment, (n.at < (remaps ->> n.meter)::timestamptz) IS TRUE, n.meter, n.key, NULL, n.dimensions,
                   CASE WHEN n.at < now() AND n.began IS NOT NULL THEN n.value ELSE 0 END, n.value
             WHERE n.kind IN ('sum', 'count') AND weir.recordable(n) AND n.at > moment - interval '91 days';
        ELSIF n.value IS NOT NULL AND NOT weir.recordable(n) THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, data, noted_at)
            VALUES (source, n.meter, 'invalid', to_jsonb(n), CASE WHEN n.tenant_key IS NULL THEN lookup END, moment);
        ELSIF n.reason <> 'moving' THEN
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
            VALUES (source, n.meter, n.reason, to_jsonb(n) || jsonb_build_object('reason', lookup::text), moment);
        ELSIF n.kind = 'span' THEN
            n.kind := coalesce(n.reason, n.kind);
            n.reason := lookup;
            PERFORM weir.record_span(n, moment, false);
        ELSE
            billed := billed || n;
        END IF;
    END LOOP;
    IF billed IS NOT NULL THEN
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, at, dimensions, key FROM unnest(billed);
        INSERT INTO weir.row_shares
        SELECT at, at, moment, (at < (remaps ->> meter)::timestamptz) IS TRUE, meter, key, tenant_key, dimensions, value, value
          FROM unnest(billed)
         WHERE shared IS NOT NULL AND at < (shared ->> meter)::timestamptz AND at > now() - interval '91 days';
    END IF;
    RETURN total;
END
$function$;

-- Records events, each an object with the columns of weir.usage, its number n, and perhaps an event_id and its source.
-- It returns those that it didn't record, and why: 'existing', 'different' (another event has this id), or 'forgotten'
-- (it happened so long ago that weir can't tell whether it is recorded).
--
-- An event without a time is remembered for ever: if it comes again after a year, nothing else tells that it isn't new.
--
-- Retention moves the limit of age before it removes an id, and the limit is read again after an id is added. So an id
-- that was free only because it has just been removed never counts.
--
-- If another transaction is recording one of these events, this one waits until it has ended.
CREATE OR REPLACE FUNCTION weir.record_events(events jsonb)
 RETURNS TABLE(n integer, reason text)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    complete timestamptz;
    rest     record;
BEGIN
    SELECT since INTO STRICT complete FROM weir.usage_memory;

    WITH given AS MATERIALIZED (
        SELECT *, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS content,
               row_number() OVER (PARTITION BY source, event_id ORDER BY n) = 1 AS first
          FROM (SELECT n, coalesce(source, '') AS source, event_id, tenant_key, meter,
                       coalesce(round(value, least(scale(value), 20)), 1) AS value, at, coalesce(dimensions, '{}') AS dimensions, key
                  FROM jsonb_to_recordset(events) AS e (
                       n integer, source text, event_id text, tenant_key text, meter text, value numeric, at timestamptz, dimensions jsonb, key text)) e
    ), added AS (
        INSERT INTO weir.usage_events (source, event_id, content, at, negative)
        SELECT source, event_id, content, CASE WHEN at IS NULL THEN 'infinity' ELSE greatest(at, now()) END, value < 0
          FROM given
         WHERE event_id IS NOT NULL
           AND first
           AND (at >= complete) IS NOT FALSE
         ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
            ON CONFLICT DO NOTHING
     RETURNING source, event_id, ctid AS place, pg_sequence_last_value('weir.usage_memory_since') AS since
    ), judged AS MATERIALIZED (
        SELECT g.*, CASE WHEN g.first THEN a.place END AS place,
               g.event_id IS NULL
               OR g.first AND a.event_id IS NOT NULL AND (extract(epoch FROM g.at) * 1e6 >= nullif(a.since, 1)) IS NOT FALSE AS fresh
          FROM given g
          LEFT JOIN added a USING (source, event_id)
    ), recorded AS (
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, coalesce(at, now()), dimensions, key
          FROM judged
         WHERE fresh
         ORDER BY n -- of two last values with one time, the later holds
    )
    SELECT array_agg(n) AS n, array_agg(source) AS source, array_agg(event_id) AS event_id, array_agg(content) AS content,
           array_agg(value < 0) AS negative, array_agg(place) FILTER (WHERE place IS NOT NULL) AS too_old
      INTO rest
      FROM judged
     WHERE NOT fresh;

    IF rest.too_old IS NOT NULL THEN
        DELETE FROM weir.usage_events WHERE ctid = ANY (rest.too_old);
    END IF;
    -- This statement sees what the first one has waited for.
    IF rest.n IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content IS NULL THEN 'forgotten'
                         WHEN e.content <> r.content OR e.negative <> r.negative THEN 'different' ELSE 'existing' END
          FROM unnest(rest.n, rest.source, rest.event_id, rest.content, rest.negative) r (n, source, event_id, content, negative)
          LEFT JOIN weir.usage_events e USING (source, event_id)
         ORDER BY r.n;
    END IF;
END
$function$;

-- Is weir.record_changes for rows in JSON, and one meter. It sets aside the rows for which the mapping fails, and finds
-- them by halving.
CREATE OR REPLACE FUNCTION weir.record_rows(m weir.followed_meters, relation regclass, olds jsonb[], news jsonb[], moment timestamp with time zone, hold text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known  weir.followed_meters := m; -- also reads the tenant that a row had when it was set aside
    half   int := cardinality(coalesce(news, olds)) / 2;
    query  text;
    before weir.reading[];
    after  weir.reading[];
    single boolean := half = 0; -- the cause may be in the only row
    waited weir.waiting_usage;
    cause  text := 'unreadable';
    theirs text := current_setting('lock_timeout');
BEGIN
    known.mapping['tenant'] := to_jsonb(format(E'coalesce(weir_known, (%s\n)::text)', m.mapping ->> 'tenant'));
    BEGIN
        PERFORM weir.begin_lookup(m.source, m.mapping ->> 'kind') WHERE weir.has_lookup(concat(m.mapping - 'table'));
        SELECT format('SELECT nullif(ARRAY(%s), ''{}'')', weir.readings_sql(ARRAY[known],
               format('(SELECT r.* FROM unnest($1) j, jsonb_to_record(j) r (weir_known text, %s))',
                      string_agg(format('%I %s', attname, format_type(atttypid, atttypmod)), ', '))))
          INTO query
          FROM pg_attribute
         WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname;
        EXECUTE query INTO before USING olds;
        EXECUTE query INTO after USING news;
        PERFORM set_config('lock_timeout', theirs, true);
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        query := NULL;
        cause := CASE SQLSTATE WHEN '55P03' THEN 'locked' ELSE cause END;
        IF SQLSTATE !~ '^(2|P)' THEN -- the cause isn't in a row
            half := 0;
            single := false;
        END IF;
    END;
    IF query IS NULL AND half = 0 THEN
        olds := weir.rows_to_keep(m, relation, olds);
        news := weir.rows_to_keep(m, relation, news);
    END IF;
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
    ELSIF (hold = 'moving' AND cause = 'unreadable' AND pg_trigger_depth() = 0 AND m.mapping ->> 'kind' <> 'span') IS NOT TRUE THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at, columns)
        SELECT m.source, m.meter, cause, jsonb_build_object('reason', hold), o, n, moment,
               (SELECT jsonb_object_agg(attname, attnum) || jsonb_build_object('', min(attrelid))
                  FROM pg_attribute WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname)
          FROM unnest(olds, news) r (o, n)
         WHERE o IS DISTINCT FROM n;
    END IF;
END
$function$;

-- Bills a row with a start and an end as it is now. These are the rules for such rows.
-- The kind drift says that the row is unchanged. If a lookup or new settings give it another value, that holds from now on.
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
    IF n.kind = 'drift' AND NOT weir.measurable(n, false) THEN
        RETURN;
    END IF;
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
    ELSIF n.kind = 'drift' THEN
        IF o.value = n.value THEN
            RETURN;
        END IF;
        n := jsonb_populate_record(n, CASE WHEN weir.measurable(o, false) THEN known.seen - 'value' ELSE '{}' END);
        cut := moment;
    ELSIF n.kind = 'moving' THEN -- a data migration can end or start a row, but changes no quantity
        IF o.value IS NOT NULL AND o.until > moment THEN
            n.until := least(n.until, CASE WHEN n.value IS NULL THEN moment END);
            n.value := o.value;
            n.at := o.at;
        ELSIF o.value IS NULL OR n.until > moment THEN
            n.began := moment;
            known.pieces := NULL;
        ELSE
            RETURN;
        END IF;
    END IF;
    IF n.reason = o.reason AND greatest(o.until, n.until) <= moment AND n.at < o.until THEN -- it ended before its parent moved
        n.tenant_key := o.tenant_key;
    END IF;
    n.kind := 'span';
    n.began := greatest(n.began, o.began);
    cut := CASE
        WHEN cut IS NOT NULL THEN cut
        WHEN (o.tenant_key, o.value, o.at, o.dimensions) = (n.tenant_key, n.value, n.at, n.dimensions)
        THEN least(o.until, n.until)
        WHEN n.at >= o.until THEN n.at -- started again
        WHEN o.value IS NULL AND n.value IS NULL THEN n.until
        WHEN o.value IS NULL AND known.pieces IS NULL OR n.value IS NULL OR o.at <> n.at THEN '-infinity'
        WHEN o.until > moment THEN least(moment, n.until)
        WHEN o.tenant_key <> n.tenant_key
        THEN least((SELECT begins FROM weir.period(o.tenant_key, o.meter, moment)), n.until)
        ELSE '-infinity' END;
    FOR piece IN SELECT * FROM jsonb_populate_recordset(NULL::weir.reading, known.pieces) LOOP
        IF piece.until = cut AND cut < n.until AND piece.value = n.value AND piece.at > greatest(cut - interval '1 day', n.at) THEN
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
    -- A change that waits needs the pieces, or it would bill the row again.
    IF deleted AND (o.key IS NULL OR NOT EXISTS (SELECT FROM weir.waiting_usage WHERE usage ->> 'key' = o.key COLLATE "C")) THEN
        DELETE FROM weir.spans WHERE (meter, key) = (known.meter, known.key);
    ELSE
        INSERT INTO weir.spans (meter, key) VALUES (n.meter, n.key)
            ON CONFLICT (meter, key) DO UPDATE SET seen = to_jsonb(n), pieces = to_jsonb(kept),
                                                   seen_at = CASE WHEN deleted THEN known.seen_at ELSE moment END;
    END IF;
END
$function$;

-- Does what a trigger couldn't know yet: it repeats lookups, tells late events from a backfill, and forgets old rows.
-- Up to few late events are billed without waiting for more.
CREATE OR REPLACE FUNCTION weir.review_rows(few integer)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    m    weir.followed_meters;
    late record;
    run  weir.reading;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    FOR late IN
        SELECT source, max(rows) AS rows, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        IF late.rows >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min') THEN
            UPDATE weir.waiting_usage SET reason = 'old' WHERE (source, reason) = (late.source, 'late');
        ELSIF late.rows <= few OR late.last < now() - interval '2 min' OR late.first < now() - interval '1 hour' THEN
            PERFORM weir.settle_waiting(late.source, 'late', late.last, true);
        END IF;
    END LOOP;

    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.has_lookup(concat(mapping - 'table')) AND weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        PERFORM weir.read_again(m, '{locked}');
        CONTINUE WHEN m.mapping ->> 'kind' <> 'span'
                   OR EXISTS (SELECT FROM weir.waiting_usage WHERE source = m.source AND columns IS NOT NULL);
        FOR run IN -- a running row follows its parent
            SELECT r.*
              FROM (SELECT array_agg(seen) AS runs, weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass,
                                                                      array_agg((seen ->> 'reason')::jsonb)) AS rows
                      FROM weir.spans
                     WHERE seen ->> 'until' > to_char(now() - interval '1 day', 'YYYY-MM-DD') COLLATE "C"
                       AND meter = m.meter AND starts_with(key, m.source || ':') AND seen ->> 'reason' LIKE '{%') a,
                   unnest(runs, rows) u (was, j), weir.spans s,
                   jsonb_populate_record(NULL::weir.reading, was || jsonb_build_object('tenant_key', j -> 'weir_known')) r
             WHERE j ->> 'weir_known' <> was ->> 'tenant_key' AND r.until > clock_timestamp() AND weir.recordable(r)
               AND (s.meter, s.key, s.seen) = (m.meter, r.key, was)
               FOR UPDATE OF s SKIP LOCKED
        LOOP
            PERFORM weir.record_span(run, clock_timestamp(), false);
        END LOOP;
    END LOOP;
    PERFORM weir.find_tenants(false);

    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;
REVOKE ALL ON ROUTINE weir.review_rows(integer) FROM PUBLIC;

-- Prepares rows in JSON to wait. Each gets its tenant as weir_known, since a lookup may find none later, and its
-- documents lose the texts that the mapping doesn't name. A renamed column counts under the name that the mapping has.
CREATE OR REPLACE FUNCTION weir.rows_to_keep(m weir.followed_meters, relation regclass, rows jsonb[])
 RETURNS jsonb[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET lock_timeout TO '10ms'
AS $function$
DECLARE
    sql     text := (SELECT string_agg(value, ' ') FROM jsonb_each_text(m.mapping - '{table,kind,zone}'::text[]));
    names   jsonb;
    list    text;
    tenants text[];
BEGIN
    IF rows IS NULL THEN
        RETURN NULL;
    END IF;
    SELECT jsonb_object_agg(attname, key),
           string_agg(format('(j ->> %L)::%s AS %I', attname, format_type(atttypid, atttypmod), key), ', ')
      INTO names, list
      FROM jsonb_each(m.columns), LATERAL (
           SELECT * FROM pg_attribute
            WHERE attrelid = relation AND NOT attisdropped
              AND (attname = key OR attrelid = m.relation AND to_jsonb(attnum) = value)
            ORDER BY attname <> key LIMIT 1) a;
    BEGIN
        EXECUTE format(E'SELECT ARRAY(SELECT (%s\n)::text FROM (SELECT %s FROM unnest($1) j) %I)', m.mapping ->> 'tenant',
                       list, (parse_ident(m.mapping ->> 'table'))[2]) INTO tenants USING rows;
    EXCEPTION WHEN lock_not_available THEN
        rows[1] := rows[1] || '{"weir_locked": true}';
    WHEN OTHERS OR assert_failure THEN -- the tenants stay unknown
    END;
    RETURN nullif(ARRAY(
        SELECT CASE WHEN j ? 'weir_known' THEN j
                    ELSE j || coalesce((SELECT jsonb_object_agg(key, weir.named_texts(value, names ->> key, sql, 8))
                                          FROM jsonb_each(j) WHERE jsonb_typeof(value) IN ('object', 'array')), '{}')
               END || jsonb_build_object('weir_known', coalesce(j ->> 'weir_known', tenant))
          FROM unnest(rows, tenants) r (j, tenant)), '{}');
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
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    FOR w IN DELETE FROM weir.waiting_usage
              WHERE source = name AND reason = why AND noted_at <= up_to AND why NOT IN ('posted', 'moving') RETURNING * LOOP
        RETURN NEXT w;
        IF bill AND why IN ('unreadable', 'invalid', 'unknown', 'locked') THEN
            RAISE EXCEPTION 'usage that is % can''t be billed as it is: weir doctor says what to do', why;
        ELSIF jsonb_typeof(w.was) = 'array' THEN
            w.reason := CASE WHEN NOT bill THEN 'moving' WHEN why = 'untraced' THEN 'approved' ELSE 'pending' END;
            INSERT INTO weir.waiting_usage OVERRIDING SYSTEM VALUE SELECT w.*;
        ELSIF bill OR w.usage ->> 'kind' IN ('sum', 'count') THEN
            PERFORM weir.record_changes(name, NULL, ARRAY[jsonb_populate_record(NULL::weir.reading, w.usage)],
                                        w.noted_at, CASE WHEN bill THEN '' ELSE 'moving' END);
        END IF;
    END LOOP;
    PERFORM weir.measure_changes(10000);
END
$function$;

-- Lists what weir.configure would end or replace. A row with a source stands for a meter that it would remove.
CREATE OR REPLACE FUNCTION weir.to_confirm(settings jsonb)
 RETURNS TABLE(change text, source text, meter text)
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
#variable_conflict use_column
BEGIN
    -- An entry's name is part of its rows' keys.
    SELECT format('usage.tables.%s is the entry %s under a new name, which would lose the refunds of its rows: '
                  'call it %2$s again, and give it "table: %s"', key, source, value -> meter ->> 'table') INTO change
      FROM weir.followed_meters JOIN pg_trigger ON tgfoid = to_regproc('weir.table_' || source), jsonb_each(settings -> 'tables')
     WHERE NOT settings -> 'tables' ? source AND key NOT IN (SELECT source FROM weir.followed_meters)
       AND tgrelid = to_regclass(value -> meter ->> 'table');
    IF FOUND THEN
        RAISE EXCEPTION '%', change;
    END IF;
    RETURN QUERY
    SELECT format('Stop billing %s from %s. Later refunds are lost.', meter, mapping ->> 'table'), source, meter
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
     ORDER BY 1;
END
$function$;

-- Reports whether a mapping may give a row another quantity tomorrow, as by a price or a plan in another table.
CREATE OR REPLACE FUNCTION weir.varies(mapping jsonb)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT mapping ->> 'kind' IN ('sum', 'count', 'span') AND weir.has_lookup((mapping ->> 'value') || ' ' || (mapping ->> 'where'))
$function$;
REVOKE ALL ON ROUTINE weir.varies(jsonb) FROM PUBLIC;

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
                  E'ROW(%L, %L %s, %L, weir_tenant, %s, (%s\n)::timestamptz, %s, (%s\n)::jsonb, (%s\n), %s)::weir.reading',
                  meter, kind, CASE WHEN weir.varies(mapping) THEN
                                    format($$|| CASE WHEN NOT (%s) THEN '!' ELSE '' END$$, weir.own_filter("where")) END, began,
                  format(CASE WHEN kind LIKE '%counters' THEN E'(%2$s\n)::numeric'
                              WHEN kind IN ('sum', 'count') -- a column that isn't filled yet differs from a refund
                              THEN E'CASE coalesce((true AND (%s\n))::int, 2) WHEN 1 THEN coalesce((%s\n)::numeric, 0) WHEN 2 THEN 0 END'
                              ELSE E'CASE WHEN (%s\n) THEN (%s\n)::numeric END' END, "where", value),
                  at, CASE WHEN kind LIKE '%counters' THEN format(E'CASE WHEN (%s\n) IS NOT TRUE THEN now() END', "where") ELSE until END,
                  dimensions, coalesce(key, row_key),
                  CASE WHEN weir.has_lookup(tenant) THEN
                       format(E'CASE WHEN %s THEN weir.named_texts(jsonb_build_object(%s), NULL, %L, 8)::text END',
                              CASE kind WHEN 'span' THEN 'true' ELSE 'weir_tenant IS NULL' END,
                              (SELECT string_agg(format('%L, %1$I', col), ', ') FROM jsonb_object_keys(columns) col
                                WHERE tenant ~* format('\m%s\M', regexp_replace(col, '\W', '.+', 'g'))), tenant)
                       ELSE 'NULL' END),
                  ', ' ORDER BY meter),
              min(tenant), readings_sql.relation, min((parse_ident("table"))[2]))
  FROM unnest(meters), jsonb_to_record(mapping)
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, until text, dimensions text, key text)
$function$;

-- Returns the part of a trigger that records the usual statement at half the cost: one valid and recent row of sums,
-- which is new or only raises its quantities. It leaves all else to weir.record_changes, whose rules it must follow.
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
        BEGIN %7$s
            IF TG_OP = 'INSERT' THEN
                SELECT %1$s, %2$s, 0 FROM new_rows %3$I
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value;
            ELSIF (SELECT ROW(%1$s, %2$s) FROM old_rows %3$I %9$s) = (SELECT ROW(%1$s, %2$s) FROM new_rows %3$I) THEN %8$s
                RETURN NULL;
            ELSE
                SELECT n.*, 0, o.v, (o.t, o.a, o.d, o.k) = (n.t, n.a, n.d, n.k) IS TRUE
                  FROM (SELECT %1$s, %2$s FROM old_rows %3$I) o (t, a, d, v, k),
                       (SELECT %1$s, %2$s FROM new_rows %3$I) n (t, a, d, v, k)
                  INTO STRICT weir_r.tenant_key, weir_r.at, weir_r.dimensions, weir_to, weir_r.key, weir_r.value,
                              weir_from, weir_same;
            END IF; %8$s
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            weir_same := false;
        END;
        IF weir_same IS NOT FALSE AND weir.recordable(weir_r) AND 1e29 > ALL (weir_to || weir_from)
           AND 0 <= ALL (weir_to || weir_from) AND %4$s AND current_setting('session_replication_role') <> 'replica'
           AND current_setting('check_function_bodies') = 'on'
           AND (lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')) IS NOT TRUE THEN
            %10$s INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT weir_r.tenant_key, (%5$L::text[])[i], weir_to[i] - coalesce(weir_from[i], 0), %6$s,
                   weir_r.dimensions, weir_r.key
              FROM generate_subscripts(weir_to, 1) i
             WHERE weir_to[i] <> coalesce(weir_from[i], 0) %11$s;
            RETURN NULL;
        END IF;
    END;$part$,
       format(E'(%s\n)::text COLLATE "C", (%s\n)::timestamptz, (%s\n)::jsonb, ARRAY[%s]', min(tenant), min(at),
              min(dimensions),
              string_agg(format(E'coalesce(CASE WHEN (%s\n) THEN (%s\n)::numeric %s END, 0)', "where", value,
                                CASE WHEN kind LIKE '%counters' THEN 'ELSE -1'
                                     WHEN weir.varies(mapping) THEN format('WHEN NOT (%s) THEN -1', weir.own_filter("where")) END), ', ')),
       min(row_key), min((parse_ident("table"))[2]),
       (SELECT string_agg(format('weir_to[%s] >= coalesce(weir_from[%1$s], 0)', i), ' AND ') FROM generate_subscripts(meters, 1) i) ||
       CASE WHEN min(kind) LIKE '%counters' THEN
                 CASE WHEN max(remapped_at) IS NOT NULL THEN ' AND 0 < ALL (coalesce(weir_from, ''{}''))' ELSE '' END
            ELSE format(' AND weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(greatest(began, remapped_at))) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END,
       min($$weir_hold := set_config('lock_timeout', '10ms', true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       min($$weir_hold := set_config('lock_timeout', weir_wait, true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       'WHERE (' || min(at) || E'\n)::timestamptz >= ' || quote_literal(max(remapped_at)),
       min('WITH billed AS (') FILTER (WHERE shared),
       'RETURNING *) INSERT INTO weir.row_shares
            SELECT at, at, clock_timestamp(), false, meter, key, tenant_key, dimensions, value, value FROM billed
             WHERE meter IN (' || string_agg(quote_literal(meter), ', ') FILTER (WHERE shared) || ')')
  FROM unnest(meters), jsonb_to_record(mapping)
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text),
       LATERAL (SELECT kind IN ('sum', 'count') AND weir.has_lookup(tenant) OR weir.varies(mapping)) s (shared)
HAVING bool_and(kind ~ 'sum|count')
$function$;
-- +goose StatementEnd
