-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.billed_rows ADD COLUMN IF NOT EXISTS missed_at timestamp with time zone;

-- Follows each move of a cursor. It refuses one that would pass hidden rows, and decides which of the noted writes the
-- pass has missed: it has seen the same writes as this function.
CREATE OR REPLACE FUNCTION weir.check_pass()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    name    text;
    problem text;
    known   weir.views;
    behind  regclass[];
    present text; -- SQL for the rows that have the tallies' marks; NULL if weir may not read them all
    lost    bigint;
BEGIN
    IF TG_RELID = 'weir.staged_rows'::regclass THEN -- a subscription reads a staged row once more, for its item
        UPDATE weir.escaped_rows e SET certain = true
         WHERE NOT certain AND what = 'deleted' AND (e.view, e.mark) IN (SELECT 'subscription_' || subscription, xact FROM gone);
        RETURN NULL;
    ELSIF TG_RELID = 'weir.escaped_rows'::regclass THEN
        RAISE EXCEPTION 'a renewed row would count twice if it were dismissed: run SELECT weir.bill_escaped(%, ''renewed'')', quote_literal(OLD.view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF TG_RELID = 'weir.cursors'::regclass THEN
        name := 'source_' || coalesce(NEW.source, OLD.source);
    ELSIF TG_RELID = 'weir.subscriptions'::regclass THEN
        name := 'subscription_' || coalesce(NEW.name, OLD.name);
    ELSE
        RAISE EXCEPTION 'weir.check_pass() belongs to weir''s cursors alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP <> 'UPDATE' THEN
        DELETE FROM weir.tallies WHERE view = name;
        DELETE FROM weir.escaped_rows WHERE view = name;
        DELETE FROM weir.views WHERE view = name;
        INSERT INTO weir.views (view, mark)
        SELECT name, CASE TG_TABLE_NAME WHEN 'cursors' THEN 'weir_xact' ELSE 'weir_' || substr(name, 14) END
         WHERE TG_OP = 'INSERT' AND name <> 'source_usage';
        PERFORM weir.note_tables(name);
        RETURN NULL;
    END IF;
    problem := coalesce(weir.hidden_rows(name, OLD.snapshot), weir.dropped_rows(name, OLD.snapshot, NEW.snapshot));
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    known := (SELECT v FROM weir.views v WHERE v.view = name);
    SELECT array_agg(id), CASE WHEN bool_and(has_table_privilege(id, 'SELECT') AND NOT row_security_active(id)) FILTER (WHERE top) THEN
           string_agg(format('UNION ALL SELECT %1$I, -1 FROM %2$s %3$s WHERE %1$I > ''0'' AND %1$I = ANY (ARRAY(SELECT mark FROM taken WHERE rows > 0))',
                             known.mark, CASE WHEN pg_partition_root(id) IS NULL THEN 'ONLY' END, id), ' ') FILTER (WHERE top) END
      INTO behind, present FROM weir.tables_behind(known.view, known.mark);
    -- A tally for fewer rows may commit after the pass that has taken its mark.
    EXECUTE format('WITH taken AS (DELETE FROM weir.tallies WHERE view = $1 AND (%s AND mark < pg_snapshot_xmax($2) OR rows <= 0) AND pg_visible_in_snapshot(mark, $2) RETURNING mark, rows)
                    SELECT coalesce(sum(rows), 0) FROM (SELECT sum(rows) AS rows FROM (TABLE taken %s) w GROUP BY mark) m WHERE rows > 0',
                   weir.uncounted('mark', OLD.snapshot), coalesce(present, 'LIMIT 0')) INTO lost USING name, NEW.snapshot;
    IF TG_TABLE_NAME = 'subscriptions' AND NOT behind @> known.tables AND has_table_privilege(format('weir.%I', name), 'SELECT') THEN -- staged rows are read once more
        EXECUTE format('SELECT $2 + count(*) FROM (SELECT key COLLATE "C", xact FROM weir.staged_rows WHERE subscription = $1 EXCEPT
                        SELECT key::text COLLATE "C", xact FROM weir.%I WHERE xact > ''0'' AND xact IN (SELECT xact FROM weir.staged_rows)) s', name) INTO lost USING substr(name, 14), lost;
    END IF;
    INSERT INTO weir.escaped_rows (view, what, relation, mark, data, certain)
    SELECT name, 'lost', behind[1], pg_snapshot_xmin(OLD.snapshot), jsonb_build_object('rows', lost), true WHERE lost > 0;
    PERFORM weir.note_tables(name);
    DELETE FROM weir.escaped_rows WHERE view = name AND id = ANY (ARRAY(SELECT weir.harmless_notes(name)));
    WITH judged AS (
        SELECT e.id, (what = 'deleted') = CASE
               WHEN TG_TABLE_NAME = 'cursors' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot)
               WHEN what = 'copied' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot) AND pg_visible_in_snapshot(noted_by, NEW.snapshot)
               ELSE NOT pg_visible_in_snapshot(mark, OLD.snapshot)
                    OR EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = e.mark AND s.subscription = substr(e.view, 14)) END AS missed
          FROM weir.escaped_rows e
         WHERE e.view = name AND NOT certain AND pg_visible_in_snapshot(mark, NEW.snapshot)
    ), seen AS (
        DELETE FROM weir.escaped_rows e USING judged j WHERE e.view = name AND e.id = j.id AND NOT j.missed
    )
    UPDATE weir.escaped_rows e SET certain = true FROM judged j WHERE e.view = name AND e.id = j.id AND j.missed;
    IF known.guarded AND cardinality(behind) > 1 THEN
        PERFORM weir.watch_partitions(name, known.mark, behind);
    END IF;
    RETURN NULL;
END
$function$;

-- Says why a view doesn't show some rows between two positions of its cursor, and after a colon what to do. That is
-- NULL unless the rows only lack a partner or aren't due yet: what a filter leaves out for good is meant.
CREATE OR REPLACE FUNCTION weir.dropped_rows(view text, counted pg_snapshot, goal pg_snapshot)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
 SET lock_timeout TO '100ms'
AS $function$
DECLARE
    source  regclass := to_regclass(format('weir.%I', view));
    columns name[] := (SELECT v.columns FROM weir.views v WHERE v.view = dropped_rows.view);
    cause   text;
    lenient text;
    dropped bigint;
BEGIN
    IF source IS NULL OR columns IS NULL THEN
        RETURN NULL;
    END IF;
    FOREACH cause IN ARRAY '{partner,time}'::text[] LOOP
        BEGIN
            lenient := weir.lenient_view(source, cause, columns);
            CONTINUE WHEN lenient IS NULL;
            EXECUTE format('SELECT (SELECT count(%1$s) FROM (%2$s) v WHERE %4$s) - (SELECT count(%1$s) FROM %3$s WHERE %4$s)',
                           CASE WHEN cause = 'time' AND starts_with(view, 'subscription_') THEN 'payload' ELSE '*' END, lenient, source,
                           weir.uncounted('xact', counted) || ' AND xact < pg_snapshot_xmax($1) AND pg_visible_in_snapshot(xact, $1)')
               INTO dropped USING goal;
        EXCEPTION WHEN OTHERS THEN -- a view may raise any error, and one row's must not stop the others
            CONTINUE;
        END;
        IF dropped > 0 AND cause = 'partner' THEN
            RETURN format('an inner join in %s finds no partner for some new rows, so all rows wait: add the partners, or write LEFT JOIN, '
                          'and leave out with WHERE what you mean to skip', source);
        ELSIF dropped > 0 THEN
            RETURN format('%s hides some new rows until a later time, but weir reads a row once, so all rows wait: compare with the row''s own time '
                          'instead of the clock; to send something later, see docs/relay/own-outbox.md', source);
        END IF;
    END LOOP;
    RETURN NULL;
END
$function$;
REVOKE ALL ON ROUTINE weir.dropped_rows(text,pg_snapshot,pg_snapshot) FROM PUBLIC;

-- Removes the counters from weir.billed_rows that their tables have lacked for 36 days. A deletion leaves no trace, so
-- this reads the tables' keys: at most once a day, and only if about half of the remembered counters must be gone.
CREATE OR REPLACE FUNCTION weir.forget_deleted_counters()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET row_security TO 'off'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
 SET enable_hashjoin TO 'on'
 SET enable_seqscan TO 'on'
 SET plan_cache_mode TO 'force_custom_plan'
 SET jit TO 'off'
AS $function$
DECLARE
    meters   weir.followed_meters[] := ARRAY(SELECT f FROM weir.followed_meters f
                                              WHERE mapping ->> 'kind' IN ('counters', 'lifetime_counters') AND weir.has_primary_key(f));
    expected bigint := (SELECT coalesce(sum(greatest(reltuples, 0)), 0) FROM unnest(meters) f JOIN pg_class c ON c.oid = f.relation);
    m        weir.followed_meters;
    hashes   bigint[];
    present  bigint[] := '{}';
BEGIN
    IF EXISTS (SELECT FROM weir.audits WHERE kind = 'counters' AND next_at > now())
       OR NOT EXISTS (SELECT FROM weir.billed_rows WHERE at = 'infinity' OFFSET 2 * expected + 1000) THEN
        RETURN;
    END IF;
    INSERT INTO weir.audits (kind, next_at, at) VALUES ('counters', now() + interval '23 hours', now())
        ON CONFLICT (kind) DO UPDATE SET next_at = excluded.next_at, at = excluded.at;

    BEGIN
        FOREACH m IN ARRAY meters LOOP
            PERFORM set_config('TimeZone', m.mapping ->> 'zone', true);
            BEGIN
                EXECUTE format('SELECT array_agg(weir.row_hash($1, %s)) FROM %s %I',
                               m.row_key, m.mapping ->> 'table', (parse_ident(m.mapping ->> 'table'))[2]) INTO hashes USING m.meter;
                RAISE no_data_found; -- a rollback releases the table's lock
            EXCEPTION WHEN no_data_found THEN
                present := present || hashes;
            END;
        END LOOP;

        WITH compared AS MATERIALIZED (
            SELECT row_hash, missed_at, p.hash IS NOT NULL AS is_present
              FROM weir.billed_rows LEFT JOIN unnest(present) p (hash) ON p.hash = row_hash
             WHERE at = 'infinity'
        ), forgotten AS (
            DELETE FROM weir.billed_rows
             WHERE at = 'infinity' AND missed_at < now() - interval '36 days'
               AND row_hash = ANY (ARRAY(SELECT row_hash FROM compared WHERE NOT is_present AND missed_at IS NOT NULL))
        )
        UPDATE weir.billed_rows
           SET missed_at = CASE WHEN missed_at IS NULL THEN now() END
         WHERE at = 'infinity' AND row_hash = ANY (ARRAY(SELECT row_hash FROM compared WHERE is_present = (missed_at IS NOT NULL)));
    EXCEPTION WHEN syntax_error_or_access_rule_violation OR lock_not_available OR deadlock_detected OR query_canceled THEN
        NULL; -- to remember a day longer does no harm
    END;
END
$function$;
REVOKE ALL ON ROUTINE weir.forget_deleted_counters() FROM PUBLIC;

-- Keeps the bill in the old unit if a column has got a smaller one before the settings followed.
--
-- Say ALTER TABLE has turned dollars into cents. All older rows then say 100 times their bill, and a newer row of 300 was
-- billed 300. This takes 297 of that back, and offers them like the older rows' differences. Settings that divide by 100
-- withdraw all these offers. Until then each new row is overbilled too, so weir.audits asks for the next pass.
CREATE OR REPLACE FUNCTION weir.hold_new_unit(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    older record;
BEGIN
    WITH underbilled AS (
        SELECT at, value / (value - lacking) AS factor, scale(trim_scale(value - lacking)) AS decimals
          FROM weir.row_differences
         WHERE pass = c.pass AND cause = 'differs' AND lacking > 0 AND value > lacking
    )
    -- What an earlier pass has rounded down has a larger factor, so it is enough that three rows share the smallest.
    SELECT count(*) AS rows, max(at) AS last_at, min(factor) AS factor, max(decimals) AS decimals
      INTO older
      FROM underbilled
     WHERE factor >= 5
    HAVING (array_agg(factor ORDER BY factor))[3] <= min(factor) * 1.01;
    IF NOT FOUND OR m.mapping ->> 'kind' <> 'sum' THEN
        RETURN;
    END IF;
    IF older.rows < 0.9 * (SELECT count(*) FROM weir.compared_rows
                            WHERE pass = c.pass AND value > 0 AND at BETWEEN greatest(c.rows_from, m.remapped_at) AND older.last_at) THEN
        RETURN;
    END IF;

    INSERT INTO weir.audits (kind, next_at, at) VALUES (concat_ws('/', 'surplus', m.source, m.meter), now(), clock_timestamp())
        ON CONFLICT (kind) DO UPDATE SET at = excluded.at, result = NULL;

    WITH bills AS (
        SELECT key, at, min(tenant_key) AS tenant_key, sum(value) AS value
          FROM weir.usage
         WHERE meter = m.meter AND at > older.last_at AND starts_with(key, m.source || ':')
         GROUP BY key, at
        HAVING min(tenant_key) = max(tenant_key) AND bool_and(pg_visible_in_snapshot(xact, c.snapshot))
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, cause)
    SELECT DISTINCT ON (key, at) c.pass, key, at, tenant_key, dimensions, value,
           value - trunc(value / older.factor, older.decimals), 'new_unit'
      FROM weir.compared_rows r
      JOIN bills USING (key, at, tenant_key, value)
     WHERE pass = c.pass AND value > 0
       AND NOT EXISTS (SELECT FROM weir.waiting_usage w WHERE w.meter = m.meter AND w.usage ->> 'key' = r.key)
       AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE n.meter = m.meter AND n.key = r.key);

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), clock_timestamp(), 'approved')
       FROM weir.row_differences d, weir.difference_readings(m, d.key, d.at, d.tenant_key, d.dimensions, -d.lacking) r
      WHERE d.pass = c.pass AND d.cause = 'new_unit'
      GROUP BY d.tenant_key, date_trunc('hour', d.at);
    UPDATE weir.row_differences SET cause = 'differs' WHERE pass = c.pass AND cause = 'new_unit';
END
$function$;

-- Returns the query of a view, changed so that it drops no row for one cause, also in the views whose marks it passes on.
-- NULL if that changes nothing. The causes:
--
--   partner  an inner join with a table or view. A join in a subquery belongs to a filter or a lookup, and stays
--   time     a comparison of the clock with one of the columns, which are those of the table with the mark
CREATE OR REPLACE FUNCTION weir.lenient_view(view regclass, cause text, columns name[])
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
 SET jit TO 'off'
AS $function$
DECLARE
    clock    CONSTANT text := '\m(now|(clock|statement|transaction)_timestamp)\(\)|\m(CURRENT_TIMESTAMP|CURRENT_DATE|LOCALTIMESTAMP)\M(\(\d\))?';
    original CONSTANT text := rtrim(pg_get_viewdef(view), ';');
    query    text := original;
    used     record;
    shadow   text;
    shadows  text;
BEGIN
    IF cause = 'partner' THEN -- the condition on the mark leaves of a full join only the side that has the mark
        query := regexp_replace(query, '\n     JOIN (?=\w+\.|"[^"]*"\.)', E'\n     FULL JOIN ', 'g');
    ELSIF query ~ clock THEN
        SELECT string_agg(CASE WHEN term ~ ' ([<>]=?|=) ' AND regexp_split_to_array(term, '[^\w$]+') && columns::text[]
                               THEN regexp_replace(term, clock, '(\& + interval ''1000 years'')', 'g') ELSE term END, '' ORDER BY n)
          INTO query
          FROM regexp_split_to_table(query, '(?= AND | OR | THEN |\n)') WITH ORDINALITY terms (term, n);
    END IF;
    FOR used IN SELECT DISTINCT c.oid::regclass AS id, quote_ident(c.relname) AS name
                  FROM pg_depend d
                  JOIN LATERAL (SELECT * FROM pg_class WHERE oid = d.refobjid OFFSET 0) c ON c.relkind = 'v' AND c.oid <> view
                  JOIN LATERAL (SELECT * FROM pg_attribute WHERE attrelid = c.oid OFFSET 0) a ON a.atttypid = 'xid8'::regtype
                 WHERE d.classid = 'pg_rewrite'::regclass AND d.refclassid = 'pg_class'::regclass
                   AND d.objid = (SELECT oid FROM pg_rewrite WHERE ev_class = view AND rulename = '_RETURN') LOOP
        shadow := weir.lenient_view(used.id, cause, columns);
        CONTINUE WHEN shadow IS NULL;
        shadows := concat_ws(', ', shadows, format('%s AS NOT MATERIALIZED (%s)', used.name, shadow));
        -- Without its schema, the name means the WITH query.
        query := regexp_replace(query, '((?:FROM|JOIN|,\n) +\(*)' || regexp_replace(used.id::text, '\W', '\\\&', 'g') || '(?=[\s),]|$)',
                                '\1' || replace(used.name, '\', '\\'), 'g');
    END LOOP;
    RETURN CASE WHEN query <> original THEN concat('WITH ' || shadows, ' SELECT * FROM (', query, ') v') END;
END
$function$;
REVOKE ALL ON ROUTINE weir.lenient_view(regclass,text,name[]) FROM PUBLIC;

-- Adds a portion of the new usage of followed tables to weir.billed_rows, and forgets old events. It reports whether
-- more is left. The caller must have locked weir.followed_meters, so that no usage is added twice.
--
-- An event may have been billed twice if its new usage equals all that it had before, as in 60, 40, 100. Only the
-- comparison can tell that from a row that has doubled, so weir.audits gets the first such time since its last pass.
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

-- Removes what the comparison no longer needs. The triggers write notes even while it is turned off.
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

-- Says which rows of a view's tables aren't billed or may not be, and after a colon what to do. NULL if there are none.
-- unguarded says the same of missing triggers, and unwatched what could go unnoticed.
-- If all new rows were deleted, no cursor moves to make that certain.
CREATE OR REPLACE FUNCTION weir.view_state(view text)
 RETURNS TABLE(problem text, unguarded text, unwatched text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = view_state.view);
    counted pg_snapshot := weir.counted(view);
    fix     text := format('run SELECT weir.guard(%L)', view);
    replica text := (SELECT format('logical replication writes %s, so no trigger sees its changes, and rows may bring the publisher''s marks: '
                                   'count them at the publisher, or see docs/relay/tables.md', srrelid::regclass)
                       FROM pg_subscription_rel WHERE srrelid = ANY (known.tables) OR srrelid IN (SELECT pg_partition_root(unnest(known.tables))) LIMIT 1);
    bare    record; -- a table without triggers
    stuck   text;
    timeout text := current_setting('lock_timeout');
BEGIN
    SELECT b.name, b.top, b.secured, pg_stat_get_tuples_updated(b.id) + pg_stat_get_tuples_deleted(b.id) > 0 AS written
      INTO bare
      FROM weir.tables_behind(view, known.mark) b
      LEFT JOIN (SELECT relation, count(*) AS n FROM weir.guards(view) WHERE job IN ('copied', 'deleted') AND enabled GROUP BY 1) g ON g.relation = b.id
     WHERE g.n IS DISTINCT FROM 2
       AND (b.top OR b.id = ANY (known.tables)) -- the next pass gives a new partition its triggers
     ORDER BY b.top DESC, written DESC, b.name
     LIMIT 1;
    BEGIN -- a health check doesn't wait for the application's migration
        PERFORM set_config('lock_timeout', '100ms', true);
        EXECUTE (SELECT coalesce(string_agg(format('(SELECT %L FROM %s WHERE %I = ''1'' AND (%s) LIMIT 1)', name, id, known.mark, coalesce(weir.final_of(view), 'true')), ' UNION ALL '), 'SELECT NULL')
                   FROM weir.tables_behind(view, known.mark) WHERE top AND known.guarded) INTO stuck;
        PERFORM set_config('lock_timeout', timeout, true);
    EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
        NULL;
    END;
    problem := coalesce(
        weir.hidden_rows(view, counted),
        weir.dropped_rows(view, counted, pg_current_snapshot()),
        (SELECT 'writes to its table aren''t billed (' || string_agg(format('%s %s', n, what), ', ' ORDER BY what)
                || '): see weir.escaped_rows, and bill or dismiss them as docs/relay/tables.md shows'
           FROM (SELECT what, sum(CASE what WHEN 'lost' THEN (data ->> 'rows')::bigint ELSE 1 END) AS n
                   FROM weir.escaped_rows e
                  WHERE e.view = view_state.view
                    AND e.id NOT IN (SELECT weir.harmless_notes(view_state.view))
                    AND (certain OR CASE what WHEN 'deleted' THEN NOT pg_visible_in_snapshot(mark, counted) AND (noted_by = mark OR noted_at < now() - interval '5 seconds')
                                              ELSE pg_visible_in_snapshot(mark, counted) END)
                  GROUP BY what) e),
        stuck || CASE WHEN known.final IS NOT NULL THEN ' has rows that became final without weir''s trigger, and aren''t billed: ' || fix
                      ELSE format(' has rows whose %I is 1, but no condition makes them final: set it to DEFAULT to bill them, or else to ''0''', known.mark) END,
        CASE WHEN NOT known.guarded THEN ''
             ELSE replica END);
    unguarded := CASE
        WHEN known.guarded AND bare.top THEN format('%s lacks weir''s triggers, so rows can escape unnoticed: %s', bare.name, fix)
        WHEN known.guarded AND bare.written THEN format('the partition %s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s', bare.name, fix)
        WHEN known.guarded IS NULL AND (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(known.tables) t) NOT IN (0, known.writes)
        THEN format('%s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s, or weir.unguard to accept that', bare.name, fix)
        END;
    unwatched := CASE
        WHEN bare.top AND bare.secured IS NOT NULL THEN format('rows of %s that row security hides from the view go unbilled and unnoticed: give the view''s owner BYPASSRLS, and %s', bare.secured, fix)
        WHEN bare.top THEN coalesce(replica, format('without weir''s triggers, rows of %s that are copied, changed or deleted early go unbilled and unnoticed: %s', bare.name, fix))
        WHEN NOT bare.top THEN format('%s is newer than weir''s triggers, so weir doesn''t check statements that name this partition: %s', bare.name, fix)
        ELSE coalesce((SELECT format('weir doesn''t check statements that name %s, the parent of its table: point the view at the parent, and %s', inhparent::regclass, fix)
                         FROM pg_inherits WHERE inhrelid = ANY (known.tables) AND inhparent <> ALL (known.tables) LIMIT 1), '') END;
    RETURN NEXT;
END
$function$;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.view_state(view text)
 RETURNS TABLE(problem text, unguarded text, unwatched text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET row_security TO 'off'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = view_state.view);
    counted pg_snapshot := weir.counted(view);
    fix     text := format('run SELECT weir.guard(%L)', view);
    replica text := (SELECT format('logical replication writes %s, so no trigger sees its changes, and rows may bring the publisher''s marks: '
                                   'count them at the publisher, or see docs/relay/tables.md', srrelid::regclass)
                       FROM pg_subscription_rel WHERE srrelid = ANY (known.tables) OR srrelid IN (SELECT pg_partition_root(unnest(known.tables))) LIMIT 1);
    bare    record; -- a table without triggers
    stuck   text;
    timeout text := current_setting('lock_timeout');
BEGIN
    SELECT b.name, b.top, b.secured, pg_stat_get_tuples_updated(b.id) + pg_stat_get_tuples_deleted(b.id) > 0 AS written
      INTO bare
      FROM weir.tables_behind(view, known.mark) b
      LEFT JOIN (SELECT relation, count(*) AS n FROM weir.guards(view) WHERE job IN ('copied', 'deleted') AND enabled GROUP BY 1) g ON g.relation = b.id
     WHERE g.n IS DISTINCT FROM 2
       AND (b.top OR b.id = ANY (known.tables)) -- the next pass gives a new partition its triggers
     ORDER BY b.top DESC, written DESC, b.name
     LIMIT 1;
    BEGIN -- a health check doesn't wait for the application's migration
        PERFORM set_config('lock_timeout', '100ms', true);
        EXECUTE (SELECT coalesce(string_agg(format('(SELECT %L FROM %s WHERE %I = ''1'' AND (%s) LIMIT 1)', name, id, known.mark, coalesce(weir.final_of(view), 'true')), ' UNION ALL '), 'SELECT NULL')
                   FROM weir.tables_behind(view, known.mark) WHERE top AND known.guarded) INTO stuck;
        PERFORM set_config('lock_timeout', timeout, true);
    EXCEPTION WHEN insufficient_privilege OR lock_not_available THEN
        NULL;
    END;
    problem := coalesce(
        weir.hidden_rows(view, counted),
        (SELECT 'writes to its table aren''t billed (' || string_agg(format('%s %s', n, what), ', ' ORDER BY what)
                || '): see weir.escaped_rows, and bill or dismiss them as docs/relay/tables.md shows'
           FROM (SELECT what, sum(CASE what WHEN 'lost' THEN (data ->> 'rows')::bigint ELSE 1 END) AS n
                   FROM weir.escaped_rows e
                  WHERE e.view = view_state.view
                    AND e.id NOT IN (SELECT weir.harmless_notes(view_state.view))
                    AND (certain OR CASE what WHEN 'deleted' THEN NOT pg_visible_in_snapshot(mark, counted) AND (noted_by = mark OR noted_at < now() - interval '5 seconds')
                                              ELSE pg_visible_in_snapshot(mark, counted) END)
                  GROUP BY what) e),
        stuck || CASE WHEN known.final IS NOT NULL THEN ' has rows that became final without weir''s trigger, and aren''t billed: ' || fix
                      ELSE format(' has rows whose %I is 1, but no condition makes them final: set it to DEFAULT to bill them, or else to ''0''', known.mark) END,
        CASE WHEN NOT known.guarded THEN ''
             ELSE replica END);
    unguarded := CASE
        WHEN known.guarded AND bare.top THEN format('%s lacks weir''s triggers, so rows can escape unnoticed: %s', bare.name, fix)
        WHEN known.guarded AND bare.written THEN format('the partition %s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s', bare.name, fix)
        WHEN known.guarded IS NULL AND (SELECT sum(pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t)) FROM unnest(known.tables) t) NOT IN (0, known.writes)
        THEN format('%s lacks weir''s triggers and has had rows updated or deleted, so usage may be unbilled: %s, or weir.unguard to accept that', bare.name, fix)
        END;
    unwatched := CASE
        WHEN bare.top AND bare.secured IS NOT NULL THEN format('rows of %s that row security hides from the view go unbilled and unnoticed: give the view''s owner BYPASSRLS, and %s', bare.secured, fix)
        WHEN bare.top THEN coalesce(replica, format('without weir''s triggers, rows of %s that are copied, changed or deleted early go unbilled and unnoticed: %s', bare.name, fix))
        WHEN NOT bare.top THEN format('%s is newer than weir''s triggers, so weir doesn''t check statements that name this partition: %s', bare.name, fix)
        ELSE coalesce((SELECT format('weir doesn''t check statements that name %s, the parent of its table: point the view at the parent, and %s', inhparent::regclass, fix)
                         FROM pg_inherits WHERE inhrelid = ANY (known.tables) AND inhparent <> ALL (known.tables) LIMIT 1), '') END;
    RETURN NEXT;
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
        SELECT meter, key, at, tenant_key, value, xact
          FROM (SELECT * FROM weir.usage WHERE xact >= pg_snapshot_xmax(reached.snapshot) AND xact < next_xact
                 UNION ALL
                SELECT * FROM weir.usage WHERE xact = ANY (ARRAY(SELECT pg_snapshot_xip(reached.snapshot)))) u
         WHERE pg_visible_in_snapshot(xact, goal)
    ), meters AS MATERIALIZED (
        SELECT source, meter, mapping ->> 'kind' LIKE '%counters' AS counters, weir.has_primary_key(m) AS has_key
          FROM weir.followed_meters m
         WHERE mapping ->> 'kind' IN ('sum', 'count', 'counters', 'lifetime_counters')
    ), remembered AS (
        -- Rows without a primary key share their key with all others of their time, so no trigger must find them by it.
        INSERT INTO weir.billed_rows AS b (at, row_hash, tenant_hash, value)
        SELECT CASE WHEN counters THEN 'infinity' ELSE at END,
               weir.row_hash(f.meter, CASE WHEN has_key THEN key ELSE concat_ws(' ', key, tenant_key, value, xact) END),
               (array_agg(hashtext(f.meter || ' ' || tenant_key) ORDER BY value > 0 DESC, xact DESC))[1], sum(value)
          FROM fresh f
          JOIN meters m ON m.meter = f.meter AND starts_with(key, source || ':')
         WHERE CASE WHEN counters THEN has_key ELSE at >= horizon END
         GROUP BY 1, 2
            ON CONFLICT (at, row_hash) DO UPDATE
           SET value = b.value + excluded.value,
               tenant_hash = CASE WHEN excluded.value >= 0 THEN excluded.tenant_hash ELSE b.tenant_hash END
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

DROP ROUTINE IF EXISTS weir.lenient_view(regclass,text,name[]);

CREATE OR REPLACE FUNCTION weir.hold_new_unit(m weir.followed_meters, c weir.comparisons)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    older record;
BEGIN
    WITH underbilled AS (
        SELECT at, value / (value - lacking) AS factor, scale(trim_scale(value - lacking)) AS decimals
          FROM weir.row_differences
         WHERE pass = c.pass AND cause = 'differs' AND lacking > 0 AND value > lacking
    )
    -- What an earlier pass has rounded down has a larger factor, so it is enough that three rows share the smallest.
    SELECT count(*) AS rows, max(at) AS last_at, min(factor) AS factor, max(decimals) AS decimals
      INTO older
      FROM underbilled
     WHERE factor >= 5
    HAVING (array_agg(factor ORDER BY factor))[3] <= min(factor) * 1.01;
    IF NOT FOUND OR m.mapping ->> 'kind' <> 'sum' THEN
        RETURN;
    END IF;
    IF older.rows < 0.9 * (SELECT count(*) FROM weir.compared_rows
                            WHERE pass = c.pass AND value > 0 AND at BETWEEN greatest(c.rows_from, m.remapped_at) AND older.last_at) THEN
        RETURN;
    END IF;

    WITH bills AS (
        SELECT key, at, min(tenant_key) AS tenant_key, sum(value) AS value
          FROM weir.usage
         WHERE meter = m.meter AND at > older.last_at AND starts_with(key, m.source || ':')
         GROUP BY key, at
        HAVING min(tenant_key) = max(tenant_key) AND bool_and(pg_visible_in_snapshot(xact, c.snapshot))
    )
    INSERT INTO weir.row_differences (pass, key, at, tenant_key, dimensions, value, lacking, cause)
    SELECT DISTINCT ON (key, at) c.pass, key, at, tenant_key, dimensions, value,
           value - trunc(value / older.factor, older.decimals), 'new_unit'
      FROM weir.compared_rows r
      JOIN bills USING (key, at, tenant_key, value)
     WHERE pass = c.pass AND value > 0
       AND NOT EXISTS (SELECT FROM weir.waiting_usage w WHERE w.meter = m.meter AND w.usage ->> 'key' = r.key)
       AND NOT EXISTS (SELECT FROM weir.row_notes n WHERE n.meter = m.meter AND n.key = r.key);

    PERFORM weir.record_changes(m.source, NULL, array_agg(r), clock_timestamp(), 'approved')
       FROM weir.row_differences d, weir.difference_readings(m, d.key, d.at, d.tenant_key, d.dimensions, -d.lacking) r
      WHERE d.pass = c.pass AND d.cause = 'new_unit'
      GROUP BY d.tenant_key, date_trunc('hour', d.at);
    UPDATE weir.row_differences SET cause = 'differs' WHERE pass = c.pass AND cause = 'new_unit';
END
$function$;

DROP ROUTINE IF EXISTS weir.forget_deleted_counters();

DROP ROUTINE IF EXISTS weir.dropped_rows(text,pg_snapshot,pg_snapshot);

CREATE OR REPLACE FUNCTION weir.check_pass()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    name    text;
    problem text;
    known   weir.views;
    behind  regclass[];
    present text; -- SQL for the rows that have the tallies' marks; NULL if weir may not read them all
    lost    bigint;
BEGIN
    IF TG_RELID = 'weir.staged_rows'::regclass THEN -- a subscription reads a staged row once more, for its item
        UPDATE weir.escaped_rows e SET certain = true
         WHERE NOT certain AND what = 'deleted' AND (e.view, e.mark) IN (SELECT 'subscription_' || subscription, xact FROM gone);
        RETURN NULL;
    ELSIF TG_RELID = 'weir.escaped_rows'::regclass THEN
        RAISE EXCEPTION 'a renewed row would count twice if it were dismissed: run SELECT weir.bill_escaped(%, ''renewed'')', quote_literal(OLD.view)
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF TG_RELID = 'weir.cursors'::regclass THEN
        name := 'source_' || coalesce(NEW.source, OLD.source);
    ELSIF TG_RELID = 'weir.subscriptions'::regclass THEN
        name := 'subscription_' || coalesce(NEW.name, OLD.name);
    ELSE
        RAISE EXCEPTION 'weir.check_pass() belongs to weir''s cursors alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP <> 'UPDATE' THEN
        DELETE FROM weir.tallies WHERE view = name;
        DELETE FROM weir.escaped_rows WHERE view = name;
        DELETE FROM weir.views WHERE view = name;
        INSERT INTO weir.views (view, mark)
        SELECT name, CASE TG_TABLE_NAME WHEN 'cursors' THEN 'weir_xact' ELSE 'weir_' || substr(name, 14) END
         WHERE TG_OP = 'INSERT' AND name <> 'source_usage';
        PERFORM weir.note_tables(name);
        RETURN NULL;
    END IF;
    problem := weir.hidden_rows(name, OLD.snapshot);
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    known := (SELECT v FROM weir.views v WHERE v.view = name);
    SELECT array_agg(id), CASE WHEN bool_and(has_table_privilege(id, 'SELECT') AND NOT row_security_active(id)) FILTER (WHERE top) THEN
           string_agg(format('UNION ALL SELECT %1$I, -1 FROM %2$s %3$s WHERE %1$I > ''0'' AND %1$I = ANY (ARRAY(SELECT mark FROM taken WHERE rows > 0))',
                             known.mark, CASE WHEN pg_partition_root(id) IS NULL THEN 'ONLY' END, id), ' ') FILTER (WHERE top) END
      INTO behind, present FROM weir.tables_behind(known.view, known.mark);
    -- A tally for fewer rows may commit after the pass that has taken its mark.
    EXECUTE format('WITH taken AS (DELETE FROM weir.tallies WHERE view = $1 AND (%s AND mark < pg_snapshot_xmax($2) OR rows <= 0) AND pg_visible_in_snapshot(mark, $2) RETURNING mark, rows)
                    SELECT coalesce(sum(rows), 0) FROM (SELECT sum(rows) AS rows FROM (TABLE taken %s) w GROUP BY mark) m WHERE rows > 0',
                   weir.uncounted('mark', OLD.snapshot), coalesce(present, 'LIMIT 0')) INTO lost USING name, NEW.snapshot;
    IF TG_TABLE_NAME = 'subscriptions' AND NOT behind @> known.tables AND has_table_privilege(format('weir.%I', name), 'SELECT') THEN -- staged rows are read once more
        EXECUTE format('SELECT $2 + count(*) FROM (SELECT key COLLATE "C", xact FROM weir.staged_rows WHERE subscription = $1 EXCEPT
                        SELECT key::text COLLATE "C", xact FROM weir.%I WHERE xact > ''0'' AND xact IN (SELECT xact FROM weir.staged_rows)) s', name) INTO lost USING substr(name, 14), lost;
    END IF;
    INSERT INTO weir.escaped_rows (view, what, relation, mark, data, certain)
    SELECT name, 'lost', behind[1], pg_snapshot_xmin(OLD.snapshot), jsonb_build_object('rows', lost), true WHERE lost > 0;
    PERFORM weir.note_tables(name);
    DELETE FROM weir.escaped_rows WHERE view = name AND id = ANY (ARRAY(SELECT weir.harmless_notes(name)));
    WITH judged AS (
        SELECT e.id, (what = 'deleted') = CASE
               WHEN TG_TABLE_NAME = 'cursors' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot)
               WHEN what = 'copied' THEN NOT pg_visible_in_snapshot(mark, OLD.snapshot) AND pg_visible_in_snapshot(noted_by, NEW.snapshot)
               ELSE NOT pg_visible_in_snapshot(mark, OLD.snapshot)
                    OR EXISTS (SELECT FROM weir.staged_rows s WHERE s.xact = e.mark AND s.subscription = substr(e.view, 14)) END AS missed
          FROM weir.escaped_rows e
         WHERE e.view = name AND NOT certain AND pg_visible_in_snapshot(mark, NEW.snapshot)
    ), seen AS (
        DELETE FROM weir.escaped_rows e USING judged j WHERE e.view = name AND e.id = j.id AND NOT j.missed
    )
    UPDATE weir.escaped_rows e SET certain = true FROM judged j WHERE e.view = name AND e.id = j.id AND j.missed;
    IF known.guarded AND cardinality(behind) > 1 THEN
        PERFORM weir.watch_partitions(name, known.mark, behind);
    END IF;
    RETURN NULL;
END
$function$;

ALTER TABLE weir.billed_rows DROP COLUMN IF EXISTS missed_at;
-- +goose StatementEnd
