-- +goose Up

-- +goose StatementBegin
-- Billed rows that have left a followed table, until a new row takes their place: see weir.match_reinserted. Triggers
-- only insert here, so they conflict with nobody.
CREATE TABLE IF NOT EXISTS weir.deleted_rows (
    at         timestamptz NOT NULL,                                         -- weir.row_time; infinity stands for a TRUNCATE
    deleted_at timestamptz NOT NULL DEFAULT now(),                           -- a transaction's usage has this as inserted_at
    source     text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    key        text COLLATE "C",                                             -- NULL: all that a TRUNCATE has removed of this tenant and time
    tenant_key text COLLATE "C",                                             -- NULL: the row had lost its tenant, or its parent
    dimensions jsonb,
    value      numeric
);

ALTER TABLE weir.deleted_rows REPLICA IDENTITY FULL;

DO $$ -- Triggers run as the schema's owner, who may not own weir's tables.
BEGIN
    EXECUTE concat((SELECT string_agg(DISTINCT format('GRANT INSERT ON weir.deleted_rows TO %s', proowner::regrole), ';')
                      FROM weir.followed_meters JOIN pg_proc ON oid = to_regproc('weir.table_' || source)
                     WHERE NOT has_table_privilege(proowner, 'weir.deleted_rows', 'INSERT')));
END
$$;

ALTER TABLE weir.billed_rows ADD COLUMN IF NOT EXISTS billed_at timestamp with time zone;

CREATE INDEX IF NOT EXISTS deleted_rows_at_idx ON weir.deleted_rows (at, meter, key);

CREATE INDEX IF NOT EXISTS deleted_rows_deleted_idx ON weir.deleted_rows (deleted_at);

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

-- Decides what the change of a summed event bills. A plain rise, as from 100 to 130, returns its 30 in to_bill. Any other
-- change returns to_measure, which a relay gives to weir.measure_change: a refund must go by what the row has cost, and
-- a trigger can't read that without conflicts. If both are NULL, the change bills nothing.
--
-- predates says that the row is older than its meter's settings, and drifting that the meter is in weir.drifting_meters.
CREATE OR REPLACE FUNCTION weir.change_of_sum(old weir.reading, new weir.reading, earlier_old weir.reading, earlier_new weir.reading, predates boolean, drifting boolean, moment timestamp with time zone, handling text, late_before timestamp with time zone, OUT to_bill weir.reading[], OUT to_measure weir.waiting_usage)
 RETURNS record
 LANGUAGE plpgsql
AS $function$
DECLARE
    earlier_changed boolean := earlier_old.value IS DISTINCT FROM earlier_new.value;
    backfill        boolean := false; -- a new column gets the value that the earlier settings have billed
    difference      weir.reading[];
    leaves_at_zero  boolean;          -- the row leaves the filter. It reads 0 today, but may have cost more
    orphan          boolean;          -- its parent is gone, so only its shares know the tenant
    needs_shares    boolean;          -- the readings alone don't say who was billed how much
    moves           boolean;
    falls           boolean;
    unusual         boolean;
    factor          numeric;          -- if the quantity moves over fivefold: see weir.hold_rewrites
BEGIN
    IF predates AND earlier_old.meter IS NOT NULL THEN
        backfill := coalesce(old.value, 0) = 0 AND earlier_old.value IS NOT DISTINCT FROM new.value;
        IF backfill AND old.at < moment - interval '90 days' THEN
            RETURN;
        END IF;
    END IF;

    -- Only the earlier settings may see all of a change. Say they read n, and the present ones read total, which isn't
    -- filled yet. If n falls from 8 to 5, that counts, as far as total doesn't contradict it.
    IF predates AND earlier_changed THEN
        IF old = new OR coalesce(old.value, 0) = new.value
           OR earlier_old.value IS NULL AND old.value <> 0 AND new.value <= earlier_new.value THEN -- it enters their filter
            IF new.value = 0 THEN
                new.value := earlier_new.value;
            END IF;
            old.value := coalesce(earlier_old.value, 0);
            new.value := weir.clamp(coalesce(new.value, 0), old.value, coalesce(earlier_new.value, 0));
        END IF;
    ELSIF old = new THEN
        RETURN;
    END IF;

    IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
        new := weir.anonymised(old, new);
        IF old = new AND NOT earlier_changed THEN
            RETURN;
        END IF;
    END IF;
    IF old.at IS NULL AND earlier_old.at < old.began THEN -- a row from before billing began gets a new column's time
        RETURN;
    END IF;

    difference := weir.event_difference(old, new, moment);
    IF difference IS NULL THEN
        RETURN;
    END IF;
    IF cardinality(difference) = 1 AND difference[1].value = coalesce(new.value, 0) AND old.value <> 0 THEN
        old.value := 0; -- it was invalid, and never billed
    END IF;

    leaves_at_zero := drifting AND old.value = 0 AND new.value IS NULL;
    orphan := old.lookup = new.lookup AND (old.value <> 0 OR leaves_at_zero);
    needs_shares := predates OR orphan;
    moves := cardinality(difference) > 1 OR (old.tenant_key, old.at, old.key) <> (new.tenant_key, new.at, new.key);
    falls := leaves_at_zero OR weir.clamp(old.value, 0, new.value) <> old.value;
    IF handling = 'usual' AND old.value <> 0 AND new.value IS DISTINCT FROM earlier_old.value
       AND abs(new.value) NOT BETWEEN abs(old.value) / 5 AND abs(old.value) * 5 THEN
        factor := abs(new.value / old.value);
        late_before := CASE WHEN late_before > '-infinity' THEN moment - interval '1 hour' END;
    END IF;
    unusual := factor IS NOT NULL OR handling <> 'usual' OR old.at < moment - interval '24 hours';
    IF (needs_shares OR moves OR falls OR unusual) IS NOT TRUE THEN
        to_bill := difference;
        RETURN;
    END IF;
    IF NOT weir.measurable(old, lenient => needs_shares) OR NOT weir.measurable(new, lenient => needs_shares) THEN
        to_bill := difference; -- its invalid part is set aside
        RETURN;
    END IF;

    IF handling NOT IN ('usual', 'approved') THEN
        to_measure.reason := handling;
    ELSIF old.at < late_before AND NOT backfill AND (difference[1].value <> 0 OR difference[2].value <> 0) THEN
        to_measure.reason := 'late';
    ELSIF needs_shares OR new.at < new.began THEN
        to_measure.reason := 'pending';
    ELSE -- the difference is most likely right, so it is billed in advance
        to_measure.reason := 'posted';
    END IF;
    IF new.at < new.began THEN
        new.value := NULL;
    END IF;
    to_measure.meter := new.meter;
    to_measure.usage := jsonb_build_object('key', new.key, 'tenant_key', new.tenant_key,
                                           'value', coalesce(new.value, 0) - coalesce(old.value, 0), 'factor', factor);
    to_measure.data := to_jsonb(difference);
    to_measure.was := jsonb_build_array(old, new);
    IF predates THEN
        to_measure.was := to_measure.was || jsonb_build_array(coalesce(to_jsonb(earlier_old), '{}'), earlier_new.value);
    END IF;
END
$function$;

-- Creates or replaces the function that records a followed table's usage. The mapping stands in it as static SQL, so
-- that Postgres keeps its plans but knows of no dependency on a column. weir.create_triggers says when it runs.
CREATE OR REPLACE FUNCTION weir.create_trigger_function(name text, relation regclass)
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
                      WHERE col IN (SELECT attname FROM pg_attribute WHERE attrelid = create_trigger_function.relation)
                     HAVING bool_or(weir.has_lookup(sql)) AND NOT bool_or(sql ~* (alias || '\M(?![\\"]*\.[^*])')));
    -- Each meter's earlier settings read the rows too, for as long as they can.
    earlier text := (SELECT string_agg(format($part$
                BEGIN
                    IF TG_LEVEL = 'ROW' THEN
                        weir_meter_old := ARRAY(%s);
                        weir_meter_new := ARRAY(%s);
                    ELSE
                        weir_meter_old := ARRAY(%s);
                        weir_meter_new := ARRAY(%s);
                    END IF;
                    FOR weir_i IN 1..cardinality(weir_meter_old) LOOP
                        weir_earlier_old[(weir_i - 1) * %5$s + %6$s] := weir_meter_old[weir_i];
                        weir_earlier_new[(weir_i - 1) * %5$s + %6$s] := weir_meter_new[weir_i];
                    END LOOP;
                EXCEPTION WHEN OTHERS OR assert_failure THEN
                END;$part$, weir.readings_sql(ARRAY[e], '(SELECT OLD.*)'), weir.readings_sql(ARRAY[e], '(SELECT NEW.*)'),
                            weir.readings_sql(ARRAY[e], format(rows, 'old')), weir.readings_sql(ARRAY[e], format(rows, 'new')),
                            cardinality(meters), ordinality), '')
                       FROM unnest(meters) WITH ORDINALITY m, jsonb_populate_record(NULL::weir.followed_meters,
                            CASE WHEN weir.has_lookup(m.earlier #>> '{mapping,tenant}')
                                 THEN jsonb_set(m.earlier, '{mapping,tenant}', '"NULL"') #- '{resolved,tenant}' ELSE m.earlier END) e
                      WHERE e.mapping ->> 'kind' ~ 'sum|count|span');
    looks   boolean := (SELECT bool_or(weir.has_lookup(concat(mapping - 'table', (m.earlier -> 'mapping') - 'table'))) FROM unnest(meters) m);
    body    text := format($body$
#variable_conflict use_column
DECLARE
    weir_old         weir.reading[]; -- these five are the arguments of weir.record_changes
    weir_new         weir.reading[];
    weir_earlier_old weir.reading[];
    weir_earlier_new weir.reading[];
    weir_handling    text;
    weir_meter_old   weir.reading[]; -- what one meter's earlier settings read
    weir_meter_new   weir.reading[];
    weir_wait        text %12$s;     -- the application's lock_timeout, if the mapping has a lookup
    weir_done        bigint := 0;    -- rows of earlier portions
    weir_read        int;
    weir_kept        text;           -- if the mapping has failed: the columns to keep,
    weir_was         jsonb[];        -- their old values,
    weir_data        jsonb[];        -- and their new ones
    weir_callers     text;
    weir_ignored     text;           -- an assignment costs less than PERFORM
BEGIN
    IF TG_NARGS > 0 THEN -- the table is partitioned
        IF TG_LEVEL = 'STATEMENT' THEN
            GET DIAGNOSTICS weir_callers = PG_CONTEXT;
            IF %2$s = 0 AND (TG_WHEN = 'AFTER'
                OR concat(current_query(), weir_callers) ~* 'merge[[:space:]]+into|^[[:space:]]*execute') THEN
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
        INSERT INTO weir.deleted_rows (at, source, meter)
        SELECT 'infinity', source, meter FROM weir.followed_meters WHERE source = %1$L AND (%9$s) IS NOT TRUE;
        RETURN NULL;
    ELSIF TG_OP <> 'DELETE' THEN%8$s
    END IF;
    LOOP
        BEGIN -- THIS BLOCK ONLY READS, so it takes no subtransaction's id.
            IF weir_wait IS NOT NULL THEN
                weir_ignored := weir.begin_lookup(%1$L, %11$L);
            END IF;
            IF TG_LEVEL = 'ROW' THEN
                weir_old := CASE WHEN TG_OP <> 'INSERT' THEN ARRAY(%3$s) END;
                weir_new := CASE WHEN TG_OP <> 'DELETE' THEN ARRAY(%4$s) END;
            ELSIF TG_OP = 'INSERT' THEN
                weir_new := ARRAY(%6$s);
            ELSIF TG_OP = 'UPDATE' THEN
                SELECT ARRAY(%5$s), ARRAY(%6$s) INTO weir_old, weir_new;
            ELSE
                weir_old := ARRAY(%5$s);
            END IF;
            IF TG_OP = 'UPDATE' THEN
                weir_earlier_old := NULL;
                weir_earlier_new := NULL;%10$s
            END IF;
            IF weir_wait IS NOT NULL THEN
                weir_ignored := set_config('lock_timeout', weir_wait, true);
            END IF;
            EXIT WHEN weir_old = weir_new AND weir_earlier_old IS NULL AND cardinality(weir_new) < %7$s;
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
        weir_handling := CASE WHEN %9$s THEN 'moving'
                              WHEN current_setting('session_replication_role') = 'replica'
                                OR current_setting('check_function_bodies') = 'off' THEN 'loaded'
                              ELSE 'usual' END;
        IF weir_kept IS NULL THEN
            weir_read := weir.record_statement(%1$L, weir_old, weir_new, clock_timestamp(), weir_handling,
                                               weir_earlier_old, weir_earlier_new);
        ELSE
            EXECUTE (SELECT 'SELECT ' || string_agg(CASE TG_OP WHEN lacking THEN 'NULL::jsonb[]' ELSE
                            format('ARRAY(SELECT to_jsonb(r.*) FROM (SELECT %%s FROM %%s t OFFSET $3 LIMIT %7$s) r)',
                                   weir_kept, CASE TG_LEVEL WHEN 'ROW' THEN one ELSE many END) END, ', ')
                       FROM (VALUES ('INSERT', '(SELECT ($1).*)', 'old_rows'),
                                    ('DELETE', '(SELECT ($2).*)', 'new_rows')) s (lacking, one, many))
               INTO weir_was, weir_data USING OLD, NEW, weir_done;
            PERFORM weir.record_rows(m, coalesce(pg_partition_root(TG_RELID), TG_RELID), weir_was, weir_data,
                                     clock_timestamp(), weir_handling)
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
BEGIN
    EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
                    SET search_path = pg_catalog, pg_temp SET row_security = off SET jit = off
                    SET plan_cache_mode = force_generic_plan SET standard_conforming_strings = on SET TimeZone = %L
                    AS %L; REVOKE ALL ON FUNCTION %1$s FROM PUBLIC', called, meters[1].mapping ->> 'zone', body);
    UPDATE weir.followed_meters SET digest = md5(body) WHERE source = name;
END
$function$;

-- Creates the triggers of a followed table, and their function. That runs as the owner of the schema weir, whoever
-- applies the settings: an administrator may leave, or have rights that the application's functions must not get.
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
    called  text := format('weir.%I()', 'table_' || name);
    depth   text := format('coalesce(nullif(current_setting(%L, true), ''''), ''0'')::int', 'weir.in_' || name);
    timed   boolean := EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping ->> 'kind' !~ '^(lifetime_|restarting_|)counters');
    tree    regclass[] := relation || ARRAY(SELECT relid FROM pg_partition_tree(relation));
    place   text := 'concat(OLD.tableoid, OLD.ctid)';
    owner   regrole := (SELECT nspowner FROM pg_namespace WHERE nspname = 'weir');
    step    text;
BEGIN
    PERFORM weir.check_trigger_owner(name, relation, owner);
    IF NOT pg_has_role((SELECT proowner FROM pg_proc WHERE oid = to_regprocedure(called)), 'USAGE') THEN
        EXECUTE format('DROP FUNCTION %s CASCADE', called); -- the schema's owner may drop it, but not replace it
    END IF;
    IF EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure(called) AND tgrelid <> ALL (tree)) THEN
        EXECUTE format('DROP FUNCTION %s CASCADE', called); -- another table has taken the place of that one
    END IF;
    PERFORM weir.create_trigger_function(name, relation);
    EXECUTE format('ALTER FUNCTION %s OWNER TO %s', called, owner);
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
               ('_delete', 'AFTER DELETE', CASE WHEN relkind <> 'p' THEN 'REFERENCING OLD TABLE old_rows' ELSE
                format('FOR EACH ROW WHEN (current_setting(''weir.place'', true) IS DISTINCT FROM %s)', place) END, NULL, timed),
               ('_empty', 'AFTER TRUNCATE', '', NULL, timed),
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
END
$function$;

-- Drops the differences of rows that have changed during a pass, that wait, or that differ on purpose.
-- It is one statement, so that it sees a change either while it waits or after it is billed.
CREATE OR REPLACE FUNCTION weir.excuse_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    trimmed timestamptz := (SELECT max(newest) FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
BEGIN
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause = 'repriced' AND (value = 0 OR lacking > 0);

    -- A stream that gets its quantity while its plan is paused looks like a row whose price came late. Few rows do that.
    IF weir.has_lookup(m.mapping ->> 'where') AND c.result ->> 'unpriced' IS NULL
       AND (SELECT count(*) FROM weir.row_differences WHERE pass = c.pass AND cause = 'late_price') BETWEEN 1 AND 9 THEN
        DELETE FROM weir.row_differences d
         USING weir.compared_rows r
         WHERE d.pass = c.pass AND cause = 'late_price' AND offered IS NULL AND (r.pass, r.key) = (d.pass, d.key)
           AND NOT EXISTS (SELECT FROM weir.row_notes n
                            WHERE (n.meter, n.key, note) = (m.meter, r.key, 'unpriced') AND n.xmin = r.written_by);
    END IF;

    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished') THEN
        RETURN;
    END IF;
    WITH differences AS (
        SELECT * FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished'
    ), meant AS (
        SELECT key, row_at AS at
          FROM weir.row_notes
         WHERE meter = m.meter AND starts_with(key, m.source || ':')
           AND (note IN ('moving', 'decided') OR note = 'ahead' AND noted_at <= trimmed)
    ), excused AS (
        SELECT key FROM weir.usage
         WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot) AND meter = m.meter
         UNION ALL
        SELECT unnest(ARRAY[usage ->> 'key', was -> 0 ->> 'key']) FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND NOT usage ? 'compared'
         UNION ALL
        SELECT key FROM meant
         UNION ALL -- the surplus is that of a deleted row: see weir.match_reinserted
        SELECT d.key FROM differences d JOIN weir.deleted_rows g USING (key, at, tenant_key) WHERE meter = m.meter AND lacking < 0
         UNION ALL
        SELECT key FROM differences
         WHERE lacking < 0 AND NOT weir.is_identity(m, at)
           AND at <= (SELECT max(deleted_at) FROM weir.deleted_rows g WHERE (g.at, meter, source) = ('infinity', m.meter, m.source))
         UNION ALL -- such a row has got a new key since
        SELECT key FROM differences
         WHERE at IN (SELECT at FROM meant
                       WHERE NOT EXISTS (SELECT FROM weir.compared_rows r WHERE (r.pass, r.key) = (c.pass, meant.key)))
         UNION ALL
        SELECT d.key
          FROM differences d
          JOIN weir.row_shares s ON (s.meter, s.key, s.row_at) = (m.meter, d.key, d.at)
         GROUP BY d.key, d.at, d.cause
        HAVING bool_or(s.tenant_key IS NULL OR s.noted_at > c.began_at)
            OR bool_or(s.at <> d.at AND s.value <> 0) -- its time has moved, but what was invoiced stays
            OR sum(s.value) <> 0 AND d.at < c.rows_from -- its usage may be trimmed
            OR sum(s.value) <> sum(s.seen) AND d.cause NOT IN ('late_price', 'repriced') -- a change wasn't billed
    )
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished' AND key IN (TABLE excused);
END
$function$;

-- Fills weir.row_differences for a pass. A row is its key and its time. Its value is compared with the sum of its usage,
-- whoever the tenant was.
CREATE OR REPLACE FUNCTION weir.find_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock       boolean := weir.reads_clock(m.mapping);
    varies         boolean := weir.varies(m.mapping) OR by_clock;
    earlier_varies boolean := weir.varies(m.earlier -> 'mapping') OR weir.reads_clock(m.earlier -> 'mapping');
    filter_varies  boolean := weir.has_lookup(m.mapping ->> 'where');
    first_time     timestamptz := c.read_from;
    last_time      timestamptz := 'infinity';
    old_columns    bigint; -- the flags of those that the earlier settings' value has read
    new_columns    bigint; -- and of those that only today's reads
BEGIN
    IF (c.compared_at > m.remapped_at + interval '1 hour') IS NOT TRUE THEN -- later passes see too few of the earlier rows
        SELECT bit_or(flag) FILTER (WHERE was_read), bit_or(flag) FILTER (WHERE is_read AND NOT was_read)
          INTO old_columns, new_columns
          FROM weir.quantity_columns(m);
    END IF;
    IF c.resumed OR c.next_page > 0 THEN -- most usage is of rows that the budget has left out
        SELECT greatest(min(at) - interval '14 hours', first_time), max(at) + interval '14 hours' -- a time may have changed its zone
          INTO first_time, last_time
          FROM weir.compared_rows WHERE pass = c.pass;
    END IF;
    WITH sides AS (
        SELECT key, at, 1 AS rows, tenant_key, dimensions::text, excluded, value,
               NULL::numeric AS billed, NULL::timestamptz AS billed_at, NULL::numeric AS waiting, NULL AS offered_as, false AS unpriced,
               filled
          FROM weir.compared_rows
         WHERE pass = c.pass
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, value, inserted_at, NULL, NULL, false, NULL
          FROM weir.usage
         WHERE meter = m.meter AND at BETWEEN first_time AND last_time AND starts_with(key, m.source || ':')
         UNION ALL
        SELECT usage ->> 'key', (usage ->> 'at')::timestamptz, 0, NULL, NULL, NULL, NULL, NULL, NULL, (usage ->> 'value')::numeric,
               CASE WHEN usage ? 'compared' THEN usage ->> 'cause' END, false, NULL
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND was IS NULL AND reason <> 'invalid' AND usage ->> 'at' IS NOT NULL
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true, NULL FROM weir.unpriced_rows(m.meter)
    ), sums AS (
        SELECT key, at, sum(rows) AS rows, min(tenant_key) AS tenant_key, min(dimensions) AS dimensions,
               bool_or(excluded) AS excluded, min(value) AS value, bool_or(unpriced) AS unpriced,
               coalesce(sum(billed), 0) AS billed, min(billed) AS smallest, max(billed) AS largest, min(billed_at) AS billed_at,
               sum(waiting) AS waiting, min(offered_as) AS offered_as, bit_or(filled) AS filled
          FROM sides
         GROUP BY key, at
        HAVING coalesce(min(value), 0) <> coalesce(sum(billed), 0) OR count(waiting) > 0 OR bool_or(unpriced)
            OR min(billed_at) < at - interval '24 hours'
    ), notes AS (
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'priced', c.began_at FROM sums WHERE unpriced AND value = billed -- as by a price of 0
         UNION ALL
       (SELECT m.meter, key, at, 'ahead', billed_at FROM sums WHERE billed_at < at - interval '24 hours'
        EXCEPT
        SELECT meter, key, row_at, note, noted_at FROM weir.row_notes WHERE note = 'ahead')
    ), moved AS (
        -- The value was a + b, and is c + b now. If a is empty in all rows to which c adds something, a has moved to c.
        -- Otherwise the settings have a new price, which doesn't hold for earlier rows.
        SELECT key, at, old_columns & ~bit_or(filled) OVER () <> 0 AS column_moved
          FROM sums
         WHERE at < m.remapped_at AND filled & new_columns <> 0 AND value > billed AND (billed > 0 OR NOT filter_varies)
    ), explained AS (
        SELECT *, coalesce(value, 0) - billed - CASE rows WHEN 0 THEN coalesce(waiting, 0) ELSE 0 END AS lacking,
               CASE WHEN rows = 0 THEN 'vanished'
                    WHEN rows > 1 OR tenant_key IS NULL OR abs(value) >= 1e29 THEN NULL -- a row that changes can be met twice
                    WHEN offered_as IS NOT NULL THEN CASE WHEN value IS NOT NULL AND at >= c.rows_from THEN offered_as END
                    WHEN unpriced AND billed = 0 THEN 'late_price'
                    WHEN at < c.rows_from OR at > c.began_at AND billed_at IS NULL THEN NULL
                    WHEN at < m.remapped_at AND billed = 0 AND NOT varies AND NOT earlier_varies THEN 'earlier_settings'
                    WHEN column_moved THEN 'moved_column'
                    WHEN at < m.remapped_at AND value > 0 AND billed >= 5 * value AND NOT varies AND NOT earlier_varies
                     AND m.columns @> (m.earlier -> 'columns') THEN 'earlier_unit'
                    WHEN at < m.remapped_at THEN 'repriced'
                    -- The price came, and then the row rose. Only that rise was billed.
                    WHEN unpriced AND smallest > 0 AND value > billed AND NOT filter_varies THEN 'late_price'
                    WHEN by_clock OR varies AND NOT excluded THEN 'repriced'
                    ELSE 'differs' END AS cause
          FROM sums
          LEFT JOIN moved USING (key, at)
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, offered, cause)
    SELECT c.pass, key, at, tenant_key, dimensions::jsonb, coalesce(value, 0), lacking,
           CASE WHEN offered_as IS NOT NULL THEN waiting END, cause
      FROM explained
     WHERE cause IS NOT NULL
       -- Less than this is rounding, as after a column of floats got another type.
       AND (abs(lacking) > weir.clamp(abs(billed) * 1e-5, 1e-15, 1e-3) OR offered_as IS NOT NULL)
       -- A repriced row matters only if it may have been billed twice, or would seem to lack its quantity.
       AND (cause <> 'repriced' OR value = largest OR coalesce(value, 0) = 0);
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

-- Leaves changes of summed events to a person if they look like a new unit: 20 rows have moved over fivefold in the same
-- direction within five minutes. Requests that end do that too, so rows of the last hour count only if most share their
-- factor. Once a person has billed such changes, those of up to twice their size are ordinary.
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
REVOKE ALL ON ROUTINE weir.hold_rewrites() FROM PUBLIC;

-- Reports whether a table has weir's triggers as they were made. Whoever disables a trigger and enables it again leaves
-- a trace: it no longer fires always.
CREATE OR REPLACE FUNCTION weir.is_followed(m weir.followed_meters)
 RETURNS boolean
 LANGUAGE sql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT coalesce(bool_and((SELECT count(*) FROM pg_trigger JOIN pg_proc p ON p.oid = tgfoid
                           WHERE tgrelid = t.oid AND tgenabled = 'A' AND md5(prosrc) = m.digest
                             AND (m.mapping ->> 'kind' = 'span' OR tgname !~ '_(delete|empty)$'))
                         >= CASE WHEN t.relispartition THEN 3 WHEN t.relkind = 'p' THEN 6
                                 WHEN m.mapping ->> 'kind' = 'span' THEN 4 ELSE 2 END), false)
  FROM pg_class c
  JOIN pg_namespace n ON n.oid = relnamespace
  LEFT JOIN pg_partition_tree(c.oid) ON true
  JOIN pg_class t ON t.oid = coalesce(relid, c.oid), parse_ident(m.mapping ->> 'table') name
 WHERE nspname = name[1]::name AND c.relname = name[2]::name
$function$;

-- Reports whether an event that has the key and time of an earlier one is the same row. A mere date doesn't say so.
CREATE OR REPLACE FUNCTION weir.is_identity(m weir.followed_meters, at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT weir.has_primary_key(m) AND m.mapping ->> 'kind' <> 'period_counters'
   AND at <> date_trunc('day', at, m.mapping ->> 'zone') AND at <> date_trunc('day', at, 'UTC')
$function$;
REVOKE ALL ON ROUTINE weir.is_identity(weir.followed_meters,timestamp with time zone) FROM PUBLIC;

-- Returns the events that have come in the hour before older ones of their tenant and time were deleted, as when rows are
-- copied to new ids first. Each is returned once, dated like that deletion. Unless a table replaces its rows, times
-- that may be equal by chance don't count: dates, and the whole second in which a row is inserted.
CREATE OR REPLACE FUNCTION weir.forerunners(m weir.followed_meters, since timestamp with time zone)
 RETURNS SETOF weir.usage
 LANGUAGE sql
 SET enable_hashjoin TO 'on'
 SET enable_nestloop TO 'off'
AS $function$
WITH gone AS MATERIALIZED (
    SELECT at, tenant_key, min(dimensions::text)::jsonb AS dimensions, max(deleted_at) AS deleted_at,
           min((SELECT coalesce(billed_at, '-infinity') FROM weir.billed_rows b WHERE (b.at, row_hash) = (d.at, weir.row_hash(meter, key)))) AS first_billed
      FROM weir.deleted_rows d WHERE deleted_at > since AND (source, meter) = (m.source, m.meter) GROUP BY 1, 2
)
UPDATE weir.billed_rows b SET billed_at = NULL
  FROM gone g
 WHERE b.at = ANY (ARRAY(SELECT DISTINCT at FROM gone)) AND (b.at, tenant_hash) = (g.at, hashtext(m.meter || ' ' || tenant_key))
   AND billed_at > greatest(first_billed, deleted_at - interval '1 hour') AND billed_at < deleted_at AND first_billed IS NOT NULL
   AND row_hash <> weir.row_hash(m.meter, m.source || ':~') -- weir's own corrections
   AND (m.mapping ? 'reinserted' OR weir.is_identity(m, b.at) AND (b.at <> date_trunc('second', b.at) OR billed_at > b.at + interval '1 min'))
   AND NOT EXISTS (SELECT FROM weir.deleted_rows d WHERE d.at = ANY (ARRAY(SELECT at FROM gone)) AND (d.at, weir.row_hash(meter, key)) = (b.at, row_hash))
RETURNING tenant_key, m.meter, value, b.at, dimensions, m.source || ':?', '0'::xid8, deleted_at
$function$;
REVOKE ALL ON ROUTINE weir.forerunners(weir.followed_meters,timestamp with time zone) FROM PUBLIC;

-- Returns the entries of a mapping that are SQL expressions.
CREATE OR REPLACE FUNCTION weir.mapping_pieces(mapping jsonb)
 RETURNS TABLE(setting text, sql text)
 LANGUAGE sql
 IMMUTABLE ROWS 8
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT * FROM jsonb_each_text(mapping - '{table,kind,zone,since,reinserted}'::text[])
$function$;

-- Lets new usage take the place of deleted rows of its tenant and time. A tenant's 100 are deleted, and then 250 are
-- inserted: 150 are owed in any case, and the table's setting reinserted decides about the other 100.
--
--   adds      they stay billed
--   replaces  they are taken back from the deleted row, so that a later change of the new row finds its own bill
--   not set   the same, and they wait for the setting
--
-- The same row with the same value is never billed again. A deletion counts from the start of its transaction, since
-- an ORM may insert first. An arrival without an xact still waits as late, and is billed here if it takes a place.
CREATE OR REPLACE FUNCTION weir.match_reinserted(m weir.followed_meters, arrivals weir.usage[])
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_hashjoin TO 'on'
 SET enable_nestloop TO 'off'
AS $function$
DECLARE
    choice   text := coalesce(m.mapping ->> 'reinserted', '');
    counters boolean := m.mapping ->> 'kind' = 'period_counters';
    keyed    boolean := weir.has_primary_key(m);
    noted    timestamptz := clock_timestamp();
    refunds  weir.reading[];
    released bigint[];
BEGIN
    DELETE FROM weir.deleted_rows d USING weir.row_notes n -- a data migration or a dismissed copy has taken their place
     WHERE d.at = ANY (ARRAY(SELECT DISTINCT at FROM unnest(arrivals))) AND (d.source, d.meter) = (m.source, m.meter)
       AND note IN ('moving', 'decided') AND (n.meter, n.key, n.row_at) = (d.meter, d.key, d.at) AND noted_at >= deleted_at;
    PERFORM weir.note_truncated_rows(m, arrivals) FROM weir.deleted_rows WHERE (at, meter) = ('infinity', m.meter) LIMIT 1;
    WITH arrived AS (
        SELECT *, weir.row_time(m.mapping, key, at) AS row_at
          FROM unnest(arrivals) a
         WHERE NOT counters OR ( -- A counter must be new. If its key returns, weir.measure_counter_change deals with that.
               SELECT bool_or(inserted AND s.at = a.at AND noted_at >= inserted_at) AND NOT (keyed AND min(noted_at) < inserted_at)
                 FROM weir.row_shares s WHERE (s.key, s.meter) = (a.key, m.meter))
    ), gone AS (
        SELECT ctid AS place, d.*, (SELECT b FROM weir.billed_rows b WHERE (b.at, b.row_hash) = (d.at, weir.row_hash(m.meter, d.key))) AS b
          FROM weir.deleted_rows d
         WHERE at = ANY (ARRAY(SELECT DISTINCT row_at FROM arrived)) AND (source, meter) = (m.source, m.meter)
           AND (counters AND keyed AND (SELECT max(noted_at) FROM weir.row_shares s WHERE (s.key, s.meter) = (d.key, m.meter) AND inserted) >= deleted_at) IS NOT TRUE
    ), events AS (
        SELECT NULL::tid AS place, key, tenant_key, row_at, at, dimensions, inserted_at AS moment, value, true AS is_new,
               xact IS NULL AS waits, false AS unsure
          FROM arrived
         UNION ALL
        SELECT place, key, t.tenant_key, row_at, t.at, coalesce(g.dimensions, t.dimensions), deleted_at, coalesce(value, (b).value),
               false, false, g.tenant_key IS NULL OR row_at < m.began AND NOT counters AND key IS NOT NULL
          FROM gone g
          JOIN (SELECT DISTINCT ON (tenant_key, row_at) tenant_key, row_at, at, dimensions FROM arrived ORDER BY 1, 2, 3 DESC) t
            ON (row_at, hashtext(m.meter || ' ' || t.tenant_key)) = (g.at, coalesce(hashtext(m.meter || ' ' || g.tenant_key), (b).tenant_hash))
         WHERE coalesce(g.tenant_key = t.tenant_key, true)
    ), histories AS (
        SELECT *, billed - coalesce(sum(value) FILTER (WHERE is_new AND NOT waits) OVER (same_key ORDER BY moment DESC), 0) AS billed_before,
               CASE WHEN is_remembered THEN abs(coalesce(billed, 0) + coalesce(sum(value) FILTER (WHERE waits) OVER same_key, 0)) END AS total,
               abs(coalesce(sum(value) FILTER (WHERE NOT is_new) OVER same_key, 0)) AS total_gone,
               max(moment) FILTER (WHERE is_new) OVER same_key AS last_new,
               max(moment) FILTER (WHERE NOT is_new) OVER same_key AS last_gone,
               max(moment) FILTER (WHERE is_new) OVER same_value >= min(moment) FILTER (WHERE NOT is_new) OVER same_value AS repeats,
               bool_or(key IS NULL) OVER (PARTITION BY tenant_key, row_at) AS truncated
          FROM (SELECT *, weir.billed_before(m.meter, CASE WHEN keyed THEN key ELSE key || ' ' || tenant_key END, row_at) AS billed,
                       NOT counters AND row_at >= (SELECT complete_from FROM weir.billed_rows_cursor) AS is_remembered
                  FROM events OFFSET 0) e
        WINDOW same_key AS (PARTITION BY tenant_key, row_at, key), same_value AS (PARTITION BY tenant_key, row_at, key, value)
    ), steps AS (
        SELECT place, key, tenant_key, row_at, at, dimensions, is_new, waits, last_new, moment AS deleted_at, sign(value) AS sign,
               abs(CASE WHEN unsure THEN weir.clamp(coalesce(billed_before, 0), 0, value) ELSE value END) AS amount,
               CASE WHEN weir.is_identity(m, row_at) AND bool_or(repeats AND coalesce(total > abs(value), true))
                                                         OVER (PARTITION BY tenant_key, row_at, key) THEN key END AS same_row,
               CASE WHEN NOT is_new AND total <= total_gone AND moment = last_gone AND last_new >= moment -- no row takes its own place
                     AND NOT bool_or(is_new AND coalesce(total > total_gone, true)) OVER (PARTITION BY tenant_key, row_at, moment)
                    THEN last_new + interval '1 us' ELSE moment END AS moment,
               bool_or(is_new) OVER (PARTITION BY tenant_key, row_at, dimensions) AS has_new_dimensions
          FROM histories -- A row that was there before has only changed, or has returned after a TRUNCATE.
         WHERE (is_new AND NOT waits AND keyed AND billed_before <> 0 AND last_gone IS NULL
                AND CASE WHEN truncated THEN weir.is_identity(m, row_at) ELSE choice <> 'replaces' END) IS NOT TRUE
    ), matched AS ( -- All that is new takes a place, but for the most that has ever exceeded what had gone by then.
        SELECT *, coalesce(sum(amount) FILTER (WHERE is_new) OVER alike, 0) - greatest(0, max(excess) OVER alike) AS replacing,
               sum(amount) FILTER (WHERE NOT is_new) OVER (alike ORDER BY last_new IS NULL, NOT has_new_dimensions, moment, place) - amount AS ahead
          FROM (SELECT *, sum(CASE WHEN is_new THEN amount ELSE -amount END) OVER (PARTITION BY tenant_key, row_at, sign, same_row ORDER BY moment) AS excess
                  FROM steps) s
        WINDOW alike AS (PARTITION BY tenant_key, row_at, sign, same_row)
    ), replaced AS MATERIALIZED (
        SELECT *, sign * least(replacing - ahead, amount) AS taken
          FROM matched WHERE NOT is_new AND replacing > ahead AND amount > 0 AND (choice <> 'adds' OR same_row IS NOT NULL)
    ), removed AS (
        DELETE FROM weir.deleted_rows WHERE ctid = ANY (ARRAY(SELECT place FROM replaced))
    ), kept AS (
        INSERT INTO weir.deleted_rows
        SELECT row_at, deleted_at, m.source, m.meter, key, tenant_key, dimensions, sign * amount - taken
          FROM replaced WHERE abs(taken) < amount OR key IS NULL
    ), listed AS (
        INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
        SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(taken), noted
          FROM replaced WHERE same_row IS NOT NULL GROUP BY key, at
    ), asked AS ( -- under a key of its own, which no change of a row waits for
        INSERT INTO weir.waiting_usage (source, meter, reason, usage)
        SELECT m.source, m.meter, 'reinserted', to_jsonb(r) || jsonb_build_object('row', t.key)
          FROM replaced t, weir.difference_readings(m, m.source || ':~', t.at, t.tenant_key, t.dimensions, taken) r
         WHERE same_row IS NULL AND choice = ''
    )
    SELECT ARRAY(SELECT r FROM replaced t, weir.difference_readings(m, coalesce(t.key, m.source || ':~'), t.at, t.tenant_key, t.dimensions, -taken) r),
           ARRAY(SELECT id FROM weir.waiting_usage
                  WHERE (source, meter, reason) = (m.source, m.meter, 'late') AND was IS NULL
                    AND (usage ->> 'key', noted_at) IN (SELECT key, deleted_at FROM matched WHERE waits AND replacing > 0))
      INTO refunds, released;
    PERFORM weir.record_changes(m.source, NULL, refunds, noted, 'approved');
    PERFORM weir.settle_rows(released, true) WHERE released <> '{}' OR refunds <> '{}'; -- notes that this usage is no arrival
END
$function$;
REVOKE ALL ON ROUTINE weir.match_reinserted(weir.followed_meters,weir.usage[]) FROM PUBLIC;

-- Measures the changes of sums and counters in their order, and reports whether it has stopped at the limit. A change waits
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

    PERFORM weir.find_counter_resets(), weir.hold_rewrites();
    FOR w IN
        SELECT c.*
          FROM weir.waiting_usage c
         WHERE reason IN ('posted', 'pending', 'approved', 'moving')
           AND usage ->> 'what' IS NULL -- or it has come after weir.find_counter_resets
           AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters WHERE unread IS NOT NULL)
           AND NOT EXISTS (SELECT FROM weir.waiting_usage -- an unread row may be the same one
                            WHERE columns IS NOT NULL AND (source, meter) = (c.source, c.meter) AND noted_at < c.noted_at)
         ORDER BY noted_at, id
    LOOP
        SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (w.source, w.meter);
        SELECT reason INTO hold FROM weir.waiting_usage
         WHERE usage ->> 'key' = w.was -> 0 ->> 'key' COLLATE "C" AND meter = w.meter
           AND (noted_at < w.noted_at) IS TRUE -- only the key's index helps
         ORDER BY noted_at, id LIMIT 1;
        IF hold IS NOT NULL THEN
            bill := NULL;
        ELSIF w.was -> 1 ->> 'kind' LIKE '%counters' THEN
            bill := weir.measure_counter_change(m, w);
        ELSE
            bill := weir.measure_change(m, w);
        END IF;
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

-- Returns the refunds for the fall of a counter, and takes them from its shares. It returns NULL, and changes nothing, if
-- weir can't tell where that usage was billed.
--
-- The counter of a period refunds its latest rises first, each at its own time. Say that a day had 100 before a renewal
-- at noon, and 30 after it. A fall of 50 then refunds 30 in the new billing period, and 20 in the old one. What the row
-- had before billing began has no share, and isn't refunded.
--
-- A job may delete a day's row of 100, and insert it again with 120. Both were billed, so that counts as a fall of 100.
-- If the row returns with less than half, it may have counted from 0 again, and a person decides. The table's setting
-- reinserted comes first.
CREATE OR REPLACE FUNCTION weir.measure_counter_change(m weir.followed_meters, w weir.waiting_usage)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    old       weir.reading := weir.stored_reading(w.was -> 0);
    change    weir.reading := weir.stored_reading(w.was -> 1);
    to_refund numeric := -change.value;
    unshared  numeric;     -- the part of the fall that no share covers
    billed_by timestamptz; -- that part was billed before then, if at all
    share     record;
    taken     numeric;
    refunds   weir.reading[] := '{}';
BEGIN
    IF old.key <> change.key AND change.kind = 'period_counters' THEN
        UPDATE weir.row_shares SET key = change.key WHERE (key, meter) = (old.key, w.meter) AND noted_at <= w.noted_at;
    END IF;
    IF change.inserted THEN
        SELECT coalesce(sum(value), 0) INTO to_refund
          FROM weir.row_shares
         WHERE (key, meter) = (change.key, w.meter) AND noted_at < w.noted_at
           AND weir.has_primary_key(m); -- otherwise those may be other rows' shares
        IF m.mapping ? 'reinserted' THEN
            to_refund := CASE m.mapping ->> 'reinserted' WHEN 'adds' THEN 0 ELSE least(to_refund, change.value) END;
        ELSIF change.value < to_refund / 2 AND w.reason = 'pending' THEN
            UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('value', -to_refund, 'cause', 'returned')
             WHERE id = w.id;
            RETURN NULL;
        END IF;
        old.value := to_refund + change.value;
    END IF;
    IF w.reason = 'moving' OR to_refund = 0 THEN
        RETURN refunds;
    ELSIF change.kind = 'lifetime_counters' THEN
        RETURN ARRAY[change];
    END IF;

    IF to_refund > old.value THEN -- the part below 0 is a credit, which a later rise makes up for
        change.value := old.value - to_refund;
        refunds := refunds || change;
        to_refund := old.value;
    END IF;

    -- Earlier settings may have billed the row without shares, and shares are kept for only 90 days.
    SELECT to_refund - coalesce(sum(value), 0) INTO unshared
      FROM weir.row_shares WHERE (key, meter) = (change.key, w.meter) AND noted_at <= w.noted_at AND value > 0;
    IF change.period_end < now() - interval '90 days' THEN
        billed_by := change.at;
    ELSIF coalesce(change.period_start, '-infinity') < m.remapped_at THEN
        billed_by := least(change.at, m.remapped_at);
    END IF;
    IF unshared > 0 AND billed_by IS NOT NULL THEN
        IF w.reason <> 'approved' AND (SELECT begins FROM weir.period(change.tenant_key, w.meter, billed_by)) > change.period_start THEN
            RETURN NULL; -- a renewal divides that time
        END IF;
        refunds := refunds || weir.new_reading(w.meter, change.kind, change.key, change.tenant_key, billed_by, change.dimensions, -unshared);
    END IF;

    FOR share IN
        SELECT ctid AS place, * FROM weir.row_shares
         WHERE (key, meter) = (change.key, w.meter) AND noted_at <= w.noted_at AND value > 0
         ORDER BY noted_at DESC
    LOOP
        taken := least(to_refund, share.value);
        refunds := refunds || weir.new_reading(w.meter, change.kind, change.key, share.tenant_key, share.at, share.dimensions, -taken);
        UPDATE weir.row_shares SET value = value - taken, seen = seen - taken WHERE ctid = share.place;
        to_refund := to_refund - taken;
        EXIT WHEN to_refund = 0;
    END LOOP;
    RETURN refunds;
END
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
    ELSIF w.usage ->> 'cause' = 'rescaled' THEN
        INSERT INTO weir.row_notes (meter, key, note, level) VALUES (w.meter, '', 'rescaled', (w.usage ->> 'factor')::numeric);
    END IF;
END
$function$;

-- Is the part of weir.record_changes for updated events.
CREATE OR REPLACE FUNCTION weir.record_changed_events(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    late_before timestamptz := weir.late_changes_before(moment, cardinality(news));
    drifting    text[] := weir.drifting_meters(source);
    remapped_at jsonb; -- for each meter, when its settings last changed
    redated_at  jsonb; -- a row that gets its first time may have been billed under another, if that time is before this
    predates    boolean;
    old         weir.reading;
    new         weir.reading;
    change      record;
    difference  weir.reading[];
    entry       weir.reading;
    entries     weir.reading[];
    to_measure  weir.waiting_usage[];
BEGIN
    SELECT jsonb_object_agg(m.meter, m.remapped_at),
           jsonb_object_agg(m.meter, CASE WHEN m.mapping -> 'at' <> m.earlier #> '{mapping,at}' THEN 'infinity'
                                          ELSE m.earlier ->> 'remapped_at' END)
      INTO remapped_at, redated_at
      FROM weir.followed_meters m WHERE m.source = record_changed_events.source;

    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup has put it outside the filter before.
        IF new.excluded AND NOT old.excluded AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;

        -- A data migration bills nothing. It matters only to the later refund of a recent sum that was billed.
        IF handling = 'moving' THEN
            CONTINUE WHEN new.kind NOT IN ('sum', 'count') OR new.at < moment - interval '91 days';
            CONTINUE WHEN old.at < old.began OR NOT weir.measurable(old, lenient => false);
        END IF;
        IF (old.at < old.began) IS TRUE AND weir.is_new_row(source, old, inserted => false) THEN
            old.began := NULL;
            new.began := NULL;
        END IF;

        IF new.kind IN ('sum', 'count') THEN
            -- A row that lost its tenant stayed billed, even if that put it outside the filter. It returns like a restored one.
            IF old.tenant_key IS NULL AND new.tenant_key IS NOT NULL AND handling = 'usual' AND new.value <> 0
               AND coalesce(old.value, 0) = 0 AND coalesce((earlier_olds[i]).value, 0) = 0 THEN
                IF weir.billed_before(new.meter, new.key, new.at) <> 0 THEN
                    new.inserted := true;
                    new.cause := 'tenant_returned';
                    new.reason := 'late'; -- for weir.match_reinserted
                    entries := entries || new;
                    CONTINUE;
                END IF;
            END IF;
            IF old.at IS NOT NULL THEN
                predates := (old.at < (remapped_at ->> new.meter)::timestamptz) IS TRUE;
            ELSE
                predates := (coalesce(new.at, moment) < (redated_at ->> new.meter)::timestamptz) IS TRUE;
            END IF;
            change := weir.change_of_sum(old, new, earlier_olds[i], earlier_news[i], predates,
                                         new.meter = ANY (drifting), moment, handling, late_before);
            difference := change.to_bill;
            IF (change.to_measure).reason IS NOT NULL THEN
                to_measure := to_measure || change.to_measure;
            END IF;
        ELSE
            IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
                new := weir.anonymised(old, new);
                CONTINUE WHEN old = new;
            END IF;
            difference := weir.event_difference(old, new, moment);
        END IF;
        FOREACH entry IN ARRAY coalesce(difference, '{}') LOOP
            CONTINUE WHEN weir.bills_nothing(entry);
            entries := entries || entry;
        END LOOP;
    END LOOP;

    IF to_measure IS NOT NULL THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at)
        SELECT record_changed_events.source, meter, reason, usage, was, data, moment FROM unnest(to_measure);
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT r.tenant_key, r.meter, r.value, r.at, r.dimensions, r.key
          FROM unnest(to_measure) c, jsonb_populate_recordset(NULL::weir.reading, c.data) r
         WHERE c.reason = 'posted' AND r.value <> 0;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;

-- Records what one statement on a followed table bills, or sets it aside. It returns the number of readings.
--
-- olds and news have the readings of the rows before and after the statement, in the same order. olds is NULL for new
-- rows, and news for deleted ones. After a change of the settings, earlier_olds and earlier_news have what the earlier
-- settings read, under the same subscripts. handling is one of:
--
--   usual     the application has written the rows, and all rules apply
--   approved  a person or a relay has decided to bill them
--   moving    a data migration has written them, which bills nothing
--   a reason of weir.waiting_usage, such as loaded: all usage is set aside for that reason
--
-- NEITHER THIS FUNCTION NOR THOSE THAT IT CALLS MAY FAIL, since they run in the application's transaction. They catch
-- no error: a block that did would take a subtransaction's id for each statement. Those that it calls rely on its search
-- path, since setting their own would slow down each write.
CREATE OR REPLACE FUNCTION weir.record_changes(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[] DEFAULT NULL::weir.reading[], earlier_news weir.reading[] DEFAULT NULL::weir.reading[])
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    kind text := (olds[1]).kind; -- the meters of a table are all spans, all counters or all events
BEGIN
    IF olds IS NULL THEN
        PERFORM weir.record_new_rows(source, coalesce(news, '{}'), moment, handling);
    ELSIF news IS NULL THEN
        IF kind = 'span' THEN -- deleting an event or a counter refunds nothing
            PERFORM weir.record_deleted_spans(olds, moment);
        ELSIF handling <> 'moving' THEN
            INSERT INTO weir.deleted_rows (at, source, meter, key, tenant_key, dimensions, value)
            SELECT date_trunc(CASE WHEN r.period_start IS NULL THEN 'us' ELSE 'second' END, coalesce(r.period_start, r.at)),
                   record_changes.source, r.meter, r.key, r.tenant_key, r.dimensions, nullif(r.value, 0)
              FROM unnest(olds) r
             WHERE r.kind IN ('sum', 'count', 'period_counters') AND NOT r.paused AND weir.measurable(r, lenient => true)
               AND r.at >= r.began - interval '1 day' AND (r.value <> 0 OR r.tenant_key IS NULL);
        END IF;
    ELSIF kind = 'span' THEN
        PERFORM weir.record_changed_spans(source, olds, news, moment, handling, earlier_olds, earlier_news);
    ELSIF kind LIKE '%counters' THEN
        PERFORM weir.record_changed_counters(source, olds, news, moment, handling, earlier_olds);
    ELSE
        PERFORM weir.record_changed_events(source, olds, news, moment, handling, earlier_olds, earlier_news);
    END IF;
    RETURN coalesce(cardinality(news), cardinality(olds), 0);
END
$function$;

-- Is the part of weir.record_changes for inserted rows of any kind, and for usage that has waited.
CREATE OR REPLACE FUNCTION weir.record_new_rows(source text, news weir.reading[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    new         weir.reading;
    entries     weir.reading[];
    late_before timestamptz := moment - interval '72 hours'; -- older rows may be a backfill
    late_rows   int := 0;
    -- While an insert has waited unread, a rise of its row may have been billed. That of an older row has waited too.
    has_waited   boolean := moment < now();
    known_before timestamptz := moment - CASE WHEN has_waited THEN interval '24 hours' ELSE interval '1 hour' END;
    returned     jsonb; -- the keys of counters that were billed before
BEGIN
    IF handling = 'usual' AND NOT has_waited
       AND ((news[1]).kind = 'lifetime_counters' OR (news[1]).kind = 'counters' AND cardinality(news) >= 5) THEN
        returned := weir.returned_counters(news);
    END IF;
    FOREACH new IN ARRAY news LOOP
        IF new.kind LIKE '%counters' AND handling <> 'approved' THEN
            CONTINUE WHEN new.paused;
            new.at := weir.counter_time(new, moment);
            new.inserted := new.kind = 'period_counters' AND new.value > 0 AND handling IN ('usual', 'loaded');
        END IF;

        IF handling = 'usual' THEN
            IF new.kind IN ('sum', 'count', 'span') THEN
                new.inserted := true;
            END IF;
            -- A new event is billed even if it is dated a little before billing began. A person decides on an older one.
            IF new.at < new.began AND new.kind <> 'span' THEN
                IF weir.is_new_row(source, new, inserted => true) THEN
                    new.began := NULL;
                    IF new.at < moment - interval '24 hours' THEN
                        new.reason := 'old';
                    END IF;
                END IF;
            END IF;
            -- A row that was billed before waits. A younger event is left to the comparison, which costs its insert nothing.
            IF new.kind IN ('sum', 'count') AND new.at < known_before THEN
                IF weir.billed_before(new.meter, new.key, new.at) IS NOT NULL THEN
                    new.reason := 'late'; -- for weir.match_reinserted
                END IF;
            ELSIF returned ? new.key THEN
                new.reason := 'loaded';
                new.cause := 'returned_counter';
            END IF;
            IF coalesce(new.until, new.at) < late_before THEN
                late_rows := late_rows + 1;
            END IF;
        END IF;

        -- An approved span may be a change that has waited. Without a value, it refunds the row.
        IF NOT weir.bills_nothing(new) OR new.kind = 'span' AND handling = 'approved' THEN
            entries := entries || new;
        END IF;
    END LOOP;

    -- A connection's first 20 late rows don't wait, so that an application's test with a frozen clock sees its bill.
    IF late_rows > 0 THEN
        late_rows := late_rows + concat(0, substring(current_setting('weir.aged', true) FROM '^[0-9]{1,2}'))::int;
        PERFORM set_config('weir.aged', least(late_rows, 20)::text, false);
        PERFORM set_config('weir.backdated', (late_rows <= 20)::text, true); -- for weir.late_changes_before
        IF late_rows <= 20 THEN
            late_before := '-infinity';
        END IF;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;

-- Is weir.record_statement for rows in JSON, and one meter. It sets aside the rows for which the mapping fails, and finds
-- them by halving.
CREATE OR REPLACE FUNCTION weir.record_rows(m weir.followed_meters, relation regclass, olds jsonb[], news jsonb[], moment timestamp with time zone, handling text)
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
    error  text;
    detail jsonb := '{}';
    theirs text := current_setting('lock_timeout');
BEGIN
    known.resolved['tenant'] := to_jsonb(format(E'coalesce(weir_known, (%s\n)::text)', weir.mapping_sql(m) ->> 'tenant'));
    BEGIN
        PERFORM weir.begin_lookup(m.source, m.mapping ->> 'kind') WHERE weir.has_lookup(concat(m.mapping - 'table'));
        SELECT format('SELECT nullif(ARRAY(%s), ''{}'')', weir.readings_sql(ARRAY[known],
               format('(SELECT r.* FROM unnest($1) j, jsonb_to_record(j) r (weir_known text, %s))',
                      string_agg(format('%I %s %s', attname, format_type(atttypid, atttypmod),
                                        'COLLATE ' || nullif(attcollation, 0)::regcollation), ', '))))
          INTO query
          FROM pg_attribute
         WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname;
        EXECUTE query INTO before USING olds;
        EXECUTE query INTO after USING news;
        PERFORM set_config('lock_timeout', theirs, true);
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        query := NULL;
        error := CASE WHEN SQLSTATE ~ '^42' THEN SQLERRM ELSE 'SQLSTATE ' || SQLSTATE END; -- others may quote the row
        IF SQLSTATE = '22W01' THEN -- of weir.missing_price
            error := NULL;
            detail := '{"cause": "no_price"}';
        END IF;
        cause := CASE SQLSTATE WHEN '55P03' THEN 'locked' ELSE cause END;
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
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
                                 coalesce(waited.usage ->> 'reason', handling));
    ELSIF query IS NOT NULL THEN
        PERFORM weir.record_statement(m.source, before, after, moment, handling, NULL, NULL);
    ELSIF half > 0 THEN
        PERFORM weir.record_rows(m, relation, olds[:half], news[:half], moment, handling),
                weir.record_rows(m, relation, olds[half + 1:], news[half + 1:], moment, handling);
    ELSIF ((handling = 'moving' AND pg_trigger_depth() = 0 OR news IS NULL AND single)
           AND cause = 'unreadable' AND m.mapping ->> 'kind' <> 'span') IS NOT TRUE THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at, columns)
        SELECT m.source, m.meter, cause, jsonb_build_object('reason', nullif(handling, 'usual'), 'error', error) || detail, o, n, moment,
               (SELECT jsonb_object_agg(attname, attnum) || jsonb_build_object('', min(attrelid))
                  FROM pg_attribute WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname)
          FROM unnest(olds, news) r (o, n)
         WHERE o IS DISTINCT FROM n;
    END IF;
END
$function$;

-- Adds a portion of the new usage of followed tables to weir.billed_rows, and forgets old events. It reports whether
-- more is left. The caller must have locked weir.followed_meters, so that no usage is added twice.
--
-- An event may have been billed twice if its new usage equals all that it had before, as in 60, 40, 100. Only the
-- comparison can tell that from a row that has doubled, so weir.audits gets the first such time since its last pass.
-- New usage at the time of a deleted row goes on to weir.match_reinserted, and so do the late rows that still wait.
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
    arrivals  weir.usage[];
BEGIN
    DELETE FROM weir.billed_rows WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.billed_rows WHERE at < horizon ORDER BY at LIMIT portion));
    GET DIAGNOSTICS forgotten = ROW_COUNT;
    IF NOT EXISTS (SELECT FROM weir.followed_meters WHERE mapping ->> 'kind' ~ 'sum|count') THEN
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

    -- An insert proves that the earlier row with its key has gone, even if no trigger has seen that.
    INSERT INTO weir.deleted_rows
    SELECT DISTINCT ON (1, 4, 5) r.at, coalesce(truncated_at, noted_at), source, w.meter, r.key, r.tenant_key, r.dimensions, b.value
      FROM weir.waiting_usage w JOIN weir.followed_meters m USING (source, meter), jsonb_populate_record(NULL::weir.reading, usage) r,
           LATERAL (SELECT * FROM weir.billed_rows WHERE at = r.at AND row_hash = weir.row_hash(w.meter, r.key) OFFSET 0) b,
           LATERAL (SELECT max(deleted_at) FROM weir.deleted_rows d
                     WHERE (d.at, d.meter) = ('infinity', w.meter) AND deleted_at BETWEEN r.at AND noted_at) t (truncated_at)
     WHERE w.reason = 'late' AND was IS NULL AND inserted
       AND (cause IS NULL AND truncated_at IS NULL OR weir.is_identity(m, r.at) AND b.value = r.value)
       AND b.value <> 0 AND tenant_hash = hashtext(w.meter || ' ' || r.tenant_key)
       AND (SELECT true FROM weir.deleted_rows d WHERE (d.at, d.meter, d.key) = (r.at, w.meter, r.key) LIMIT 1) IS NULL;

    WITH fresh AS MATERIALIZED (
        SELECT meter, key, at, tenant_key, dimensions, value, xact, inserted_at, place
          FROM (SELECT *, ctid AS place FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) AND xact < next_xact
                 UNION ALL
                SELECT *, ctid FROM weir.usage WHERE xact = ANY (ARRAY(SELECT pg_snapshot_xip(reached.snapshot)))) u
         WHERE pg_visible_in_snapshot(xact, goal)
    ), meters AS MATERIALIZED (
        SELECT source, meter, mapping, mapping ->> 'kind' LIKE '%counters' AS counters, weir.has_primary_key(m) AS has_key,
               (SELECT max(deleted_at) FROM weir.deleted_rows d WHERE (d.at, d.meter, d.source) = ('infinity', m.meter, m.source)) AS truncated_at
          FROM weir.followed_meters m
         WHERE mapping ->> 'kind' ~ 'sum|count'
    ), entries AS MATERIALIZED (
        -- Rows without a primary key share their key with all others of their time, so no trigger must find them by it.
        SELECT CASE WHEN counters THEN 'infinity' ELSE at END AS at,
               weir.row_hash(f.meter, CASE WHEN has_key THEN key ELSE key || ' ' || tenant_key END) AS row_hash,
               source, f.meter, tenant_key, value, xact, inserted_at, place, has_key AND NOT counters AS is_compared
          FROM fresh f
          JOIN meters m ON m.meter = f.meter AND starts_with(key, source || ':')
         WHERE CASE WHEN counters THEN has_key AND NOT mapping ? 'period_start' ELSE at >= horizon END
    ), remembered AS (
        INSERT INTO weir.billed_rows AS b (at, row_hash, tenant_hash, value, billed_at)
        SELECT at, row_hash, (array_agg(hashtext(meter || ' ' || tenant_key) ORDER BY value > 0 DESC, xact DESC))[1], sum(value), min(inserted_at)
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
        SELECT concat_ws('/', 'surplus', source, meter), now(), clock_timestamp() FROM unwound WHERE value > 0 AND value = before GROUP BY 1
            ON CONFLICT (kind) DO UPDATE
           SET at = excluded.at, result = json_build_object('before', a.at)
         WHERE a.at <= (SELECT max(began_at) FROM weir.comparisons c WHERE concat_ws('/', 'surplus', c.source, c.meter) = a.kind)
    ), removed AS (
        SELECT max(newest) AS newest FROM weir.usage_partitions WHERE emptied_at IS NOT NULL AND newest > reached.caught_up_at
    ), advanced AS (
        UPDATE weir.billed_rows_cursor
           SET snapshot = goal,
               caught_up_at = CASE WHEN next_xact = pg_snapshot_xmax(present) THEN now() ELSE caught_up_at END,
               complete_from = greatest(complete_from, horizon, newest)
          FROM removed
         WHERE EXISTS (SELECT FROM fresh) OR newest IS NOT NULL -- an idle relay writes nothing
            OR (SELECT max(deleted_at) FROM weir.deleted_rows) > reached.caught_up_at
    )
    SELECT array_agg(ROW(tenant_key, u.meter, value, at, dimensions, key, xact, inserted_at)::weir.usage) INTO arrivals
      FROM (SELECT tenant_key, meter, value, at, dimensions, key, xact, inserted_at FROM fresh
             UNION ALL
            SELECT tenant_key, w.meter, value, at, dimensions, key, NULL, noted_at
              FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) r
             WHERE w.reason = 'late' AND was IS NULL AND inserted) u
      JOIN meters m ON m.meter = u.meter AND starts_with(key, source || ':') AND (NOT counters OR mapping ? 'period_start'),
           weir.row_time(mapping, key, at) row_at
     WHERE CASE WHEN row_at <= truncated_at OR (SELECT true FROM weir.deleted_rows d WHERE (d.at, d.meter) = (row_at, m.meter) LIMIT 1)
                THEN (SELECT true FROM weir.row_notes WHERE (note, noted_at) = ('settled', inserted_at) LIMIT 1) IS NULL END;
    PERFORM weir.match_reinserted(m, array_agg(a))
       FROM weir.followed_meters m, LATERAL (
            SELECT a FROM unnest(arrivals) a WHERE a.meter = m.meter AND starts_with(a.key, m.source || ':')
             UNION ALL
            SELECT a FROM weir.forerunners(m, reached.caught_up_at - interval '1 min') a
             WHERE next_xact = pg_snapshot_xmax(present) AND NOT m.mapping @> '{"reinserted": "adds"}') each_arrival
      GROUP BY m;

    RETURN next_xact < pg_snapshot_xmax(present) OR forgotten = portion;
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

-- Returns the time of the row that has this usage: that of an event, or the start of a counter's period.
CREATE OR REPLACE FUNCTION weir.row_time(mapping jsonb, key text, at timestamp with time zone)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
AS $function$
SELECT CASE WHEN mapping ->> 'kind' <> 'period_counters' THEN at
            ELSE substring(key FROM '@([0-9-]{10}T[0-9:]{8})$')::timestamp AT TIME ZONE (mapping ->> 'zone') END
$function$;
REVOKE ALL ON ROUTINE weir.row_time(jsonb,text,timestamp with time zone) FROM PUBLIC;

-- Notes in weir.deleted_rows what each TRUNCATE has removed at the tenants and times of some new usage: all that was
-- billed there until then. If weir has forgotten that, it may have been as much as the new usage.
CREATE OR REPLACE FUNCTION weir.note_truncated_rows(m weir.followed_meters, arrivals weir.usage[])
 RETURNS void
 LANGUAGE sql
AS $function$
WITH arrived AS (
    SELECT *, weir.row_time(m.mapping, key, at) AS row_at FROM unnest(arrivals)
), known AS MATERIALIZED (
    SELECT *, at AS row_at FROM weir.deleted_rows
     WHERE at = ANY (ARRAY(SELECT DISTINCT row_at FROM arrived) || 'infinity'::timestamptz) AND (source, meter) = (m.source, m.meter)
), times AS (
    SELECT tenant_key, row_at, min(key) AS key, max(inserted_at) AS arrived_at, sum(value) AS arrived,
           coalesce(sum(value) FILTER (WHERE xact IS NOT NULL), 0) AS recorded, hashtext(m.meter || ' ' || tenant_key) AS tenant_hash
      FROM arrived GROUP BY 1, 2
), truncations AS (
    SELECT t.*, k.deleted_at
      FROM times t
      LEFT JOIN (SELECT tenant_key, row_at, max(deleted_at) AS noted FROM known WHERE key IS NULL GROUP BY 1, 2) n USING (tenant_key, row_at)
      JOIN (SELECT DISTINCT deleted_at FROM known WHERE at = 'infinity') k
        ON k.deleted_at BETWEEN greatest(t.row_at, noted + interval '1 us') AND arrived_at
), steps (tenant_key, row_at, moment, stage, change) AS (
    SELECT tenant_key, row_at, '-infinity'::timestamptz, 0,
           CASE WHEN m.mapping ->> 'kind' = 'period_counters'
                THEN (SELECT sum(value) FROM weir.row_shares s WHERE (s.key, s.meter) = (t.key, m.meter)) - recorded
                WHEN billed IS NULL AND row_at < (SELECT least(complete_from, (SELECT min(at) FROM weir.billed_rows)) FROM weir.billed_rows_cursor) THEN arrived
                ELSE billed - recorded END
      FROM (SELECT DISTINCT ON (tenant_key, row_at) * FROM truncations) t
      LEFT JOIN (SELECT at AS row_at, tenant_hash, sum(value) AS billed FROM weir.billed_rows
                  WHERE at = ANY (ARRAY(SELECT DISTINCT row_at FROM truncations)) GROUP BY 1, 2) b USING (row_at, tenant_hash)
     UNION ALL SELECT tenant_key, row_at, deleted_at, 0, -value FROM known
     UNION ALL SELECT tenant_key, row_at, deleted_at, 1, 0 FROM truncations
     UNION ALL SELECT tenant_key, row_at, inserted_at, 2, value FROM arrived
)
INSERT INTO weir.deleted_rows (at, deleted_at, source, meter, tenant_key, value)
SELECT row_at, moment, m.source, m.meter, tenant_key,
       greatest(0, standing - lag(standing, 1, 0) OVER (PARTITION BY tenant_key, row_at ORDER BY moment))
  FROM (SELECT *, sum(change) OVER (PARTITION BY tenant_key, row_at ORDER BY moment, stage) AS standing FROM steps) summed
 WHERE stage = 1
$function$;
REVOKE ALL ON ROUTINE weir.note_truncated_rows(weir.followed_meters,weir.usage[]) FROM PUBLIC;

-- Bills or dismisses the usage that has waited for a table's setting reinserted, if the table has that by now.
CREATE OR REPLACE FUNCTION weir.settle_reinserted()
 RETURNS void
 LANGUAGE sql
AS $function$
SELECT count(*) FROM (SELECT weir.settle_rows(array_agg(id), mapping ->> 'reinserted' = 'adds')
                        FROM weir.followed_meters JOIN weir.waiting_usage USING (source, meter)
                       WHERE mapping ? 'reinserted' AND reason = 'reinserted' GROUP BY mapping ->> 'reinserted') settled
$function$;
REVOKE ALL ON ROUTINE weir.settle_reinserted() FROM PUBLIC;

-- Bills or dismisses rows of weir.waiting_usage in their order, and returns them.
CREATE OR REPLACE FUNCTION weir.settle_rows(ids bigint[], bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    w weir.waiting_usage;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    PERFORM weir.announce_change();
    INSERT INTO weir.row_notes (meter, key, note, noted_at) VALUES ('', '', 'settled', now());
    FOR w IN
        WITH settled AS (
            DELETE FROM weir.waiting_usage WHERE id IN (SELECT unnest(ids)) AND reason NOT IN ('posted', 'moving') RETURNING *
        )
        SELECT * FROM settled ORDER BY noted_at, id
    LOOP
        RETURN NEXT w;
        PERFORM weir.note_decision(w, bill);
        IF bill AND w.reason IN ('unreadable', 'invalid', 'unknown', 'locked') THEN
            RAISE EXCEPTION 'usage that is % can''t be billed as it is: weir doctor says what to do', w.reason;
        ELSIF w.reason = 'resized' THEN
            PERFORM weir.resize_span(w) WHERE bill;
        ELSIF jsonb_typeof(w.was) = 'array' THEN
            w.reason := CASE WHEN NOT bill THEN 'moving' WHEN w.reason = 'untraced' THEN 'approved' ELSE 'pending' END;
            INSERT INTO weir.waiting_usage SELECT w.*;
        ELSIF bill OR w.usage ->> 'kind' IN ('sum', 'count') THEN
            PERFORM weir.record_changes(w.source, NULL, ARRAY[weir.stored_reading(w.usage)],
                                        w.noted_at, CASE WHEN bill THEN 'approved' ELSE 'moving' END);
        END IF;
    END LOOP;
    PERFORM weir.measure_changes(10000);
END
$function$;

-- Returns the part of a trigger that records the usual statement at half the cost: one valid and recent row of sums,
-- which is new or raises its quantities at most fivefold. It leaves all else to weir.record_changes, whose rules it must
-- follow. So it reads -1 for a row that is paused or excluded, and -2 for one that lacks its price.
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
              string_agg(format(E'coalesce(CASE WHEN (%s\n) THEN coalesce(%s, %s) %s END, 0)', "where", weir.value_sql(m),
                                CASE WHEN weir.has_lookup(mapping ->> 'value') THEN -2 ELSE 0 END,
                                CASE WHEN kind LIKE '%counters' THEN 'ELSE -1'
                                     WHEN weir.varies(mapping) THEN format('WHEN NOT (%s) THEN -1', weir.own_filter("where")) END), ', ')),
       min(row_key), min((parse_ident("table"))[2]),
       (SELECT string_agg(format('weir_to[%s] >= coalesce(weir_from[%1$s], 0)' || CASE WHEN meters[i].mapping ->> 'kind' <> 'sum' THEN ''
                                 ELSE ' AND (weir_to[%1$s] > 5 * nullif(weir_from[%1$s], 0)) IS NOT TRUE' END, i), ' AND ')
          FROM generate_subscripts(meters, 1) i) ||
       CASE WHEN min(kind) LIKE '%counters' THEN
                 CASE WHEN max(remapped_at) IS NOT NULL THEN ' AND 0 < ALL (coalesce(weir_from, ''{}''))' ELSE '' END
            ELSE format(' AND weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(greatest(began, remapped_at))) END ||
       CASE WHEN min(kind) IN ('counters', 'restarting_counters') THEN ''
            ELSE format(' AND (TG_OP <> ''INSERT'' OR %s OR coalesce(%s) IS NULL)',
                        CASE WHEN min(kind) LIKE '%counters' THEN '0 = ALL (weir_to)' ELSE 'weir_r.at >= now() - interval ''1 hour''' END,
                        string_agg(format('weir.billed_before(%L, weir_r.key, %s)', meter,
                                          CASE WHEN kind LIKE '%counters' THEN '''infinity''' ELSE 'weir_r.at' END), ', ')) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END,
       min($$weir_ignored := set_config('lock_timeout', '10ms', true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       min($$weir_ignored := set_config('lock_timeout', weir_wait, true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       'WHERE (' || min(at) || E'\n)::timestamptz >= ' || quote_literal(max(remapped_at)),
       min('WITH billed AS (') FILTER (WHERE shared),
       'RETURNING *) INSERT INTO weir.row_shares
            SELECT at, at, clock_timestamp(), false, meter, key, tenant_key, dimensions, value, value, TG_OP = ''INSERT''
              FROM billed
             WHERE meter IN (' || string_agg(quote_literal(meter), ', ') FILTER (WHERE shared) || ')')
  FROM unnest(meters) m, jsonb_to_record(weir.mapping_sql(m))
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text),
       LATERAL (SELECT kind IN ('sum', 'count') AND weir.has_lookup(mapping ->> 'tenant') OR weir.varies(mapping)) s (shared)
HAVING bool_and(kind ~ 'sum|count' AND kind <> 'period_counters')
$function$;

-- Notes who has paid for the overbilled rows of a pass, and takes back what one tenant was billed a second time.
--
-- A row that has gone without a DELETE and is inserted again gets an entry that repeats all of its earlier usage:
-- 60, 40, and then 100. A row that doubles has such an entry too, but no surplus. If its price then halves, it seems to
-- have one. So a repriced row is taken back only if its table was truncated.
CREATE OR REPLACE FUNCTION weir.take_back_repeats(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment       timestamptz := clock_timestamp();
    truncated_at timestamptz := (SELECT max(deleted_at) FROM weir.deleted_rows WHERE (at, meter, source) = ('infinity', m.meter, m.source));
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND lacking < 0) THEN
        RETURN;
    END IF;
    WITH entries AS (
        SELECT key, at, u.tenant_key, u.dimensions, u.value, inserted_at, cause, offered,
               d.value AS row_value, -lacking AS surplus,
               u.value > 0 AND 2 * u.value = sum(u.value) OVER (PARTITION BY key, at ORDER BY inserted_at, u.ctid) AS repeats
          FROM weir.usage u
          JOIN weir.row_differences d USING (key, at)
         WHERE pass = c.pass AND lacking < 0 AND meter = m.meter AND pg_visible_in_snapshot(xact, c.snapshot)
    ), paid AS (
        SELECT key, at, jsonb_agg(jsonb_build_object('tenant_key', tenant_key, 'dimensions', dimensions, 'value', value)) AS payers
          FROM (SELECT key, at, tenant_key, dimensions, sum(value) AS value FROM entries GROUP BY 1, 2, 3, 4) sums
         WHERE value > 0
         GROUP BY key, at
    ), repeated AS (
        SELECT key, at, surplus
          FROM entries
         WHERE repeats AND offered IS NULL AND weir.is_identity(m, at) AND (cause = 'differs' OR cause = 'repriced' AND at <= truncated_at)
           AND (value = surplus OR value = row_value AND surplus % nullif(value, 0) = 0)
         GROUP BY key, at, surplus
        HAVING (min(inserted_at) < m.upgraded_at) IS NOT TRUE -- somebody may have refunded that by hand
    ), noted AS (
        UPDATE weir.row_differences d SET payers = p.payers FROM paid p WHERE (d.pass, d.key, d.at) = (c.pass, p.key, p.at)
    )
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, payers -> 0 ->> 'tenant_key', payers -> 0 -> 'dimensions', surplus, moment
      FROM repeated
      JOIN paid USING (key, at)
     WHERE jsonb_array_length(payers) = 1;

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), moment, 'approved')
       FROM weir.repeated_usage t, weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, -t.value) r
      WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment)
      GROUP BY t.tenant_key, date_trunc('hour', t.at);
    DELETE FROM weir.row_differences d
     USING weir.repeated_usage t
     WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment) AND (d.pass, d.key, d.at) = (c.pass, t.key, t.at);
END
$function$;

-- Removes what the comparison no longer needs. The triggers write notes even while it is turned off.
CREATE OR REPLACE FUNCTION weir.trim_comparisons()
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DELETE FROM weir.row_notes WHERE note = 'changed' AND noted_at < now() - interval '7 days';
DELETE FROM weir.row_notes n
 WHERE note IN ('unpriced', 'priced', 'moving', 'decided', 'level', 'ahead', 'settled', 'rescaled')
   AND noted_at < now() - interval '91 days' AND (row_at > now() - interval '91 days') IS NOT TRUE
   AND NOT (note IN ('moving', 'decided', 'level') -- a row may run for years
            AND meter IN (SELECT meter FROM weir.followed_meters WHERE mapping ->> 'kind' = 'span'));
DELETE FROM weir.deleted_rows WHERE least(at, deleted_at) < now() - interval '36 days' AND deleted_at < now() - interval '7 days';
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
-- +goose StatementEnd

-- +goose StatementBegin
DROP FUNCTION IF EXISTS weir.find_copied_rows, weir.reinserted_rows, weir.take_back_copies, weir.hold_copied_rows, weir.is_rescaling, weir.withdraw_returned_rows;

-- What was taken back or held for its resemblance now waits for the setting reinserted.
WITH doubted AS (
    DELETE FROM weir.repeated_usage t
     USING weir.followed_meters m
     WHERE (t.source, t.meter) = (m.source, m.meter) AND rebilled_at IS NULL
       AND (NOT weir.is_identity(m, at)
            OR (t.meter, key, taken_at) IN (SELECT meter, key, noted_at FROM weir.row_notes WHERE note = 'copied'))
 RETURNING m, t.*
)
INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
SELECT d.source, d.meter, 'reinserted', to_jsonb(r) || jsonb_build_object('row', d.key), taken_at
  FROM doubted d, weir.difference_readings(m, d.source || ':~', d.at, d.tenant_key, d.dimensions, d.value) r;
UPDATE weir.waiting_usage SET reason = 'reinserted', usage = usage - 'cause' WHERE reason = 'loaded' AND usage ->> 'cause' = 'copied';
DELETE FROM weir.row_notes WHERE note IN ('copied', 'approved');
DELETE FROM weir.audits WHERE starts_with(kind, 'twins/');

-- Rows without a key are remembered by their tenant and time.
WITH earlier AS (
    DELETE FROM weir.billed_rows b
     USING weir.followed_meters m, weir.usage u
     WHERE NOT weir.has_primary_key(m) AND u.meter = m.meter AND starts_with(u.key, m.source || ':')
       AND (b.at, b.row_hash) = (u.at, weir.row_hash(u.meter, concat_ws(' ', u.key, u.tenant_key, u.value, u.xact)))
 RETURNING b.at, weir.row_hash(u.meter, u.key || ' ' || u.tenant_key) AS row_hash, b.tenant_hash, b.value
)
INSERT INTO weir.billed_rows (at, row_hash, tenant_hash, value)
SELECT at, row_hash, min(tenant_hash), sum(value) FROM earlier GROUP BY 1, 2 ON CONFLICT DO NOTHING;
-- +goose StatementEnd

-- +goose StatementBegin
DO $$
DECLARE
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = 'weir.followed_meters'::regclass);
    entry record;
BEGIN
    FOR entry IN
        SELECT source, tgrelid, proowner, bool_and(weir.is_followed(m)) AS intact
          FROM weir.followed_meters m
          JOIN pg_proc p ON p.oid = to_regproc('weir.table_' || source)
          JOIN pg_trigger ON tgfoid = p.oid AND tgparentid = 0
         GROUP BY source, tgrelid, proowner
    LOOP
        IF pg_has_role(entry.proowner, 'USAGE') AND pg_has_role(entry.proowner, owner, 'USAGE') THEN
            PERFORM weir.create_trigger_function(entry.source, entry.tgrelid);
        ELSE
            PERFORM weir.create_triggers(entry.source, entry.tgrelid);
        END IF;
        UPDATE weir.followed_meters SET digest = '' WHERE source = entry.source AND NOT entry.intact; -- a gap stays known
    END LOOP;
END
$$;
-- +goose StatementEnd

-- +goose Down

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
                                        ELSE '{old,loaded,untraced,reset,level,pending,approved}' END;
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

CREATE OR REPLACE FUNCTION weir.take_back_repeats(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    moment timestamptz := clock_timestamp();
BEGIN
    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND lacking < 0) THEN
        RETURN;
    END IF;
    WITH entries AS (
        SELECT key, at, u.tenant_key, u.dimensions, u.value, xact, inserted_at, cause, offered,
               d.value AS row_value, -lacking AS surplus,
               u.value > 0 AND 2 * u.value = sum(u.value) OVER (PARTITION BY key, at ORDER BY inserted_at, u.ctid) AS repeats
          FROM weir.usage u
          JOIN weir.row_differences d USING (key, at)
         WHERE pass = c.pass AND lacking < 0 AND meter = m.meter AND pg_visible_in_snapshot(xact, c.snapshot)
    ), paid AS (
        SELECT key, at, jsonb_agg(jsonb_build_object('tenant_key', tenant_key, 'dimensions', dimensions, 'value', value)) AS payers
          FROM (SELECT key, at, tenant_key, dimensions, sum(value) AS value FROM entries GROUP BY 1, 2, 3, 4) sums
         WHERE value > 0
         GROUP BY key, at
    ), repeated AS (
        SELECT key, at, surplus, cause, max(inserted_at) AS repeated_at, count(*) OVER (PARTITION BY max(xact)) AS together
          FROM entries
         WHERE repeats AND offered IS NULL AND cause IN ('differs', 'reinserted', 'repriced')
           AND (value = surplus OR value = row_value AND surplus % nullif(value, 0) = 0)
         GROUP BY key, at, surplus, cause
        HAVING (min(inserted_at) < m.upgraded_at) IS NOT TRUE -- somebody may have refunded that by hand
    ), doubtful AS ( -- the pass before would have taken back what was repeated until then
        SELECT key, at
          FROM repeated
         WHERE cause = 'repriced' AND together >= 5 AND (at < m.remapped_at OR NOT weir.varies(m.mapping))
           AND (repeated_at < c.compared_at) IS NOT TRUE
    ), noted AS (
        UPDATE weir.row_differences d
           SET payers = p.payers,
               cause = CASE WHEN doubtful.key IS NULL THEN d.cause ELSE 'maybe_repeated' END
          FROM paid p
          LEFT JOIN doubtful USING (key, at)
         WHERE (d.pass, d.key, d.at) = (c.pass, p.key, p.at)
    )
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, payers -> 0 ->> 'tenant_key', payers -> 0 -> 'dimensions', surplus, moment
      FROM repeated
      JOIN paid USING (key, at)
     WHERE jsonb_array_length(payers) = 1 AND cause <> 'repriced';

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), moment, 'approved')
       FROM weir.repeated_usage t, weir.difference_readings(m, t.key, t.at, t.tenant_key, t.dimensions, -t.value) r
      WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment)
      GROUP BY t.tenant_key, date_trunc('hour', t.at);
    DELETE FROM weir.row_differences d
     USING weir.repeated_usage t
     WHERE (t.source, t.meter, t.taken_at) = (m.source, m.meter, moment) AND (d.pass, d.key, d.at) = (c.pass, t.key, t.at);
END
$function$;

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
              string_agg(format(E'coalesce(CASE WHEN (%s\n) THEN coalesce(%s, %s) %s END, 0)', "where", weir.value_sql(m),
                                CASE WHEN weir.has_lookup(mapping ->> 'value') THEN -2 ELSE 0 END,
                                CASE WHEN kind LIKE '%counters' THEN 'ELSE -1'
                                     WHEN weir.varies(mapping) THEN format('WHEN NOT (%s) THEN -1', weir.own_filter("where")) END), ', ')),
       min(row_key), min((parse_ident("table"))[2]),
       (SELECT string_agg(format('weir_to[%s] >= coalesce(weir_from[%1$s], 0)', i), ' AND ') FROM generate_subscripts(meters, 1) i) ||
       CASE WHEN min(kind) LIKE '%counters' THEN
                 CASE WHEN max(remapped_at) IS NOT NULL THEN ' AND 0 < ALL (coalesce(weir_from, ''{}''))' ELSE '' END
            ELSE format(' AND weir_r.at >= greatest(%L, now() - interval ''24 hours'')', max(greatest(began, remapped_at))) END ||
       CASE WHEN min(kind) IN ('counters', 'restarting_counters') THEN ''
            ELSE format(' AND (TG_OP <> ''INSERT'' OR %s OR coalesce(%s) IS NULL)',
                        CASE WHEN min(kind) LIKE '%counters' THEN '0 = ALL (weir_to)' ELSE 'weir_r.at >= now() - interval ''1 hour''' END,
                        string_agg(format('weir.billed_before(%L, weir_r.key, %s)', meter,
                                          CASE WHEN kind LIKE '%counters' THEN '''infinity''' ELSE 'weir_r.at' END), ', ')) END,
       array_agg(meter), CASE WHEN min(kind) LIKE '%counters' THEN 'clock_timestamp()' ELSE 'weir_r.at' END,
       min($$weir_ignored := set_config('lock_timeout', '10ms', true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       min($$weir_ignored := set_config('lock_timeout', weir_wait, true);$$) FILTER (WHERE weir.has_lookup(concat(mapping - 'table'))),
       'WHERE (' || min(at) || E'\n)::timestamptz >= ' || quote_literal(max(remapped_at)),
       min('WITH billed AS (') FILTER (WHERE shared),
       'RETURNING *) INSERT INTO weir.row_shares
            SELECT at, at, clock_timestamp(), false, meter, key, tenant_key, dimensions, value, value, TG_OP = ''INSERT''
              FROM billed
             WHERE meter IN (' || string_agg(quote_literal(meter), ', ') FILTER (WHERE shared) || ')')
  FROM unnest(meters) m, jsonb_to_record(weir.mapping_sql(m))
    AS ("table" text, kind text, tenant text, "where" text, value text, at text, dimensions text),
       LATERAL (SELECT kind IN ('sum', 'count') AND weir.has_lookup(mapping ->> 'tenant') OR weir.varies(mapping)) s (shared)
HAVING bool_and(kind ~ 'sum|count' AND kind <> 'period_counters')
$function$;

CREATE OR REPLACE FUNCTION weir.settle_rows(ids bigint[], bill boolean)
 RETURNS SETOF weir.waiting_usage
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    w weir.waiting_usage;
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    PERFORM weir.announce_change();
    FOR w IN
        WITH settled AS (
            DELETE FROM weir.waiting_usage WHERE id IN (SELECT unnest(ids)) AND reason NOT IN ('posted', 'moving') RETURNING *
        )
        SELECT * FROM settled ORDER BY noted_at, id
    LOOP
        RETURN NEXT w;
        PERFORM weir.note_decision(w, bill);
        IF bill AND w.reason IN ('unreadable', 'invalid', 'unknown', 'locked') THEN
            RAISE EXCEPTION 'usage that is % can''t be billed as it is: weir doctor says what to do', w.reason;
        ELSIF w.reason = 'resized' THEN
            PERFORM weir.resize_span(w) WHERE bill;
        ELSIF jsonb_typeof(w.was) = 'array' THEN
            w.reason := CASE WHEN NOT bill THEN 'moving' WHEN w.reason = 'untraced' THEN 'approved' ELSE 'pending' END;
            INSERT INTO weir.waiting_usage SELECT w.*;
        ELSIF bill OR w.usage ->> 'kind' IN ('sum', 'count') THEN
            PERFORM weir.record_changes(w.source, NULL, ARRAY[weir.stored_reading(w.usage)],
                                        w.noted_at, CASE WHEN bill THEN 'approved' ELSE 'moving' END);
        END IF;
    END LOOP;
    PERFORM weir.measure_changes(10000);
END
$function$;

DROP ROUTINE IF EXISTS weir.settle_reinserted();

DROP ROUTINE IF EXISTS weir.note_truncated_rows(weir.followed_meters,weir.usage[]);

DROP ROUTINE IF EXISTS weir.row_time(jsonb,text,timestamp with time zone);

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
    more boolean; -- weir.billed_rows lacks usage
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE;
    IF pg_sequence_last_value('weir.announced_change') > pg_snapshot_xmax(pg_current_snapshot())::text::bigint THEN
        PERFORM weir.announce_change(); -- a dump has brought another server's transaction id
    END IF;
    PERFORM weir.record_postponed();
    DELETE FROM weir.row_shares WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.row_shares WHERE row_at < now() - interval '91 days' ORDER BY row_at LIMIT 500000));
    LOOP
        more := weir.remember_billed_rows(20000);
        EXIT WHEN NOT more OR clock_timestamp() > statement_timestamp() + interval '5 s';
    END LOOP;
    FOR m IN SELECT * FROM weir.followed_meters f
              WHERE mapping ->> 'kind' IN ('sum', 'count')
                AND EXISTS (SELECT FROM weir.waiting_usage WHERE (source, reason) = (f.source, 'late')) LOOP
        PERFORM weir.withdraw_returned_rows(m) WHERE weir.has_primary_key(m);
        PERFORM weir.hold_copied_rows(m, CASE WHEN more THEN 'infinity' ELSE greatest(complete_from, now() - interval '36 days') END)
           FROM weir.billed_rows_cursor;
    END LOOP;
    FOR late IN
        SELECT source, max(rows) AS rows, min(first) AS first, max(last) AS last
          FROM (SELECT source, count(*) AS rows, min(noted_at) AS first, max(noted_at) AS last
                  FROM weir.waiting_usage WHERE reason = 'late' GROUP BY source, meter) l
         GROUP BY source
    LOOP
        IF late.rows >= 1000 OR EXISTS (SELECT FROM weir.waiting_usage -- a backfill is held for as long as it runs
                                         WHERE (source, reason) = (late.source, 'old')
                                           AND noted_at > late.first - interval '5 min') THEN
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

CREATE OR REPLACE FUNCTION weir.record_rows(m weir.followed_meters, relation regclass, olds jsonb[], news jsonb[], moment timestamp with time zone, handling text)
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
    error  text;
    detail jsonb := '{}';
    theirs text := current_setting('lock_timeout');
BEGIN
    known.resolved['tenant'] := to_jsonb(format(E'coalesce(weir_known, (%s\n)::text)', weir.mapping_sql(m) ->> 'tenant'));
    BEGIN
        PERFORM weir.begin_lookup(m.source, m.mapping ->> 'kind') WHERE weir.has_lookup(concat(m.mapping - 'table'));
        SELECT format('SELECT nullif(ARRAY(%s), ''{}'')', weir.readings_sql(ARRAY[known],
               format('(SELECT r.* FROM unnest($1) j, jsonb_to_record(j) r (weir_known text, %s))',
                      string_agg(format('%I %s %s', attname, format_type(atttypid, atttypmod),
                                        'COLLATE ' || nullif(attcollation, 0)::regcollation), ', '))))
          INTO query
          FROM pg_attribute
         WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname;
        EXECUTE query INTO before USING olds;
        EXECUTE query INTO after USING news;
        PERFORM set_config('lock_timeout', theirs, true);
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        query := NULL;
        error := CASE WHEN SQLSTATE ~ '^42' THEN SQLERRM ELSE 'SQLSTATE ' || SQLSTATE END; -- others may quote the row
        IF SQLSTATE = '22W01' THEN -- of weir.missing_price
            error := NULL;
            detail := '{"cause": "no_price"}';
        END IF;
        cause := CASE SQLSTATE WHEN '55P03' THEN 'locked' ELSE cause END;
        IF NOT weir.is_error_of_a_row(SQLSTATE) THEN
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
                                 coalesce(waited.usage ->> 'reason', handling));
    ELSIF query IS NOT NULL THEN
        PERFORM weir.record_statement(m.source, before, after, moment, handling, NULL, NULL);
    ELSIF half > 0 THEN
        PERFORM weir.record_rows(m, relation, olds[:half], news[:half], moment, handling),
                weir.record_rows(m, relation, olds[half + 1:], news[half + 1:], moment, handling);
    ELSIF (handling = 'moving' AND cause = 'unreadable' AND pg_trigger_depth() = 0 AND m.mapping ->> 'kind' <> 'span') IS NOT TRUE THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at, columns)
        SELECT m.source, m.meter, cause, jsonb_build_object('reason', nullif(handling, 'usual'), 'error', error) || detail, o, n, moment,
               (SELECT jsonb_object_agg(attname, attnum) || jsonb_build_object('', min(attrelid))
                  FROM pg_attribute WHERE attrelid = relation AND coalesce(news[1], olds[1]) ? attname)
          FROM unnest(olds, news) r (o, n)
         WHERE o IS DISTINCT FROM n;
    END IF;
END
$function$;

CREATE OR REPLACE FUNCTION weir.record_new_rows(source text, news weir.reading[], moment timestamp with time zone, handling text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    new         weir.reading;
    entries     weir.reading[];
    late_before timestamptz := moment - interval '72 hours'; -- older rows may be a backfill
    late_rows   int := 0;
    -- While an insert has waited unread, a rise of its row may have been billed. That of an older row has waited too.
    has_waited   boolean := moment < now();
    known_before timestamptz := moment - CASE WHEN has_waited THEN interval '24 hours' ELSE interval '1 hour' END;
    returned     jsonb; -- the keys of counters that were billed before
BEGIN
    IF handling = 'usual' AND NOT has_waited
       AND ((news[1]).kind = 'lifetime_counters' OR (news[1]).kind = 'counters' AND cardinality(news) >= 5) THEN
        returned := weir.returned_counters(news);
    END IF;
    FOREACH new IN ARRAY news LOOP
        IF new.kind LIKE '%counters' AND handling <> 'approved' THEN
            CONTINUE WHEN new.paused;
            new.at := weir.counter_time(new, moment);
            new.inserted := new.kind = 'period_counters' AND new.value > 0 AND handling IN ('usual', 'loaded');
        END IF;

        IF handling = 'usual' THEN
            IF new.kind IN ('sum', 'count', 'span') THEN
                new.inserted := true;
            END IF;
            -- A new event is billed even if it is dated a little before billing began. A person decides on an older one.
            IF new.at < new.began AND new.kind <> 'span' THEN
                IF weir.is_new_row(source, new, inserted => true) THEN
                    new.began := NULL;
                    IF new.at < moment - interval '24 hours' THEN
                        new.reason := 'old';
                    END IF;
                END IF;
            END IF;
            -- A row that was billed before waits. A younger event is left to the comparison, which costs its insert nothing.
            IF new.kind IN ('sum', 'count') AND new.at < known_before THEN
                IF weir.billed_before(new.meter, new.key, new.at) IS NOT NULL THEN
                    new.reason := 'late'; -- for weir.withdraw_returned_rows
                END IF;
            ELSIF returned ? new.key THEN
                new.reason := 'loaded';
                new.cause := 'returned_counter';
            END IF;
            IF coalesce(new.until, new.at) < late_before THEN
                late_rows := late_rows + 1;
            END IF;
        END IF;

        -- An approved span may be a change that has waited. Without a value, it refunds the row.
        IF NOT weir.bills_nothing(new) OR new.kind = 'span' AND handling = 'approved' THEN
            entries := entries || new;
        END IF;
    END LOOP;

    -- A connection's first 20 late rows don't wait, so that an application's test with a frozen clock sees its bill.
    IF late_rows > 0 THEN
        late_rows := late_rows + concat(0, substring(current_setting('weir.aged', true) FROM '^[0-9]{1,2}'))::int;
        PERFORM set_config('weir.aged', least(late_rows, 20)::text, false);
        PERFORM set_config('weir.backdated', (late_rows <= 20)::text, true); -- for weir.late_changes_before
        IF late_rows <= 20 THEN
            late_before := '-infinity';
        END IF;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;

CREATE OR REPLACE FUNCTION weir.record_changes(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[] DEFAULT NULL::weir.reading[], earlier_news weir.reading[] DEFAULT NULL::weir.reading[])
 RETURNS integer
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    kind text := (olds[1]).kind; -- the meters of a table are all spans, all counters or all events
BEGIN
    IF olds IS NULL THEN
        PERFORM weir.record_new_rows(source, coalesce(news, '{}'), moment, handling);
    ELSIF news IS NULL THEN
        IF kind = 'span' THEN -- deleting an event or a counter refunds nothing
            PERFORM weir.record_deleted_spans(olds, moment);
        END IF;
    ELSIF kind = 'span' THEN
        PERFORM weir.record_changed_spans(source, olds, news, moment, handling, earlier_olds, earlier_news);
    ELSIF kind LIKE '%counters' THEN
        PERFORM weir.record_changed_counters(source, olds, news, moment, handling, earlier_olds);
    ELSE
        PERFORM weir.record_changed_events(source, olds, news, moment, handling, earlier_olds, earlier_news);
    END IF;
    RETURN coalesce(cardinality(news), cardinality(olds), 0);
END
$function$;

CREATE OR REPLACE FUNCTION weir.record_changed_events(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    late_before timestamptz := weir.late_changes_before(moment, cardinality(news));
    drifting    text[] := weir.drifting_meters(source);
    remapped_at jsonb; -- for each meter, when its settings last changed
    redated_at  jsonb; -- a row that gets its first time may have been billed under another, if that time is before this
    predates    boolean;
    cause       jsonb := '{}';
    old         weir.reading;
    new         weir.reading;
    change      record;
    difference  weir.reading[];
    entry       weir.reading;
    entries     weir.reading[];
    to_measure  weir.waiting_usage[];
BEGIN
    SELECT jsonb_object_agg(m.meter, m.remapped_at),
           jsonb_object_agg(m.meter, CASE WHEN m.mapping -> 'at' <> m.earlier #> '{mapping,at}' THEN 'infinity'
                                          ELSE m.earlier ->> 'remapped_at' END)
      INTO remapped_at, redated_at
      FROM weir.followed_meters m WHERE m.source = record_changed_events.source;
    IF handling = 'usual' AND cardinality(news) >= 20 THEN
        IF weir.is_rescaling(olds, news, moment) THEN
            handling := 'old';
            cause := '{"cause": "rescaled"}';
        END IF;
    END IF;

    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup has put it outside the filter before.
        IF new.excluded AND NOT old.excluded AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;

        -- A data migration bills nothing. It matters only to the later refund of a recent sum that was billed.
        IF handling = 'moving' THEN
            CONTINUE WHEN new.kind NOT IN ('sum', 'count') OR new.at < moment - interval '91 days';
            CONTINUE WHEN old.at < old.began OR NOT weir.measurable(old, lenient => false);
        END IF;
        IF (old.at < old.began) IS TRUE AND weir.is_new_row(source, old, inserted => false) THEN
            old.began := NULL;
            new.began := NULL;
        END IF;

        IF new.kind IN ('sum', 'count') THEN
            -- A row that lost its tenant stayed billed, even if that put it outside the filter. It returns like a restored one.
            IF old.tenant_key IS NULL AND new.tenant_key IS NOT NULL AND handling = 'usual' AND new.value <> 0
               AND coalesce(old.value, 0) = 0 AND coalesce((earlier_olds[i]).value, 0) = 0 THEN
                IF weir.billed_before(new.meter, new.key, new.at) <> 0 THEN
                    new.inserted := true;
                    new.reason := 'late'; -- for weir.withdraw_returned_rows
                    entries := entries || new;
                    CONTINUE;
                END IF;
            END IF;
            IF old.at IS NOT NULL THEN
                predates := (old.at < (remapped_at ->> new.meter)::timestamptz) IS TRUE;
            ELSE
                predates := (coalesce(new.at, moment) < (redated_at ->> new.meter)::timestamptz) IS TRUE;
            END IF;
            change := weir.change_of_sum(old, new, earlier_olds[i], earlier_news[i], predates,
                                         new.meter = ANY (drifting), moment, handling, late_before);
            difference := change.to_bill;
            IF (change.to_measure).reason IS NOT NULL THEN
                to_measure := to_measure || change.to_measure;
            END IF;
        ELSE
            IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
                new := weir.anonymised(old, new);
                CONTINUE WHEN old = new;
            END IF;
            difference := weir.event_difference(old, new, moment);
        END IF;
        FOREACH entry IN ARRAY coalesce(difference, '{}') LOOP
            CONTINUE WHEN weir.bills_nothing(entry);
            entries := entries || entry;
        END LOOP;
    END LOOP;

    IF to_measure IS NOT NULL THEN
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, was, data, noted_at)
        SELECT record_changed_events.source, meter, reason, usage || cause, was, data, moment FROM unnest(to_measure);
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT r.tenant_key, r.meter, r.value, r.at, r.dimensions, r.key
          FROM unnest(to_measure) c, jsonb_populate_recordset(NULL::weir.reading, c.data) r
         WHERE c.reason = 'posted' AND r.value <> 0;
    END IF;
    PERFORM weir.record_entries(source, entries, moment, handling, late_before);
END
$function$;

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

CREATE OR REPLACE FUNCTION weir.measure_counter_change(m weir.followed_meters, w weir.waiting_usage)
 RETURNS weir.reading[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    old       weir.reading := weir.stored_reading(w.was -> 0);
    change    weir.reading := weir.stored_reading(w.was -> 1);
    to_refund numeric := -change.value;
    unshared  numeric;     -- the part of the fall that no share covers
    billed_by timestamptz; -- that part was billed before then, if at all
    share     record;
    taken     numeric;
    refunds   weir.reading[] := '{}';
BEGIN
    IF old.key <> change.key AND change.kind = 'period_counters' THEN
        UPDATE weir.row_shares SET key = change.key WHERE (key, meter) = (old.key, w.meter) AND noted_at <= w.noted_at;
    END IF;
    IF change.inserted THEN
        SELECT coalesce(sum(value), 0) INTO to_refund
          FROM weir.row_shares
         WHERE (key, meter) = (change.key, w.meter) AND noted_at < w.noted_at
           AND weir.has_primary_key(m); -- otherwise those may be other rows' shares
        IF change.value < to_refund / 2 AND w.reason = 'pending' THEN
            UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('value', -to_refund, 'cause', 'returned')
             WHERE id = w.id;
            RETURN NULL;
        END IF;
        old.value := to_refund + change.value;
    END IF;
    IF w.reason = 'moving' OR to_refund = 0 THEN
        RETURN refunds;
    ELSIF change.kind = 'lifetime_counters' THEN
        RETURN ARRAY[change];
    END IF;

    IF to_refund > old.value THEN -- the part below 0 is a credit, which a later rise makes up for
        change.value := old.value - to_refund;
        refunds := refunds || change;
        to_refund := old.value;
    END IF;

    -- Earlier settings may have billed the row without shares, and shares are kept for only 90 days.
    SELECT to_refund - coalesce(sum(value), 0) INTO unshared
      FROM weir.row_shares WHERE (key, meter) = (change.key, w.meter) AND noted_at <= w.noted_at AND value > 0;
    IF change.period_end < now() - interval '90 days' THEN
        billed_by := change.at;
    ELSIF coalesce(change.period_start, '-infinity') < m.remapped_at THEN
        billed_by := least(change.at, m.remapped_at);
    END IF;
    IF unshared > 0 AND billed_by IS NOT NULL THEN
        IF w.reason <> 'approved' AND (SELECT begins FROM weir.period(change.tenant_key, w.meter, billed_by)) > change.period_start THEN
            RETURN NULL; -- a renewal divides that time
        END IF;
        refunds := refunds || weir.new_reading(w.meter, change.kind, change.key, change.tenant_key, billed_by, change.dimensions, -unshared);
    END IF;

    FOR share IN
        SELECT ctid AS place, * FROM weir.row_shares
         WHERE (key, meter) = (change.key, w.meter) AND noted_at <= w.noted_at AND value > 0
         ORDER BY noted_at DESC
    LOOP
        taken := least(to_refund, share.value);
        refunds := refunds || weir.new_reading(w.meter, change.kind, change.key, share.tenant_key, share.at, share.dimensions, -taken);
        UPDATE weir.row_shares SET value = value - taken, seen = seen - taken WHERE ctid = share.place;
        to_refund := to_refund - taken;
        EXIT WHEN to_refund = 0;
    END LOOP;
    RETURN refunds;
END
$function$;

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

    PERFORM weir.find_counter_resets();
    FOR w IN
        SELECT c.*
          FROM weir.waiting_usage c
         WHERE reason IN ('posted', 'pending', 'approved', 'moving')
           AND usage ->> 'what' IS NULL -- or it has come after weir.find_counter_resets
           AND (source, meter) NOT IN (SELECT source, meter FROM weir.followed_meters WHERE unread IS NOT NULL)
           AND NOT EXISTS (SELECT FROM weir.waiting_usage -- an unread row may be the same one
                            WHERE columns IS NOT NULL AND (source, meter) = (c.source, c.meter) AND noted_at < c.noted_at)
         ORDER BY noted_at, id
    LOOP
        SELECT * INTO m FROM weir.followed_meters WHERE (source, meter) = (w.source, w.meter);
        SELECT reason INTO hold FROM weir.waiting_usage
         WHERE usage ->> 'key' = w.was -> 0 ->> 'key' COLLATE "C" AND meter = w.meter
           AND (noted_at < w.noted_at) IS TRUE -- only the key's index helps
         ORDER BY noted_at, id LIMIT 1;
        IF hold IS NOT NULL THEN
            bill := NULL;
        ELSIF w.was -> 1 ->> 'kind' LIKE '%counters' THEN
            bill := weir.measure_counter_change(m, w);
        ELSE
            bill := weir.measure_change(m, w);
        END IF;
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

DROP ROUTINE IF EXISTS weir.match_reinserted(weir.followed_meters,weir.usage[]);

CREATE OR REPLACE FUNCTION weir.mapping_pieces(mapping jsonb)
 RETURNS TABLE(setting text, sql text)
 LANGUAGE sql
 IMMUTABLE ROWS 8
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT * FROM jsonb_each_text(mapping - '{table,kind,zone,since}'::text[])
$function$;

DROP ROUTINE IF EXISTS weir.forerunners(weir.followed_meters,timestamp with time zone);

DROP ROUTINE IF EXISTS weir.is_identity(weir.followed_meters,timestamp with time zone);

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

DROP ROUTINE IF EXISTS weir.hold_rewrites();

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

CREATE OR REPLACE FUNCTION weir.find_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    by_clock       boolean := weir.reads_clock(m.mapping);
    varies         boolean := weir.varies(m.mapping) OR by_clock;
    earlier_varies boolean := weir.varies(m.earlier -> 'mapping') OR weir.reads_clock(m.earlier -> 'mapping');
    filter_varies  boolean := weir.has_lookup(m.mapping ->> 'where');
    first_time     timestamptz := c.read_from;
    last_time      timestamptz := 'infinity';
    old_columns    bigint; -- the flags of those that the earlier settings' value has read
    new_columns    bigint; -- and of those that only today's reads
BEGIN
    IF (c.compared_at > m.remapped_at + interval '1 hour') IS NOT TRUE THEN -- later passes see too few of the earlier rows
        SELECT bit_or(flag) FILTER (WHERE was_read), bit_or(flag) FILTER (WHERE is_read AND NOT was_read)
          INTO old_columns, new_columns
          FROM weir.quantity_columns(m);
    END IF;
    IF c.resumed OR c.next_page > 0 THEN -- most usage is of rows that the budget has left out
        SELECT greatest(min(at) - interval '14 hours', first_time), max(at) + interval '14 hours' -- a time may have changed its zone
          INTO first_time, last_time
          FROM weir.compared_rows WHERE pass = c.pass;
    END IF;
    WITH sides AS (
        SELECT key, at, 1 AS rows, tenant_key, dimensions::text, excluded, value,
               NULL::numeric AS billed, NULL::timestamptz AS billed_at, NULL::numeric AS waiting, NULL AS offered_as, false AS unpriced,
               filled
          FROM weir.compared_rows
         WHERE pass = c.pass
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, value, inserted_at, NULL, NULL, false, NULL
          FROM weir.usage
         WHERE meter = m.meter AND at BETWEEN first_time AND last_time AND starts_with(key, m.source || ':')
         UNION ALL
        SELECT usage ->> 'key', (usage ->> 'at')::timestamptz, 0, NULL, NULL, NULL, NULL, NULL, NULL, (usage ->> 'value')::numeric,
               CASE WHEN usage ? 'compared' THEN usage ->> 'cause' END, false, NULL
          FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND was IS NULL AND reason <> 'invalid' AND usage ->> 'at' IS NOT NULL
         UNION ALL
        SELECT key, at, 0, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, true, NULL FROM weir.unpriced_rows(m.meter)
    ), sums AS (
        SELECT key, at, sum(rows) AS rows, min(tenant_key) AS tenant_key, min(dimensions) AS dimensions,
               bool_or(excluded) AS excluded, min(value) AS value, bool_or(unpriced) AS unpriced,
               coalesce(sum(billed), 0) AS billed, min(billed) AS smallest, max(billed) AS largest, min(billed_at) AS billed_at,
               sum(waiting) AS waiting, min(offered_as) AS offered_as, bit_or(filled) AS filled
          FROM sides
         GROUP BY key, at
        HAVING coalesce(min(value), 0) <> coalesce(sum(billed), 0) OR count(waiting) > 0 OR bool_or(unpriced)
            OR min(billed_at) < at - interval '24 hours'
    ), notes AS (
        INSERT INTO weir.row_notes (meter, key, row_at, note, noted_at)
        SELECT m.meter, key, at, 'priced', c.began_at FROM sums WHERE unpriced AND value = billed -- as by a price of 0
         UNION ALL
       (SELECT m.meter, key, at, 'ahead', billed_at FROM sums WHERE billed_at < at - interval '24 hours'
        EXCEPT
        SELECT meter, key, row_at, note, noted_at FROM weir.row_notes WHERE note = 'ahead')
    ), reinserted AS (
        SELECT key, at, surplus
          FROM sums
          JOIN weir.reinserted_rows(m, first_time) USING (key, at)
         WHERE (varies OR at < m.remapped_at) AND NOT excluded AND billed > greatest(value, surplus)
    ), moved AS (
        -- The value was a + b, and is c + b now. If a is empty in all rows to which c adds something, a has moved to c.
        -- Otherwise the settings have a new price, which doesn't hold for earlier rows.
        SELECT key, at, old_columns & ~bit_or(filled) OVER () <> 0 AS column_moved
          FROM sums
         WHERE at < m.remapped_at AND filled & new_columns <> 0 AND value > billed AND (billed > 0 OR NOT filter_varies)
    ), explained AS (
        SELECT *, coalesce(billed - surplus, value, 0) - billed - CASE rows WHEN 0 THEN coalesce(waiting, 0) ELSE 0 END AS lacking,
               CASE WHEN rows = 0 THEN 'vanished'
                    WHEN rows > 1 OR tenant_key IS NULL OR abs(value) >= 1e29 THEN NULL -- a row that changes can be met twice
                    WHEN offered_as IS NOT NULL THEN CASE WHEN value IS NOT NULL AND at >= c.rows_from THEN offered_as END
                    WHEN unpriced AND billed = 0 THEN 'late_price'
                    WHEN at < c.rows_from OR at > c.began_at AND billed_at IS NULL THEN NULL
                    WHEN at < m.remapped_at AND billed = 0 AND NOT varies AND NOT earlier_varies THEN 'earlier_settings'
                    WHEN surplus > 0 THEN 'reinserted'
                    WHEN column_moved THEN 'moved_column'
                    WHEN at < m.remapped_at AND value > 0 AND billed >= 5 * value AND NOT varies AND NOT earlier_varies
                     AND m.columns @> (m.earlier -> 'columns') THEN 'earlier_unit'
                    WHEN at < m.remapped_at THEN 'repriced'
                    -- The price came, and then the row rose. Only that rise was billed.
                    WHEN unpriced AND smallest > 0 AND value > billed AND NOT filter_varies THEN 'late_price'
                    WHEN by_clock OR varies AND NOT excluded THEN 'repriced'
                    ELSE 'differs' END AS cause
          FROM sums
          LEFT JOIN reinserted USING (key, at)
          LEFT JOIN moved USING (key, at)
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, offered, cause)
    SELECT c.pass, key, at, tenant_key, dimensions::jsonb, coalesce(billed - surplus, value, 0), lacking,
           CASE WHEN offered_as IS NOT NULL THEN waiting END, cause
      FROM explained
     WHERE cause IS NOT NULL
       -- Less than this is rounding, as after a column of floats got another type.
       AND (abs(lacking) > weir.clamp(abs(billed) * 1e-5, 1e-15, 1e-3) OR offered_as IS NOT NULL)
       -- A repriced row matters only if it may have been billed twice, or would seem to lack its quantity.
       AND (cause <> 'repriced' OR value = largest OR coalesce(value, 0) = 0);
END
$function$;

CREATE OR REPLACE FUNCTION weir.excuse_differences(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    trimmed timestamptz := (SELECT max(newest) FROM weir.usage_partitions WHERE emptied_at IS NOT NULL);
BEGIN
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause = 'repriced' AND (value = 0 OR lacking > 0);

    -- A stream that gets its quantity while its plan is paused looks like a row whose price came late. Few rows do that.
    IF weir.has_lookup(m.mapping ->> 'where') AND c.result ->> 'unpriced' IS NULL
       AND (SELECT count(*) FROM weir.row_differences WHERE pass = c.pass AND cause = 'late_price') BETWEEN 1 AND 9 THEN
        DELETE FROM weir.row_differences d
         USING weir.compared_rows r
         WHERE d.pass = c.pass AND cause = 'late_price' AND offered IS NULL AND (r.pass, r.key) = (d.pass, d.key)
           AND NOT EXISTS (SELECT FROM weir.row_notes n
                            WHERE (n.meter, n.key, note) = (m.meter, r.key, 'unpriced') AND n.xmin = r.written_by);
    END IF;

    IF NOT EXISTS (SELECT FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished') THEN
        RETURN;
    END IF;
    WITH differences AS (
        SELECT * FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished'
    ), meant AS (
        SELECT key, row_at AS at
          FROM weir.row_notes
         WHERE meter = m.meter AND starts_with(key, m.source || ':')
           AND (note IN ('moving', 'decided') OR note = 'ahead' AND noted_at <= trimmed)
    ), excused AS (
        SELECT key FROM weir.usage
         WHERE xact >= pg_snapshot_xmin(c.snapshot) AND NOT pg_visible_in_snapshot(xact, c.snapshot) AND meter = m.meter
         UNION ALL
        SELECT unnest(ARRAY[usage ->> 'key', was -> 0 ->> 'key']) FROM weir.waiting_usage
         WHERE (source, meter) = (m.source, m.meter) AND NOT usage ? 'compared'
         UNION ALL
        SELECT key FROM meant
         UNION ALL -- such a row has got a new key since
        SELECT key FROM differences
         WHERE at IN (SELECT at FROM meant
                       WHERE NOT EXISTS (SELECT FROM weir.compared_rows r WHERE (r.pass, r.key) = (c.pass, meant.key)))
         UNION ALL
        SELECT d.key
          FROM differences d
          JOIN weir.row_shares s ON (s.meter, s.key, s.row_at) = (m.meter, d.key, d.at)
         GROUP BY d.key, d.at, d.cause
        HAVING bool_or(s.tenant_key IS NULL OR s.noted_at > c.began_at)
            OR bool_or(s.at <> d.at AND s.value <> 0) -- its time has moved, but what was invoiced stays
            OR sum(s.value) <> 0 AND d.at < c.rows_from -- its usage may be trimmed
            OR sum(s.value) <> sum(s.seen) AND d.cause NOT IN ('late_price', 'repriced', 'reinserted') -- a change wasn't billed
    )
    DELETE FROM weir.row_differences WHERE pass = c.pass AND cause <> 'vanished' AND key IN (TABLE excused);
END
$function$;

CREATE OR REPLACE FUNCTION weir.create_triggers(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    called  text := format('weir.%I()', 'table_' || name);
    depth   text := format('coalesce(nullif(current_setting(%L, true), ''''), ''0'')::int', 'weir.in_' || name);
    spans   boolean := EXISTS (SELECT FROM weir.followed_meters WHERE source = name AND mapping ->> 'kind' = 'span');
    tree    regclass[] := relation || ARRAY(SELECT relid FROM pg_partition_tree(relation));
    place   text := 'concat(OLD.tableoid, OLD.ctid)';
    owner   regrole := (SELECT nspowner FROM pg_namespace WHERE nspname = 'weir');
    step    text;
BEGIN
    PERFORM weir.check_trigger_owner(name, relation, owner);
    IF NOT pg_has_role((SELECT proowner FROM pg_proc WHERE oid = to_regprocedure(called)), 'USAGE') THEN
        EXECUTE format('DROP FUNCTION %s CASCADE', called); -- the schema's owner may drop it, but not replace it
    END IF;
    IF EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure(called) AND tgrelid <> ALL (tree)) THEN
        EXECUTE format('DROP FUNCTION %s CASCADE', called); -- another table has taken the place of that one
    END IF;
    PERFORM weir.create_trigger_function(name, relation);
    EXECUTE format('ALTER FUNCTION %s OWNER TO %s', called, owner);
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
END
$function$;

CREATE OR REPLACE FUNCTION weir.create_trigger_function(name text, relation regclass)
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
                      WHERE col IN (SELECT attname FROM pg_attribute WHERE attrelid = create_trigger_function.relation)
                     HAVING bool_or(weir.has_lookup(sql)) AND NOT bool_or(sql ~* (alias || '\M(?![\\"]*\.[^*])')));
    -- Each meter's earlier settings read the rows too, for as long as they can.
    earlier text := (SELECT string_agg(format($part$
                BEGIN
                    IF TG_LEVEL = 'ROW' THEN
                        weir_meter_old := ARRAY(%s);
                        weir_meter_new := ARRAY(%s);
                    ELSE
                        weir_meter_old := ARRAY(%s);
                        weir_meter_new := ARRAY(%s);
                    END IF;
                    FOR weir_i IN 1..cardinality(weir_meter_old) LOOP
                        weir_earlier_old[(weir_i - 1) * %5$s + %6$s] := weir_meter_old[weir_i];
                        weir_earlier_new[(weir_i - 1) * %5$s + %6$s] := weir_meter_new[weir_i];
                    END LOOP;
                EXCEPTION WHEN OTHERS OR assert_failure THEN
                END;$part$, weir.readings_sql(ARRAY[e], '(SELECT OLD.*)'), weir.readings_sql(ARRAY[e], '(SELECT NEW.*)'),
                            weir.readings_sql(ARRAY[e], format(rows, 'old')), weir.readings_sql(ARRAY[e], format(rows, 'new')),
                            cardinality(meters), ordinality), '')
                       FROM unnest(meters) WITH ORDINALITY m, jsonb_populate_record(NULL::weir.followed_meters,
                            CASE WHEN weir.has_lookup(m.earlier #>> '{mapping,tenant}')
                                 THEN jsonb_set(m.earlier, '{mapping,tenant}', '"NULL"') #- '{resolved,tenant}' ELSE m.earlier END) e
                      WHERE e.mapping ->> 'kind' ~ 'sum|count|span');
    looks   boolean := (SELECT bool_or(weir.has_lookup(concat(mapping - 'table', (m.earlier -> 'mapping') - 'table'))) FROM unnest(meters) m);
    body    text := format($body$
#variable_conflict use_column
DECLARE
    weir_old         weir.reading[]; -- these five are the arguments of weir.record_changes
    weir_new         weir.reading[];
    weir_earlier_old weir.reading[];
    weir_earlier_new weir.reading[];
    weir_handling    text;
    weir_meter_old   weir.reading[]; -- what one meter's earlier settings read
    weir_meter_new   weir.reading[];
    weir_wait        text %12$s;     -- the application's lock_timeout, if the mapping has a lookup
    weir_done        bigint := 0;    -- rows of earlier portions
    weir_read        int;
    weir_kept        text;           -- if the mapping has failed: the columns to keep,
    weir_was         jsonb[];        -- their old values,
    weir_data        jsonb[];        -- and their new ones
    weir_callers     text;
    weir_ignored     text;           -- an assignment costs less than PERFORM
BEGIN
    IF TG_NARGS > 0 THEN -- the table is partitioned
        IF TG_LEVEL = 'STATEMENT' THEN
            GET DIAGNOSTICS weir_callers = PG_CONTEXT;
            IF %2$s = 0 AND (TG_WHEN = 'AFTER'
                OR concat(current_query(), weir_callers) ~* 'merge[[:space:]]+into|^[[:space:]]*execute') THEN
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
                weir_ignored := weir.begin_lookup(%1$L, %11$L);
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
            IF TG_OP = 'UPDATE' THEN
                weir_earlier_old := NULL;
                weir_earlier_new := NULL;%10$s
            END IF;
            IF weir_wait IS NOT NULL THEN
                weir_ignored := set_config('lock_timeout', weir_wait, true);
            END IF;
            EXIT WHEN weir_old = weir_new AND weir_earlier_old IS NULL AND cardinality(weir_new) < %7$s;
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
        weir_handling := CASE WHEN %9$s THEN 'moving'
                              WHEN current_setting('session_replication_role') = 'replica'
                                OR current_setting('check_function_bodies') = 'off' THEN 'loaded'
                              ELSE 'usual' END;
        IF weir_kept IS NULL THEN
            weir_read := weir.record_statement(%1$L, weir_old, weir_new, clock_timestamp(), weir_handling,
                                               weir_earlier_old, weir_earlier_new);
        ELSE
            EXECUTE (SELECT 'SELECT ' || string_agg(CASE TG_OP WHEN lacking THEN 'NULL::jsonb[]' ELSE
                            format('ARRAY(SELECT to_jsonb(r.*) FROM (SELECT %%s FROM %%s t OFFSET $3 LIMIT %7$s) r)',
                                   weir_kept, CASE TG_LEVEL WHEN 'ROW' THEN one ELSE many END) END, ', ')
                       FROM (VALUES ('INSERT', '(SELECT ($1).*)', 'old_rows'),
                                    ('DELETE', '(SELECT ($2).*)', 'new_rows')) s (lacking, one, many))
               INTO weir_was, weir_data USING OLD, NEW, weir_done;
            PERFORM weir.record_rows(m, coalesce(pg_partition_root(TG_RELID), TG_RELID), weir_was, weir_data,
                                     clock_timestamp(), weir_handling)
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
BEGIN
    EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
                    SET search_path = pg_catalog, pg_temp SET row_security = off SET jit = off
                    SET plan_cache_mode = force_generic_plan SET standard_conforming_strings = on SET TimeZone = %L
                    AS %L; REVOKE ALL ON FUNCTION %1$s FROM PUBLIC', called, meters[1].mapping ->> 'zone', body);
    UPDATE weir.followed_meters SET digest = md5(body) WHERE source = name;
END
$function$;

CREATE OR REPLACE FUNCTION weir.change_of_sum(old weir.reading, new weir.reading, earlier_old weir.reading, earlier_new weir.reading, predates boolean, drifting boolean, moment timestamp with time zone, handling text, late_before timestamp with time zone, OUT to_bill weir.reading[], OUT to_measure weir.waiting_usage)
 RETURNS record
 LANGUAGE plpgsql
AS $function$
DECLARE
    earlier_changed boolean := earlier_old.value IS DISTINCT FROM earlier_new.value;
    backfill        boolean := false; -- a new column gets the value that the earlier settings have billed
    difference      weir.reading[];
    leaves_at_zero  boolean;          -- the row leaves the filter. It reads 0 today, but may have cost more
    orphan          boolean;          -- its parent is gone, so only its shares know the tenant
    needs_shares    boolean;          -- the readings alone don't say who was billed how much
    moves           boolean;
    falls           boolean;
    unusual         boolean;
BEGIN
    IF predates AND earlier_old.meter IS NOT NULL THEN
        backfill := coalesce(old.value, 0) = 0 AND earlier_old.value IS NOT DISTINCT FROM new.value;
        IF backfill AND old.at < moment - interval '90 days' THEN
            RETURN;
        END IF;
    END IF;

    -- Only the earlier settings may see all of a change. Say they read n, and the present ones read total, which isn't
    -- filled yet. If n falls from 8 to 5, that counts, as far as total doesn't contradict it.
    IF predates AND earlier_changed THEN
        IF old = new OR coalesce(old.value, 0) = new.value
           OR earlier_old.value IS NULL AND old.value <> 0 AND new.value <= earlier_new.value THEN -- it enters their filter
            IF new.value = 0 THEN
                new.value := earlier_new.value;
            END IF;
            old.value := coalesce(earlier_old.value, 0);
            new.value := weir.clamp(coalesce(new.value, 0), old.value, coalesce(earlier_new.value, 0));
        END IF;
    ELSIF old = new THEN
        RETURN;
    END IF;

    IF new.tenant_key IS NULL AND old.tenant_key IS NOT NULL THEN
        new := weir.anonymised(old, new);
        IF old = new AND NOT earlier_changed THEN
            RETURN;
        END IF;
    END IF;
    IF old.at IS NULL AND earlier_old.at < old.began THEN -- a row from before billing began gets a new column's time
        RETURN;
    END IF;

    difference := weir.event_difference(old, new, moment);
    IF difference IS NULL THEN
        RETURN;
    END IF;
    IF cardinality(difference) = 1 AND difference[1].value = coalesce(new.value, 0) AND old.value <> 0 THEN
        old.value := 0; -- it was invalid, and never billed
    END IF;

    leaves_at_zero := drifting AND old.value = 0 AND new.value IS NULL;
    orphan := old.lookup = new.lookup AND (old.value <> 0 OR leaves_at_zero);
    needs_shares := predates OR orphan;
    moves := cardinality(difference) > 1 OR (old.tenant_key, old.at, old.key) <> (new.tenant_key, new.at, new.key);
    falls := leaves_at_zero OR weir.clamp(old.value, 0, new.value) <> old.value;
    unusual := handling <> 'usual' OR old.at < moment - interval '24 hours';
    IF (needs_shares OR moves OR falls OR unusual) IS NOT TRUE THEN
        to_bill := difference;
        RETURN;
    END IF;
    IF NOT weir.measurable(old, lenient => needs_shares) OR NOT weir.measurable(new, lenient => needs_shares) THEN
        to_bill := difference; -- its invalid part is set aside
        RETURN;
    END IF;

    IF handling NOT IN ('usual', 'approved') THEN
        to_measure.reason := handling;
    ELSIF old.at < late_before AND NOT backfill AND (difference[1].value <> 0 OR difference[2].value <> 0) THEN
        to_measure.reason := 'late';
    ELSIF needs_shares OR new.at < new.began THEN
        to_measure.reason := 'pending';
    ELSE -- the difference is most likely right, so it is billed in advance
        to_measure.reason := 'posted';
    END IF;
    IF new.at < new.began THEN
        new.value := NULL;
    END IF;
    to_measure.meter := new.meter;
    to_measure.usage := jsonb_build_object('key', new.key, 'tenant_key', new.tenant_key,
                                           'value', coalesce(new.value, 0) - coalesce(old.value, 0));
    to_measure.data := to_jsonb(difference);
    to_measure.was := jsonb_build_array(old, new);
    IF predates THEN
        to_measure.was := to_measure.was || jsonb_build_array(coalesce(to_jsonb(earlier_old), '{}'), earlier_new.value);
    END IF;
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

DROP INDEX IF EXISTS weir.deleted_rows_deleted_idx;

DROP INDEX IF EXISTS weir.deleted_rows_at_idx;

ALTER TABLE weir.billed_rows DROP COLUMN IF EXISTS billed_at;

DROP TABLE IF EXISTS weir.deleted_rows;
-- +goose StatementEnd

-- +goose StatementBegin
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

-- Returns the events that had been billed already when they were last inserted, and how much of that earlier bill still
-- stands. It needs no price: a row that was inserted for 200, deleted, and inserted for 200 has a surplus of 200.
CREATE OR REPLACE FUNCTION weir.reinserted_rows(m weir.followed_meters, since timestamp with time zone)
 RETURNS TABLE(key text, at timestamp with time zone, surplus numeric)
 LANGUAGE sql
 STABLE
AS $function$
WITH shares AS NOT MATERIALIZED (
    SELECT *, xmin AS written_by FROM weir.row_shares WHERE meter = m.meter AND row_at >= since AND starts_with(key, m.source || ':')
), last_inserts AS (
    SELECT DISTINCT ON (key, row_at) key, row_at, noted_at, written_by
      FROM shares
     WHERE inserted AND value > 0
     ORDER BY key, row_at, noted_at DESC
)
SELECT key, row_at, sum(s.value)
  FROM shares s
  JOIN last_inserts i USING (key, row_at)
 -- If a trigger of the application's updates a new row, weir sees that before the INSERT.
 WHERE s.noted_at < i.noted_at AND (s.inserted OR s.written_by <> i.written_by)
    OR s.value < 0 -- what has been taken back
 GROUP BY key, row_at
HAVING sum(s.value) > 0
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

-- Leaves inserted events that wait as late to a person if they seem to be billed, although their keys don't say so.
-- There are two signs, and each must hold for most of a tenant's late rows:
--
--   twins    billed rows have their tenant, value and time, as after a copy with new ids. Whole seconds recur by chance,
--            so it takes three times with a fraction
--   windows  they are from before complete_from, and lie among the tenant's counted usage. One of them has the very
--            time of a window's first or last row. It takes more than 20
CREATE OR REPLACE FUNCTION weir.hold_copied_rows(m weir.followed_meters, complete_from timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    copies bigint[];
BEGIN
    WITH signs AS MATERIALIZED (
        SELECT id, r.at, r.tenant_key, counted.is_end,
               r.at <> date_trunc('second', r.at) AND EXISTS (
                   SELECT FROM (SELECT * FROM weir.billed_rows WHERE at = r.at LIMIT 20) b
                    WHERE b.tenant_hash = hashtext(m.meter || ' ' || r.tenant_key) AND b.value = r.value) AS has_twin
          FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) r, LATERAL (
               SELECT bool_or(r.at = last_at OR r.at IS NOT DISTINCT FROM first_at) AS is_end -- NULL: no window covers it
                 FROM weir.windows
                WHERE r.at < complete_from AND (source, tenant_key, meter) = ('usage', r.tenant_key, m.meter)
                  AND from_at BETWEEN r.at - interval '1 hour' AND r.at
                  AND r.at BETWEEN coalesce(first_at, from_at) AND last_at) counted
         WHERE (w.source, w.meter, w.reason) = (m.source, m.meter, 'late') AND was IS NULL AND r.inserted
    ), judged AS (
        SELECT id, at, has_twin AND avg(has_twin::int) OVER tenant > 0.5 AS by_twin,
               is_end IS NOT NULL AND bool_or(is_end) OVER tenant AND avg((is_end IS NOT NULL)::int) OVER tenant > 0.5 AS by_window
          FROM signs
        WINDOW tenant AS (PARTITION BY tenant_key)
    )
    SELECT array_agg(id) INTO copies
      FROM judged
     WHERE by_twin OR by_window
    HAVING count(DISTINCT at) FILTER (WHERE by_twin) >= 3 OR count(*) > 20;
    IF copies IS NOT NULL THEN
        PERFORM weir.announce_change();
        UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "copied"}' WHERE id = ANY (copies);
    END IF;
END
$function$;

-- Reports whether a statement has multiplied the quantities of 20 or more events by one factor, as a change of their unit
-- does. The factor must be at least 2 or at most a tenth, and the events unequal and over an hour old.
CREATE OR REPLACE FUNCTION weir.is_rescaling(olds weir.reading[], news weir.reading[], moment timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN EXISTS (
        SELECT FROM (SELECT (was).meter, (was).value, (became).value / (was).value AS factor
                       FROM (SELECT unnest(olds) AS was, unnest(news) AS became) pairs
                      WHERE (was).kind = 'sum' AND (was).at BETWEEN (was).began AND moment - interval '1 hour'
                        AND (was).value BETWEEN 1e-20 AND 1e29 AND (became).value BETWEEN 1e-20 AND 1e29) changes
         GROUP BY meter
        HAVING count(*) >= 20 AND min(value) < max(value)
           AND max(factor) <= min(factor) * 1.001 AND (min(factor) >= 2 OR max(factor) <= 0.1));
END
$function$;

-- Keeps the inserted events that wait as late from being billed if their key and time were billed before. One that
-- returns as it was billed is listed in weir.repeated_usage. If its value or tenant differs, a person decides.
CREATE OR REPLACE FUNCTION weir.withdraw_returned_rows(m weir.followed_meters)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    moment    constant timestamptz := clock_timestamp();
    unchanged bigint[];
    changed   bigint[];
BEGIN
    WITH inserted AS MATERIALIZED (
        SELECT id, noted_at, r.key, r.at, r.value, hashtext(m.meter || ' ' || r.tenant_key) AS tenant_hash
          FROM weir.waiting_usage w, jsonb_populate_record(NULL::weir.reading, usage) r
         WHERE (w.source, w.meter, w.reason) = (m.source, m.meter, 'late') AND was IS NULL AND r.inserted
    ), compared AS ( -- the first bill may itself still wait
        SELECT id, i.value = coalesce(b.value, lag(i.value) OVER same_row)
                   AND i.tenant_hash = coalesce(b.tenant_hash, lag(i.tenant_hash) OVER same_row) AS same
          FROM inserted i
          LEFT JOIN LATERAL (SELECT * FROM weir.billed_rows
                              WHERE at = i.at AND row_hash = weir.row_hash(m.meter, i.key) OFFSET 0) b ON true
        WINDOW same_row AS (PARTITION BY i.key, i.at ORDER BY noted_at, id)
    )
    SELECT array_agg(id) FILTER (WHERE same), array_agg(id) FILTER (WHERE NOT same) INTO unchanged, changed FROM compared;
    IF unchanged IS NULL AND changed IS NULL THEN
        RETURN;
    END IF;

    PERFORM weir.announce_change();
    UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "returned"}' WHERE id = ANY (changed);
    WITH withdrawn AS (DELETE FROM weir.waiting_usage WHERE id = ANY (unchanged) RETURNING usage)
    INSERT INTO weir.repeated_usage (source, meter, key, at, tenant_key, dimensions, value, taken_at)
    SELECT m.source, m.meter, key, at, min(tenant_key), min(dimensions::text)::jsonb, sum(value), moment
      FROM withdrawn, jsonb_populate_record(NULL::weir.reading, usage)
     GROUP BY key, at;
END
$function$;

REVOKE ALL ON FUNCTION weir.find_copied_rows, weir.reinserted_rows, weir.take_back_copies, weir.hold_copied_rows, weir.is_rescaling, weir.withdraw_returned_rows FROM PUBLIC;

UPDATE weir.waiting_usage SET reason = 'loaded', usage = usage || '{"cause": "copied"}' WHERE reason = 'reinserted';
DO $$
DECLARE
    step text;
BEGIN
    FOR step IN
        SELECT DISTINCT format('DROP TRIGGER %I ON %s', tgname, tgrelid::regclass)
          FROM weir.followed_meters JOIN pg_trigger ON tgfoid = to_regproc('weir.table_' || source)
         WHERE mapping ->> 'kind' <> 'span' AND tgparentid = 0 AND tgname ~ '_(delete|empty)$'
    LOOP
        EXECUTE step;
    END LOOP;
END
$$;
UPDATE weir.followed_meters SET mapping = mapping - 'reinserted' WHERE mapping ? 'reinserted';
-- +goose StatementEnd

-- +goose StatementBegin
DO $$
DECLARE
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = 'weir.followed_meters'::regclass);
    entry record;
BEGIN
    FOR entry IN
        SELECT source, tgrelid, proowner, bool_and(weir.is_followed(m)) AS intact
          FROM weir.followed_meters m
          JOIN pg_proc p ON p.oid = to_regproc('weir.table_' || source)
          JOIN pg_trigger ON tgfoid = p.oid AND tgparentid = 0
         GROUP BY source, tgrelid, proowner
    LOOP
        IF pg_has_role(entry.proowner, 'USAGE') AND pg_has_role(entry.proowner, owner, 'USAGE') THEN
            PERFORM weir.create_trigger_function(entry.source, entry.tgrelid);
        ELSE
            PERFORM weir.create_triggers(entry.source, entry.tgrelid);
        END IF;
        UPDATE weir.followed_meters SET digest = '' WHERE source = entry.source AND NOT entry.intact; -- a gap stays known
    END LOOP;
END
$$;
-- +goose StatementEnd
