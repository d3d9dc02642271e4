-- +goose Up

-- +goose StatementBegin
-- Bills the usage of followed tables that can be read by now, and looks for rows that no trigger has recorded.
-- It returns a sentence for each thing that a person should know of that.
--
-- Triggers record a change in its own transaction. So one statement sees a table and its recorded usage at the same
-- point, and their difference is exact without a lock. Only rows with a start and an end need one.
CREATE OR REPLACE FUNCTION weir.catch_up_tables()
 RETURNS SETOF text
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
    present text[];      -- the keys of the table's rows
    culprit text;
    trimmed timestamptz; -- weir.usage has all that was recorded later
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    UPDATE weir.followed_meters SET failed_row = NULL WHERE failed_row IS NOT NULL; -- another failure undoes this
    PERFORM weir.record_postponed();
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
                SELECT weir.record_changes($1, NULL, ARRAY[r], noted_at, 'approved') FROM found$q$, rows) USING m.source, m.meter;
        END IF;
        CONTINUE WHEN m.unread IS NULL;

        LOCK weir.usage IN ACCESS SHARE MODE;
        trimmed := (SELECT coalesce(max(newest), '-infinity') FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
        hold := CASE WHEN m.trusted_at > trimmed THEN 'approved' ELSE 'missed' END;
        IF kind = 'span' THEN
            EXECUTE format('LOCK %s IN SHARE MODE', m.mapping ->> 'table');
            EXECUTE format('SELECT ARRAY(SELECT key FROM %s t)', rows) INTO present;
            RETURN QUERY SELECT * FROM weir.describe_vanished_spans(m, present);
            PERFORM weir.end_spans(m.source, m.meter, present);
            EXECUTE format($q$
                SELECT weir.record_span(r, clock_timestamp(), 'reread')
                  FROM %s t JOIN weir.spans s USING (meter, key)
                 WHERE (seen ->> 'until')::timestamptz > now() AND (seen_at < $1 OR $2 AND NOT t.excluded)$q$, rows)
              USING CASE WHEN lower(m.unread) < m.mapped_from THEN m.remapped_at END, weir.varies(m.mapping);
            EXECUTE format($q$
                SELECT weir.record_changes($1, array_agg(weir.new_reading(t.meter, kind, t.key)), array_agg(r), clock_timestamp(),
                                           CASE WHEN seen IS NULL THEN $2 ELSE 'approved' END)
                  FROM %s t LEFT JOIN weir.spans s USING (meter, key)
                 WHERE coalesce(until > now() OR (seen ->> 'until')::timestamptz <> until, until > began)
                   AND (seen IS NOT NULL OR value <> 0 AND ($2 = 'approved' OR until > now() - interval '90 days'))
                 GROUP BY seen IS NULL$q$, rows)
              USING m.source, hold;
        ELSIF kind LIKE '%counters' THEN -- nobody knows what they have gained
            EXECUTE format('INSERT INTO weir.waiting_usage (source, meter, reason) SELECT $1, $2, ''unknown''
                              FROM %s t LIMIT 1', rows) USING m.source, m.meter;
        ELSIF hold = 'missed' AND kind IN ('sum', 'count') AND weir.has_primary_key(m) THEN
            PERFORM weir.find_missed(m, m.unread * tstzrange(trimmed, NULL, '()'));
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
                  FROM (SELECT weir.new_reading($1, $2, key, tenant_key, at, dimensions,
                                                coalesce(level, trim_scale(round(lacking, 20) / copies))) AS r,
                               row_number() OVER () AS i
                          FROM compared, abs(CASE $2 WHEN 'count' THEN lacking ELSE 1 END) copies,
                               generate_series(1, copies)
                         WHERE CASE WHEN level IS NOT NULL THEN unseen ELSE differs OR $5 = 'approved' AND lacking > 0 END) u
                 GROUP BY i / 50000$q$, rows)
                USING m.meter, kind, m.unread * tstzrange(CASE WHEN hold = 'missed' THEN trimmed END, NULL, '()'),
                      m.source, hold
            LOOP
                PERFORM weir.record_changes(m.source, NULL, missed, CASE hold WHEN 'approved' THEN '-infinity' ELSE now() END, hold);
            END LOOP;
        END IF;
        UPDATE weir.followed_meters SET unread = NULL, trusted_at = NULL WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
    PERFORM weir.settle_waiting(source, 'reinserted', 'infinity', mapping ->> 'reinserted' = 'adds') FROM weir.followed_meters
      WHERE mapping ? 'reinserted' AND source IN (SELECT source FROM weir.waiting_usage WHERE reason = 'reinserted');
    PERFORM weir.measure_changes(10000);
    PERFORM weir.find_admitted(f) FROM weir.followed_meters f WHERE admitted IS NOT NULL AND unread IS NULL AND weir.is_followed(f);
EXCEPTION WHEN OTHERS THEN
    IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
        RAISE;
    END IF;
    FOR m IN SELECT * FROM weir.followed_meters f WHERE coalesce(unread, admitted) IS NOT NULL AND weir.is_followed(f) LOOP
        culprit := weir.first_unreadable_row(m);
        IF culprit IS NOT NULL THEN
            RAISE EXCEPTION 'usage.tables.%.meters.%: weir can''t read the existing rows, since the SQL fails for one: %. '
                            'Correct the SQL, or correct the row after SET LOCAL weir.moving = on, and run weir migrate up again. '
                            'This shows the row: %',
                            m.source, m.meter, SQLERRM, culprit
                  USING TABLE = m.source, DETAIL = culprit;
        END IF;
    END LOOP;
    RAISE;
END
$function$;

-- Describes the rows of a pass that are unbilled because their lookup finds nothing, or returns NULL if there are none.
--
-- A stream that has failed also leaves a NULL, but for lack of an input of its own. So a row counts only if it has all
-- its inputs, or the same ones as a row that has a value. A free tenant needs no price.
CREATE OR REPLACE FUNCTION weir.find_unpriced(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT weir.has_lookup(m.mapping ->> 'value') THEN
        RETURN NULL;
    END IF;
    IF c.compared_at IS NULL THEN -- no trigger has noted the rows from before an upgrade, or those that since asks for
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'unpriced', c.began_at
          FROM weir.compared_rows r
         WHERE pass = c.pass AND inside AND value IS NULL AND seen_at IS NULL
           AND (at < m.upgraded_at OR m.mapping ? 'since')
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key) = (r.pass, r.key))
           AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE (n.meter, n.key) = (m.meter, r.key));
    END IF;
    RETURN (
        SELECT jsonb_build_object('rows', count(*) OVER (), 'since', at, 'key', key, 'tenant', left(tenant_key, 255))
          FROM weir.compared_rows r
          JOIN weir.unpriced_rows(m.meter) USING (key, at)
         WHERE pass = c.pass AND inside AND value IS NULL AND tenant_key IS NOT NULL
           AND (inputs !~ '[nz]' -- none of the row's own inputs is NULL or 0
                OR inputs IN (SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key, d.at) = (r.pass, r.key, r.at))
           AND NOT EXISTS (SELECT FROM weir.customers k WHERE k.tenant_key = r.tenant_key AND (NOT paying OR paying IS NULL AND customer IS NULL))
         ORDER BY at, key
         LIMIT 1);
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
    END IF;
    summary := summary || jsonb_build_object('unpriced', weir.find_unpriced(m, c));

    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- nobody settles or measures meanwhile; triggers only read this table
    IF m.mapping ->> 'kind' = 'span' THEN
        PERFORM weir.compare_spans(m, c);
    ELSE
        PERFORM weir.excuse_differences(m, c);
        -- What stays billed for deleted rows: if they were billed 300, and 100 of that covers a row with a new key, it is 200.
        SELECT (SELECT coalesce(sum(lacking), 0) FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished') + sum(lacking) INTO deleted
          FROM weir.row_differences d WHERE pass = c.pass AND cause = 'vanished' AND at >= c.rows_from
               AND NOT EXISTS (SELECT FROM weir.usage u -- the pass hasn't read a row that was written meanwhile
                                WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot)
                                  AND (u.meter, u.key) = (m.meter, d.key))
               AND NOT EXISTS (SELECT FROM weir.waiting_usage w -- that isn't billed yet
                                WHERE (w.source, w.meter, w.usage ->> 'key') = (m.source, m.meter, d.key) AND NOT w.usage ? 'compared');
        PERFORM weir.cover_differences(c.pass);
        SELECT coalesce(sum(lacking), 0) - deleted INTO deleted FROM weir.row_differences WHERE pass = c.pass;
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
    ELSIF shared ? 'period_start' AND keys IS NULL AND NOT shared ? 'reinserted'
          AND NOT EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping ? 'period_start') THEN
        RAISE EXCEPTION '% has no key, so weir can''t tell a new total from a further row. Add a unique key of its tenant and period. '
                        'Or set reinserted: to replaces if rows are deleted and inserted with a new total, and otherwise to adds', target;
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
            IF EXISTS (SELECT FROM jsonb_each_text(weir.mapping_sql(was) - '{table,since,reinserted}'::text[])
                        WHERE regexp_replace(value, renamed, '', 'g') <> regexp_replace(weir.mapping_sql(m) ->> key, renamed, '', 'g'))
               OR shared ->> 'kind' = 'period_counters' AND m.row_key <> was.row_key THEN -- its shares may have other keys
                m.mapped_from := clock_timestamp();
                m.remapped_at := greatest(clock_timestamp(), ahead);
                m.earlier := to_jsonb(was) - 'earlier';
                m.shared_from := NULL;
                PERFORM weir.offer_moved_counters(m, was) WHERE shared ->> 'kind' LIKE '%counters' AND was.mapping ->> 'kind' LIKE '%counters';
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
    changed := changed OR shared ->> 'kind' !~ '^(lifetime_|restarting_|)counters' AND 2 > (
        SELECT count(*) FROM pg_trigger WHERE tgrelid = target AND tgenabled = 'A' AND tgname ~ ('^weir_' || name || '_(delete|empty)$'));
    IF changed THEN
        PERFORM weir.create_triggers(name, target);
    END IF;
    RETURN changed;
END
$function$;

-- Leaves changes of sums and counters to a person if they look like a new unit: 20 rows have moved over fivefold in the same
-- direction within five minutes. Requests that end do that too, so rows of the last hour count only if most share their
-- factor. Once a person has billed such changes, those of up to twice their size are ordinary.
CREATE OR REPLACE FUNCTION weir.hold_rewrites()
 RETURNS void
 LANGUAGE sql
AS $function$
WITH changes AS (
    SELECT id, source, meter, reason, noted_at, factor > 1 AS rises,
           coalesce(was -> 0 ->> 'at', usage ->> 'at')::timestamptz < noted_at - interval '1 hour'
           OR factor > 0 AND 2 * count(*) OVER (PARTITION BY source, meter, round(ln(nullif(factor, 0)), 2))
                             > count(*) OVER (PARTITION BY source, meter, factor > 1) AS counts
      FROM weir.waiting_usage CROSS JOIN CAST(usage ->> 'factor' AS numeric) factor
      LEFT JOIN (SELECT meter, min(nullif(level, 0)) / 2 AS lowest, max(level) * 2 AS highest, min(level) AS smallest
                   FROM weir.row_notes WHERE note = 'rescaled' GROUP BY meter) billed USING (meter)
     WHERE factor NOT BETWEEN least(lowest, 1) AND greatest(highest, 1) AND factor IS DISTINCT FROM smallest
       AND (reason IN ('late', 'posted', 'pending') AND NOT usage ? 'cause' OR reason = 'old' AND noted_at > now() - interval '10 min')
), held AS (
    UPDATE weir.waiting_usage w SET reason = 'old', usage = usage || '{"cause": "rescaled"}'
      FROM (SELECT *, count(*) FILTER (WHERE counts) OVER nearby AS together FROM changes
            WINDOW nearby AS (PARTITION BY source, meter, rises ORDER BY noted_at RANGE BETWEEN '5 min' PRECEDING AND '5 min' FOLLOWING)) c
     WHERE w.id = c.id AND together >= 20 AND c.reason <> 'old'
 RETURNING data, c.reason = 'posted' AS was_billed
)
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
SELECT tenant_key, meter, -value, at, dimensions, key FROM held, jsonb_populate_recordset(NULL::weir.reading, data) WHERE was_billed AND value <> 0
$function$;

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
    ELSIF bill AND w.usage ->> 'cause' = 'rescaled' THEN
        INSERT INTO weir.row_notes (meter, key, note, level) VALUES (w.meter, '', 'rescaled', (w.usage ->> 'factor')::numeric);
    END IF;
END
$function$;

-- Sets aside what counters have gained in a column that only their new settings read: 30 if it has 130 where the earlier
-- one has 100, and 30 if it has only those. A column that is added to a sum is a new price. The table must be locked.
CREATE OR REPLACE FUNCTION weir.offer_moved_counters(m weir.followed_meters, was weir.followed_meters)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF (SELECT bool_or(is_read AND NOT was_read) AND (bool_or(was_read AND NOT is_read) OR m.mapping ->> 'value' !~ '[+*]') FROM weir.quantity_columns(m)) THEN
        m.resolved['value'] := to_jsonb(format('(SELECT CASE WHEN n >= o THEN n - o ELSE n END FROM (SELECT %s, %s) v (n, o))', weir.value_sql(m), weir.value_sql(was)));
        EXECUTE format($q$
            INSERT INTO weir.waiting_usage (source, meter, reason, usage)
            SELECT $1, (r).meter, 'missed', to_jsonb(r) || jsonb_build_object('at', weir.counter_time(r, now()), 'cause', 'moved_column')
              FROM (%s) q (r) WHERE (r).value > 0 AND NOT (r).paused AND weir.recordable(r) AND coalesce((r).period_end > (r).began, true)$q$,
            weir.readings_sql(ARRAY[m], m.mapping ->> 'table')) USING m.source;
    END IF;
EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception THEN -- the triggers have failed too, and so have saved the rows
END
$function$;
REVOKE ALL ON ROUTINE weir.offer_moved_counters(weir.followed_meters,weir.followed_meters) FROM PUBLIC;

-- Is the part of weir.record_changes for updated counters. A change is billed to the tenant that the row then has.
CREATE OR REPLACE FUNCTION weir.record_changed_counters(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    remapped text[] := ARRAY(SELECT meter FROM weir.followed_meters m
                              WHERE m.source = record_changed_counters.source AND remapped_at IS NOT NULL);
    old      weir.reading;
    new      weir.reading;
    earlier  weir.reading;
    entry    weir.reading;
    entries  weir.reading[];
    marker   weir.reading; -- a change of 0
BEGIN
    IF handling = 'moving' THEN
        RETURN;
    END IF;
    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        CONTINUE WHEN old = new;

        IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
            new := weir.anonymised(old, new);
            CONTINUE WHEN old = new;
        ELSIF new.meter = ANY (remapped) AND coalesce(old.value, 0) = 0 THEN
            -- The first value of a new column may be a copy of what the earlier column has billed.
            earlier := earlier_olds[i];
            IF old.value IS NULL AND (earlier.meter IS NULL OR earlier.value <> 0)
               OR earlier.value <> 0 AND new.value >= earlier.value THEN
                new.cause := 'first_value';
            END IF;
        END IF;

        -- A row that moves on to a new period restarts: from 100 in March to 5 in April bills 5. If the two periods
        -- overlap, only a fall proves that. With the same value, its dates were corrected, and a rise may be either.
        IF old.period_start <> new.period_start AND (new.period_start >= old.period_end OR old.value IS DISTINCT FROM new.value) THEN
            IF old.value = 0 THEN
                PERFORM weir.queue_counter_change(source, old, old, 'restarted', moment, handling);
            ELSIF new.period_start < old.period_end AND new.value > old.value THEN
                new.cause := 'period_changed';
            END IF;
            CONTINUE WHEN new.paused;
            old := NULL;
        ELSIF weir.withdraw_invalid(old) THEN
            old := NULL;
        ELSIF new.kind = 'period_counters' AND old.key <> new.key THEN
            marker := new;
            marker.value := 0;
            PERFORM weir.queue_counter_change(source, old, marker, 'renamed', moment, handling);
            old.key := new.key;
        END IF;

        FOREACH entry IN ARRAY weir.counter_difference(old, new) LOOP
            entry.at := weir.counter_time(entry, moment);
            CONTINUE WHEN entry.paused OR weir.bills_nothing(entry);
            IF entry.cause IS NOT NULL THEN
                entry.reason := 'reset';
            END IF;
            IF entry.kind IN ('period_counters', 'lifetime_counters') AND entry.value < 0 AND old.value > 0
               AND weir.recordable(entry) THEN
                PERFORM weir.queue_counter_change(source, old, entry,
                                                  CASE WHEN weir.is_emptied(old, new) THEN 'emptied' ELSE 'fell' END, moment, handling);
            ELSIF new.value > 5 * old.value AND old.value > 0 AND handling = 'usual' AND entry.cause IS NULL AND weir.recordable(entry)
                  AND (cardinality(news) >= 20 OR entry.at < moment - interval '1 hour') THEN -- for weir.hold_rewrites
                INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
                VALUES (source, entry.meter, 'late', to_jsonb(entry) - 'cause' || jsonb_build_object('factor', new.value / old.value), moment);
            ELSE
                entries := entries || entry;
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
END
$function$;

-- Does what a trigger couldn't know yet: it repeats lookups, tells late events from restored ones and from a backfill,
-- and forgets old rows. Up to few late events are billed without waiting for more, and so are those that a flush waits for.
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
    run  record;
    ids  bigint[];
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    IF pg_sequence_last_value('weir.announced_change') > pg_snapshot_xmax(pg_current_snapshot())::text::bigint THEN
        PERFORM weir.announce_change(); -- a dump has brought another server's transaction id
    END IF;
    PERFORM weir.record_postponed();
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    LOOP
        EXIT WHEN NOT weir.remember_billed_rows(20000) OR clock_timestamp() > statement_timestamp() + interval '5 s';
    END LOOP;
    UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "returned"}' -- its tenant has changed
     WHERE reason = 'late' AND was IS NULL AND usage -> 'inserted' = 'true' AND noted_at < now()
       AND (SELECT value <> 0 AND (tenant_hash <> hashtext(meter || ' ' || (usage ->> 'tenant_key')) OR usage ->> 'cause' IS NOT NULL)
              FROM weir.billed_rows WHERE at = (usage ->> 'at')::timestamptz AND row_hash = weir.row_hash(meter, usage ->> 'key'));
    PERFORM weir.hold_rewrites();
    PERFORM weir.settle_rows(array_agg(id), true) FROM weir.waiting_usage
      WHERE reason = 'late' AND usage ->> 'factor' IS NOT NULL AND noted_at < now() - interval '5 min' HAVING count(*) > 0;
    FOR late IN
        SELECT source, max(rows) AS rows, max(unjudged) AS unjudged, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, count(*) - count(usage ->> 'factor') AS unjudged, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        IF late.unjudged >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min' AND NOT usage @> '{"cause": "rescaled"}') THEN
            PERFORM weir.announce_change();
            UPDATE weir.waiting_usage SET reason = 'old' WHERE (source, reason) = (late.source, 'late');
        ELSIF late.rows <= few OR late.last < now() - interval '2 min' OR late.first < now() - interval '1 hour' THEN
            PERFORM weir.settle_waiting(late.source, 'late', late.last, true);
        ELSE
            WITH flushed AS MATERIALIZED (
                SELECT w.*
                  FROM weir.waiting_changes('relay', all_tenants => false) c,
                       LATERAL (SELECT * FROM weir.waiting_usage WHERE id = c.id OFFSET 0) w
                 WHERE w.source = late.source
            )
            SELECT array_agg(id) INTO ids
              FROM (SELECT id, reason, noted_at FROM flushed
                     UNION -- the change of a sum is measured after the earlier ones of its row, whoever they concern
                    SELECT e.id, e.reason, e.noted_at
                      FROM flushed f, LATERAL (
                           SELECT * FROM weir.waiting_usage
                            WHERE usage ->> 'key' = f.was -> 0 ->> 'key' COLLATE "C" AND meter = f.meter
                           OFFSET 0) e
                     WHERE e.noted_at < f.noted_at) w
             WHERE reason = 'late' AND noted_at <= late.last;
            IF ids IS NOT NULL THEN
                PERFORM weir.settle_rows(ids, true);
            END IF;
        END IF;
    END LOOP;

    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.has_lookup(concat(mapping - 'table')) AND weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        PERFORM weir.read_again(m, CASE WHEN EXISTS (SELECT FROM weir.waiting_usage
                                                      WHERE (source, meter) = (m.source, m.meter) AND columns IS NOT NULL
                                                        AND usage ->> 'cause' = 'no_price')
                                        THEN '{locked,unreadable}'::text[] ELSE '{locked}' END);
        CONTINUE WHEN m.mapping ->> 'kind' <> 'span'
                   OR EXISTS (SELECT FROM weir.waiting_usage WHERE source = m.source AND columns IS NOT NULL);
        FOR run IN -- a running row follows its parent
            SELECT r AS adopted, was
              FROM (SELECT array_agg(seen) AS runs, weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass,
                                                                      array_agg(stored.lookup)) AS rows
                      FROM weir.spans s, weir.stored_reading(seen) stored
                     WHERE seen ->> 'until' > to_char(now() - interval '1 day', 'YYYY-MM-DD') COLLATE "C"
                       AND s.meter = m.meter AND starts_with(s.key, m.source || ':') AND stored.lookup IS NOT NULL) a,
                   unnest(runs, rows) u (was, j),
                   weir.stored_reading(was || jsonb_build_object('tenant_key', j -> 'weir_known')) r
             WHERE j ->> 'weir_known' <> was ->> 'tenant_key' AND r.until > clock_timestamp() AND weir.recordable(r)
        LOOP
            PERFORM weir.announce_change();
            PERFORM FROM weir.spans WHERE (meter, key, seen) = (m.meter, run.was ->> 'key', run.was) FOR UPDATE SKIP LOCKED;
            IF FOUND THEN
                PERFORM weir.record_span(run.adopted, clock_timestamp(), 'adopted');
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.find_tenants(false);

    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;

-- Returns the rows of a pass that should have a quantity, and says which of them are empty.
--
-- A row is empty if it is inside the filter, its own columns give it NULL or 0, and it was never billed. A row that only
-- lacks its price isn't: weir.find_unpriced reports that.
CREATE OR REPLACE FUNCTION weir.rows_with_quantities(m weir.followed_meters, c weir.comparisons, looked_up boolean)
 RETURNS TABLE(key text, at timestamp with time zone, value numeric, filled bigint, number_keys bigint, empty boolean)
 LANGUAGE sql
 STABLE
AS $function$
SELECT r.key, r.at, r.value, r.filled, r.number_keys,
       coalesce(r.value, 0) = 0 AND d.key IS NULL AND refunded.key IS NULL
       AND (NOT looked_up OR inputs ~ '[nz]' AND inputs NOT IN ( -- an input of its own is NULL or 0
           SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
  FROM weir.compared_rows r
  LEFT JOIN weir.row_differences d USING (pass, key, at)
  LEFT JOIN (SELECT DISTINCT key, at FROM weir.usage WHERE meter = m.meter AND value < 0) refunded USING (key, at)
 WHERE pass = c.pass AND inside AND r.at BETWEEN c.rows_from AND c.began_at
   AND NOT EXISTS (SELECT FROM weir.row_notes WHERE (meter, key, note) = (m.meter, r.key, 'moving'))
$function$;

-- Returns the rows of weir.waiting_usage that a flush has to cover, once for each tenant whose bill they change: the one
-- that gains usage, and those that lose it. Unless all_tenants is set, it returns only those from before an open request
-- of that tenant. waiting_for is one of:
--
--   relay   a relay will bill it, or leave it to a person. The tenant is '' if the row may well change nothing for
--           any of them: its tenant isn't looked up yet, or it is billed in advance
--   person  it waits for approval, or behind a row that somebody must deal with. Free usage is left out
CREATE OR REPLACE FUNCTION weir.waiting_changes(waiting_for text, all_tenants boolean)
 RETURNS TABLE(id bigint, tenant_key text, noted_at timestamp with time zone)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    measured CONSTANT text[] := '{posted,pending,approved}';
    asked    jsonb; -- when each tenant last asked for a flush
    wanted   text[] := CASE waiting_for WHEN 'relay' THEN '{late,locked,invalid,posted,pending,approved}'
                                        ELSE '{old,loaded,reinserted,untraced,reset,level,pending,approved}' END;
BEGIN
    SELECT jsonb_object_agg(tenant_key, asked_at) || jsonb_build_object('', max(asked_at)) INTO asked
      FROM (SELECT tenant_key, max(asked_at) AS asked_at
              FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL GROUP BY tenant_key) f;
    IF asked IS NULL AND NOT all_tenants THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH changes AS NOT MATERIALIZED (
        SELECT *
          FROM weir.waiting_usage w
         WHERE reason = ANY (wanted)
           AND (reason <> 'invalid' OR data IS NOT NULL AND NOT usage ? 'asked')
           AND ((source, meter) IN (SELECT source, meter FROM weir.followed_meters)) IS TRUE
           AND CASE WHEN reason = ANY (measured) THEN (waiting_for = 'person') = ( -- weir.measure_changes passes it over
                    ((source, meter) IN (SELECT source, meter FROM weir.followed_meters WHERE unread IS NOT NULL))
                    OR EXISTS (SELECT FROM weir.waiting_usage e
                                WHERE e.columns IS NOT NULL AND (e.source, e.meter) = (w.source, w.meter)
                                  AND e.noted_at < w.noted_at AND e.reason = 'unreadable')
                    OR EXISTS (SELECT FROM weir.waiting_usage e
                                WHERE e.usage ->> 'key' = w.was -> 0 ->> 'key' COLLATE "C" AND e.meter = w.meter
                                  AND (e.noted_at < w.noted_at AND e.reason <> ALL (measured || '{late,locked,moving}')) IS TRUE
                               OFFSET 0))
               ELSE true END
    ), tenants AS (
        SELECT c.id, c.meter, c.reason, c.noted_at, coalesce(c.usage -> 'at', c.was -> 0 -> 'at') #>> '{}' AS at, t.tenant_key
          FROM changes c, LATERAL (
               SELECT CASE WHEN c.reason = 'invalid' OR c.columns IS NOT NULL THEN '' ELSE c.usage ->> 'tenant_key' END
                UNION ALL
               SELECT coalesce(c.was -> 0, c.was -> 'old') ->> 'tenant_key' WHERE c.columns IS NULL
                UNION ALL
               SELECT piece ->> 'tenant_key'
                 FROM weir.spans s, jsonb_array_elements(nullif(s.pieces, 'null')) piece
                WHERE c.usage ->> 'kind' = 'span' AND (s.meter, s.key) = (c.meter, c.usage ->> 'key')) t (tenant_key)
         UNION ALL
        -- A row may have been billed to its parent's earlier tenant. A backfill of millions must not stall a pass.
        SELECT c.id, c.meter, c.reason, c.noted_at, c.was -> 0 ->> 'at', s.tenant_key
          FROM (SELECT * FROM changes WHERE jsonb_typeof(was) = 'array' LIMIT 10000) c, LATERAL (
               SELECT tenant_key FROM weir.row_shares s WHERE (s.key, s.meter) = (c.was -> 0 ->> 'key', c.meter) OFFSET 0) s
         UNION ALL -- a new row may replace this one
        SELECT NULL, meter, 'deleted', deleted_at, NULL, tenant_key FROM weir.deleted_rows
         WHERE waiting_for = 'relay' AND meter IN (SELECT meter FROM weir.followed_meters) AND deleted_at > (SELECT caught_up_at FROM weir.billed_rows_cursor)
    ), days AS MATERIALIZED ( -- As in weir queue, who pays is looked up for the first and last row of each tenant's day.
        SELECT tenant_key, meter, min(moment) AS first_at, max(moment) AS last_at,
               array_agg(id) AS ids, array_agg(reason) AS reasons, array_agg(noted_at) AS times
          FROM (SELECT *, coalesce(at::timestamptz, noted_at) AS moment FROM tenants) t
         WHERE tenant_key IS NOT NULL AND (all_tenants OR noted_at <= (asked ->> tenant_key)::timestamptz)
         GROUP BY tenant_key, meter, date_bin('1 day', moment, '2000-01-01Z')
    )
    SELECT DISTINCT c.id, CASE c.reason WHEN 'posted' THEN '' ELSE d.tenant_key END COLLATE "default", c.noted_at
      FROM (SELECT * FROM days d
             WHERE waiting_for = 'relay' OR NOT EXISTS (
                   SELECT FROM (SELECT exporter FROM weir.meters m WHERE m.meter = d.meter ORDER BY valid_from DESC LIMIT 1) lane
                    WHERE (weir.payer(d.tenant_key, lane.exporter, d.meter, d.first_at)).standing = 'free'
                      AND (weir.payer(d.tenant_key, lane.exporter, d.meter, d.last_at)).standing = 'free')
            OFFSET 0) d,
           unnest(d.ids, d.reasons, d.times) c (id, reason, noted_at);
END
$function$;
-- +goose StatementEnd

DROP FUNCTION IF EXISTS weir.cover_and_sum_deleted, weir.lacks_own_input, weir.settle_reinserted;

-- +goose Down

-- +goose StatementBegin
-- Calls weir.cover_differences, and returns what stays billed for the rows that were deleted. If vanished rows were billed
-- 300, and 100 of that covers a row that has only got a new key, that is 200.
CREATE OR REPLACE FUNCTION weir.cover_and_sum_deleted(m weir.followed_meters, c weir.comparisons)
 RETURNS numeric
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    vanished       numeric;
    lacking_before numeric;
    lacking_after  numeric;
BEGIN
    SELECT -sum(lacking) INTO vanished
      FROM weir.row_differences d
     WHERE pass = c.pass AND cause = 'vanished' AND at >= c.rows_from
       AND NOT EXISTS (SELECT FROM weir.usage u -- the pass hasn't read a row that was written meanwhile
                        WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot)
                          AND (u.meter, u.key) = (m.meter, d.key))
       AND NOT EXISTS (SELECT FROM weir.waiting_usage w -- that isn't billed yet
                        WHERE (w.source, w.meter, w.usage ->> 'key') = (m.source, m.meter, d.key) AND NOT w.usage ? 'compared');
    SELECT coalesce(sum(lacking), 0) INTO lacking_before FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished';
    PERFORM weir.cover_differences(c.pass);
    SELECT coalesce(sum(lacking), 0) INTO lacking_after FROM weir.row_differences WHERE pass = c.pass;
    RETURN vanished - (lacking_before - lacking_after);
END
$function$;

-- Reports whether one of the row's own columns in a looked-up value is NULL or 0, given weir.compared_rows.inputs.
-- For tokens * (SELECT price …), a row without tokens has no value, whatever the price is.
CREATE OR REPLACE FUNCTION weir.lacks_own_input(inputs text)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT inputs ~ '[nz]'
$function$;

-- Bills or dismisses the usage that has waited for a table's setting reinserted, if the table has that by now.
CREATE OR REPLACE FUNCTION weir.settle_reinserted()
 RETURNS void
 LANGUAGE sql
AS $function$
SELECT count(*) FROM (SELECT weir.settle_rows(array_agg(id), mapping ->> 'reinserted' = 'adds')
                        FROM weir.followed_meters JOIN weir.waiting_usage USING (source, meter)
                       WHERE mapping ? 'reinserted' AND reason = 'reinserted' GROUP BY mapping ->> 'reinserted') settled
$function$;

REVOKE ALL ON FUNCTION weir.cover_and_sum_deleted, weir.lacks_own_input, weir.settle_reinserted FROM PUBLIC;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.waiting_changes(waiting_for text, all_tenants boolean)
 RETURNS TABLE(id bigint, tenant_key text, noted_at timestamp with time zone)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    measured CONSTANT text[] := '{posted,pending,approved}';
    asked    jsonb; -- when each tenant last asked for a flush
    wanted   text[] := CASE waiting_for WHEN 'relay' THEN '{late,locked,invalid,posted,pending,approved}'
                                        ELSE '{old,loaded,reinserted,untraced,reset,level,pending,approved}' END;
BEGIN
    SELECT jsonb_object_agg(tenant_key, asked_at) || jsonb_build_object('', max(asked_at)) INTO asked
      FROM (SELECT tenant_key, max(asked_at) AS asked_at
              FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL GROUP BY tenant_key) f;
    IF asked IS NULL AND NOT all_tenants THEN
        RETURN;
    END IF;
    RETURN QUERY
    WITH changes AS NOT MATERIALIZED (
        SELECT *
          FROM weir.waiting_usage w
         WHERE reason = ANY (wanted)
           AND (reason <> 'invalid' OR data IS NOT NULL AND NOT usage ? 'asked')
           AND ((source, meter) IN (SELECT source, meter FROM weir.followed_meters)) IS TRUE
           AND CASE WHEN reason = ANY (measured) THEN (waiting_for = 'person') = ( -- weir.measure_changes passes it over
                    ((source, meter) IN (SELECT source, meter FROM weir.followed_meters WHERE unread IS NOT NULL))
                    OR EXISTS (SELECT FROM weir.waiting_usage e
                                WHERE e.columns IS NOT NULL AND (e.source, e.meter) = (w.source, w.meter)
                                  AND e.noted_at < w.noted_at AND e.reason = 'unreadable')
                    OR EXISTS (SELECT FROM weir.waiting_usage e
                                WHERE e.usage ->> 'key' = w.was -> 0 ->> 'key' COLLATE "C" AND e.meter = w.meter
                                  AND (e.noted_at < w.noted_at AND e.reason <> ALL (measured || '{late,locked,moving}')) IS TRUE
                               OFFSET 0))
               ELSE true END
    ), tenants AS (
        SELECT c.id, c.meter, c.reason, c.noted_at, coalesce(c.usage -> 'at', c.was -> 0 -> 'at') #>> '{}' AS at, t.tenant_key
          FROM changes c, LATERAL (
               SELECT CASE WHEN c.reason = 'invalid' OR c.columns IS NOT NULL THEN '' ELSE c.usage ->> 'tenant_key' END
                UNION ALL
               SELECT coalesce(c.was -> 0, c.was -> 'old') ->> 'tenant_key' WHERE c.columns IS NULL
                UNION ALL
               SELECT piece ->> 'tenant_key'
                 FROM weir.spans s, jsonb_array_elements(nullif(s.pieces, 'null')) piece
                WHERE c.usage ->> 'kind' = 'span' AND (s.meter, s.key) = (c.meter, c.usage ->> 'key')) t (tenant_key)
         UNION ALL
        -- A row may have been billed to its parent's earlier tenant. A backfill of millions must not stall a pass.
        SELECT c.id, c.meter, c.reason, c.noted_at, c.was -> 0 ->> 'at', s.tenant_key
          FROM (SELECT * FROM changes WHERE jsonb_typeof(was) = 'array' LIMIT 10000) c, LATERAL (
               SELECT tenant_key FROM weir.row_shares s WHERE (s.key, s.meter) = (c.was -> 0 ->> 'key', c.meter) OFFSET 0) s
         UNION ALL -- a new row may replace this one
        SELECT NULL, meter, 'deleted', deleted_at, NULL, tenant_key FROM weir.deleted_rows
         WHERE waiting_for = 'relay' AND deleted_at > (SELECT caught_up_at FROM weir.billed_rows_cursor)
    ), days AS MATERIALIZED ( -- As in weir queue, who pays is looked up for the first and last row of each tenant's day.
        SELECT tenant_key, meter, min(moment) AS first_at, max(moment) AS last_at,
               array_agg(id) AS ids, array_agg(reason) AS reasons, array_agg(noted_at) AS times
          FROM (SELECT *, coalesce(at::timestamptz, noted_at) AS moment FROM tenants) t
         WHERE tenant_key IS NOT NULL AND (all_tenants OR noted_at <= (asked ->> tenant_key)::timestamptz)
         GROUP BY tenant_key, meter, date_bin('1 day', moment, '2000-01-01Z')
    )
    SELECT DISTINCT c.id, CASE c.reason WHEN 'posted' THEN '' ELSE d.tenant_key END COLLATE "default", c.noted_at
      FROM (SELECT * FROM days d
             WHERE waiting_for = 'relay' OR NOT EXISTS (
                   SELECT FROM (SELECT exporter FROM weir.meters m WHERE m.meter = d.meter ORDER BY valid_from DESC LIMIT 1) lane
                    WHERE (weir.payer(d.tenant_key, lane.exporter, d.meter, d.first_at)).standing = 'free'
                      AND (weir.payer(d.tenant_key, lane.exporter, d.meter, d.last_at)).standing = 'free')
            OFFSET 0) d,
           unnest(d.ids, d.reasons, d.times) c (id, reason, noted_at);
END
$function$;

CREATE OR REPLACE FUNCTION weir.rows_with_quantities(m weir.followed_meters, c weir.comparisons, looked_up boolean)
 RETURNS TABLE(key text, at timestamp with time zone, value numeric, filled bigint, number_keys bigint, empty boolean)
 LANGUAGE sql
 STABLE
AS $function$
SELECT r.key, r.at, r.value, r.filled, r.number_keys,
       coalesce(r.value, 0) = 0 AND d.key IS NULL AND refunded.key IS NULL
       AND (NOT looked_up OR weir.lacks_own_input(inputs) AND inputs NOT IN (
           SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
  FROM weir.compared_rows r
  LEFT JOIN weir.row_differences d USING (pass, key, at)
  LEFT JOIN (SELECT DISTINCT key, at FROM weir.usage WHERE meter = m.meter AND value < 0) refunded USING (key, at)
 WHERE pass = c.pass AND inside AND r.at BETWEEN c.rows_from AND c.began_at
   AND NOT EXISTS (SELECT FROM weir.row_notes WHERE (meter, key, note) = (m.meter, r.key, 'moving'))
$function$;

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
    run  record;
    ids  bigint[];
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    IF pg_sequence_last_value('weir.announced_change') > pg_snapshot_xmax(pg_current_snapshot())::text::bigint THEN
        PERFORM weir.announce_change(); -- a dump has brought another server's transaction id
    END IF;
    PERFORM weir.record_postponed();
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    LOOP
        EXIT WHEN NOT weir.remember_billed_rows(20000) OR clock_timestamp() > statement_timestamp() + interval '5 s';
    END LOOP;
    UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "returned"}' -- its tenant has changed
     WHERE reason = 'late' AND was IS NULL AND usage -> 'inserted' = 'true' AND noted_at < now()
       AND (SELECT value <> 0 AND (tenant_hash <> hashtext(meter || ' ' || (usage ->> 'tenant_key')) OR usage ->> 'cause' IS NOT NULL)
              FROM weir.billed_rows WHERE at = (usage ->> 'at')::timestamptz AND row_hash = weir.row_hash(meter, usage ->> 'key'));
    PERFORM weir.hold_rewrites(), weir.settle_reinserted();
    PERFORM weir.settle_rows(array_agg(id), true) FROM weir.waiting_usage
      WHERE reason = 'late' AND usage ->> 'factor' IS NOT NULL AND noted_at < now() - interval '5 min' HAVING count(*) > 0;
    FOR late IN
        SELECT source, max(rows) AS rows, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        IF late.rows >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min' AND NOT usage @> '{"cause": "rescaled"}') THEN
            PERFORM weir.announce_change();
            UPDATE weir.waiting_usage SET reason = 'old' WHERE (source, reason) = (late.source, 'late');
        ELSIF late.rows <= few OR late.last < now() - interval '2 min' OR late.first < now() - interval '1 hour' THEN
            PERFORM weir.settle_waiting(late.source, 'late', late.last, true);
        ELSE
            WITH flushed AS MATERIALIZED (
                SELECT w.*
                  FROM weir.waiting_changes('relay', all_tenants => false) c,
                       LATERAL (SELECT * FROM weir.waiting_usage WHERE id = c.id OFFSET 0) w
                 WHERE w.source = late.source
            )
            SELECT array_agg(id) INTO ids
              FROM (SELECT id, reason, noted_at FROM flushed
                     UNION -- the change of a sum is measured after the earlier ones of its row, whoever they concern
                    SELECT e.id, e.reason, e.noted_at
                      FROM flushed f, LATERAL (
                           SELECT * FROM weir.waiting_usage
                            WHERE usage ->> 'key' = f.was -> 0 ->> 'key' COLLATE "C" AND meter = f.meter
                           OFFSET 0) e
                     WHERE e.noted_at < f.noted_at) w
             WHERE reason = 'late' AND noted_at <= late.last;
            IF ids IS NOT NULL THEN
                PERFORM weir.settle_rows(ids, true);
            END IF;
        END IF;
    END LOOP;

    FOR m IN SELECT * FROM weir.followed_meters f WHERE weir.has_lookup(concat(mapping - 'table')) AND weir.is_followed(f) LOOP
        PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
        PERFORM weir.read_again(m, CASE WHEN EXISTS (SELECT FROM weir.waiting_usage
                                                      WHERE (source, meter) = (m.source, m.meter) AND columns IS NOT NULL
                                                        AND usage ->> 'cause' = 'no_price')
                                        THEN '{locked,unreadable}'::text[] ELSE '{locked}' END);
        CONTINUE WHEN m.mapping ->> 'kind' <> 'span'
                   OR EXISTS (SELECT FROM weir.waiting_usage WHERE source = m.source AND columns IS NOT NULL);
        FOR run IN -- a running row follows its parent
            SELECT r AS adopted, was
              FROM (SELECT array_agg(seen) AS runs, weir.rows_to_keep(m, (m.mapping ->> 'table')::regclass,
                                                                      array_agg(stored.lookup)) AS rows
                      FROM weir.spans s, weir.stored_reading(seen) stored
                     WHERE seen ->> 'until' > to_char(now() - interval '1 day', 'YYYY-MM-DD') COLLATE "C"
                       AND s.meter = m.meter AND starts_with(s.key, m.source || ':') AND stored.lookup IS NOT NULL) a,
                   unnest(runs, rows) u (was, j),
                   weir.stored_reading(was || jsonb_build_object('tenant_key', j -> 'weir_known')) r
             WHERE j ->> 'weir_known' <> was ->> 'tenant_key' AND r.until > clock_timestamp() AND weir.recordable(r)
        LOOP
            PERFORM weir.announce_change();
            PERFORM FROM weir.spans WHERE (meter, key, seen) = (m.meter, run.was ->> 'key', run.was) FOR UPDATE SKIP LOCKED;
            IF FOUND THEN
                PERFORM weir.record_span(run.adopted, clock_timestamp(), 'adopted');
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.find_tenants(false);

    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
END
$function$;

CREATE OR REPLACE FUNCTION weir.record_changed_counters(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    remapped text[] := ARRAY(SELECT meter FROM weir.followed_meters m
                              WHERE m.source = record_changed_counters.source AND remapped_at IS NOT NULL);
    old      weir.reading;
    new      weir.reading;
    earlier  weir.reading;
    entry    weir.reading;
    entries  weir.reading[];
    marker   weir.reading; -- a change of 0
BEGIN
    IF handling = 'moving' THEN
        RETURN;
    END IF;
    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        CONTINUE WHEN old = new;

        IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
            new := weir.anonymised(old, new);
            CONTINUE WHEN old = new;
        ELSIF new.meter = ANY (remapped) AND coalesce(old.value, 0) = 0 THEN
            -- The first value of a new column may be a copy of what the earlier column has billed.
            earlier := earlier_olds[i];
            IF old.value IS NULL AND (earlier.meter IS NULL OR earlier.value <> 0)
               OR earlier.value <> 0 AND new.value >= earlier.value THEN
                new.cause := 'first_value';
            END IF;
        END IF;

        -- A row that moves on to a new period restarts: from 100 in March to 5 in April bills 5. If the two periods
        -- overlap, only a fall proves that. With the same value, its dates were corrected, and a rise may be either.
        IF old.period_start <> new.period_start AND (new.period_start >= old.period_end OR old.value IS DISTINCT FROM new.value) THEN
            IF old.value = 0 THEN
                PERFORM weir.queue_counter_change(source, old, old, 'restarted', moment, handling);
            ELSIF new.period_start < old.period_end AND new.value > old.value THEN
                new.cause := 'period_changed';
            END IF;
            CONTINUE WHEN new.paused;
            old := NULL;
        ELSIF weir.withdraw_invalid(old) THEN
            old := NULL;
        ELSIF new.kind = 'period_counters' AND old.key <> new.key THEN
            marker := new;
            marker.value := 0;
            PERFORM weir.queue_counter_change(source, old, marker, 'renamed', moment, handling);
            old.key := new.key;
        END IF;

        FOREACH entry IN ARRAY weir.counter_difference(old, new) LOOP
            entry.at := weir.counter_time(entry, moment);
            CONTINUE WHEN entry.paused OR weir.bills_nothing(entry);
            IF entry.cause IS NOT NULL THEN
                entry.reason := 'reset';
            END IF;
            IF entry.kind IN ('period_counters', 'lifetime_counters') AND entry.value < 0 AND old.value > 0
               AND weir.recordable(entry) THEN
                PERFORM weir.queue_counter_change(source, old, entry,
                                                  CASE WHEN weir.is_emptied(old, new) THEN 'emptied' ELSE 'fell' END, moment, handling);
            ELSE
                entries := entries || entry;
            END IF;
        END LOOP;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
END
$function$;

DROP ROUTINE IF EXISTS weir.offer_moved_counters(weir.followed_meters,weir.followed_meters);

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
    ELSIF w.usage ->> 'cause' = 'rescaled' THEN
        INSERT INTO weir.row_notes (meter, key, note, level) VALUES (w.meter, '', 'rescaled', (w.usage ->> 'factor')::numeric);
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION weir.hold_rewrites()
 RETURNS void
 LANGUAGE sql
AS $function$
WITH changes AS (
    SELECT id, source, meter, reason, noted_at, factor > 1 AS rises,
           (was -> 0 ->> 'at')::timestamptz < noted_at - interval '1 hour'
           OR factor > 0 AND 2 * count(*) OVER (PARTITION BY source, meter, round(ln(nullif(factor, 0)), 2))
                             > count(*) OVER (PARTITION BY source, meter, factor > 1) AS counts
      FROM weir.waiting_usage CROSS JOIN CAST(usage ->> 'factor' AS numeric) factor
      LEFT JOIN (SELECT meter, min(nullif(level, 0)) / 2 AS lowest, max(level) * 2 AS highest, min(level) AS smallest
                   FROM weir.row_notes WHERE note = 'rescaled' GROUP BY meter) billed USING (meter)
     WHERE factor NOT BETWEEN least(lowest, 1) AND greatest(highest, 1) AND factor IS DISTINCT FROM smallest
       AND (reason IN ('late', 'posted', 'pending') AND NOT usage ? 'cause' OR reason = 'old' AND noted_at > now() - interval '10 min')
), held AS (
    UPDATE weir.waiting_usage w SET reason = 'old', usage = usage || '{"cause": "rescaled"}'
      FROM (SELECT *, count(*) FILTER (WHERE counts) OVER nearby AS together FROM changes
            WINDOW nearby AS (PARTITION BY source, meter, rises ORDER BY noted_at RANGE BETWEEN '5 min' PRECEDING AND '5 min' FOLLOWING)) c
     WHERE w.id = c.id AND together >= 20 AND c.reason <> 'old'
 RETURNING data, c.reason = 'posted' AS was_billed
)
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
SELECT tenant_key, meter, -value, at, dimensions, key FROM held, jsonb_populate_recordset(NULL::weir.reading, data) WHERE was_billed AND value <> 0
$function$;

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
    ELSIF shared ? 'period_start' AND keys IS NULL AND NOT shared ? 'reinserted'
          AND NOT EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping ? 'period_start') THEN
        RAISE EXCEPTION '% has no key, so weir can''t tell a new total from a further row. Add a unique key of its tenant and period. '
                        'Or set reinserted: to replaces if rows are deleted and inserted with a new total, and otherwise to adds', target;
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
            IF EXISTS (SELECT FROM jsonb_each_text(weir.mapping_sql(was) - '{table,since,reinserted}'::text[])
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
    changed := changed OR shared ->> 'kind' !~ '^(lifetime_|restarting_|)counters' AND 2 > (
        SELECT count(*) FROM pg_trigger WHERE tgrelid = target AND tgenabled = 'A' AND tgname ~ ('^weir_' || name || '_(delete|empty)$'));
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

CREATE OR REPLACE FUNCTION weir.find_unpriced(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    IF NOT weir.has_lookup(m.mapping ->> 'value') THEN
        RETURN NULL;
    END IF;
    IF c.compared_at IS NULL THEN -- no trigger has noted the rows from before an upgrade, or those that since asks for
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'unpriced', c.began_at
          FROM weir.compared_rows r
         WHERE pass = c.pass AND inside AND value IS NULL AND seen_at IS NULL
           AND (at < m.upgraded_at OR m.mapping ? 'since')
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key) = (r.pass, r.key))
           AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE (n.meter, n.key) = (m.meter, r.key));
    END IF;
    RETURN (
        SELECT jsonb_build_object('rows', count(*) OVER (), 'since', at, 'key', key, 'tenant', left(tenant_key, 255))
          FROM weir.compared_rows r
          JOIN weir.unpriced_rows(m.meter) USING (key, at)
         WHERE pass = c.pass AND inside AND value IS NULL AND tenant_key IS NOT NULL
           AND (NOT weir.lacks_own_input(inputs)
                OR inputs IN (SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
           AND NOT EXISTS (SELECT FROM weir.row_differences d WHERE (d.pass, d.key, d.at) = (r.pass, r.key, r.at))
           AND NOT EXISTS (SELECT FROM weir.customers k WHERE k.tenant_key = r.tenant_key AND (NOT paying OR paying IS NULL AND customer IS NULL))
         ORDER BY at, key
         LIMIT 1);
END
$function$;

CREATE OR REPLACE FUNCTION weir.catch_up_tables()
 RETURNS SETOF text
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
    present text[];      -- the keys of the table's rows
    culprit text;
    trimmed timestamptz; -- weir.usage has all that was recorded later
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    UPDATE weir.followed_meters SET failed_row = NULL WHERE failed_row IS NOT NULL; -- another failure undoes this
    PERFORM weir.record_postponed();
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
                SELECT weir.record_changes($1, NULL, ARRAY[r], noted_at, 'approved') FROM found$q$, rows) USING m.source, m.meter;
        END IF;
        CONTINUE WHEN m.unread IS NULL;

        LOCK weir.usage IN ACCESS SHARE MODE;
        trimmed := (SELECT coalesce(max(newest), '-infinity') FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
        hold := CASE WHEN m.trusted_at > trimmed THEN 'approved' ELSE 'missed' END;
        IF kind = 'span' THEN
            EXECUTE format('LOCK %s IN SHARE MODE', m.mapping ->> 'table');
            EXECUTE format('SELECT ARRAY(SELECT key FROM %s t)', rows) INTO present;
            RETURN QUERY SELECT * FROM weir.describe_vanished_spans(m, present);
            PERFORM weir.end_spans(m.source, m.meter, present);
            EXECUTE format($q$
                SELECT weir.record_span(r, clock_timestamp(), 'reread')
                  FROM %s t JOIN weir.spans s USING (meter, key)
                 WHERE (seen ->> 'until')::timestamptz > now() AND (seen_at < $1 OR $2 AND NOT t.excluded)$q$, rows)
              USING CASE WHEN lower(m.unread) < m.mapped_from THEN m.remapped_at END, weir.varies(m.mapping);
            EXECUTE format($q$
                SELECT weir.record_changes($1, array_agg(weir.new_reading(t.meter, kind, t.key)), array_agg(r), clock_timestamp(),
                                           CASE WHEN seen IS NULL THEN $2 ELSE 'approved' END)
                  FROM %s t LEFT JOIN weir.spans s USING (meter, key)
                 WHERE coalesce(until > now() OR (seen ->> 'until')::timestamptz <> until, until > began)
                   AND (seen IS NOT NULL OR value <> 0 AND ($2 = 'approved' OR until > now() - interval '90 days'))
                 GROUP BY seen IS NULL$q$, rows)
              USING m.source, hold;
        ELSIF kind LIKE '%counters' THEN -- nobody knows what they have gained
            EXECUTE format('INSERT INTO weir.waiting_usage (source, meter, reason) SELECT $1, $2, ''unknown''
                              FROM %s t LIMIT 1', rows) USING m.source, m.meter;
        ELSIF hold = 'missed' AND kind IN ('sum', 'count') AND weir.has_primary_key(m) THEN
            PERFORM weir.find_missed(m, m.unread * tstzrange(trimmed, NULL, '()'));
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
                  FROM (SELECT weir.new_reading($1, $2, key, tenant_key, at, dimensions,
                                                coalesce(level, trim_scale(round(lacking, 20) / copies))) AS r,
                               row_number() OVER () AS i
                          FROM compared, abs(CASE $2 WHEN 'count' THEN lacking ELSE 1 END) copies,
                               generate_series(1, copies)
                         WHERE CASE WHEN level IS NOT NULL THEN unseen ELSE differs OR $5 = 'approved' AND lacking > 0 END) u
                 GROUP BY i / 50000$q$, rows)
                USING m.meter, kind, m.unread * tstzrange(CASE WHEN hold = 'missed' THEN trimmed END, NULL, '()'),
                      m.source, hold
            LOOP
                PERFORM weir.record_changes(m.source, NULL, missed, CASE hold WHEN 'approved' THEN '-infinity' ELSE now() END, hold);
            END LOOP;
        END IF;
        UPDATE weir.followed_meters SET unread = NULL, trusted_at = NULL WHERE (source, meter) = (m.source, m.meter);
    END LOOP;
    PERFORM weir.settle_reinserted(), weir.measure_changes(10000);
    PERFORM weir.find_admitted(f) FROM weir.followed_meters f WHERE admitted IS NOT NULL AND unread IS NULL AND weir.is_followed(f);
EXCEPTION WHEN OTHERS THEN
    IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
        RAISE;
    END IF;
    FOR m IN SELECT * FROM weir.followed_meters f WHERE coalesce(unread, admitted) IS NOT NULL AND weir.is_followed(f) LOOP
        culprit := weir.first_unreadable_row(m);
        IF culprit IS NOT NULL THEN
            RAISE EXCEPTION 'usage.tables.%.meters.%: weir can''t read the existing rows, since the SQL fails for one: %. '
                            'Correct the SQL, or correct the row after SET LOCAL weir.moving = on, and run weir migrate up again. '
                            'This shows the row: %',
                            m.source, m.meter, SQLERRM, culprit
                  USING TABLE = m.source, DETAIL = culprit;
        END IF;
    END LOOP;
    RAISE;
END
$function$;
-- +goose StatementEnd
