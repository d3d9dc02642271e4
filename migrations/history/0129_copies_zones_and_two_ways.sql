-- +goose Up

-- +goose StatementBegin
-- The meters whose events seem to be recorded in two ways, or did once: see weir.notice_two_ways(). While since is set,
-- the meter's windows are held, and weir.usage keeps its rows.
CREATE TABLE IF NOT EXISTS weir.two_ways (
    meter       text COLLATE "C" NOT NULL,
    since       timestamptz,                                                 -- the answer covers what was recorded from then on; NULL: nothing is asked
    tables      text[] NOT NULL DEFAULT '{}'::text[],                        -- followed for the meter when weir asked; the cure may be to remove one
    answered_to timestamptz NOT NULL DEFAULT '-infinity'::timestamptz,       -- what was recorded earlier is settled; infinity: the events are different

    CONSTRAINT two_ways_pkey PRIMARY KEY (meter)
);

ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS backfilled_to timestamp with time zone;

ALTER TABLE weir.periods ADD COLUMN IF NOT EXISTS after_trial boolean;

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
    FOR entry IN SELECT * FROM jsonb_each(settings -> 'tables') LOOP
        setting := 'usage.tables.' || entry.key;
        settings := jsonb_set(settings, ARRAY['tables', entry.key], weir.with_zone(entry.key, entry.value));
    END LOOP;
    setting := 'usage';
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
    BEGIN
        columns := coalesce(weir.resolve_citext(format(
            'SELECT * FROM (%s) q (tenant_key, customer, paying, meters, exporter, name)', columns)), columns);
    EXCEPTION WHEN SQLSTATE 'WR001' THEN
        RAISE EXCEPTION '%', SQLERRM;
    END;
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

-- The customer whom outbox rows would name for a tenant's usage at a moment.
CREATE OR REPLACE FUNCTION weir.customer_of(tenant text, m weir.meters, moment timestamp with time zone)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN coalesce(CASE WHEN EXISTS (SELECT FROM weir.payers) THEN (weir.payer(tenant, m.exporter, m.meter, moment)).customer END,
                    (SELECT customer FROM weir.customers WHERE tenant_key = tenant COLLATE "C" AND exporter = m.exporter), tenant);
END
$function$;
REVOKE ALL ON ROUTINE weir.customer_of(text,weir.meters,timestamp with time zone) FROM PUBLIC;

-- Marks the vanished rows of a pass that were billed again under new keys, as when a table is refilled from a file.
--
-- A twin has the time, tenant and value of a vanished row, was billed later, and is in the table. Chance makes twins
-- too, above all in a table whose rows are deleted once they are processed. So it takes a refill: three or more rows
-- whose twins came without a minute's pause, only after all of those rows, and as most of their transactions.
--
--   copied_row    The times have microseconds. Three differ, or they are those of the first inserts.
--   maybe_copied  The times are coarser, so the numbers must agree: most of what these tenants have deleted in two
--                 days has exactly one twin. Two devices can still make that pattern.
--
-- Rows that were dealt with keep their places, so that no twin counts twice.
CREATE OR REPLACE FUNCTION weir.find_copied_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences d
                    WHERE pass = c.pass AND cause = 'vanished'
                      AND (at, -lacking) IN (SELECT at, value FROM weir.compared_rows WHERE pass = c.pass)) THEN
        RETURN;
    END IF;
    WITH bills AS (
        SELECT key, at, tenant_key, dimensions, sum(value) AS total, min(inserted_at) AS billed_at,
               (array_agg(value ORDER BY inserted_at, ctid))[1] AS first_value
          FROM weir.usage
         WHERE meter = m.meter AND at >= greatest(c.rows_from, c.read_from) AND starts_with(key, m.source || ':')
         GROUP BY key, at, tenant_key, dimensions
        HAVING bool_and(pg_visible_in_snapshot(xact, c.snapshot))
    ), notes AS (
        SELECT key, row_at AS at, max(level) AS taken_back
          FROM weir.row_notes
         WHERE meter = m.meter AND note IN ('copied', 'approved', 'decided')
         GROUP BY key, row_at
    ), rows AS (
        SELECT key, at, b.tenant_key, b.dimensions, billed_at, gone, n.key IS NOT NULL AS settled,
               coalesce(taken_back, CASE WHEN gone THEN total ELSE first_value END) AS value,
               date_trunc('milliseconds', at) <> at AS precise
          FROM bills b
          LEFT JOIN notes n USING (key, at)
          LEFT JOIN (SELECT key, at, lacking FROM weir.row_differences WHERE pass = c.pass AND cause = 'vanished') d USING (key, at),
               LATERAL (SELECT taken_back IS NOT NULL OR lacking IS NOT NULL) g (gone)
         WHERE taken_back IS NOT NULL OR lacking IS NULL OR total = -lacking -- one tenant has paid, and no change waits
    ), matched AS (
        SELECT *, (NOT gone AND NOT settled AND billed_at > min(billed_at) FILTER (WHERE gone) OVER alike
                   AND billed_at >= max(billed_at) FILTER (WHERE gone) OVER alike) IS TRUE AS is_twin
          FROM rows
         WHERE value > 0
        WINDOW alike AS (PARTITION BY at, tenant_key, dimensions, value)
    ), loaded AS ( -- An earlier refill may have vanished too. The same twins stand for each load.
        SELECT *, is_twin AND avg(is_twin::int) OVER transaction > 0.5 AS is_copy,
               CASE WHEN precise OR min(at) OVER transaction < max(at) OVER transaction THEN billed_at END AS load
          FROM matched
        WINDOW transaction AS (PARTITION BY billed_at)
    ), counted AS (
        SELECT *, count(*) FILTER (WHERE is_copy) OVER alike AS copies,
               min(billed_at) FILTER (WHERE is_copy) OVER alike AS copied_at,
               count(*) FILTER (WHERE gone AND NOT settled) OVER alike AS gone_in_all,
               count(*) OVER same_load AS gone_in_load,
               row_number() OVER (same_load ORDER BY billed_at DESC, key) AS place
          FROM loaded
         WHERE gone OR is_copy
        WINDOW alike AS (PARTITION BY at, tenant_key, dimensions, value),
               same_load AS (PARTITION BY at, tenant_key, dimensions, value, gone, load)
    ), vanished AS (
        SELECT *, place <= copies AND billed_at < copied_at AS is_copied FROM counted WHERE gone
    ), deleted AS (
        SELECT tenant_key, count(*) AS rows
          FROM vanished
         WHERE NOT is_copied AND NOT settled AND billed_at > c.began_at - interval '2 days'
         GROUP BY tenant_key
    ), originals AS (
        SELECT *, count(*) FILTER (WHERE pause > interval '1 min') OVER (ORDER BY copied_at) AS refill,
               settled OR copies IN (gone_in_all, gone_in_load) AS is_exact
          FROM (SELECT *, copied_at - lag(copied_at) OVER (ORDER BY copied_at) AS pause FROM vanished WHERE is_copied) v
    ), others AS (
        SELECT refill, sum(rows) AS deleted
          FROM (SELECT DISTINCT refill, tenant_key FROM originals) tenants
          JOIN deleted USING (tenant_key)
         GROUP BY refill
    ), refills AS (
        SELECT refill,
               CASE WHEN count(DISTINCT at) FILTER (WHERE precise) >= 3 OR bool_and(precise AND at = billed_at) THEN 'copied_row'
                    WHEN 2 * count(*) FILTER (WHERE is_exact) > count(*) + coalesce(min(deleted), 0)
                     AND (count(DISTINCT (at, value)) >= 3 OR bool_or(at <> date_trunc('second', at))) THEN 'maybe_copied'
               END AS cause
          FROM originals
          LEFT JOIN others USING (refill)
         GROUP BY refill
        HAVING count(*) >= 3 AND max(billed_at) < min(copied_at)
           AND (min(copied_at) < m.upgraded_at) IS NOT TRUE -- somebody may have refunded that by hand
    )
    UPDATE weir.row_differences d
       SET cause = r.cause, tenant_key = o.tenant_key, dimensions = o.dimensions
      FROM originals o JOIN refills r USING (refill)
     WHERE (d.pass, d.key, d.at) = (c.pass, o.key, o.at) AND r.cause IS NOT NULL AND NOT o.settled;
END
$function$;

-- Compares the rows that a pass has read with what they were billed, acts on the differences, and stores the result.
-- It reads no table of the application's. If the pass is void, it fails with serialization_failure.
--
-- The scratch tables have no useful statistics, so all joins are hash joins, whose work grows with the rows whatever the
-- planner expects. A relay's connection allows only nested loops over indexes, so each of its settings is undone here.
CREATE OR REPLACE FUNCTION weir.finish_comparison(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET enable_nestloop TO 'off'
 SET enable_mergejoin TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_seqscan TO 'on'
 SET enable_bitmapscan TO 'on'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '4'
 SET cpu_index_tuple_cost TO '0.005'
 SET plan_cache_mode TO 'force_custom_plan'
 SET max_parallel_workers_per_gather TO '0'
 SET work_mem TO '32MB'
 SET lock_timeout TO '10s'
 SET jit TO 'off'
AS $function$
DECLARE
    c       weir.comparisons;
    m       weir.followed_meters;
    partial boolean;
    summary jsonb;
    deleted numeric;
    kept    bigint;
BEGIN
    SELECT * INTO c FROM weir.comparisons WHERE pass = pass_id FOR UPDATE;
    IF NOT FOUND THEN -- another relay has taken over
        RETURN;
    END IF;
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    partial := c.resumed OR c.next_page > 0;
    c.read_from := greatest(c.read_from, c.next_time);
    SELECT jsonb_build_object('rows', count(*), 'total', trim_scale(coalesce(sum(value) FILTER (WHERE abs(value) < 1e29), 0))::text,
                              'from', greatest(c.rows_from, c.next_time), 'over_budget', partial, 'failed_rows', c.rows_failed,
                              'looked_up', weir.varies(m.mapping) OR weir.reads_clock(m.mapping),
                              'settings_from', CASE WHEN m.remapped_at > c.rows_from THEN m.remapped_at END)
      INTO summary
      FROM weir.compared_rows WHERE pass = c.pass AND coalesce(until, at) >= c.rows_from;

    IF m.mapping ->> 'kind' <> 'span' THEN
        PERFORM weir.find_differences(m, c);
        summary := summary || weir.judge_empty_rows(m, c);
        IF (NOT partial OR c.next_time IS NOT NULL) AND c.rows_failed = 0 THEN -- all rows from read_from on were read
            PERFORM weir.find_copied_rows(m, c);
        END IF;
    END IF;
    summary := summary || jsonb_build_object('unpriced', weir.find_unpriced(m, c));

    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- nobody settles or measures meanwhile; triggers only read this table
    IF m.mapping ->> 'kind' = 'span' THEN
        PERFORM weir.compare_spans(m, c);
    ELSE
        PERFORM weir.take_back_copies(m, c);
        PERFORM weir.excuse_differences(m, c);
        deleted := weir.cover_and_sum_deleted(m, c);
        IF NOT partial AND c.rows_failed = 0 AND deleted > 0 THEN -- rows that weren't read look deleted too
            summary := summary || jsonb_build_object('deleted', trim_scale(deleted)::text);
        END IF;
        PERFORM weir.hold_new_unit(m, c);
        PERFORM weir.take_back_repeats(m, c);
        PERFORM weir.offer_differences(m, c.pass, c.began_at);
    END IF;

    summary := summary || jsonb_build_object('earlier_bills', weir.find_earlier_bills(m, c));

    SELECT count(*) INTO kept FROM weir.compared_rows WHERE pass = c.pass;
    UPDATE weir.comparisons
       SET compared_at = began_at,
           result = summary,
           next_edge = least(date_trunc('month', now()) + interval '1 month',
                             (SELECT min(at) FROM weir.edges WHERE learnt IS NULL AND at > now()))
     WHERE pass = c.pass;
    PERFORM weir.end_comparison(c.pass, NULL);

    -- This comes last, and gives way at once, since listing a table's partitions locks them.
    SET LOCAL lock_timeout = '100ms';
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    IF NOT FOUND OR weir.comparison_basis(m) IS DISTINCT FROM c.basis OR weir.comparison_obstacle(m) IS NOT NULL
       OR c.rows_read <> kept
       OR EXISTS (SELECT FROM weir.usage_partitions WHERE emptied_at > c.began_at) THEN
        RAISE serialization_failure USING MESSAGE = 'the table, its settings or the kept usage changed during the comparison';
    END IF;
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
    key_index oid; -- NULL: the primary key
    keys     text;
    given    record;
    was      weir.followed_meters;
    m        weir.followed_meters;
    since    timestamptz;
    ahead    timestamptz; -- of the latest event that is recorded, which may lie in the future
    renamed  text; -- a pattern for quotes, and for the old and new names of columns
BEGIN
    PERFORM set_config('TimeZone', shared ->> 'zone', true);
    -- The counter of a period goes by a unique key with that period, which stays if the row returns under a new id.
    SELECT indexrelid INTO key_index
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL AND indnatts = indnkeyatts
     GROUP BY indexrelid, indisprimary
    HAVING bool_or(weir.mentions(shared ->> 'period_start', attname)) AND bool_and(attgenerated <> 'v')
       AND bool_and(attnotnull OR weir.mentions(concat_ws(' ', shared ->> 'period_start', shared ->> 'tenant'), attname))
     ORDER BY indisprimary, indexrelid::regclass::text
     LIMIT 1;
    -- A text in the key may be an address or a secret.
    SELECT string_agg(format(CASE WHEN attname = 'id' OR atttypid = ANY ('{int2,int4,int8,uuid}'::regtype[]) THEN '%I'
                                  ELSE 'md5(to_json(%I)::text)' END, attname), ', ' ORDER BY array_position(indkey, attnum))
      INTO keys
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND coalesce(indexrelid = key_index, indisprimary);
    IF EXISTS (SELECT FROM weir.unseen_writes(target)) THEN
        RAISE EXCEPTION 'triggers wouldn''t see all writes to %: see the limits in docs/billing/following.md', target;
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
        m.special := weir.special_columns(m.mapping);
        IF (m.mapping, m.special) IS DISTINCT FROM (was.mapping, was.special) OR was.misread IS NOT NULL THEN
            BEGIN
                m.resolved := weir.resolve_mapping(m.mapping);
                m.misread := NULL;
            EXCEPTION WHEN SQLSTATE 'WR001' THEN
                IF m.mapping IS DISTINCT FROM was.mapping THEN
                    RAISE EXCEPTION '%', SQLERRM;
                END IF;
                m.misread := SQLERRM; -- settings that are in use stay, and weir doctor fails
            END;
        END IF;
        m.row_key := format('left(concat_ws('':'', %L, %s), 240)', name,
                            coalesce(keys, format(E'extract(epoch FROM (%s\n)::timestamptz)', weir.mapping_sql(m) ->> 'at')));
        IF shared ->> 'kind' = 'period_counters' THEN -- each period of a row has its own key, as in quotas:7@2026-03-01T00:00:00
            m.row_key := format(
                E'concat(left(concat_ws('':'', %L, %s), 230), ''@'', to_char((%s\n)::timestamptz, ''YYYY-MM-DD"T"HH24:MI:SS''))', name,
                coalesce(keys, format(E'md5(concat(weir_tenant, (%s\n)::jsonb))', weir.mapping_sql(m) ->> 'dimensions')),
                weir.mapping_sql(m) ->> 'period_start');
        END IF;
        SELECT jsonb_object_agg(attname, attnum) INTO m.columns
          FROM pg_attribute, weir.mapping_pieces(weir.mapping_sql(m) || jsonb_build_object('id', keys))
         WHERE attrelid = target AND attnum > 0 AND weir.mentions(sql, attname);
        EXECUTE weir.readings_sql(ARRAY[m], format('(TABLE %s LIMIT 0)', target));
        IF (m.mapping, m.resolved, m.row_key) IS DISTINCT FROM (was.mapping, was.resolved, was.row_key)
           OR NOT weir.is_followed(m) THEN
            changed := true;
            since := CASE WHEN NOT attached AND m.mapping -> 'since' IS DISTINCT FROM was.mapping -> 'since'
                          THEN m.mapping ->> 'since' END;
            IF since < coalesce(was.began, 'infinity') THEN
                m.began := since;
                IF since < now() THEN
                    m.backfilled_to := greatest(was.backfilled_to, least(was.began, clock_timestamp()));
                END IF;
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
            IF EXISTS (SELECT FROM jsonb_each_text(weir.mapping_sql(was) - '{table,since}'::text[])
                        WHERE regexp_replace(value, renamed, '', 'g') <> regexp_replace(weir.mapping_sql(m) ->> key, renamed, '', 'g'))
               OR shared ->> 'kind' = 'period_counters' AND m.row_key <> was.row_key THEN -- its shares may have other keys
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
    IF EXISTS (SELECT FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
                WHERE p.oid = to_regproc('weir.table_' || name) AND proowner <> nspowner) THEN
        changed := true;
    END IF;
    IF changed THEN
        PERFORM weir.create_triggers(name, target);
    END IF;
    RETURN changed;
END
$function$;

-- Whether a row of weir.outbox is an event that the application has written for the provider's meter which m bills.
CREATE OR REPLACE FUNCTION weir.is_own_event(subject_kind text, subject_ref text, exporter text, mode text, payload jsonb, m weir.meters)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT subject_kind NOT IN ('window', 'window_copy', 'carry', 'adjustment') AND strpos(subject_ref, '~') = 0
   AND exporter = m.exporter AND mode = m.mode
   AND CASE WHEN m.payload ? 'feature' THEN payload ->> 'feature' = m.payload ->> 'feature'
            ELSE payload ->> 'meter' = coalesce(m.payload ->> 'meter', m.meter) END
   AND payload ->> 'value' ~ '^(?=.*[1-9])[0-9]{1,30}([.][0-9]{1,30})?$'
$function$;
REVOKE ALL ON ROUTINE weir.is_own_event(text,text,text,text,jsonb,weir.meters) FROM PUBLIC;

-- Compares the ways in which a meter's events were recorded from since on, up to the transaction upto. If sampled, it
-- reads only the latest few hundred events.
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
REVOKE ALL ON ROUTINE weir.match_ways(weir.meters,text[],timestamp with time zone,xid8,boolean) FROM PUBLIC;

-- Notes that a person has billed or dismissed usage that was set aside, so that the comparison doesn't offer it again.
CREATE OR REPLACE FUNCTION weir.note_decision(w weir.waiting_usage, bill boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    reading jsonb := coalesce(w.was -> 1, w.usage);
BEGIN
    IF w.reason = 'resized' THEN
        INSERT INTO weir.row_notes (meter, key, note, level)
        VALUES (w.meter, w.usage ->> 'row', 'level', CASE WHEN NOT bill THEN (w.usage ->> 'level')::numeric END);
    ELSIF reading ->> 'kind' IN ('sum', 'count', 'span') AND (NOT bill OR w.reason IN ('missed', 'before_upgrade')) THEN
        INSERT INTO weir.row_notes (meter, key, row_at, note)
        VALUES (w.meter, reading ->> 'key', (reading ->> 'at')::timestamptz, CASE WHEN bill THEN 'priced' ELSE 'decided' END);
    ELSIF reading ->> 'kind' IN ('sum', 'count') AND w.reason = 'loaded' THEN
        INSERT INTO weir.row_notes (meter, key, row_at, note)
        VALUES (w.meter, reading ->> 'key', (reading ->> 'at')::timestamptz, 'approved');
    END IF;
END
$function$;

-- Takes some of the rows that a pass counts, and notes in weir.two_ways the sums and counts whose events seem to be
-- recorded in two ways. A repeat changes no peak or level.
--
-- That both ways are in use means nothing: during a rolling deployment each event takes one of them, and quantities
-- recur. So one of these must hold, in the words of weir.match_ways():
--
--   - An event is together. Of a transaction that is too large to read, a hundred events in each way stand for that.
--   - While both ways were in use, they have got each customer's quantities equally often, with few exceptions. For at
--     least ten different quantities, one way's event directly follows the other's.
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
REVOKE ALL ON ROUTINE weir.notice_two_ways(json) FROM PUBLIC;

-- Adds a portion of the new usage of followed tables to weir.billed_rows, and forgets old events. It reports whether
-- more is left. The caller must have locked weir.followed_meters, so that no usage is added twice.
--
-- An event may have been billed twice if its new usage equals all that it had before, as in 60, 40, 100. Only the
-- comparison can tell that from a row that has doubled, so weir.audits gets the first such time since its last pass.
-- The same goes for three events with the time, tenant and value of earlier ones, which may have been deleted. Times
-- without microseconds recur by chance, so such an event must also be over a minute late.
CREATE OR REPLACE FUNCTION weir.remember_billed_rows(portion integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    horizon   constant timestamptz := now() - interval '36 days';
    present   constant pg_snapshot := pg_current_snapshot();
    reached   weir.billed_rows_cursor;
    next_xact xid8;   -- the first that this portion leaves out
    running   xid8[]; -- earlier ones that haven't ended
    goal      pg_snapshot;
    forgotten int;
    latest    timestamptz; -- no remembered event is later
BEGIN
    DELETE FROM weir.billed_rows WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.billed_rows WHERE at < horizon ORDER BY at LIMIT portion));
    GET DIAGNOSTICS forgotten = ROW_COUNT;
    IF NOT EXISTS (SELECT FROM weir.followed_meters WHERE mapping ->> 'kind' IN ('sum', 'count', 'counters', 'lifetime_counters')) THEN
        RETURN forgotten = portion;
    END IF;

    SELECT * INTO reached FROM weir.billed_rows_cursor;
    IF NOT FOUND THEN
        INSERT INTO weir.billed_rows_cursor VALUES (true, '1:1:', '-infinity', '-infinity') RETURNING * INTO reached;
    ELSIF pg_snapshot_xmax(reached.snapshot) > pg_snapshot_xmax(present) THEN -- a dump has brought another server's ids
        UPDATE weir.billed_rows_cursor SET snapshot = present, complete_from = now() RETURNING * INTO reached;
    END IF;

    SELECT xact::text::bigint + 1 INTO next_xact
      FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) ORDER BY xact OFFSET portion LIMIT 1;
    next_xact := least(next_xact, pg_snapshot_xmax(present));
    -- A snapshot doesn't list its own transaction, which may still write usage.
    running := ARRAY(SELECT x FROM (SELECT pg_snapshot_xip(present) UNION SELECT pg_current_xact_id_if_assigned()) r (x)
                      WHERE x < next_xact ORDER BY x);
    goal := format('%s:%s:%s', coalesce(running[1], next_xact), next_xact, array_to_string(running, ','));

    SELECT max(at) INTO latest FROM weir.billed_rows WHERE at < 'infinity';

    WITH fresh AS MATERIALIZED (
        SELECT meter, key, at, tenant_key, value, xact, inserted_at, place
          FROM (SELECT *, ctid AS place FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) AND xact < next_xact
                 UNION ALL
                SELECT *, ctid FROM weir.usage WHERE xact = ANY (ARRAY(SELECT pg_snapshot_xip(reached.snapshot)))) u
         WHERE pg_visible_in_snapshot(xact, goal)
    ), meters AS MATERIALIZED (
        SELECT source, meter, mapping ->> 'kind' LIKE '%counters' AS counters, weir.has_primary_key(m) AS has_key
          FROM weir.followed_meters m
         WHERE mapping ->> 'kind' IN ('sum', 'count', 'counters', 'lifetime_counters')
    ), entries AS MATERIALIZED (
        -- Rows without a primary key share their key with all others of their time, so no trigger must find them by it.
        SELECT CASE WHEN counters THEN 'infinity' ELSE at END AS at,
               weir.row_hash(f.meter, CASE WHEN has_key THEN key ELSE concat_ws(' ', key, tenant_key, value, xact) END) AS row_hash,
               source, f.meter, tenant_key, value, xact, inserted_at, place, has_key AND NOT counters AS is_compared
          FROM fresh f
          JOIN meters m ON m.meter = f.meter AND starts_with(key, source || ':')
         WHERE CASE WHEN counters THEN has_key ELSE at >= horizon END
    ), remembered AS (
        INSERT INTO weir.billed_rows AS b (at, row_hash, tenant_hash, value)
        SELECT at, row_hash, (array_agg(hashtext(meter || ' ' || tenant_key) ORDER BY value > 0 DESC, xact DESC))[1], sum(value)
          FROM entries
         GROUP BY 1, 2
            ON CONFLICT (at, row_hash) DO UPDATE
           SET value = b.value + excluded.value,
               tenant_hash = CASE WHEN excluded.value >= 0 THEN excluded.tenant_hash ELSE b.tenant_hash END,
               missed_at = NULL
        RETURNING at, row_hash, value
    ), unwound AS ( -- from each row's sum, back through its new entries
        SELECT source, meter, -change AS value,
               sum(change) OVER (PARTITION BY at, row_hash ORDER BY inserted_at DESC, place DESC) AS before
          FROM (SELECT at, row_hash, source, meter, -value AS change, inserted_at, place FROM entries WHERE is_compared
                 UNION ALL
                SELECT at, row_hash, NULL, NULL, value, 'infinity', NULL FROM remembered) steps
    ), events AS MATERIALIZED (
        SELECT at, row_hash, hashtext(meter || ' ' || tenant_key) AS tenant_hash, value, source, meter, inserted_at,
               at <> inserted_at AND (at <> date_trunc('milliseconds', at) OR at < inserted_at - interval '1 min') AS may_be_copy
          FROM entries
         WHERE is_compared AND value > 0
    ), twins AS (
        SELECT min(source) AS source, min(meter) AS meter, count(*) FILTER (WHERE may_be_copy) AS events
          FROM (TABLE events
                 UNION ALL -- a sample will do, where a whole day's rows have one time
                SELECT b.at, b.row_hash, b.tenant_hash, b.value, NULL, NULL, '-infinity', false
                  FROM (SELECT at, count(*) AS events FROM events WHERE may_be_copy AND at <= latest GROUP BY at) times,
                       LATERAL (SELECT * FROM weir.billed_rows WHERE at = times.at LIMIT times.events + 20) b) old_and_new
         GROUP BY at, tenant_hash, value
        HAVING min(row_hash) < max(row_hash) AND min(inserted_at) < max(inserted_at) FILTER (WHERE may_be_copy)
    ), suspected AS (
        INSERT INTO weir.audits AS a (kind, next_at, at)
        SELECT concat_ws('/', sign, source, meter), now(), clock_timestamp()
          FROM (SELECT DISTINCT 'surplus' AS sign, source, meter FROM unwound WHERE value > 0 AND value = before
                 UNION ALL
                SELECT 'twins', source, meter FROM twins GROUP BY source, meter HAVING sum(events) >= 3) repeats
            ON CONFLICT (kind) DO UPDATE
           SET at = excluded.at, result = json_build_object('before', a.at)
         WHERE a.at <= (SELECT max(began_at) FROM weir.comparisons c
                         WHERE concat_ws('/', split_part(a.kind, '/', 1), c.source, c.meter) = a.kind)
    ), removed AS (
        SELECT max(newest) AS newest FROM weir.usage_partitions WHERE emptied_at IS NOT NULL AND newest > reached.caught_up_at
    )
    UPDATE weir.billed_rows_cursor
       SET snapshot = goal,
           caught_up_at = CASE WHEN next_xact = pg_snapshot_xmax(present) THEN now() ELSE caught_up_at END,
           complete_from = greatest(complete_from, horizon, newest)
      FROM removed
     WHERE EXISTS (SELECT FROM fresh) OR newest IS NOT NULL; -- an idle relay writes nothing

    RETURN next_xact < pg_snapshot_xmax(present) OR forgotten = portion;
END
$function$;

-- Answers the question that weir.two_ways has for a meter, and has its held windows tried again. It returns the copies
-- that were recorded before a time, by tenant, or nothing if nothing is asked. A row without a tenant stands for none.
--
-- If the events are the same, each copy gets a correction. So a window drops what it holds of them, takes back what it
-- has sent, and still bills the events that took only one way. If there are later copies, the meter stays held.
CREATE OR REPLACE FUNCTION weir.settle_two_ways(meter_name text, same boolean, before timestamp with time zone)
 RETURNS TABLE(tenant text, events bigint, amount numeric)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
DECLARE
    asked weir.two_ways;
BEGIN
    SELECT * INTO asked FROM weir.two_ways WHERE meter = meter_name AND since < before FOR UPDATE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH copies AS MATERIALIZED (
        SELECT DISTINCT ON (n) e.*
          FROM weir.match_ways((SELECT m FROM weir.meters m WHERE meter = meter_name AND aggregate IN ('sum', 'count')
                                 ORDER BY valid_from DESC LIMIT 1),
                               asked.tables, asked.since, pg_snapshot_xmax(pg_current_snapshot()), sampled => false) e
         WHERE doubled
    ), corrected AS (
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions)
        SELECT tenant_key, meter_name, -value, at, dimensions FROM copies WHERE same AND recorded_at < before
    ), answered AS (
        UPDATE weir.two_ways
           SET answered_to = CASE WHEN same THEN before ELSE 'infinity' END,
               since = CASE WHEN same AND EXISTS (SELECT FROM copies WHERE recorded_at >= before) THEN before END
         WHERE meter = meter_name
    ), sums AS (
        SELECT tenant_key, count(*) AS events, sum(quantity) AS amount FROM copies WHERE recorded_at < before GROUP BY 1
    )
    SELECT sums.* FROM (SELECT) one LEFT JOIN sums ON true;

    INSERT INTO weir.flushes (tenant_key, edge) VALUES ('', 'infinity');
END
$function$;
REVOKE ALL ON ROUTINE weir.settle_two_ways(text,boolean,timestamp with time zone) FROM PUBLIC;

-- For each total of a tenant's meter that is dated at a time, and stands for the day that begins at another: when the
-- tenant went to another customer within that day, or else when its customer's trial ended or it became a subscriber
-- within it, or NULL. With usage at other times, it is no day's total. Its parts, at the day's start and at the result,
-- don't count.
CREATE OR REPLACE FUNCTION weir.subscribed_within(tenants text[], meters text[], dated timestamp with time zone[], days timestamp with time zone[])
 RETURNS timestamp with time zone[]
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
SELECT array_agg((
       SELECT divided
         FROM (SELECT exporter FROM weir.meters m WHERE m.meter = g.meter ORDER BY valid_from DESC LIMIT 1) m, LATERAL (
              SELECT coalesce(min(p.begins) FILTER (WHERE p.after_trial AND NOT p.repriced AND p.begins > g.day),
                              min(least(p.begins, p.added))) AS began
                FROM weir.periods p
               WHERE p.customer = coalesce((SELECT c.customer COLLATE "C" FROM weir.customers c
                                             WHERE (c.tenant_key, c.exporter) = (g.tenant, m.exporter)), g.tenant)
                 AND p.exporter = m.exporter AND p.item <> '' AND p.ends > g.day) s, LATERAL (
              SELECT coalesce(min(y.since), began) AS divided
                FROM weir.payers y
               WHERE (y.tenant_key, y.exporter) = (g.tenant, m.exporter)
                 AND CASE WHEN y.since > g.day AND y.since < g.day + interval '24 hours'
                          THEN (weir.payer(g.tenant, m.exporter, g.meter, y.since)).customer
                            <> (weir.payer(g.tenant, m.exporter, g.meter, g.day)).customer END) h
        WHERE divided > g.day AND divided < g.day + interval '24 hours'
          AND NOT EXISTS (SELECT FROM weir.windows w
                           WHERE (w.source, w.tenant_key, w.meter) = ('usage', g.tenant, g.meter)
                             AND w.from_at >= g.day AND w.from_at < g.day + interval '24 hours'
                             AND w.last_at NOT IN (g.at, g.day, divided)))
       ORDER BY g.n)
  FROM unnest(tenants, meters, dated, days) WITH ORDINALITY g (tenant, meter, at, day, n)
$function$;

-- Takes back the usage of the vanished rows that weir.find_copied_rows has marked. The bill stays with their twins, whose
-- later changes refer to it. Where the twins may be new usage, what is taken back waits for a person.
CREATE OR REPLACE FUNCTION weir.take_back_copies(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment constant timestamptz := clock_timestamp();
BEGIN
    PERFORM weir.record_changes(m.source, NULL, array_agg(r), moment, 'approved')
       FROM weir.row_differences d, weir.difference_readings(m, d.key, d.at, d.tenant_key, d.dimensions, d.lacking) r
      WHERE d.pass = c.pass AND d.cause IN ('copied_row', 'maybe_copied')
      GROUP BY d.tenant_key, date_trunc('hour', d.at);
    IF NOT FOUND THEN
        RETURN;
    END IF;

    WITH taken AS (
        DELETE FROM weir.row_differences WHERE pass = c.pass AND cause IN ('copied_row', 'maybe_copied') RETURNING *
    ), noted AS (
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at, level)
        SELECT m.meter, key, at, 'copied', moment, -lacking FROM taken
    ), listed AS (
        INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
        SELECT m.source, m.meter, key, at, tenant_key, dimensions, -lacking, moment FROM taken WHERE cause = 'copied_row'
    )
    INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
    SELECT m.source, m.meter, 'loaded', to_jsonb(r) || '{"cause": "copied"}', moment
      FROM taken t, weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, -t.lacking) r
     WHERE t.cause = 'maybe_copied';
END
$function$;
REVOKE ALL ON ROUTINE weir.take_back_copies(weir.followed_meters,weir.comparisons) FROM PUBLIC;

-- Removes what the comparison no longer needs. The triggers write notes even while it is turned off.
CREATE OR REPLACE FUNCTION weir.trim_comparisons()
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DELETE FROM weir.row_notes WHERE note = 'changed' AND noted_at < now() - interval '7 days';
DELETE FROM weir.row_notes n
 WHERE note IN ('unpriced', 'priced', 'moving', 'decided', 'level', 'ahead', 'copied', 'approved')
   AND noted_at < now() - interval '91 days' AND (row_at > now() - interval '91 days') IS NOT TRUE
   AND NOT (note IN ('moving', 'decided', 'level') -- a row may run for years
            AND meter IN (SELECT meter FROM weir.followed_meters WHERE mapping ->> 'kind' = 'span'));
DELETE FROM weir.repeated_usage t
 USING weir.comparisons c
 WHERE (t.source, t.meter) = (c.source, c.meter) AND taken_at < now() - interval '91 days';
SELECT weir.end_comparison(pass, 'interrupted')
  FROM (SELECT pass FROM weir.comparisons WHERE busy_until < now() FOR UPDATE SKIP LOCKED) abandoned;
DELETE FROM weir.comparisons c
 WHERE pass IS NULL AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters)
   AND NOT EXISTS (SELECT FROM weir.repeated_usage t WHERE (t.source, t.meter) = (c.source, c.meter));
SELECT weir.forget_deleted_counters();
$function$;

-- Returns the mappings of an entry of usage.tables, each with a zone. An entry without time_zone keeps the zone that is
-- stored for it. It is refused if it begins to read times that have no zone: they could be hours off.
CREATE OR REPLACE FUNCTION weir.with_zone(name text, mappings jsonb)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    shared   jsonb := jsonb_path_query_first(mappings, '$.*');
    stored   jsonb := (SELECT mapping FROM weir.followed_meters WHERE source = name LIMIT 1);
    answered boolean := false; -- the stored zone is in use for such times
    zoneless text;
BEGIN
    IF shared IS NULL OR shared ? 'zone' THEN
        RETURN mappings;
    END IF;
    IF EXISTS (SELECT FROM unnest('{table,at,until,period_start,period_end}'::text[]) setting
                WHERE shared -> setting IS DISTINCT FROM stored -> setting) THEN
        zoneless := weir.zoneless_time(shared);
    END IF;
    IF zoneless IS NOT NULL AND stored IS NOT NULL THEN
        BEGIN
            answered := weir.zoneless_time(stored) IS NOT NULL;
        EXCEPTION WHEN undefined_column OR undefined_table OR invalid_schema_name THEN -- the settings follow a rename
            answered := true;
        END;
    END IF;
    IF zoneless IS NOT NULL AND NOT answered THEN
        RAISE EXCEPTION '% reads a date or a timestamp without a zone, so usage could be billed hours early or late. Give '
                        'this table the zone in which your application writes it, as in "time_zone: America/Los_Angeles". '
                        'For the usual timestamps of Rails, Django and Prisma, write "time_zone: UTC"',
                        CASE WHEN starts_with(zoneless, 'period') THEN 'its day or period' ELSE format('"%s"', zoneless) END;
    END IF;
    RETURN (SELECT jsonb_object_agg(key, value || jsonb_build_object('zone', coalesce(stored ->> 'zone', 'UTC')))
              FROM jsonb_each(mappings));
END
$function$;
REVOKE ALL ON ROUTINE weir.with_zone(text,jsonb) FROM PUBLIC;

-- Returns the first of a mapping's times that depends on the session's zone, or NULL. That is one in which Postgres
-- turns a date, or a timestamp without a zone, into a timestamptz.
CREATE OR REPLACE FUNCTION weir.zoneless_time(mapping jsonb)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    casts    oid[] := '{timestamptz(date), timestamptz(timestamp), "timestamptz(date, time)"}'::regprocedure[];
    setting  text;
    zoneless boolean;
BEGIN
    FOREACH setting IN ARRAY '{at,until,period_start,period_end}'::text[] LOOP
        CONTINUE WHEN NOT mapping ? setting;
        EXECUTE format(E'CREATE VIEW weir.parsed_query AS SELECT (%s\n)::timestamptz AS at FROM %s %I', mapping ->> setting,
                       (mapping ->> 'table')::regclass, (parse_ident(mapping ->> 'table'))[2]);
        SELECT bool_or(id[1]::oid = ANY (casts)) INTO zoneless
          FROM pg_rewrite, regexp_matches(ev_action::text, ':funcid (\d+)', 'g') id
         WHERE ev_class = to_regclass('weir.parsed_query');
        DROP VIEW weir.parsed_query;
        IF zoneless THEN
            RETURN setting;
        END IF;
    END LOOP;
    RETURN NULL;
END
$function$;
REVOKE ALL ON ROUTINE weir.zoneless_time(jsonb) FROM PUBLIC;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
DROP ROUTINE IF EXISTS weir.zoneless_time(jsonb);

DROP ROUTINE IF EXISTS weir.with_zone(text,jsonb);

CREATE OR REPLACE FUNCTION weir.trim_comparisons()
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DELETE FROM weir.row_notes WHERE note = 'changed' AND noted_at < now() - interval '7 days';
DELETE FROM weir.row_notes n
 WHERE note IN ('unpriced', 'priced', 'moving', 'decided', 'level', 'ahead')
   AND noted_at < now() - interval '91 days' AND (row_at > now() - interval '91 days') IS NOT TRUE
   AND NOT (note IN ('moving', 'decided', 'level') -- a row may run for years
            AND meter IN (SELECT meter FROM weir.followed_meters WHERE mapping ->> 'kind' = 'span'));
DELETE FROM weir.repeated_usage t
 USING weir.comparisons c
 WHERE (t.source, t.meter) = (c.source, c.meter) AND taken_at < now() - interval '91 days';
SELECT weir.end_comparison(pass, 'interrupted')
  FROM (SELECT pass FROM weir.comparisons WHERE busy_until < now() FOR UPDATE SKIP LOCKED) abandoned;
DELETE FROM weir.comparisons c
 WHERE pass IS NULL AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters)
   AND NOT EXISTS (SELECT FROM weir.repeated_usage t WHERE (t.source, t.meter) = (c.source, c.meter));
SELECT weir.forget_deleted_counters();
$function$;

DROP ROUTINE IF EXISTS weir.take_back_copies(weir.followed_meters,weir.comparisons);

CREATE OR REPLACE FUNCTION weir.subscribed_within(tenants text[], meters text[], dated timestamp with time zone[], days timestamp with time zone[])
 RETURNS timestamp with time zone[]
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
SELECT array_agg((
       SELECT divided
         FROM (SELECT exporter FROM weir.meters m WHERE m.meter = g.meter ORDER BY valid_from DESC LIMIT 1) m, LATERAL (
              SELECT min(least(p.begins, p.added)) AS began
                FROM weir.periods p
               WHERE p.customer = coalesce((SELECT c.customer COLLATE "C" FROM weir.customers c
                                             WHERE (c.tenant_key, c.exporter) = (g.tenant, m.exporter)), g.tenant)
                 AND p.exporter = m.exporter AND p.item <> '' AND p.ends > g.day) s, LATERAL (
              SELECT coalesce(min(y.since), began) AS divided
                FROM weir.payers y
               WHERE (y.tenant_key, y.exporter) = (g.tenant, m.exporter)
                 AND CASE WHEN y.since > g.day AND y.since < g.day + interval '24 hours'
                          THEN (weir.payer(g.tenant, m.exporter, g.meter, y.since)).customer
                            <> (weir.payer(g.tenant, m.exporter, g.meter, g.day)).customer END) h
        WHERE divided > g.day AND divided < g.day + interval '24 hours'
          AND NOT EXISTS (SELECT FROM weir.windows w
                           WHERE (w.source, w.tenant_key, w.meter) = ('usage', g.tenant, g.meter)
                             AND w.from_at >= g.day AND w.from_at < g.day + interval '24 hours'
                             AND w.last_at NOT IN (g.at, g.day, divided)))
       ORDER BY g.n)
  FROM unnest(tenants, meters, dated, days) WITH ORDINALITY g (tenant, meter, at, day, n)
$function$;

DROP ROUTINE IF EXISTS weir.settle_two_ways(text,boolean,timestamp with time zone);

CREATE OR REPLACE FUNCTION weir.remember_billed_rows(portion integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    horizon   constant timestamptz := now() - interval '36 days';
    present   constant pg_snapshot := pg_current_snapshot();
    reached   weir.billed_rows_cursor;
    next_xact xid8;   -- the first that this portion leaves out
    running   xid8[]; -- earlier ones that haven't ended
    goal      pg_snapshot;
    forgotten int;
BEGIN
    DELETE FROM weir.billed_rows WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.billed_rows WHERE at < horizon ORDER BY at LIMIT portion));
    GET DIAGNOSTICS forgotten = ROW_COUNT;
    IF NOT EXISTS (SELECT FROM weir.followed_meters WHERE mapping ->> 'kind' IN ('sum', 'count', 'counters', 'lifetime_counters')) THEN
        RETURN forgotten = portion;
    END IF;

    SELECT * INTO reached FROM weir.billed_rows_cursor;
    IF NOT FOUND THEN
        INSERT INTO weir.billed_rows_cursor VALUES (true, '1:1:', '-infinity', '-infinity') RETURNING * INTO reached;
    ELSIF pg_snapshot_xmax(reached.snapshot) > pg_snapshot_xmax(present) THEN -- a dump has brought another server's ids
        UPDATE weir.billed_rows_cursor SET snapshot = present, complete_from = now() RETURNING * INTO reached;
    END IF;

    SELECT xact::text::bigint + 1 INTO next_xact
      FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) ORDER BY xact OFFSET portion LIMIT 1;
    next_xact := least(next_xact, pg_snapshot_xmax(present));
    -- A snapshot doesn't list its own transaction, which may still write usage.
    running := ARRAY(SELECT x FROM (SELECT pg_snapshot_xip(present) UNION SELECT pg_current_xact_id_if_assigned()) r (x)
                      WHERE x < next_xact ORDER BY x);
    goal := format('%s:%s:%s', coalesce(running[1], next_xact), next_xact, array_to_string(running, ','));

    WITH fresh AS MATERIALIZED (
        SELECT meter, key, at, tenant_key, value, xact, inserted_at, place
          FROM (SELECT *, ctid AS place FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) AND xact < next_xact
                 UNION ALL
                SELECT *, ctid FROM weir.usage WHERE xact = ANY (ARRAY(SELECT pg_snapshot_xip(reached.snapshot)))) u
         WHERE pg_visible_in_snapshot(xact, goal)
    ), meters AS MATERIALIZED (
        SELECT source, meter, mapping ->> 'kind' LIKE '%counters' AS counters, weir.has_primary_key(m) AS has_key
          FROM weir.followed_meters m
         WHERE mapping ->> 'kind' IN ('sum', 'count', 'counters', 'lifetime_counters')
    ), entries AS MATERIALIZED (
        -- Rows without a primary key share their key with all others of their time, so no trigger must find them by it.
        SELECT CASE WHEN counters THEN 'infinity' ELSE at END AS at,
               weir.row_hash(f.meter, CASE WHEN has_key THEN key ELSE concat_ws(' ', key, tenant_key, value, xact) END) AS row_hash,
               source, f.meter, tenant_key, value, xact, inserted_at, place, has_key AND NOT counters AS is_compared
          FROM fresh f
          JOIN meters m ON m.meter = f.meter AND starts_with(key, source || ':')
         WHERE CASE WHEN counters THEN has_key ELSE at >= horizon END
    ), remembered AS (
        INSERT INTO weir.billed_rows AS b (at, row_hash, tenant_hash, value)
        SELECT at, row_hash, (array_agg(hashtext(meter || ' ' || tenant_key) ORDER BY value > 0 DESC, xact DESC))[1], sum(value)
          FROM entries
         GROUP BY 1, 2
            ON CONFLICT (at, row_hash) DO UPDATE
           SET value = b.value + excluded.value,
               tenant_hash = CASE WHEN excluded.value >= 0 THEN excluded.tenant_hash ELSE b.tenant_hash END,
               missed_at = NULL
        RETURNING at, row_hash, value
    ), unwound AS ( -- from each row's sum, back through its new entries
        SELECT source, meter, -change AS value,
               sum(change) OVER (PARTITION BY at, row_hash ORDER BY inserted_at DESC, place DESC) AS before
          FROM (SELECT at, row_hash, source, meter, -value AS change, inserted_at, place FROM entries WHERE is_compared
                 UNION ALL
                SELECT at, row_hash, NULL, NULL, value, 'infinity', NULL FROM remembered) steps
    ), suspected AS (
        INSERT INTO weir.audits AS a (kind, next_at, at)
        SELECT concat_ws('/', 'surplus', source, meter), now(), clock_timestamp()
          FROM (SELECT DISTINCT source, meter FROM unwound WHERE value > 0 AND value = before) repeats
            ON CONFLICT (kind) DO UPDATE
           SET at = excluded.at, result = json_build_object('before', a.at)
         WHERE a.at <= (SELECT max(began_at) FROM weir.comparisons c WHERE concat_ws('/', 'surplus', c.source, c.meter) = a.kind)
    ), removed AS (
        SELECT max(newest) AS newest FROM weir.usage_partitions WHERE emptied_at IS NOT NULL AND newest > reached.caught_up_at
    )
    UPDATE weir.billed_rows_cursor
       SET snapshot = goal,
           caught_up_at = CASE WHEN next_xact = pg_snapshot_xmax(present) THEN now() ELSE caught_up_at END,
           complete_from = greatest(complete_from, horizon, newest)
      FROM removed
     WHERE EXISTS (SELECT FROM fresh) OR newest IS NOT NULL; -- an idle relay writes nothing

    RETURN next_xact < pg_snapshot_xmax(present) OR forgotten = portion;
END
$function$;

DROP ROUTINE IF EXISTS weir.notice_two_ways(json);

CREATE OR REPLACE FUNCTION weir.note_decision(w weir.waiting_usage, bill boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    reading jsonb := coalesce(w.was -> 1, w.usage);
BEGIN
    IF w.reason = 'resized' THEN
        INSERT INTO weir.row_notes (meter, key, note, level)
        VALUES (w.meter, w.usage ->> 'row', 'level', CASE WHEN NOT bill THEN (w.usage ->> 'level')::numeric END);
    ELSIF reading ->> 'kind' IN ('sum', 'count', 'span') AND (NOT bill OR w.reason IN ('missed', 'before_upgrade')) THEN
        INSERT INTO weir.row_notes (meter, key, row_at, note)
        VALUES (w.meter, reading ->> 'key', (reading ->> 'at')::timestamptz, CASE WHEN bill THEN 'priced' ELSE 'decided' END);
    END IF;
END
$function$;

DROP ROUTINE IF EXISTS weir.match_ways(weir.meters,text[],timestamp with time zone,xid8,boolean);

DROP ROUTINE IF EXISTS weir.is_own_event(text,text,text,text,jsonb,weir.meters);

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
    key_index oid; -- NULL: the primary key
    keys     text;
    given    record;
    was      weir.followed_meters;
    m        weir.followed_meters;
    since    timestamptz;
    ahead    timestamptz; -- of the latest event that is recorded, which may lie in the future
    renamed  text; -- a pattern for quotes, and for the old and new names of columns
BEGIN
    PERFORM set_config('TimeZone', shared ->> 'zone', true);
    -- The counter of a period goes by a unique key with that period, which stays if the row returns under a new id.
    SELECT indexrelid INTO key_index
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL AND indnatts = indnkeyatts
     GROUP BY indexrelid, indisprimary
    HAVING bool_or(weir.mentions(shared ->> 'period_start', attname)) AND bool_and(attgenerated <> 'v')
       AND bool_and(attnotnull OR weir.mentions(concat_ws(' ', shared ->> 'period_start', shared ->> 'tenant'), attname))
     ORDER BY indisprimary, indexrelid::regclass::text
     LIMIT 1;
    -- A text in the key may be an address or a secret.
    SELECT string_agg(format(CASE WHEN attname = 'id' OR atttypid = ANY ('{int2,int4,int8,uuid}'::regtype[]) THEN '%I'
                                  ELSE 'md5(to_json(%I)::text)' END, attname), ', ' ORDER BY array_position(indkey, attnum))
      INTO keys
      FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY (indkey)
     WHERE indrelid = target AND coalesce(indexrelid = key_index, indisprimary);
    IF EXISTS (SELECT FROM weir.unseen_writes(target)) THEN
        RAISE EXCEPTION 'triggers wouldn''t see all writes to %: see the limits in docs/billing/following.md', target;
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
        m.special := weir.special_columns(m.mapping);
        IF (m.mapping, m.special) IS DISTINCT FROM (was.mapping, was.special) OR was.misread IS NOT NULL THEN
            BEGIN
                m.resolved := weir.resolve_mapping(m.mapping);
                m.misread := NULL;
            EXCEPTION WHEN SQLSTATE 'WR001' THEN
                IF m.mapping IS DISTINCT FROM was.mapping THEN
                    RAISE EXCEPTION '%', SQLERRM;
                END IF;
                m.misread := SQLERRM; -- settings that are in use stay, and weir doctor fails
            END;
        END IF;
        m.row_key := format('left(concat_ws('':'', %L, %s), 240)', name,
                            coalesce(keys, format(E'extract(epoch FROM (%s\n)::timestamptz)', weir.mapping_sql(m) ->> 'at')));
        IF shared ->> 'kind' = 'period_counters' THEN -- each period of a row has its own key, as in quotas:7@2026-03-01T00:00:00
            m.row_key := format(
                E'concat(left(concat_ws('':'', %L, %s), 230), ''@'', to_char((%s\n)::timestamptz, ''YYYY-MM-DD"T"HH24:MI:SS''))', name,
                coalesce(keys, format(E'md5(concat(weir_tenant, (%s\n)::jsonb))', weir.mapping_sql(m) ->> 'dimensions')),
                weir.mapping_sql(m) ->> 'period_start');
        END IF;
        SELECT jsonb_object_agg(attname, attnum) INTO m.columns
          FROM pg_attribute, weir.mapping_pieces(weir.mapping_sql(m) || jsonb_build_object('id', keys))
         WHERE attrelid = target AND attnum > 0 AND weir.mentions(sql, attname);
        EXECUTE weir.readings_sql(ARRAY[m], format('(TABLE %s LIMIT 0)', target));
        IF (m.mapping, m.resolved, m.row_key) IS DISTINCT FROM (was.mapping, was.resolved, was.row_key)
           OR NOT weir.is_followed(m) THEN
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
            IF EXISTS (SELECT FROM jsonb_each_text(weir.mapping_sql(was) - '{table,since}'::text[])
                        WHERE regexp_replace(value, renamed, '', 'g') <> regexp_replace(weir.mapping_sql(m) ->> key, renamed, '', 'g'))
               OR shared ->> 'kind' = 'period_counters' AND m.row_key <> was.row_key THEN -- its shares may have other keys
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
    IF EXISTS (SELECT FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
                WHERE p.oid = to_regproc('weir.table_' || name) AND proowner <> nspowner) THEN
        changed := true;
    END IF;
    IF changed THEN
        PERFORM weir.create_triggers(name, target);
    END IF;
    RETURN changed;
END
$function$;

CREATE OR REPLACE FUNCTION weir.finish_comparison(pass_id uuid)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET enable_nestloop TO 'off'
 SET enable_mergejoin TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_seqscan TO 'on'
 SET enable_bitmapscan TO 'on'
 SET seq_page_cost TO '1'
 SET random_page_cost TO '4'
 SET cpu_index_tuple_cost TO '0.005'
 SET plan_cache_mode TO 'force_custom_plan'
 SET max_parallel_workers_per_gather TO '0'
 SET work_mem TO '32MB'
 SET lock_timeout TO '10s'
 SET jit TO 'off'
AS $function$
DECLARE
    c       weir.comparisons;
    m       weir.followed_meters;
    partial boolean;
    summary jsonb;
    deleted numeric;
    kept    bigint;
BEGIN
    SELECT * INTO c FROM weir.comparisons WHERE pass = pass_id FOR UPDATE;
    IF NOT FOUND THEN -- another relay has taken over
        RETURN;
    END IF;
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    partial := c.resumed OR c.next_page > 0;
    c.read_from := greatest(c.read_from, c.next_time);
    SELECT jsonb_build_object('rows', count(*), 'total', trim_scale(coalesce(sum(value) FILTER (WHERE abs(value) < 1e29), 0))::text,
                              'from', greatest(c.rows_from, c.next_time), 'over_budget', partial, 'failed_rows', c.rows_failed,
                              'looked_up', weir.varies(m.mapping) OR weir.reads_clock(m.mapping),
                              'settings_from', CASE WHEN m.remapped_at > c.rows_from THEN m.remapped_at END)
      INTO summary
      FROM weir.compared_rows WHERE pass = c.pass AND coalesce(until, at) >= c.rows_from;

    IF m.mapping ->> 'kind' <> 'span' THEN
        PERFORM weir.find_differences(m, c);
        summary := summary || weir.judge_empty_rows(m, c);
        IF NOT partial AND c.rows_failed = 0 THEN
            PERFORM weir.find_copied_rows(m, c);
        END IF;
    END IF;
    summary := summary || jsonb_build_object('unpriced', weir.find_unpriced(m, c));

    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- nobody settles or measures meanwhile; triggers only read this table
    IF m.mapping ->> 'kind' = 'span' THEN
        PERFORM weir.compare_spans(m, c);
    ELSE
        PERFORM weir.excuse_differences(m, c);
        deleted := weir.cover_and_sum_deleted(m, c);
        IF NOT partial AND c.rows_failed = 0 AND deleted > 0 THEN -- rows that weren't read look deleted too
            summary := summary || jsonb_build_object('deleted', trim_scale(deleted)::text);
        END IF;
        PERFORM weir.hold_new_unit(m, c);
        PERFORM weir.take_back_repeats(m, c);
        PERFORM weir.offer_differences(m, c.pass, c.began_at);
    END IF;

    summary := summary || jsonb_build_object('earlier_bills', weir.find_earlier_bills(m, c));

    SELECT count(*) INTO kept FROM weir.compared_rows WHERE pass = c.pass;
    UPDATE weir.comparisons
       SET compared_at = began_at,
           result = summary,
           next_edge = least(date_trunc('month', now()) + interval '1 month',
                             (SELECT min(at) FROM weir.edges WHERE learnt IS NULL AND at > now()))
     WHERE pass = c.pass;
    PERFORM weir.end_comparison(c.pass, NULL);

    -- This comes last, and gives way at once, since listing a table's partitions locks them.
    SET LOCAL lock_timeout = '100ms';
    SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (c.source, c.meter);
    IF NOT FOUND OR weir.comparison_basis(m) IS DISTINCT FROM c.basis OR weir.comparison_obstacle(m) IS NOT NULL
       OR c.rows_read <> kept
       OR EXISTS (SELECT FROM weir.usage_partitions WHERE emptied_at > c.began_at) THEN
        RAISE serialization_failure USING MESSAGE = 'the table, its settings or the kept usage changed during the comparison';
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION weir.find_copied_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences d
                    WHERE pass = c.pass AND cause = 'vanished'
                      AND (at, -lacking) IN (SELECT at, value FROM weir.compared_rows WHERE pass = c.pass)) THEN
        RETURN;
    END IF;
    WITH billed AS (
        SELECT key, at, u.tenant_key, sum(u.value) AS value, min(inserted_at) AS billed_at, count(*) AS entries, cause,
               count(*) OVER (PARTITION BY min(inserted_at)) AS billed_together
          FROM weir.usage u
          LEFT JOIN (SELECT * FROM weir.row_differences WHERE pass = c.pass) d USING (key, at)
         WHERE meter = m.meter AND at >= c.rows_from AND starts_with(key, m.source || ':')
         GROUP BY key, at, u.tenant_key, cause
    ), numbered AS (
        SELECT *, row_number() OVER (PARTITION BY at, tenant_key, value, cause ORDER BY billed_at DESC, key) AS place
          FROM billed
         WHERE value > 0 AND (cause = 'vanished' OR cause IS NULL AND entries = 1)
    ), pairs AS (
        SELECT original.key, at, twin.billed_at, twin.billed_together
          FROM numbered original
          JOIN numbered twin USING (at, tenant_key, value, place)
         WHERE original.cause = 'vanished' AND twin.cause IS NULL AND twin.billed_at > original.billed_at
    ), refills AS (
        SELECT billed_at
          FROM pairs
         GROUP BY billed_at, billed_together
        HAVING count(*) >= 3 AND 2 * count(*) > billed_together
           AND (count(DISTINCT at) >= 3 OR bool_or(at <> date_trunc('second', at)))
    )
    UPDATE weir.row_differences d
       SET cause = 'copied_row'
      FROM pairs p JOIN refills USING (billed_at)
     WHERE (d.pass, d.key, d.at) = (c.pass, p.key, p.at) AND d.offered IS NULL;
END
$function$;

DROP ROUTINE IF EXISTS weir.customer_of(text,weir.meters,timestamp with time zone);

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
    BEGIN
        columns := coalesce(weir.resolve_citext(format(
            'SELECT * FROM (%s) q (tenant_key, customer, paying, meters, exporter, name)', columns)), columns);
    EXCEPTION WHEN SQLSTATE 'WR001' THEN
        RAISE EXCEPTION '%', SQLERRM;
    END;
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

ALTER TABLE weir.periods DROP COLUMN IF EXISTS after_trial;

ALTER TABLE weir.followed_meters DROP COLUMN IF EXISTS backfilled_to;

DROP TABLE IF EXISTS weir.two_ways;
-- +goose StatementEnd
