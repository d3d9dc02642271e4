-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS partitions oid[] NOT NULL DEFAULT '{}'::oid[];

ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS partition_lost_at timestamp with time zone;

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
                                           'value', coalesce(new.value, 0) - coalesce(old.value, 0), 'factor', trim_scale(factor));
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
    weir_wait        text %2$s;      -- the application's lock_timeout, if the mapping has a lookup
    weir_done        bigint := 0;    -- rows of earlier portions
    weir_read        int;
    weir_kept        text;           -- if the mapping has failed: the columns to keep,
    weir_was         jsonb[];        -- their old values,
    weir_data        jsonb[];        -- and their new ones
    weir_callers     text;
    weir_counter     text;           -- the setting that counts the running statements on a partitioned table
    weir_depth       int;
    weir_ignored     text;           -- an assignment costs less than PERFORM
BEGIN
    IF TG_NARGS > 0 THEN -- the table is partitioned
        IF TG_LEVEL = 'STATEMENT' THEN
            GET DIAGNOSTICS weir_callers = PG_CONTEXT;
            weir_counter := CASE TG_OP WHEN 'DELETE' THEN 'weir.out_' ELSE 'weir.in_' END || %1$L;
            weir_depth := coalesce(nullif(current_setting(weir_counter, true), ''), '0');
            IF weir_depth = 0 AND (TG_WHEN = 'AFTER'
                OR concat(current_query(), weir_callers) ~* 'merge[[:space:]]+into|^[[:space:]]*execute') THEN
                RETURN NULL;
            END IF;
            PERFORM set_config(weir_counter, (weir_depth + TG_ARGV[0]::int)::text, true);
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
$body$, name, CASE WHEN looks THEN $$:= current_setting('lock_timeout')$$ END,
        weir.readings_sql(meters, '(SELECT OLD.*)'), weir.readings_sql(meters, '(SELECT NEW.*)'),
        weir.readings_sql(meters, format(rows, 'old')), weir.readings_sql(meters, format(rows, 'new')), portion,
        concat(same, weir.shortcut_sql(meters)),
        $$lower(current_setting('weir.moving', true)) IN ('on', 'true', '1')$$, earlier, meters[1].mapping ->> 'kind');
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
-- Deletions are counted apart, since one statement may move rows from a partition into the parent.
CREATE OR REPLACE FUNCTION weir.create_triggers(name text, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    called  text := format('weir.%I()', 'table_' || name);
    idle    text := $$coalesce(current_setting('weir.%s_$$ || name || $$', true), '') IN ('', '0')$$; -- no statement on the parent runs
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
                format('FOR EACH ROW WHEN (%s AND current_setting(''weir.place'', true) IS DISTINCT FROM %s)', format(idle, 'out'), place) END, NULL, timed),
               ('_before_delete', 'BEFORE DELETE', '', 1, timed AND relkind = 'p'),
               ('_after_delete', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows', -1, timed AND relkind = 'p'),
               ('_empty', 'AFTER TRUNCATE', '', NULL, timed),
               ('_parent', 'BEFORE INSERT OR UPDATE', '', 1, relkind = 'p'),
               ('_row', 'AFTER INSERT OR UPDATE', format('FOR EACH ROW WHEN (%s)', format(idle, 'in')), 0, relkind = 'p'),
               ('_place', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (set_config(''weir.place'', %s, true) IS NULL)',
                                                  place), 0, relkind = 'p'),
               ('_move', 'AFTER DELETE',
                format('FOR EACH ROW WHEN (%s AND current_setting(''weir.place'', true) = %s)', format(idle, 'in'), place),
                0, relkind = 'p')) t (job, event, rest, change, wanted)
         WHERE wanted AND oid = relation
    LOOP
        EXECUTE step;
    END LOOP;
END
$function$;

-- Returns the transactions that an aggregation pass must leave uncounted, since their usage may take the place of rows
-- that have gone. That ends when weir.remember_billed_rows has seen them. It records what they replace in the same
-- transaction, so a pass counts both or neither, and no provider gets what is in doubt.
CREATE OR REPLACE FUNCTION weir.doubted_transactions()
 RETURNS xid8[]
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    counted pg_snapshot;
    judged  pg_snapshot;
    judge   xid; -- its own usage is the verdict
BEGIN
    IF NOT EXISTS (SELECT FROM weir.followed_meters WHERE partitions <> '{}' OR (SELECT max(deleted_at) FROM weir.deleted_rows) IS NOT NULL) THEN
        RETURN '{}';
    END IF;
    SELECT c.snapshot, coalesce(b.snapshot, '1:1:'), b.xmin INTO counted, judged, judge
      FROM weir.cursors c LEFT JOIN weir.billed_rows_cursor b ON true WHERE source = 'usage';
    RETURN ARRAY(
        WITH meters AS MATERIALIZED (
            SELECT source, meter, mapping, weir.truncated_at(m), mapping @> '{"reinserted": "adds"}' AS adds,
                   CASE WHEN NOT partitions <@ weir.partition_files(relation) THEN now() ELSE partition_lost_at END AS lost_at
              FROM weir.followed_meters m WHERE mapping ->> 'kind' IN ('sum', 'count', 'period_counters')
        )
        SELECT DISTINCT xact
          FROM (SELECT * FROM weir.usage WHERE xact >= greatest(pg_snapshot_xmax(counted), pg_snapshot_xmin(judged))
                   AND xact < pg_snapshot_xmax(pg_current_snapshot())
                 UNION ALL
                SELECT * FROM weir.usage WHERE xact = ANY (ARRAY(SELECT pg_snapshot_xip(counted)))) u
          JOIN meters m ON m.meter = u.meter AND starts_with(key, source || ':'), weir.row_time(mapping, key, at) row_at
         WHERE value > 0 AND NOT pg_visible_in_snapshot(xact, judged) AND xact::xid IS DISTINCT FROM judge
           AND (row_at <= truncated_at OR weir.may_be_lost(row_at, inserted_at, lost_at)
                OR (SELECT true FROM weir.deleted_rows d
                     WHERE (d.at, d.meter, d.key) = (row_at, m.meter, u.key) AND deleted_at <= inserted_at LIMIT 1)
                OR NOT adds AND (SELECT true FROM weir.deleted_rows d WHERE (d.at, d.meter) = (row_at, m.meter) AND d.key <> u.key LIMIT 1)));
END
$function$;
REVOKE ALL ON ROUTINE weir.doubted_transactions() FROM PUBLIC;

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
         WHERE lacking < 0 AND NOT weir.is_identity(m, at) AND at <= (SELECT greatest(weir.truncated_at(m), m.partition_lost_at))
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
        m.partitions := coalesce(nullif(was.partitions, '{}'), weir.partition_files(target));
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
    changed := changed OR shared ->> 'kind' !~ '^(lifetime_|restarting_|)counters' AND CASE WHEN pg_partition_root(target) IS NULL THEN 2 ELSE 4 END > (
        SELECT count(*) FROM pg_trigger WHERE tgrelid = target AND tgenabled = 'A' AND tgname ~ ('^weir_' || name || '_(.*delete|empty)$'));
    IF changed THEN
        PERFORM weir.create_triggers(name, target);
    END IF;
    RETURN changed;
END
$function$;

-- Returns the events that have come in the hour before older ones of their tenant and time were deleted, as when rows are
-- copied to new ids first. Each is returned once, dated like that deletion. Unless a table replaces its rows, times
-- that may be equal by chance don't count: dates, and the whole second in which a row is inserted. Beyond that hour,
-- retention does the same. So for a week, it takes a time with a fraction of a second, and an event that came an hour late.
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
   AND billed_at > first_billed AND billed_at < deleted_at
   AND billed_at > deleted_at - CASE WHEN b.at <> date_trunc('second', b.at) AND billed_at > greatest(first_billed, b.at) + '1 hour' THEN interval '7 days' ELSE '1 hour' END
   AND row_hash <> weir.row_hash(m.meter, m.source || ':~') -- weir's own corrections
   AND (m.mapping ? 'reinserted' OR weir.is_identity(m, b.at) AND (b.at <> date_trunc('second', b.at) OR billed_at > b.at + interval '1 min'))
   AND NOT EXISTS (SELECT FROM weir.deleted_rows d WHERE d.at = ANY (ARRAY(SELECT at FROM gone)) AND (d.at, weir.row_hash(meter, key)) = (b.at, row_hash))
RETURNING tenant_key, m.meter, value, b.at, dimensions, m.source || ':?', '0'::xid8, deleted_at
$function$;

-- Leaves usage that may be a data migration to a person, and nobody pays what is in doubt meanwhile. So a rise waits.
-- The fall of a summed event is refunded, and weir.measure_changes then asks whether to bill that amount again.
CREATE OR REPLACE FUNCTION weir.hold_changes(ids bigint[], cause text)
 RETURNS void
 LANGUAGE sql
AS $function$
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) -- a rise that was billed in advance
SELECT tenant_key, r.meter, -value, at, dimensions, key
  FROM weir.waiting_usage w, jsonb_populate_recordset(NULL::weir.reading, data) r
 WHERE id IN (SELECT unnest(ids)) AND w.reason = 'posted' AND usage -> 'value' >= '0' AND value <> 0;
UPDATE weir.waiting_usage
   SET reason = CASE WHEN was IS NULL OR data IS NULL OR usage -> 'value' >= '0' THEN 'old' WHEN reason = 'late' THEN 'pending' ELSE reason END,
       usage = usage || jsonb_strip_nulls(jsonb_build_object('cause', cause, 'doubted', true))
 WHERE id IN (SELECT unnest(ids)) AND NOT usage ? 'doubted'
$function$;
REVOKE ALL ON ROUTINE weir.hold_changes(bigint[],text) FROM PUBLIC;

-- Asks a person about changes of sums and counters if they look like a new unit: 20 rows have moved over fivefold in the
-- same direction within five minutes. Requests that end do that too, so rows of the last hour count only if most share
-- their factor. A row that falls to 0 by itself is a refund, and counts only with its like. Once a person has called such
-- changes real, those of up to twice their size are ordinary.
CREATE OR REPLACE FUNCTION weir.hold_rewrites()
 RETURNS void
 LANGUAGE sql
AS $function$
WITH changes AS (
    SELECT id, source, meter, reason, noted_at,
           CASE WHEN factor > 1 THEN 'up' WHEN max(factor) OVER (PARTITION BY source, meter, noted_at, factor > 1) > 0 THEN 'down' END AS direction,
           coalesce(was -> 0 ->> 'at', usage ->> 'at')::timestamptz < noted_at - interval '1 hour'
           OR factor > 0 AND 2 * count(*) OVER (PARTITION BY source, meter, round(ln(nullif(factor, 0)), 2))
                             > count(*) OVER (PARTITION BY source, meter, factor > 1) AS counts
      FROM weir.waiting_usage CROSS JOIN CAST(usage ->> 'factor' AS numeric) factor
      LEFT JOIN (SELECT meter, min(nullif(level, 0)) / 2 AS lowest, max(level) * 2 AS highest, min(level) AS smallest
                   FROM weir.row_notes WHERE note = 'rescaled' GROUP BY meter) billed USING (meter)
     WHERE factor NOT BETWEEN least(lowest, 1) AND greatest(highest, 1) AND factor IS DISTINCT FROM smallest
       AND (reason IN ('late', 'posted', 'pending') OR reason IN ('old', 'lowered') AND noted_at > now() - interval '10 min')
)
SELECT weir.hold_changes(array_agg(id), 'rescaled')
  FROM (SELECT *, count(*) FILTER (WHERE counts) OVER nearby AS together FROM changes
        WINDOW nearby AS (PARTITION BY source, meter, direction ORDER BY noted_at RANGE BETWEEN '5 min' PRECEDING AND '5 min' FOLLOWING)) c
 WHERE together >= 20 AND reason NOT IN ('old', 'lowered')
HAVING count(*) > 0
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
    PERFORM weir.note_lost_rows(m, arrivals) WHERE NOT counters;
    PERFORM weir.note_truncated_rows(m, arrivals) WHERE weir.truncated_at(m) IS NOT NULL;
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
               false, false, g.tenant_key IS NULL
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
                     AND row_at >= m.began -- an earlier one may have been there unbilled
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
    ), asked AS ( -- under a key of its own, which no change of a row waits for; and early enough for a flush to report it
        INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
        SELECT m.source, m.meter, 'reinserted', to_jsonb(r) || jsonb_build_object('row', t.key), (SELECT min(inserted_at) FROM arrived)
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

-- Reports whether new usage may be that of a row in a partition that was lost. All of today's rows may have a round time,
-- and retention drops a partition each night. So those count only for a while, which keeps the table from being read all day.
CREATE OR REPLACE FUNCTION weir.may_be_lost(row_at timestamp with time zone, inserted_at timestamp with time zone, lost_at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT row_at <= lost_at AND (row_at <> date_trunc('minute', row_at) OR inserted_at < lost_at + '15 min' OR row_at < inserted_at - interval '1 day')
$function$;
REVOKE ALL ON ROUTINE weir.may_be_lost(timestamp with time zone,timestamp with time zone,timestamp with time zone) FROM PUBLIC;

-- Reports whether weir.usage would take a reading that had a value. If lenient, it may also lack its tenant or time.
-- It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.measurable(r weir.reading, lenient boolean)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT (coalesce(octet_length(r.tenant_key) BETWEEN 1 AND 255, lenient) AND coalesce(abs(r.value) < 1e29, true) AND octet_length(r.key) <= 255
        AND coalesce(r.at >= '2000-01-01Z' AND r.at < '2200-01-01Z', lenient)
        AND (r.dimensions = '{}' OR jsonb_typeof(r.dimensions) = 'object' AND octet_length(r.dimensions::text) <= 800)) IS TRUE
$function$;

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
        IF w.usage -> 'doubted' = 'true' THEN -- see weir.hold_changes
            INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
            SELECT w.source, w.meter, 'lowered', to_jsonb(r) || (w.usage - '{key,tenant_key,value}'::text[]), w.noted_at
              FROM unnest(bill) b, weir.difference_readings(m, b.key, b.at, b.tenant_key, b.dimensions, -b.value) r;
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
    ELSIF w.usage ->> 'cause' = 'rescaled' AND bill <> (w.reason = 'lowered') THEN
        INSERT INTO weir.row_notes (meter, key, note, level) VALUES (w.meter, '', 'rescaled', (w.usage ->> 'factor')::numeric);
    ELSIF reading ->> 'kind' IN ('sum', 'count', 'span') AND w.reason <> 'lowered' AND (NOT bill OR w.reason IN ('missed', 'before_upgrade')) THEN
        INSERT INTO weir.row_notes (meter, key, row_at, note)
        VALUES (w.meter, reading ->> 'key', (reading ->> 'at')::timestamptz, CASE WHEN bill THEN 'priced' ELSE 'decided' END);
    END IF;
END
$function$;

-- Notes in weir.deleted_rows the events that have gone without a DELETE, if new usage has come at their times. The table
-- tells: they are what was billed there beyond its rows. If 200 were billed for a row of 100, that row has returned.
-- If a tenant's rows of one time have 120 and were billed 220, another row of 100 was in a partition that is lost.
CREATE OR REPLACE FUNCTION weir.note_lost_rows(m weir.followed_meters, arrivals weir.usage[])
 RETURNS void
 LANGUAGE plpgsql
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    truncated_at timestamptz := weir.truncated_at(m);
    times        timestamptz[];
    rows         weir.reading[];
BEGIN
    SELECT array_agg(at) INTO times -- at which more was billed than one arrival's usage
      FROM (SELECT at, hashtext(meter || ' ' || tenant_key) AS tenant_hash, min(CASE WHEN xact IS NULL THEN 0 ELSE value END) AS arrived
              FROM unnest(arrivals)
             WHERE value > 0 AND (weir.may_be_lost(at, inserted_at, m.partition_lost_at) OR at <= truncated_at AND weir.is_identity(m, at))
             GROUP BY 1, 2) a
      JOIN (SELECT at, tenant_hash, sum(value) AS billed FROM weir.billed_rows
             WHERE at = ANY (ARRAY(SELECT DISTINCT at FROM unnest(arrivals))) GROUP BY 1, 2) b USING (at, tenant_hash)
     WHERE billed > arrived;
    IF times IS NULL THEN
        RETURN;
    END IF;
    PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
    BEGIN
        EXECUTE format('SELECT ARRAY(%s)', weir.readings_sql(ARRAY[m], format(E'(SELECT * FROM %s WHERE (%s\n)::timestamptz = ANY ($1))',
                       m.mapping ->> 'table', weir.mapping_sql(m) ->> 'at'))) INTO rows USING times;
    EXCEPTION WHEN syntax_error_or_access_rule_violation OR data_exception OR cardinality_violation OR plpgsql_error THEN
        RETURN; -- The settings don't fit the table, which is a problem of its own. Its other usage must go on.
    END;

    WITH sides (tenant_key, at, key, value, billed, arrived, inserted_at) AS (
        SELECT tenant_key COLLATE "C", at, key COLLATE "C", value, 0.0, 0.0, NULL::timestamptz FROM unnest(rows)
         UNION ALL
        SELECT tenant_key, at, key, 0, CASE WHEN xact IS NULL THEN value END, value, inserted_at FROM unnest(arrivals) WHERE value > 0
         UNION ALL
        SELECT tenant_key, at, key, 0, -value, 0, NULL FROM weir.deleted_rows WHERE at = ANY (times) AND (source, meter) = (m.source, m.meter)
    ), keys AS (
        SELECT tenant_key, at, key, sum(value) AS value, sum(billed) AS billed, sum(arrived) AS arrived, min(inserted_at) AS arrived_at,
               array_agg(arrived) AS entries, weir.billed_before(m.meter, key, at) + sum(billed) - sum(value) AS surplus
          FROM sides GROUP BY 1, 2, 3
    ), repeats AS ( -- A row that doubles while its price halves seems to have a surplus too.
        SELECT *, CASE WHEN surplus = ANY (entries) THEN surplus WHEN value = ANY (entries) AND surplus % value = 0 THEN value END AS repeated
          FROM keys WHERE value > 0 AND surplus > 0 AND weir.is_identity(m, at) AND (at <= truncated_at OR NOT weir.varies(m.mapping))
    ), tenants AS (
        SELECT tenant_key, at, min(k.arrived_at) AS arrived_at, least(sum(k.value), sum(k.arrived)) AS most,
               sum(k.billed - k.value) - coalesce(sum(r.surplus) FILTER (WHERE repeated > 0), 0) AS surplus
          FROM keys k LEFT JOIN repeats r USING (tenant_key, at, key) GROUP BY 1, 2
    )
    INSERT INTO weir.deleted_rows (at, deleted_at, source, meter, key, tenant_key, value)
    SELECT at, least(arrived_at, CASE WHEN at <= truncated_at THEN truncated_at END), m.source, m.meter, key, tenant_key, repeated
      FROM repeats, generate_series(1, surplus / repeated)
     UNION ALL
    SELECT t.at, arrived_at, m.source, m.meter, NULL, tenant_key, least(most, surplus + billed)
      FROM tenants t
      JOIN (SELECT at, tenant_hash, sum(value) AS billed FROM weir.billed_rows WHERE at = ANY (times) GROUP BY 1, 2) b
        ON (b.at, tenant_hash) = (t.at, hashtext(m.meter || ' ' || tenant_key))
     WHERE least(most, surplus + billed) > 0 AND (t.at <= truncated_at) IS NOT TRUE AND NOT m.mapping @> '{"reinserted": "adds"}';
END
$function$;
REVOKE ALL ON ROUTINE weir.note_lost_rows(weir.followed_meters,weir.usage[]) FROM PUBLIC;

-- Returns the files of a followed table's partitions, without locking them. No trigger fires when one partition is
-- dropped, detached or truncated, but its file leaves this list.
CREATE OR REPLACE FUNCTION weir.partition_files(relation oid)
 RETURNS oid[]
 LANGUAGE sql
 STABLE
AS $function$
WITH RECURSIVE tree (part) AS (
    SELECT relation UNION ALL SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = part
)
SELECT ARRAY(SELECT relfilenode FROM tree JOIN pg_class ON oid = part WHERE relispartition AND relkind = 'r' ORDER BY 1)
$function$;
REVOKE ALL ON ROUTINE weir.partition_files(oid) FROM PUBLIC;

-- Returns the SQL of one meter's weir.reading of a row, for weir.readings_sql.
-- A line ends after each piece of the settings, which may end in a comment.
CREATE OR REPLACE FUNCTION weir.reading_sql(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql      jsonb := weir.mapping_sql(m);
    kind     text := m.mapping ->> 'kind';
    value    text := weir.value_sql(m);
    filter   text := format(E'(%s\n)', sql ->> 'where');
    lookup   text := 'NULL';
    excluded text := 'false';
    paused   text := 'false';
    unpriced text := 'false';
BEGIN
    IF kind IN ('sum', 'count', 'span') AND weir.has_lookup(m.mapping ->> 'value') THEN
        unpriced := format('CASE WHEN %s THEN %s IS NULL ELSE false END', filter, value);
    END IF;
    IF kind LIKE '%counters' THEN
        paused := filter || ' IS NOT TRUE';
    ELSIF kind IN ('sum', 'count') THEN -- a column that isn't filled yet gives 0, which differs from a refund
        value := format('CASE coalesce((true AND %s)::int, 2) WHEN 1 THEN coalesce(%s, 0) WHEN 2 THEN 0 END', filter, value);
    ELSE
        value := format('CASE WHEN %s THEN %s END', filter, value);
    END IF;

    IF weir.varies(m.mapping) THEN
        excluded := format('(%s) IS FALSE', weir.own_filter(sql ->> 'where'));
    END IF;
    IF weir.has_lookup(m.mapping ->> 'tenant') THEN
        SELECT format('jsonb_build_object(%s)', string_agg(format( -- only a document has texts to remove, which is slow
                      $$%L, CASE WHEN jsonb_typeof(to_jsonb(%1$I)) IN ('object', 'array') THEN weir.named_texts(to_jsonb(%1$I), %1$L, %2$L, 7)
                                 ELSE to_jsonb(%1$I) END$$, name, sql ->> 'tenant'), ', '))
          INTO lookup
          FROM jsonb_object_keys(m.columns) name
         WHERE sql ->> 'tenant' ~* format('\m%s\M', regexp_replace(name, '\W', '.+', 'g'));
        IF kind <> 'span' THEN
            lookup := format('CASE WHEN weir_tenant IS NULL THEN %s END', lookup);
        END IF;
    END IF;

    RETURN format('ROW(%s)::weir.reading', array_to_string(ARRAY[
        quote_literal(m.meter),
        quote_literal(kind),
        quote_nullable(m.began),
        'weir_tenant',
        value,
        format(E'(%s\n)::timestamptz', sql ->> 'at'),
        sql ->> 'until',
        format(E'(%s\n)::jsonb', sql ->> 'dimensions'),
        format(E'(%s\n)', coalesce(sql ->> 'key', m.row_key)),
        'NULL', -- reason
        lookup,
        excluded,
        paused,
        unpriced,
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_start', 'NULL')),
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_end', 'NULL')),
        'NULL', -- cause
        'NULL'  -- inserted
    ], ', '));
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
    waiting     weir.waiting_usage;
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
            waiting := change.to_measure;
            -- A rise by the factor of this connection's last one may be a new unit, so it isn't billed in advance.
            IF waiting.reason = 'posted' AND waiting.usage -> 'factor' > '1' THEN
                IF cardinality(news) >= 20 OR current_setting('weir.factor', true) = waiting.usage ->> 'factor' THEN
                    waiting.reason := 'pending';
                END IF;
                PERFORM set_config('weir.factor', waiting.usage ->> 'factor', false);
            END IF;
            IF waiting.reason IS NOT NULL THEN
                to_measure := to_measure || waiting;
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
            SELECT coalesce(date_trunc('second', r.period_start), r.at),
                   record_changes.source, r.meter, r.key, r.tenant_key, r.dimensions, nullif(r.value, 0)
              FROM unnest(olds) r
             WHERE r.kind IN ('sum', 'count', 'period_counters') AND NOT r.paused AND weir.measurable(r, lenient => true)
               AND (r.value <> 0 OR r.tenant_key IS NULL) AND r.at IS NOT NULL
               AND (r.at >= r.began - interval '1 day' OR EXISTS (
                    SELECT FROM weir.followed_meters m WHERE m.source = record_changes.source AND mapping ->> 'reinserted' = 'replaces'));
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

-- Reports whether weir.usage takes a reading. It has no settings, so that Postgres inlines it.
CREATE OR REPLACE FUNCTION weir.recordable(r weir.reading)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT r.value IS NOT NULL AND weir.measurable(r, lenient => false)
$function$;

-- Adds a portion of the new usage of followed tables to weir.billed_rows, and forgets old events. It reports whether
-- more is left.
--
-- An event may have been billed twice if its new usage equals all that it had before, as in 60, 40, 100. Only the
-- comparison can tell that from a row that has doubled, so weir.audits gets the first such time since its last pass.
-- New usage at the time of a row that has gone goes on to weir.match_reinserted, and so do the late rows that still wait.
CREATE OR REPLACE FUNCTION weir.remember_billed_rows(portion integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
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
    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- so that no usage is added twice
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

    UPDATE weir.followed_meters
       SET partitions = weir.partition_files(relation),
           partition_lost_at = CASE WHEN partitions <@ weir.partition_files(relation) THEN partition_lost_at ELSE clock_timestamp() END
     WHERE partitions <> weir.partition_files(relation);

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
               weir.truncated_at(m), partition_lost_at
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
     WHERE CASE WHEN row_at <= truncated_at OR weir.may_be_lost(row_at, inserted_at, partition_lost_at)
                  OR (SELECT true FROM weir.deleted_rows d WHERE (d.at, d.meter) = (row_at, m.meter) LIMIT 1)
                THEN (SELECT true FROM weir.row_notes WHERE (note, noted_at) = ('settled', inserted_at) LIMIT 1) IS NULL END;
    PERFORM weir.match_reinserted(m, array_agg(a))
       FROM weir.followed_meters m, LATERAL (
            SELECT a FROM unnest(arrivals) a WHERE a.meter = m.meter AND starts_with(a.key, m.source || ':')
             UNION ALL
            SELECT a FROM weir.forerunners(m, reached.caught_up_at - interval '1 min') a
             WHERE next_xact = pg_snapshot_xmax(present) AND NOT m.mapping @> '{"reinserted": "adds"}') each_arrival
      GROUP BY m;
    PERFORM weir.measure_changes(2000) WHERE arrivals IS NOT NULL; -- for the counters that return under their keys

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
    PERFORM weir.settle_rows(array_agg(id), false) -- they replace rows from before billing began, which stay unbilled
       FROM weir.followed_meters f JOIN weir.waiting_usage w USING (source, meter)
      WHERE mapping ->> 'reinserted' = 'replaces' AND reason = 'old' AND usage -> 'inserted' = 'true' AND EXISTS (
            SELECT FROM weir.deleted_rows d
             WHERE (d.at, d.meter, d.source, d.tenant_key) = ((usage ->> 'at')::timestamptz, f.meter, f.source, usage ->> 'tenant_key')
               AND d.at < began AND deleted_at <= noted_at
               AND NOT EXISTS (SELECT FROM weir.billed_rows b WHERE (b.at, tenant_hash) = (d.at, hashtext(f.meter || ' ' || d.tenant_key))))
     HAVING count(*) > 0;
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
                                         WHERE source = late.source AND reason IN ('old', 'lowered')
                                           AND noted_at > late.first - interval '5 min' AND NOT usage @> '{"cause": "rescaled"}') THEN
            PERFORM weir.announce_change();
            PERFORM weir.hold_changes(array_agg(id), NULL) FROM weir.waiting_usage WHERE (source, reason) = (late.source, 'late');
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
        ELSIF w.reason = 'lowered' THEN -- The row's value doesn't show this usage, so a share does.
            WITH billed AS (
                INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                SELECT tenant_key, meter, value, at, dimensions, key FROM weir.stored_reading(w.usage) WHERE bill RETURNING *
            )
            INSERT INTO weir.row_shares (row_at, at, noted_at, whole, meter, key, tenant_key, dimensions, value, seen)
            SELECT at, at, w.noted_at, false, meter, key, tenant_key, dimensions, value, 0 FROM billed;
        ELSIF jsonb_typeof(w.was) = 'array' THEN
            w.usage['doubted'] := 'false';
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
    truncated_at timestamptz := weir.truncated_at(m);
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

-- Returns when a meter's table was last truncated, or NULL.
CREATE OR REPLACE FUNCTION weir.truncated_at(m weir.followed_meters)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
AS $function$
SELECT max(deleted_at) FROM weir.deleted_rows WHERE (at, meter, source) = ('infinity', m.meter, m.source)
$function$;
REVOKE ALL ON ROUTINE weir.truncated_at(weir.followed_meters) FROM PUBLIC;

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
                                        ELSE '{old,lowered,loaded,reinserted,untraced,reset,level,pending,approved}' END;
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

DROP ROUTINE IF EXISTS weir.truncated_at(weir.followed_meters);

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
    PERFORM weir.settle_rows(array_agg(id), false) -- they replace rows from before billing began, which stay unbilled
       FROM weir.followed_meters f JOIN weir.waiting_usage w USING (source, meter)
      WHERE mapping ->> 'reinserted' = 'replaces' AND reason = 'old' AND usage -> 'inserted' = 'true' AND EXISTS (
            SELECT FROM weir.deleted_rows d
             WHERE (d.at, d.meter, d.source, d.tenant_key) = ((usage ->> 'at')::timestamptz, f.meter, f.source, usage ->> 'tenant_key')
               AND d.at < began AND deleted_at <= noted_at
               AND NOT EXISTS (SELECT FROM weir.billed_rows b WHERE (b.at, tenant_hash) = (d.at, hashtext(f.meter || ' ' || d.tenant_key))))
     HAVING count(*) > 0;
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

CREATE OR REPLACE FUNCTION weir.recordable(r weir.reading)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT (octet_length(r.tenant_key) BETWEEN 1 AND 255 AND abs(r.value) < 1e29 AND octet_length(r.key) <= 255
        AND r.at >= '2000-01-01Z' AND r.at < '2200-01-01Z'
        AND jsonb_typeof(r.dimensions) = 'object' AND octet_length(r.dimensions::text) <= 800) IS TRUE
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
        ELSIF handling <> 'moving' THEN
            INSERT INTO weir.deleted_rows (at, source, meter, key, tenant_key, dimensions, value)
            SELECT date_trunc(CASE WHEN r.period_start IS NULL THEN 'us' ELSE 'second' END, coalesce(r.period_start, r.at)),
                   record_changes.source, r.meter, r.key, r.tenant_key, r.dimensions, nullif(r.value, 0)
              FROM unnest(olds) r
             WHERE r.kind IN ('sum', 'count', 'period_counters') AND NOT r.paused AND weir.measurable(r, lenient => true)
               AND (r.value <> 0 OR r.tenant_key IS NULL)
               AND (r.at >= r.began - interval '1 day' OR EXISTS (
                    SELECT FROM weir.followed_meters m WHERE m.source = record_changes.source AND mapping ->> 'reinserted' = 'replaces'));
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

CREATE OR REPLACE FUNCTION weir.reading_sql(m weir.followed_meters)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    sql      jsonb := weir.mapping_sql(m);
    kind     text := m.mapping ->> 'kind';
    value    text := weir.value_sql(m);
    filter   text := format(E'(%s\n)', sql ->> 'where');
    lookup   text := 'NULL';
    excluded text := 'false';
    paused   text := 'false';
    unpriced text := 'false';
BEGIN
    IF kind IN ('sum', 'count', 'span') AND weir.has_lookup(m.mapping ->> 'value') THEN
        unpriced := format('CASE WHEN %s THEN %s IS NULL ELSE false END', filter, value);
    END IF;
    IF kind LIKE '%counters' THEN
        paused := filter || ' IS NOT TRUE';
    ELSIF kind IN ('sum', 'count') THEN -- a column that isn't filled yet gives 0, which differs from a refund
        value := format('CASE coalesce((true AND %s)::int, 2) WHEN 1 THEN coalesce(%s, 0) WHEN 2 THEN 0 END', filter, value);
    ELSE
        value := format('CASE WHEN %s THEN %s END', filter, value);
    END IF;

    IF weir.varies(m.mapping) THEN
        excluded := format('(%s) IS FALSE', weir.own_filter(sql ->> 'where'));
    END IF;
    IF weir.has_lookup(m.mapping ->> 'tenant') THEN
        SELECT format('weir.named_texts(jsonb_build_object(%s), NULL, %L, 8)',
                      string_agg(format('%L, %1$I', name), ', '), sql ->> 'tenant')
          INTO lookup
          FROM jsonb_object_keys(m.columns) name
         WHERE sql ->> 'tenant' ~* format('\m%s\M', regexp_replace(name, '\W', '.+', 'g'));
        IF kind <> 'span' THEN
            lookup := format('CASE WHEN weir_tenant IS NULL THEN %s END', lookup);
        END IF;
    END IF;

    RETURN format('ROW(%s)::weir.reading', array_to_string(ARRAY[
        quote_literal(m.meter),
        quote_literal(kind),
        quote_nullable(m.began),
        'weir_tenant',
        value,
        format(E'(%s\n)::timestamptz', sql ->> 'at'),
        sql ->> 'until',
        format(E'(%s\n)::jsonb', sql ->> 'dimensions'),
        format(E'(%s\n)', coalesce(sql ->> 'key', m.row_key)),
        'NULL', -- reason
        lookup,
        excluded,
        paused,
        unpriced,
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_start', 'NULL')),
        format(E'(%s\n)::timestamptz', coalesce(sql ->> 'period_end', 'NULL')),
        'NULL', -- cause
        'NULL'  -- inserted
    ], ', '));
END
$function$;

DROP ROUTINE IF EXISTS weir.partition_files(oid);

DROP ROUTINE IF EXISTS weir.note_lost_rows(weir.followed_meters,weir.usage[]);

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

DROP ROUTINE IF EXISTS weir.may_be_lost(timestamp with time zone,timestamp with time zone,timestamp with time zone);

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
               false, false, g.tenant_key IS NULL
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
                     AND row_at >= m.began -- an earlier one may have been there unbilled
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

DROP ROUTINE IF EXISTS weir.hold_changes(bigint[],text);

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

DROP ROUTINE IF EXISTS weir.doubted_transactions();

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

ALTER TABLE weir.followed_meters DROP COLUMN IF EXISTS partition_lost_at;

ALTER TABLE weir.followed_meters DROP COLUMN IF EXISTS partitions;
-- +goose StatementEnd

-- +goose StatementBegin
DO $$
DECLARE
    step text;
BEGIN
    FOR step IN
        SELECT DISTINCT format('DROP TRIGGER %I ON %s', tgname, tgrelid::regclass)
          FROM weir.followed_meters JOIN pg_trigger ON tgfoid = to_regproc('weir.table_' || source)
         WHERE tgname IN ('weir_' || source || '_before_delete', 'weir_' || source || '_after_delete')
    LOOP
        EXECUTE step;
    END LOOP;
END
$$;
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
