-- +goose Up

-- +goose StatementBegin
-- No trigger of a followed table, of any release, calls these functions itself.
DROP FUNCTION weir.drifting_meters, weir.note_changed_rows, weir.record_deleted_spans, weir.returned_counters;
DROP TRIGGER refuse_distributed ON weir.cursors;
DROP TRIGGER refuse_distributed ON weir.subscriptions;
DROP FUNCTION weir.refuse_distributed, weir.rows_with_quantities;

-- Returns a reading with the given fields, so that callers needn't list all others.
CREATE OR REPLACE FUNCTION weir.new_reading(meter text, kind text, key text, tenant_key text DEFAULT NULL::text, at timestamp with time zone DEFAULT NULL::timestamp with time zone, dimensions jsonb DEFAULT NULL::jsonb, value numeric DEFAULT NULL::numeric)
 RETURNS weir.reading
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT ROW(meter, kind, NULL, tenant_key, value, at, NULL, dimensions, key, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)::weir.reading
$function$;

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
        -- A cursor goes by this server's transaction ids, which a table of Citus doesn't have. Each has this trigger.
        behind := ARRAY(SELECT tgrelid FROM weir.views JOIN pg_trigger ON tgrelid = ANY (tables)
                         WHERE view = name AND tgfoid = to_regproc('pg_catalog.citus_truncate_trigger'));
        IF behind <> '{}' THEN
            RAISE EXCEPTION 'weir can''t follow %, which Citus manages: its rows are on other servers', behind[1]
                USING ERRCODE = 'feature_not_supported', HINT = 'Call the functions of schema weir_citus where you write the rows: see docs/operate/several-servers.md#citus.';
        END IF;
        RETURN NULL;
    END IF;
    problem := (weir.hindrance(name, OLD.snapshot)).problem;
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
    PERFORM weir.note_tables(name), weir.note_dropped(known, OLD.snapshot, NEW.snapshot);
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

-- Ends the counting of an attached source. What is counted stays in weir.windows and is billed. While there are rows
-- that aren't counted it refuses, unless they are to be lost.
CREATE OR REPLACE FUNCTION weir.detach_usage(source text, lose_uncounted boolean DEFAULT false)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    counted   pg_snapshot := (SELECT snapshot FROM weir.cursors c WHERE c.source = detach_usage.source AND c.since IS NOT NULL FOR UPDATE);
    uncounted boolean;
BEGIN
    IF counted IS NULL THEN
        RAISE EXCEPTION 'weir.detach_usage: no table is attached as %', source USING ERRCODE = 'undefined_object';
    ELSIF NOT lose_uncounted THEN
        EXECUTE format('SELECT EXISTS (SELECT FROM weir.%I WHERE %s)', 'source_' || source, weir.uncounted('xact', counted)) INTO uncounted;
        IF uncounted THEN
            RAISE EXCEPTION 'weir.source_%: some rows aren''t counted yet', source
                USING ERRCODE = 'object_in_use', HINT = 'Relays with usage.meters count them. weir usage status says whether they do.';
        END IF;
    END IF;
    DELETE FROM weir.cursors c WHERE c.source = detach_usage.source;
END
$function$;

-- Creates weir's triggers on the tables behind a view, and accepts these tables as the right ones. final is a condition
-- on their columns: a row counts when it first holds. NULL keeps the condition, and '' removes it.
CREATE OR REPLACE FUNCTION weir.guard(view text, final text DEFAULT NULL::text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET client_min_messages TO 'warning'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = guard.view);
    problem text := (SELECT h.problem FROM weir.hindrance(view, weir.counted(view)) h WHERE guard_helps IS NOT TRUE);
    t       record;
    holds   text;
BEGIN
    IF NOT EXISTS (SELECT FROM weir.tables_behind(view, known.mark)) THEN
        RAISE EXCEPTION 'weir.guard: weir.% is not the view of an attached table or a subscription', view
            USING ERRCODE = 'undefined_table', HINT = 'Write source_NAME or subscription_NAME. The view must read the table''s column of type xid8.';
    ELSIF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    final := nullif(coalesce(final, weir.final_of(view)), '');
    PERFORM weir.unguard(view);
    FOR t IN SELECT * FROM weir.tables_behind(view, known.mark) LOOP
        PERFORM weir.watch_table(view, known.mark, t.id);
        CONTINUE WHEN final IS NULL;
        -- Postgres clones row triggers to a new partition, if its creator may execute their function.
        EXECUTE (SELECT coalesce(min(format('GRANT EXECUTE ON FUNCTION weir.mark_final TO %s', relowner::regrole)), '')
                   FROM pg_class WHERE oid = t.id AND relkind = 'p' AND NOT has_function_privilege(relowner, 'weir.mark_final()', 'EXECUTE'));
        CONTINUE WHEN NOT t.top;
        -- An index takes only a condition that depends on nothing but the row. A view writes it with the row's name.
        EXECUTE format('CREATE TEMP TABLE weir_row (LIKE %s); CREATE INDEX ON pg_temp.weir_row (%I) WHERE (%3$s);
                        CREATE TEMP VIEW weir_final AS SELECT FROM pg_temp.weir_row, (SELECT) other WHERE (%3$s) IS TRUE', t.id, known.mark, final);
        holds := substring(pg_get_viewdef('pg_temp.weir_final'::text::regclass) FROM '\sWHERE (.*);$');
        DROP TABLE pg_temp.weir_row CASCADE;
        EXECUTE format($sql$
            CREATE TRIGGER weir_begun_%1$s BEFORE INSERT ON %2$s FOR EACH ROW
              WHEN (NEW.%3$I = CASE WHEN %4$s THEN '1' ELSE pg_current_xact_id() END) EXECUTE FUNCTION weir.mark_final(%6$L, %3$L);
            CREATE TRIGGER weir_final_%1$s BEFORE UPDATE ON %2$s FOR EACH ROW
              WHEN (%4$s AND (OLD.%3$I = '1' OR OLD.%3$I = '0' AND NOT %5$s) OR OLD.%3$I > '1' AND NEW.%3$I = '1') EXECUTE FUNCTION weir.mark_final(%6$L, %3$L)$sql$,
            left(md5(view || t.id::oid), 8), t.id, known.mark, replace(holds, 'weir_row.', 'NEW.'), replace(holds, 'weir_row.', 'OLD.'), view);
        -- Of the rows that were written without the trigger, some can still wait, and some are final.
        EXECUTE format('ALTER TABLE %1$s DISABLE TRIGGER %5$I; UPDATE %1$s SET %2$I = ''1'' WHERE %3$s AND (%4$s) IS NOT TRUE;
                        UPDATE %1$s SET %2$I = pg_current_xact_id() WHERE %2$I = ''1'' AND (%4$s); ALTER TABLE %1$s ENABLE TRIGGER %5$I',
                       t.id, known.mark, weir.uncounted(known.mark, weir.counted(view)), final, 'weir_final_' || left(md5(view || t.id::oid), 8));
    END LOOP;
    UPDATE weir.views v SET guarded = true, final = guard.final, names = '{}' WHERE v.view = guard.view;
    PERFORM weir.note_tables(view);
    UPDATE weir.views v SET tables = ARRAY(SELECT unnest(v.tables) UNION SELECT unnest(known.tables)) -- the next pass must know which have left
     WHERE v.view = guard.view AND EXISTS (SELECT FROM weir.staged_rows s WHERE 'subscription_' || s.subscription = v.view);
    problem := (weir.hindrance(view, weir.counted(view))).problem; -- row security stops only a table with triggers
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$function$;

-- Creates the triggers that note a view's escaped rows on one table. A partition doesn't inherit them.
CREATE OR REPLACE FUNCTION weir.watch_table(view text, mark name, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN -- The names differ between tables, so that one can become a partition of another.
    EXECUTE (SELECT string_agg(format('CREATE TRIGGER %1$I %2$s ON %3$s %4$s EXECUTE FUNCTION weir.note_escape(%5$L, %6$L);
                                       ALTER TABLE %3$s ENABLE ALWAYS TRIGGER %1$I', -- also with session_replication_role = replica
                                      format('weir_%s_%s', job, left(md5(view || relation::oid), 8)), event, relation, rest, view, mark), ';')
               FROM (VALUES ('copied', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows'),
                            ('changed', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows'),
                            ('deleted', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows'),
                            ('emptied', 'BEFORE TRUNCATE', '')) t (job, event, rest));
END
$function$;

-- Describes the empty rows of a pass if their share has risen and stays up, as when one of several services renames a
-- key. Otherwise it returns NULL. recent_share is that of the last day.
--
-- The rise began where the empty rows so far lag furthest behind the average. It counts in two cases:
--
--   - The new empty rows hold a number in a column or under a key where the others have none.
--   - They are NULL, and have been for over a day, which rules out most outages and queued jobs.
--
-- A weekend isn't such a rise: its empty rows are a larger share, but no more in number. Nor is a new kind of row that
-- another meter bills, such as images beside tokens.
CREATE OR REPLACE FUNCTION weir.find_emptier_rows(m weir.followed_meters, c weir.comparisons, recent_share double precision)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    least_rise   constant float8 := 0.08;
    a_day_ago    timestamptz := c.began_at - interval '26 hours';
    n            record;
    before_share float8;
    after_share  float8;
    extra_rows   float8; -- that are empty beyond the share before
    deviations   float8; -- how many standard deviations the share has risen: the first 25 rows may lack failures by chance
    has_moved    boolean;
    has_lasted   boolean;
BEGIN
    WITH rows AS MATERIALIZED (
        SELECT * FROM weir.rows_with_quantities(m, c)
    ), usual AS (
        SELECT bit_or(filled) AS filled, bit_or(number_keys) AS number_keys FROM rows WHERE NOT empty
    ), turn AS (
        SELECT at
          FROM (SELECT at, sum(empty::int - (SELECT avg(empty::int)::float8 FROM rows)) OVER (ORDER BY at) AS lead FROM rows) summed
         ORDER BY lead, at
         LIMIT 1
    ), placed AS (
        SELECT *, at > (TABLE turn) AS after,
               empty AND (filled & ~(SELECT filled FROM usual) <> 0 OR number_keys & ~(SELECT number_keys FROM usual) <> 0) AS elsewhere
          FROM rows
    )
    SELECT count(*) FILTER (WHERE NOT after) AS before, count(*) FILTER (WHERE NOT after AND empty) AS before_empty,
           count(*) FILTER (WHERE after) AS after, count(*) FILTER (WHERE after AND empty) AS after_empty,
           greatest(1, extract(epoch FROM (TABLE turn) - min(at)) / 86400) AS days_before,
           greatest(1, extract(epoch FROM max(at) - (TABLE turn)) / 86400) AS days_after,
           count(*) FILTER (WHERE elsewhere AND NOT after) AS before_elsewhere,
           count(*) FILTER (WHERE elsewhere AND after) AS after_elsewhere,
           count(*) FILTER (WHERE after AND at < a_day_ago) AS old,
           count(*) FILTER (WHERE after AND at < a_day_ago AND empty AND value IS NULL) AS old_nulls,
           percentile_disc('{0.25,0.75}'::float8[]) WITHIN GROUP (ORDER BY at) FILTER (WHERE after AND empty) AS quartiles,
           min(at) FILTER (WHERE after AND empty) AS since,
           coalesce(max(key) FILTER (WHERE after AND elsewhere), max(key) FILTER (WHERE after AND empty)) AS key
      INTO n
      FROM placed;
    IF n.before < 20 OR n.after_empty < 20 THEN
        RETURN NULL;
    END IF;

    before_share := n.before_empty::float8 / n.before;
    after_share := n.after_empty::float8 / n.after;
    IF least(after_share, recent_share) < greatest(before_share + least_rise, 2 * before_share) THEN
        RETURN NULL;
    ELSIF n.after_empty / n.days_after < 1.5 * n.before_empty / n.days_before THEN
        RETURN NULL;
    END IF;

    extra_rows := (after_share - before_share) * n.after;
    deviations := (after_share - before_share)
                  / sqrt((n.before_empty + n.after_empty)::float8 / (n.before + n.after) * (1.0 / n.before + 1.0 / n.after));
    has_moved := n.after_elsewhere > extra_rows / 2 AND n.after_elsewhere > 20 * n.before_elsewhere AND deviations >= 3
                 AND (recent_share >= 0.25 OR n.quartiles[2] - n.quartiles[1] > interval '90 min');
    has_lasted := n.old_nulls >= 10 AND n.old_nulls >= (before_share + least_rise) * n.old AND deviations >= 4.5;
    IF NOT (has_moved OR has_lasted) THEN
        RETURN NULL;
    END IF;

    PERFORM
       FROM weir.rows_with_quantities(m, c) r
       JOIN (SELECT DISTINCT meter, key
               FROM weir.usage
              WHERE at >= n.since AND meter IN (SELECT meter FROM weir.followed_meters WHERE source = m.source AND meter <> m.meter)
            ) other USING (key)
      GROUP BY other.meter
     HAVING count(*) FILTER (WHERE empty) > extra_rows / 2 AND count(*) FILTER (WHERE NOT empty) < (n.after - n.after_empty) / 10.0;
    IF FOUND THEN
        RETURN NULL;
    END IF;
    RETURN jsonb_build_object('rows', n.after_empty, 'since', n.since, 'key', n.key, 'share', after_share, 'usual_share', before_share);
END
$function$;

-- Describes the newest rows of a pass if all or most have stopped getting a quantity, as when the application writes it
-- into another column. Otherwise it returns NULL.
--
-- Failed streams leave some rows empty, and most rows are empty for a meter that is rarely used. So only a change counts.
--
-- Queued jobs and a burst of cache hits are such a change too. So it must last for hours, unless the empty rows fill
-- a column that the others don't.
CREATE OR REPLACE FUNCTION weir.find_stopped(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    delay   interval; -- how long a row may take to get its quantity
    n       record;
    usual   float8;   -- the share of empty rows before the run
    stopped boolean;
    lasts   boolean;
BEGIN
    SELECT coalesce(avg(inserted_at - at), '0') INTO delay
      FROM (SELECT * FROM weir.usage WHERE meter = m.meter AND inserted_at - at BETWEEN '0' AND '1 hour' LIMIT 1000) sample;

    WITH counted AS (
        SELECT *
          FROM weir.rows_with_quantities(m, c)
         WHERE NOT empty OR at <= c.began_at - 2 * delay AND (at < m.remapped_at) IS NOT TRUE
    ), placed AS ( -- the run is the empty rows after the last filled one
        SELECT *, at > (SELECT coalesce(max(at), '-infinity') FROM counted WHERE NOT empty) AS in_run,
               at > (SELECT max(at) - interval '24 hours' FROM counted) AS in_last_day
          FROM counted
    )
    SELECT count(*) AS rows, count(*) FILTER (WHERE empty) AS empty,
           count(*) FILTER (WHERE in_run) AS run, min(at) FILTER (WHERE in_run) AS run_from, max(at) AS newest,
           min(key) FILTER (WHERE in_run) AS run_key,
           count(*) FILTER (WHERE in_last_day) AS day, count(*) FILTER (WHERE in_last_day AND empty) AS day_empty,
           min(at) FILTER (WHERE in_last_day AND empty) AS day_from, min(key) FILTER (WHERE in_last_day AND empty) AS day_key,
           count(*) FILTER (WHERE in_run AND value IS NULL AND at < c.began_at - interval '3 hours') AS overdue,
           percentile_disc('{0.25,0.75}'::float8[]) WITHIN GROUP (ORDER BY at) FILTER (WHERE in_last_day AND empty) AS day_quartiles,
           bit_or(filled) FILTER (WHERE in_last_day AND empty) & ~bit_or(filled) FILTER (WHERE NOT empty) <> 0 AS other_column
      INTO n
      FROM placed;

    usual := (n.empty - n.run + 0.5) / (n.rows - n.run + 1);
    IF n.run = n.rows THEN -- there is no filled row to go by
        stopped := n.run > 0 AND c.result ->> 'stopped' IS NOT NULL
                OR n.run >= 20 AND n.run_from < c.began_at - interval '1 hour'
                   AND (SELECT count(*) FROM weir.followed_meters WHERE source = m.source) = 1;
    ELSE -- If one stream in five fails, four in a row do so in under 1 of 200 cases. A short outage doesn't count either.
        lasts := n.overdue >= 3 OR n.newest - n.run_from > interval '3 hours';
        stopped := (lasts OR n.other_column) AND n.run >= 3 AND usual < 0.5 AND n.run * ln(usual) < ln(0.005)
               AND (2 * n.run >= n.day OR n.run >= 20 AND n.newest - n.run_from > interval '3 hours');
    END IF;
    IF stopped THEN
        RETURN jsonb_build_object('rows', n.run, 'since', n.run_from, 'key', n.run_key, 'share', 1,
                                  'usual_share', CASE WHEN n.run < n.rows THEN usual ELSE 0 END);
    END IF;

    -- Some writers still fill the column: half of the last day is empty, after under a fifth before.
    lasts := n.day_quartiles[2] - n.day_quartiles[1] > interval '90 min';
    IF (lasts OR n.other_column) AND n.day_empty >= 20 AND 2 * n.day_empty >= n.day
       AND n.rows - n.day >= 20 AND 5 * (n.empty - n.day_empty) < n.rows - n.day THEN
        RETURN jsonb_build_object('rows', n.day_empty, 'since', n.day_from, 'key', n.day_key,
                                  'share', n.day_empty::float8 / n.day,
                                  'usual_share', (n.empty - n.day_empty)::float8 / (n.rows - n.day));
    END IF;
    RETURN NULL;
END
$function$;

-- Says whether rows of a followed table have stopped getting a quantity. It returns these parts of a pass's result, and
-- reads those of the pass before:
--
--   stopped      the empty rows, as {rows, since, key}; also their share of the rows since then, and the usual share
--   empty_share  the share of empty rows that a day has had in the last weeks, while nothing was stopped
--   meant        the share that a person has accepted, and when: see weir.accept_empty_rows
--
-- Say 2 % of the rows were empty, and 34 % are since Monday. A week later the pass reads no row from before Monday. So
-- the finding is kept until the last day is back within a quarter of the way from the usual share: under 10 %.
CREATE OR REPLACE FUNCTION weir.judge_empty_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known        jsonb := nullif(c.result -> 'stopped', 'null');
    known_share  float8 := coalesce(known ->> 'share', '1'); -- release 0.6.0 stored no shares
    usual_share  float8 := coalesce(known ->> 'usual_share', '0');
    meant        jsonb := nullif(c.result -> 'meant', 'null');
    meant_share  float8 := meant ->> 'share';
    empty_share  float8 := c.result ->> 'empty_share';
    n            record;
    recent_share float8 := 0;
    stopped      jsonb;
    weight       float8;
BEGIN
    IF EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND inside AND coalesce(value, 0) = 0) THEN
        WITH rows AS MATERIALIZED (
            SELECT at, empty FROM weir.rows_with_quantities(m, c)
        )
        SELECT count(*) FILTER (WHERE in_last_day) AS day, avg(empty::int) FILTER (WHERE in_last_day) AS day_share,
               avg(empty::int) AS share, count(*) FILTER (WHERE empty) AS empty,
               count(*) FILTER (WHERE empty AND at >= (known ->> 'since')::timestamptz) AS empty_since_known
          INTO n
          FROM (SELECT *, at > (SELECT max(at) - interval '24 hours' FROM rows) AS in_last_day FROM rows) placed;
        recent_share := coalesce(CASE WHEN n.day >= 20 THEN n.day_share ELSE n.share END, 0);

        IF (known ->> 'rows')::bigint >= 20 AND recent_share >= greatest(0.04, usual_share + (known_share - usual_share) / 4) THEN
            stopped := known || jsonb_build_object('rows', greatest((known ->> 'rows')::bigint, n.empty_since_known));
        ELSIF n.empty > 0 AND (meant IS NULL OR recent_share > meant_share + (1 - meant_share) / 4) THEN
            stopped := weir.find_stopped(m, c);
            -- Jobs that take days, or a cleanup of old failures, make the newest rows emptier in every pass.
            IF stopped IS NULL AND n.empty >= 20 AND recent_share >= greatest(0.08, 2 * empty_share) THEN
                stopped := weir.find_emptier_rows(m, c, recent_share);
            END IF;
        END IF;
    END IF;

    IF stopped IS NULL AND c.rows_read >= 100 THEN -- a moving average over about two weeks
        weight := weir.clamp(extract(epoch FROM c.began_at - c.compared_at) / (14 * 86400), 0, 1);
        empty_share := coalesce(empty_share + weight * (recent_share - empty_share), recent_share);
    END IF;
    IF recent_share < meant_share / 4 AND (meant ->> 'at')::timestamptz < c.began_at - interval '1 day' THEN
        meant := NULL; -- the rows have their quantities again
    END IF;
    RETURN jsonb_build_object('stopped', stopped, 'empty_share', empty_share, 'meant', meant);
END
$function$;

-- Returns the rows of a pass that should have a quantity, and says which of them are empty.
--
-- A row is empty if it is inside the filter, its own columns give it NULL or 0, and it was never billed. A row that only
-- lacks its price isn't: weir.find_unpriced reports that.
CREATE OR REPLACE FUNCTION weir.rows_with_quantities(m weir.followed_meters, c weir.comparisons)
 RETURNS TABLE(key text, at timestamp with time zone, value numeric, filled bigint, number_keys bigint, empty boolean)
 LANGUAGE sql
 STABLE
AS $function$
SELECT r.key, r.at, r.value, r.filled, r.number_keys,
       coalesce(r.value, 0) = 0 AND d.key IS NULL AND refunded.key IS NULL
       AND (NOT weir.has_lookup(m.mapping ->> 'value') OR inputs ~ '[nz]' AND inputs NOT IN ( -- an input of its own is NULL or 0
           SELECT DISTINCT inputs FROM weir.compared_rows WHERE pass = c.pass AND value <> 0))
  FROM weir.compared_rows r
  LEFT JOIN weir.row_differences d USING (pass, key, at)
  LEFT JOIN (SELECT DISTINCT key, at FROM weir.usage WHERE meter = m.meter AND value < 0) refunded USING (key, at)
 WHERE pass = c.pass AND inside AND r.at BETWEEN c.rows_from AND c.began_at
   AND NOT EXISTS (SELECT FROM weir.row_notes WHERE (meter, key, note) = (m.meter, r.key, 'moving'))
$function$;

-- Decides what the change of a summed event bills. A plain rise, as from 100 to 130, returns its 30 in to_bill. Any other
-- change returns to_measure, which a relay gives to weir.measure_change: a refund must go by what the row has cost, and
-- a trigger can't read that without conflicts. If both are NULL, the change bills nothing.
--
-- predates says that the row is older than its meter's settings, and drifting that those have changed or have a lookup.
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

-- Returns a sentence for each running row whose key isn't among those that its table has. No trigger has seen it go, so
-- weir can only end it now. The sentence has the statement that ends it earlier.
CREATE OR REPLACE FUNCTION weir.describe_vanished_spans(m weir.followed_meters, present text[])
 RETURNS SETOF text
 LANGUAGE sql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
WITH gone AS (
    SELECT s.key, piece.key AS piece_key, piece.tenant_key, piece.value, piece.dimensions,
           date_trunc('second', greatest(s.seen_at, piece.at) + interval '1 second') AS last_seen,
           row_number() OVER (ORDER BY piece.value DESC, s.key) AS place
      FROM weir.spans s, weir.stored_reading(pieces -> -1) piece
     WHERE s.meter = m.meter AND starts_with(s.key, m.source || ':') AND piece.at < now() AND piece.until > now()
       AND NOT EXISTS (SELECT FROM unnest(present) k WHERE k = s.key)
)
(SELECT format('The running row %s of tenant %s has vanished from %s unseen, so its size of %s is billed to %s until '
               'now. weir last saw it at %s. To refund the time after its real end, put that end into: '
               'INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES (%L, %L, 0, %L, %L, %L);',
               key, tenant_key, m.mapping ->> 'table', trim_scale(value), m.meter, last_seen,
               tenant_key, m.meter, last_seen, dimensions, piece_key)
   FROM gone WHERE place <= 20 ORDER BY place)
 UNION ALL
SELECT format('%s more running rows of %s have vanished, and are billed until now. This lists the ends of all: '
              'SELECT * FROM weir.usage WHERE xact = %L AND meter = %L AND value = 0;',
              count(*), m.mapping ->> 'table', pg_current_xact_id(), m.meter)
  FROM gone WHERE place > 20 HAVING count(*) > 0
$function$;

-- Returns the readings that bill an amount for a row. A meter that counts needs one for each unit.
CREATE OR REPLACE FUNCTION weir.difference_readings(m weir.followed_meters, key text, at timestamp with time zone, tenant_key text, dimensions jsonb, amount numeric)
 RETURNS SETOF weir.reading
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT weir.new_reading(m.meter, m.mapping ->> 'kind', key, tenant_key, at, dimensions,
                        CASE m.mapping ->> 'kind' WHEN 'count' THEN sign(amount) ELSE trim_scale(round(amount, 20)) END)
  FROM generate_series(1, CASE m.mapping ->> 'kind' WHEN 'count' THEN abs(amount) ELSE 1 END)
 WHERE amount <> 0
$function$;

-- Is step 1 of weir.measure_change: it says what tells how a summed event was billed.
--
--   shares   weir.row_shares has all of the row's usage
--   reading  beyond its shares, the row was billed as original reads
--   amount   the same, but the tenant of that time isn't known
--   none     earlier settings have billed the row, and weir can't tell how much
--
-- original is the row before its change, as read by billed_by, the settings of its time. old is the same by today's.
-- The row's shares add up to shared, and has_whole_share says whether one of them is marked as whole.
CREATE OR REPLACE FUNCTION weir.evidence_of_bill(m weir.followed_meters, billed_by weir.followed_meters, old weir.reading, original weir.reading, predates boolean, expired boolean, has_whole_share boolean, shared numeric)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    price_varies    boolean := weir.varies(billed_by.mapping);
    usage_is_shared boolean; -- after new settings, weir.measure_changes has turned the row's kept usage into shares
    new_unit        boolean; -- the earlier settings read 5,000 where today's read 5: the column may have been rescaled
    even_older      boolean; -- than the earlier settings, too
    shared_at_birth boolean; -- the settings that billed the row have noted a share for all of its usage
BEGIN
    usage_is_shared := (predates OR old.at < m.remapped_at) AND (has_whole_share OR coalesce(original.at, old.at) >= m.shared_from);
    new_unit := nullif(original.value, 0) / nullif(old.value, 0) NOT BETWEEN 0.02 AND 50;
    even_older := original.at < (m.earlier ->> 'remapped_at')::timestamptz;
    shared_at_birth := price_varies AND (old.at >= billed_by.mapped_from OR billed_by.mapped_from = billed_by.began);
    RETURN CASE
        -- Without a primary key, rows of the same time have one key, so the shares may be those of several.
        WHEN usage_is_shared AND expired IS NOT TRUE AND (weir.has_primary_key(m) OR shared = original.value) THEN 'shares'
        WHEN predates AND (original.at IS NULL OR NOT weir.measurable(original, lenient => true)) THEN 'none'
        WHEN predates AND (expired OR usage_is_shared OR even_older OR new_unit) THEN 'none'
        WHEN shared_at_birth AND NOT expired THEN 'shares'
        WHEN expired OR price_varies THEN 'amount'
        WHEN NOT predates AND weir.has_lookup(m.mapping ->> 'tenant') THEN 'amount'
        ELSE 'reading' END;
END
$function$;

-- Is step 2 of weir.measure_change for a row with a looked-up price: a fall refunds its part of what the row has cost,
-- and a rise has today's price. The values are at today's price too.
--
-- 100 tokens were billed 200, and cost 300 today. With 50 tokens, 100 are owed. With 110, it is 200 + 30.
CREATE OR REPLACE FUNCTION weir.owed_at_own_price(billed numeric, old_value numeric, new_value numeric)
 RETURNS numeric
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT CASE WHEN old_value IS NOT DISTINCT FROM new_value OR coalesce(old_value, 0) = new_value THEN billed -- the row only moves
            WHEN coalesce(old_value * new_value, 0) <= 0 THEN coalesce(new_value, 0) -- there is no proportion to go by
            WHEN new_value / old_value > 1 THEN billed + new_value - old_value
            ELSE trunc(billed * new_value / old_value, greatest(min_scale(billed), min_scale(new_value))) END
$function$;

-- Is the part of weir.record_changes for updated events.
CREATE OR REPLACE FUNCTION weir.record_changed_events(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    late_before timestamptz := weir.late_changes_before(moment, cardinality(news));
    drifting    text[]; -- the meters by which an unchanged row may read otherwise than it was billed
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
                                          ELSE m.earlier ->> 'remapped_at' END),
           coalesce(array_agg(m.meter) FILTER (WHERE m.remapped_at IS NOT NULL OR weir.varies(m.mapping)), '{}')
      INTO remapped_at, redated_at, drifting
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

-- Is the part of weir.record_changes for updated rows with a start and an end. It brings weir.spans up to the row's old
-- state. weir.record_span then bills the new one.
CREATE OR REPLACE FUNCTION weir.record_changed_spans(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    -- By these meters, an unchanged row may read otherwise than it was billed. weir.catch_up sees to the unread ones.
    drifting       text[] := ARRAY(SELECT meter FROM weir.followed_meters m WHERE m.source = record_changed_spans.source
                                      AND (remapped_at IS NOT NULL OR weir.varies(mapping) AND unread IS NULL));
    old            weir.reading;
    new            weir.reading;
    left_earlier   boolean; -- the row has left the filter of the earlier settings
    runs_again     boolean; -- its new start isn't before its old end
    only_runs_on   boolean;
    waiting        weir.waiting_usage;
    has_waited     boolean;
    is_offered     boolean;
    entries        weir.reading[];
BEGIN
    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup or new settings have put it outside the filter before.
        left_earlier := (earlier_olds[i]).value IS NOT NULL AND (earlier_news[i]).value IS NULL;
        IF (new.excluded OR left_earlier) AND old.excluded IS NOT TRUE AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;
        runs_again := new.at >= old.until;

        -- weir forgets a row 90 days after its end. It can bill more time then, but can't correct the earlier time.
        IF old.until < moment - interval '90 days' AND old.until > old.began AND old.value <> 0 AND weir.recordable(old) THEN
            DELETE FROM weir.spans WHERE (meter, key) = (old.meter, old.key); -- as weir.review_rows does
            CONTINUE WHEN new.tenant_key IS NULL;
            new.began := old.until;
            only_runs_on := new.until >= old.until AND (old.tenant_key, old.value, old.at) = (new.tenant_key, new.value, new.at);
            IF (runs_again OR only_runs_on OR handling = 'moving') IS NOT TRUE THEN
                INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
                VALUES (source, new.meter, 'unknown', jsonb_build_object('tenant_key', old.tenant_key), to_jsonb(old));
            END IF;
        END IF;

        -- Only a person may bill a row's past at a price that came later.
        is_offered := false;
        IF new.meter = ANY (drifting) AND handling <> 'moving' THEN
            is_offered := weir.amend_offer(old, new, moment);
        END IF;

        -- The new state replaces one that waits. But a new run doesn't replace the end of the run before it.
        has_waited := false;
        FOR waiting IN
            DELETE FROM weir.waiting_usage
             WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter AND (reason <> 'locked' OR noted_at < moment)
               AND NOT (is_offered AND usage ? 'compared')
         RETURNING *
        LOOP
            has_waited := true;
            IF runs_again AND waiting.reason IN ('late', 'locked') THEN
                PERFORM weir.record_span(weir.stored_reading(waiting.usage), moment, 'written');
            END IF;
        END LOOP;
        CONTINUE WHEN is_offered;

        -- A new price or plan isn't part of this change: it holds only from now on.
        IF new.meter = ANY (drifting) AND NOT has_waited AND new.tenant_key IS NOT NULL AND handling <> 'moving' THEN
            PERFORM weir.record_span(old, moment, 'reread');
        END IF;
        IF old.key <> new.key THEN
            DELETE FROM weir.spans WHERE (meter, key) = (new.meter, new.key) AND seen ->> 'cause' = 'deleted';
            UPDATE weir.spans SET key = new.key, seen = seen || jsonb_build_object('key', new.key)
             WHERE (meter, key) = (old.meter, old.key)
               AND NOT EXISTS (SELECT FROM weir.spans WHERE (meter, key) = (new.meter, new.key));
        END IF;
        IF new.tenant_key IS NULL THEN -- an anonymised row keeps its tenant and its value
            SELECT max(seen ->> 'tenant_key'), coalesce(max(seen ->> 'value')::numeric, new.value)
              INTO new.tenant_key, new.value
              FROM weir.spans WHERE (meter, key) = (new.meter, new.key);
        END IF;
        entries := entries || new;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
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
    old  weir.reading;
BEGIN
    IF olds IS NULL THEN
        PERFORM weir.record_new_rows(source, coalesce(news, '{}'), moment, handling);
    ELSIF news IS NULL THEN
        IF kind = 'span' THEN -- each ends now, also where it waits
            FOREACH old IN ARRAY olds LOOP
                PERFORM weir.record_span(old, moment, 'deleted');
                CONTINUE WHEN (old.until > moment) IS NOT TRUE;
                UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
                 WHERE usage ->> 'key' = old.key COLLATE "C"
                   AND NOT (usage ? 'compared' AND (usage ->> 'until')::timestamptz < moment); -- an earlier run has its end
            END LOOP;
        ELSIF handling <> 'moving' THEN -- deleting an event or a counter refunds nothing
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
    -- A counter seems to be restored if it has at least half of what its key was billed. One that may be reset can also
    -- have counted from 0 again, so it takes five, and most of the statement's.
    IF handling = 'usual' AND NOT has_waited
       AND ((news[1]).kind = 'lifetime_counters' OR (news[1]).kind = 'counters' AND cardinality(news) >= 5) THEN
        SELECT jsonb_object_agg(key, true) FILTER (WHERE is_known) INTO returned
          FROM (SELECT key, kind, weir.billed_before(meter, key, 'infinity') / 2 BETWEEN 1e-20 AND value AS is_known
                  FROM unnest(news) WHERE value > 0 OFFSET 0) counters
        HAVING min(kind) = 'lifetime_counters'
            OR count(DISTINCT key) FILTER (WHERE is_known) >= greatest(5, count(DISTINCT key) / 2 + 1);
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

    -- Events from before billing began that change again and again may be counters, so some are noted before they go.
    WITH today AS (
        SELECT meter, key FROM weir.row_notes WHERE note = 'changed' AND noted_at > now() - interval '24 hours'
    )
    INSERT INTO weir.row_notes (meter, key, note)
    SELECT meter, key, 'changed'
      FROM (SELECT meter, key FROM weir.spans WHERE seen ->> 'until' = '-infinity' COLLATE "C" LIMIT 20) changed
     WHERE (meter, key) NOT IN (SELECT meter, key FROM today GROUP BY meter, key HAVING count(*) >= 3)
       AND (SELECT count(*) FROM today) < 1000;
    DELETE FROM weir.spans WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM weir.spans WHERE seen ->> 'until' < to_char(now() - interval '91 days', 'YYYY-MM-DD') COLLATE "C"
         ORDER BY seen ->> 'until' COLLATE "C" LIMIT 100000 FOR UPDATE SKIP LOCKED));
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
    IF NOT pg_has_role((SELECT proowner FROM pg_proc WHERE oid = to_regprocedure(called)), 'USAGE') -- the schema's owner may only drop it
       OR EXISTS (SELECT FROM pg_trigger WHERE tgfoid = to_regprocedure(called) AND tgrelid <> ALL (tree)) THEN -- the table was replaced
        EXECUTE format('DROP FUNCTION %s CASCADE', called);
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

-- Lists the columns of a table in their order, with NULL in place of each that billing needs: those that a view of
-- weir's reads, and those that identify a row. A restorable row also needs what it takes to insert it again.
CREATE OR REPLACE FUNCTION weir.spare_columns(view text, relation regclass, restorable boolean)
 RETURNS name[]
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_hashjoin TO 'off'
 SET enable_mergejoin TO 'off'
AS $function$
DECLARE
    readers weir.views[] := ARRAY(SELECT v FROM weir.views v WHERE v.view = spare_columns.view OR v.tables && ARRAY[relation, pg_partition_root(relation)]);
    behind  oid[] := ARRAY(SELECT unnest(tables) FROM unnest(readers) UNION SELECT relation);
    needed  name[] := ARRAY(SELECT unnest(columns || mark) FROM unnest(readers));
    key     oid := (SELECT indexrelid FROM pg_index -- the primary key, or one as good that holds no text
                     WHERE indrelid = relation AND (indisprimary OR indisunique AND indpred IS NULL AND indexprs IS NULL AND NOT EXISTS (
                           SELECT FROM pg_attribute WHERE attrelid = relation AND attnum = ANY (indkey) AND (NOT attnotnull OR attcollation <> 0)))
                     ORDER BY indisprimary DESC, indexrelid LIMIT 1);
    keyed   boolean := key IS NOT NULL;
BEGIN
    needed := needed || ARRAY( -- weir.views learns of a new or renamed column only with the next pass
        SELECT unnest(t.columns) FROM unnest(readers) r, weir.tables_behind(r.view, r.mark) t WHERE t.top
         UNION ALL
        SELECT attname
          FROM pg_index
          JOIN pg_attribute ON attrelid = relation AND attnum = ANY (indkey)
         WHERE indrelid = relation AND (indexrelid = key OR indisunique AND NOT keyed AND indpred IS NULL AND indexprs IS NULL)
         UNION ALL
        SELECT attname
          FROM pg_attribute
          LEFT JOIN pg_attrdef e ON adrelid = relation AND adnum = attnum
         WHERE attrelid = relation AND NOT keyed -- the ids that a sequence or a default gives out
           AND (attidentity <> '' OR atthasdef AND atttypid = 'uuid'::regtype OR EXISTS (
                SELECT FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = e.oid AND refclassid = 'pg_class'::regclass AND refobjid <> relation)));
    IF restorable THEN
        needed := needed || ARRAY(
            SELECT attname -- constraints, unique indexes, policies and the condition for final rows
              FROM pg_depend d
              JOIN pg_attribute ON attrelid = d.refobjid AND attnum = d.refobjsubid
             WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = ANY (behind) AND d.refobjsubid > 0
               AND CASE d.classid
                   WHEN 'pg_constraint'::regclass THEN (SELECT contype <> 'n' FROM pg_constraint WHERE oid = d.objid)
                   WHEN 'pg_class'::regclass THEN (SELECT indisunique FROM pg_index WHERE indexrelid = d.objid)
                   WHEN 'pg_trigger'::regclass THEN (SELECT tgfoid = 'weir.mark_final'::regproc FROM pg_trigger WHERE oid = d.objid)
                   ELSE d.classid = 'pg_policy'::regclass END
             UNION ALL
            SELECT attname -- partition keys
              FROM pg_depend d
              JOIN pg_attribute ON attrelid = d.objid AND attnum = d.objsubid
             WHERE d.classid = 'pg_class'::regclass AND d.objid = ANY (behind) AND d.objsubid > 0 AND d.deptype = 'i'
             UNION ALL
            SELECT attname -- a trigger of the application's may compute the usage from them
              FROM pg_trigger t
              JOIN pg_proc p ON p.oid = t.tgfoid AND p.pronamespace <> 'weir'::regnamespace
              JOIN pg_attribute ON attrelid = relation AND attnum > 0 AND strpos(lower(p.prosrc || encode(t.tgargs, 'escape')), lower(attname)) > 0
             WHERE t.tgrelid = ANY (behind) AND t.tgtype & 7 = 7 -- BEFORE INSERT FOR EACH ROW
             UNION ALL
            SELECT attname
              FROM pg_attribute
             WHERE attrelid = relation AND attnum > 0 AND attnotnull AND NOT atthasdef AND weir.blank(atttypid) IS NULL);
    END IF;
    needed := needed || ARRAY(
        SELECT base.attname
          FROM pg_attribute generated
          JOIN pg_attrdef e ON e.adrelid = relation AND e.adnum = generated.attnum
         CROSS JOIN LATERAL (SELECT * FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = e.oid OFFSET 0) d
          JOIN pg_attribute base ON base.attrelid = relation AND d.refobjid = relation AND base.attnum = d.refobjsubid
         WHERE generated.attrelid = relation AND (generated.attgenerated = 'v' OR restorable AND generated.attgenerated = 's')
           AND (generated.attname = ANY (needed) OR restorable AND generated.attnotnull));
    RETURN ARRAY(
        SELECT CASE WHEN attname <> ALL (needed) AND NOT (restorable AND (SELECT typnotnull FROM pg_type WHERE oid = atttypid)) THEN attname END
          FROM pg_attribute
         WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped
         ORDER BY attnum);
END
$function$;

REVOKE ALL ON FUNCTION weir.rows_with_quantities FROM PUBLIC;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
DROP FUNCTION weir.rows_with_quantities;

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

-- Returns the meters of a table by which an unchanged row may read otherwise than it was billed: the settings have
-- changed, or they look up a price or a plan. weir.catch_up sees to the spans that it has yet to read.
CREATE OR REPLACE FUNCTION weir.drifting_meters(source text)
 RETURNS text[]
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN ARRAY(
        SELECT meter
          FROM weir.followed_meters m
         WHERE m.source = drifting_meters.source
           AND (remapped_at IS NOT NULL OR weir.varies(mapping) AND (unread IS NULL OR mapping ->> 'kind' <> 'span')));
END
$function$;

-- Notes some of the events from before billing began that have changed, before weir.review_rows forgets them.
-- If the same ones change again and again, they may be counters.
CREATE OR REPLACE FUNCTION weir.note_changed_rows()
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    LOCK weir.followed_meters IN EXCLUSIVE MODE; -- or two relays would note one change twice
    WITH today AS (
        SELECT meter, key FROM weir.row_notes WHERE note = 'changed' AND noted_at > now() - interval '24 hours'
    )
    INSERT INTO weir.row_notes (meter, key, note)
    SELECT meter, key, 'changed'
      FROM (SELECT meter, key FROM weir.spans WHERE seen ->> 'until' = '-infinity' COLLATE "C" LIMIT 20) changed
     WHERE (meter, key) NOT IN (SELECT meter, key FROM today GROUP BY meter, key HAVING count(*) >= 3)
       AND (SELECT count(*) FROM today) < 1000;
END
$function$;

-- Is the part of weir.record_changes for deleted rows with a start and an end. Each ends now, also where it waits.
CREATE OR REPLACE FUNCTION weir.record_deleted_spans(olds weir.reading[], moment timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    old weir.reading;
BEGIN
    FOREACH old IN ARRAY olds LOOP
        PERFORM weir.record_span(old, moment, 'deleted');
        IF old.until > moment THEN
            UPDATE weir.waiting_usage SET usage = usage || jsonb_build_object('until', moment)
             WHERE usage ->> 'key' = old.key COLLATE "C"
               AND NOT (usage ? 'compared' AND (usage ->> 'until')::timestamptz < moment); -- an earlier run has its end
        END IF;
    END LOOP;
END
$function$;

-- Returns inserted counters that seem to be restored, as an object's keys. Each has at least half of what its key
-- was billed. One that may be reset can also have counted from 0 again, so it takes five, and most of the statement's.
CREATE OR REPLACE FUNCTION weir.returned_counters(news weir.reading[])
 RETURNS jsonb
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN (SELECT jsonb_object_agg(key, true) FILTER (WHERE is_known)
              FROM (SELECT key, kind, weir.billed_before(meter, key, 'infinity') / 2 BETWEEN 1e-20 AND value AS is_known
                      FROM unnest(news) WHERE value > 0 OFFSET 0) counters
            HAVING min(kind) = 'lifetime_counters'
                OR count(DISTINCT key) FILTER (WHERE is_known) >= greatest(5, count(DISTINCT key) / 2 + 1));
END
$function$;

-- Returns a reading with the given fields, so that callers needn't list all others.
CREATE OR REPLACE FUNCTION weir.new_reading(meter text, kind text, key text, tenant_key text DEFAULT NULL::text, at timestamp with time zone DEFAULT NULL::timestamp with time zone, dimensions jsonb DEFAULT NULL::jsonb, value numeric DEFAULT NULL::numeric)
 RETURNS weir.reading
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    reading weir.reading;
BEGIN
    reading.meter := meter;
    reading.kind := kind;
    reading.key := key;
    reading.tenant_key := tenant_key;
    reading.at := at;
    reading.dimensions := dimensions;
    reading.value := value;
    RETURN reading;
END
$function$;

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
    problem := (weir.hindrance(name, OLD.snapshot)).problem;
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
    PERFORM weir.note_tables(name), weir.note_dropped(known, OLD.snapshot, NEW.snapshot);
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

-- Ends the counting of an attached source. What is counted stays in weir.windows and is billed. While there are rows
-- that aren't counted it refuses, unless they are to be lost.
CREATE OR REPLACE FUNCTION weir.detach_usage(source text, lose_uncounted boolean DEFAULT false)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    counted   pg_snapshot := (SELECT snapshot FROM weir.cursors c WHERE c.source = detach_usage.source AND c.since IS NOT NULL FOR UPDATE);
    uncounted boolean;
BEGIN
    IF counted IS NULL THEN
        RAISE EXCEPTION 'weir.detach_usage: no table is attached as %', source USING ERRCODE = 'undefined_object';
    ELSIF NOT lose_uncounted THEN
        EXECUTE format('SELECT EXISTS (SELECT FROM weir.%I WHERE xact >= $1) OR EXISTS (SELECT FROM weir.%I WHERE xact = ANY ($2))',
                       'source_' || source, 'source_' || source)
           INTO uncounted
          USING pg_snapshot_xmax(counted)::text::xid8, ARRAY(SELECT id::text::xid8 FROM pg_snapshot_xip(counted) id);
        IF uncounted THEN
            RAISE EXCEPTION 'weir.source_%: some rows aren''t counted yet', source
                USING ERRCODE = 'object_in_use', HINT = 'Relays with usage.meters count them. weir usage status says whether they do.';
        END IF;
    END IF;
    DELETE FROM weir.cursors c WHERE c.source = detach_usage.source;
END
$function$;

-- Creates weir's triggers on the tables behind a view, and accepts these tables as the right ones. final is a condition
-- on their columns: a row counts when it first holds. NULL keeps the condition, and '' removes it.
CREATE OR REPLACE FUNCTION weir.guard(view text, final text DEFAULT NULL::text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET client_min_messages TO 'warning'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    known   weir.views := (SELECT v FROM weir.views v WHERE v.view = guard.view);
    problem text := (SELECT h.problem FROM weir.hindrance(view, weir.counted(view)) h WHERE guard_helps IS NOT TRUE);
    t       record;
    holds   text;
    called  name;
    part    text[];
BEGIN
    IF NOT EXISTS (SELECT FROM weir.tables_behind(view, known.mark)) THEN
        RAISE EXCEPTION 'weir.guard: weir.% is not the view of an attached table or a subscription', view
            USING ERRCODE = 'undefined_table', HINT = 'Write source_NAME or subscription_NAME. The view must read the table''s column of type xid8.';
    ELSIF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    final := nullif(coalesce(final, weir.final_of(view)), '');
    PERFORM weir.unguard(view);
    FOR t IN SELECT * FROM weir.tables_behind(view, known.mark) LOOP
        IF t.top AND final IS NOT NULL THEN
            -- An index takes only a condition that depends on nothing but the row. A view writes it with the row's name.
            EXECUTE format('CREATE TEMP TABLE weir_row (LIKE %s); CREATE INDEX ON pg_temp.weir_row (%I) WHERE (%3$s);
                            CREATE TEMP VIEW weir_final AS SELECT FROM pg_temp.weir_row, (SELECT) other WHERE (%3$s) IS TRUE', t.id, known.mark, final);
            holds := substring(pg_get_viewdef('pg_temp.weir_final'::text::regclass) FROM '\sWHERE (.*);$');
            DROP TABLE pg_temp.weir_row CASCADE;
        END IF;
        PERFORM weir.watch_table(view, known.mark, t.id);
        FOREACH part SLICE 1 IN ARRAY ARRAY[
            ['begun', 'BEFORE INSERT', format('FOR EACH ROW WHEN (NEW.%I = CASE WHEN %s THEN ''1'' ELSE pg_current_xact_id() END)', known.mark, replace(holds, 'weir_row.', 'NEW.'))],
            ['final', 'BEFORE UPDATE', format('FOR EACH ROW WHEN (%2$s AND (OLD.%1$I = ''1'' OR OLD.%1$I = ''0'' AND NOT %3$s) OR OLD.%1$I > ''1'' AND NEW.%1$I = ''1'')',
                                              known.mark, replace(holds, 'weir_row.', 'NEW.'), replace(holds, 'weir_row.', 'OLD.'))]] LOOP
            CONTINUE WHEN final IS NULL OR NOT t.top;
            called := format('weir_%s_%s', part[1], left(md5(view || t.id::oid), 8));
            EXECUTE format('CREATE TRIGGER %I %s ON %s %s EXECUTE FUNCTION weir.mark_final(%L, %L)',
                           called, part[2], t.id, part[3], view, known.mark);
        END LOOP;
        -- Postgres clones row triggers to a new partition, if its creator may execute their function.
        EXECUTE (SELECT coalesce(min(format('GRANT EXECUTE ON FUNCTION weir.mark_final TO %s', relowner::regrole)), '')
                   FROM pg_class WHERE oid = t.id AND relkind = 'p' AND final IS NOT NULL AND NOT has_function_privilege(relowner, 'weir.mark_final()', 'EXECUTE'));
        IF t.top AND final IS NOT NULL THEN -- rows that were written without the trigger: some can still wait, and some are final
            EXECUTE format('ALTER TABLE %1$s DISABLE TRIGGER %5$I; UPDATE %1$s SET %2$I = ''1'' WHERE %3$s AND (%4$s) IS NOT TRUE;
                            UPDATE %1$s SET %2$I = pg_current_xact_id() WHERE %2$I = ''1'' AND (%4$s); ALTER TABLE %1$s ENABLE TRIGGER %5$I',
                           t.id, known.mark, weir.uncounted(known.mark, weir.counted(view)), final, 'weir_final_' || left(md5(view || t.id::oid), 8));
        END IF;
    END LOOP;
    UPDATE weir.views v SET guarded = true, final = guard.final, names = '{}' WHERE v.view = guard.view;
    PERFORM weir.note_tables(view);
    UPDATE weir.views v SET tables = ARRAY(SELECT unnest(v.tables) UNION SELECT unnest(known.tables)) -- the next pass must know which have left
     WHERE v.view = guard.view AND EXISTS (SELECT FROM weir.staged_rows s WHERE 'subscription_' || s.subscription = v.view);
    problem := (weir.hindrance(view, weir.counted(view))).problem; -- row security stops only a table with triggers
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.guard: %', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
END
$function$;

-- Creates the triggers that note a view's escaped rows on one table. A partition doesn't inherit them.
CREATE OR REPLACE FUNCTION weir.watch_table(view text, mark name, relation regclass)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    called name;
    part   text[];
BEGIN
    FOREACH part SLICE 1 IN ARRAY ARRAY[
        ['copied', 'AFTER INSERT', 'REFERENCING NEW TABLE new_rows'],
        ['changed', 'AFTER UPDATE', 'REFERENCING OLD TABLE old_rows NEW TABLE new_rows'],
        ['deleted', 'AFTER DELETE', 'REFERENCING OLD TABLE old_rows'],
        ['emptied', 'BEFORE TRUNCATE', '']] LOOP
        -- The names differ between tables, so that one can become a partition of another.
        called := format('weir_%s_%s', part[1], left(md5(view || relation::oid), 8));
        EXECUTE format('CREATE TRIGGER %I %s ON %s %s EXECUTE FUNCTION weir.note_escape(%L, %L)',
                       called, part[2], relation, part[3], view, mark);
        -- Also with session_replication_role = replica.
        EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER %I', relation, called);
    END LOOP;
END
$function$;

-- Describes the empty rows of a pass if their share has risen and stays up, as when one of several services renames a
-- key. Otherwise it returns NULL. recent_share is that of the last day.
--
-- The rise began where the empty rows so far lag furthest behind the average. It counts in two cases:
--
--   - The new empty rows hold a number in a column or under a key where the others have none.
--   - They are NULL, and have been for over a day, which rules out most outages and queued jobs.
--
-- A weekend isn't such a rise: its empty rows are a larger share, but no more in number. Nor is a new kind of row that
-- another meter bills, such as images beside tokens.
CREATE OR REPLACE FUNCTION weir.find_emptier_rows(m weir.followed_meters, c weir.comparisons, recent_share double precision)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    least_rise   constant float8 := 0.08;
    looked_up    boolean := weir.has_lookup(m.mapping ->> 'value');
    a_day_ago    timestamptz := c.began_at - interval '26 hours';
    n            record;
    before_share float8;
    after_share  float8;
    extra_rows   float8; -- that are empty beyond the share before
    deviations   float8; -- how many standard deviations the share has risen: the first 25 rows may lack failures by chance
    has_moved    boolean;
    has_lasted   boolean;
BEGIN
    WITH rows AS MATERIALIZED (
        SELECT * FROM weir.rows_with_quantities(m, c, looked_up)
    ), usual AS (
        SELECT bit_or(filled) AS filled, bit_or(number_keys) AS number_keys FROM rows WHERE NOT empty
    ), turn AS (
        SELECT at
          FROM (SELECT at, sum(empty::int - (SELECT avg(empty::int)::float8 FROM rows)) OVER (ORDER BY at) AS lead FROM rows) summed
         ORDER BY lead, at
         LIMIT 1
    ), placed AS (
        SELECT *, at > (TABLE turn) AS after,
               empty AND (filled & ~(SELECT filled FROM usual) <> 0 OR number_keys & ~(SELECT number_keys FROM usual) <> 0) AS elsewhere
          FROM rows
    )
    SELECT count(*) FILTER (WHERE NOT after) AS before, count(*) FILTER (WHERE NOT after AND empty) AS before_empty,
           count(*) FILTER (WHERE after) AS after, count(*) FILTER (WHERE after AND empty) AS after_empty,
           greatest(1, extract(epoch FROM (TABLE turn) - min(at)) / 86400) AS days_before,
           greatest(1, extract(epoch FROM max(at) - (TABLE turn)) / 86400) AS days_after,
           count(*) FILTER (WHERE elsewhere AND NOT after) AS before_elsewhere,
           count(*) FILTER (WHERE elsewhere AND after) AS after_elsewhere,
           count(*) FILTER (WHERE after AND at < a_day_ago) AS old,
           count(*) FILTER (WHERE after AND at < a_day_ago AND empty AND value IS NULL) AS old_nulls,
           percentile_disc('{0.25,0.75}'::float8[]) WITHIN GROUP (ORDER BY at) FILTER (WHERE after AND empty) AS quartiles,
           min(at) FILTER (WHERE after AND empty) AS since,
           coalesce(max(key) FILTER (WHERE after AND elsewhere), max(key) FILTER (WHERE after AND empty)) AS key
      INTO n
      FROM placed;
    IF n.before < 20 OR n.after_empty < 20 THEN
        RETURN NULL;
    END IF;

    before_share := n.before_empty::float8 / n.before;
    after_share := n.after_empty::float8 / n.after;
    IF least(after_share, recent_share) < greatest(before_share + least_rise, 2 * before_share) THEN
        RETURN NULL;
    ELSIF n.after_empty / n.days_after < 1.5 * n.before_empty / n.days_before THEN
        RETURN NULL;
    END IF;

    extra_rows := (after_share - before_share) * n.after;
    deviations := (after_share - before_share)
                  / sqrt((n.before_empty + n.after_empty)::float8 / (n.before + n.after) * (1.0 / n.before + 1.0 / n.after));
    has_moved := n.after_elsewhere > extra_rows / 2 AND n.after_elsewhere > 20 * n.before_elsewhere AND deviations >= 3
                 AND (recent_share >= 0.25 OR n.quartiles[2] - n.quartiles[1] > interval '90 min');
    has_lasted := n.old_nulls >= 10 AND n.old_nulls >= (before_share + least_rise) * n.old AND deviations >= 4.5;
    IF NOT (has_moved OR has_lasted) THEN
        RETURN NULL;
    END IF;

    PERFORM
       FROM weir.rows_with_quantities(m, c, looked_up) r
       JOIN (SELECT DISTINCT meter, key
               FROM weir.usage
              WHERE at >= n.since AND meter IN (SELECT meter FROM weir.followed_meters WHERE source = m.source AND meter <> m.meter)
            ) other USING (key)
      GROUP BY other.meter
     HAVING count(*) FILTER (WHERE empty) > extra_rows / 2 AND count(*) FILTER (WHERE NOT empty) < (n.after - n.after_empty) / 10.0;
    IF FOUND THEN
        RETURN NULL;
    END IF;
    RETURN jsonb_build_object('rows', n.after_empty, 'since', n.since, 'key', n.key, 'share', after_share, 'usual_share', before_share);
END
$function$;

-- Describes the newest rows of a pass if all or most have stopped getting a quantity, as when the application writes it
-- into another column. Otherwise it returns NULL.
--
-- Failed streams leave some rows empty, and most rows are empty for a meter that is rarely used. So only a change counts.
--
-- Queued jobs and a burst of cache hits are such a change too. So it must last for hours, unless the empty rows fill
-- a column that the others don't.
CREATE OR REPLACE FUNCTION weir.find_stopped(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    looked_up boolean := weir.has_lookup(m.mapping ->> 'value');
    delay     interval; -- how long a row may take to get its quantity
    n         record;
    usual     float8;   -- the share of empty rows before the run
    stopped   boolean;
    lasts     boolean;
BEGIN
    SELECT coalesce(avg(inserted_at - at), '0') INTO delay
      FROM (SELECT * FROM weir.usage WHERE meter = m.meter AND inserted_at - at BETWEEN '0' AND '1 hour' LIMIT 1000) sample;

    WITH counted AS (
        SELECT *
          FROM weir.rows_with_quantities(m, c, looked_up)
         WHERE NOT empty OR at <= c.began_at - 2 * delay AND (at < m.remapped_at) IS NOT TRUE
    ), placed AS ( -- the run is the empty rows after the last filled one
        SELECT *, at > (SELECT coalesce(max(at), '-infinity') FROM counted WHERE NOT empty) AS in_run,
               at > (SELECT max(at) - interval '24 hours' FROM counted) AS in_last_day
          FROM counted
    )
    SELECT count(*) AS rows, count(*) FILTER (WHERE empty) AS empty,
           count(*) FILTER (WHERE in_run) AS run, min(at) FILTER (WHERE in_run) AS run_from, max(at) AS newest,
           min(key) FILTER (WHERE in_run) AS run_key,
           count(*) FILTER (WHERE in_last_day) AS day, count(*) FILTER (WHERE in_last_day AND empty) AS day_empty,
           min(at) FILTER (WHERE in_last_day AND empty) AS day_from, min(key) FILTER (WHERE in_last_day AND empty) AS day_key,
           count(*) FILTER (WHERE in_run AND value IS NULL AND at < c.began_at - interval '3 hours') AS overdue,
           percentile_disc('{0.25,0.75}'::float8[]) WITHIN GROUP (ORDER BY at) FILTER (WHERE in_last_day AND empty) AS day_quartiles,
           bit_or(filled) FILTER (WHERE in_last_day AND empty) & ~bit_or(filled) FILTER (WHERE NOT empty) <> 0 AS other_column
      INTO n
      FROM placed;

    usual := (n.empty - n.run + 0.5) / (n.rows - n.run + 1);
    IF n.run = n.rows THEN -- there is no filled row to go by
        stopped := n.run > 0 AND c.result ->> 'stopped' IS NOT NULL
                OR n.run >= 20 AND n.run_from < c.began_at - interval '1 hour'
                   AND (SELECT count(*) FROM weir.followed_meters WHERE source = m.source) = 1;
    ELSE -- If one stream in five fails, four in a row do so in under 1 of 200 cases. A short outage doesn't count either.
        lasts := n.overdue >= 3 OR n.newest - n.run_from > interval '3 hours';
        stopped := (lasts OR n.other_column) AND n.run >= 3 AND usual < 0.5 AND n.run * ln(usual) < ln(0.005)
               AND (2 * n.run >= n.day OR n.run >= 20 AND n.newest - n.run_from > interval '3 hours');
    END IF;
    IF stopped THEN
        RETURN jsonb_build_object('rows', n.run, 'since', n.run_from, 'key', n.run_key, 'share', 1,
                                  'usual_share', CASE WHEN n.run < n.rows THEN usual ELSE 0 END);
    END IF;

    -- Some writers still fill the column: half of the last day is empty, after under a fifth before.
    lasts := n.day_quartiles[2] - n.day_quartiles[1] > interval '90 min';
    IF (lasts OR n.other_column) AND n.day_empty >= 20 AND 2 * n.day_empty >= n.day
       AND n.rows - n.day >= 20 AND 5 * (n.empty - n.day_empty) < n.rows - n.day THEN
        RETURN jsonb_build_object('rows', n.day_empty, 'since', n.day_from, 'key', n.day_key,
                                  'share', n.day_empty::float8 / n.day,
                                  'usual_share', (n.empty - n.day_empty)::float8 / (n.rows - n.day));
    END IF;
    RETURN NULL;
END
$function$;

-- Says whether rows of a followed table have stopped getting a quantity. It returns these parts of a pass's result, and
-- reads those of the pass before:
--
--   stopped      the empty rows, as {rows, since, key}; also their share of the rows since then, and the usual share
--   empty_share  the share of empty rows that a day has had in the last weeks, while nothing was stopped
--   meant        the share that a person has accepted, and when: see weir.accept_empty_rows
--
-- Say 2 % of the rows were empty, and 34 % are since Monday. A week later the pass reads no row from before Monday. So
-- the finding is kept until the last day is back within a quarter of the way from the usual share: under 10 %.
CREATE OR REPLACE FUNCTION weir.judge_empty_rows(m weir.followed_meters, c weir.comparisons)
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    known        jsonb := nullif(c.result -> 'stopped', 'null');
    known_share  float8 := coalesce(known ->> 'share', '1'); -- release 0.6.0 stored no shares
    usual_share  float8 := coalesce(known ->> 'usual_share', '0');
    meant        jsonb := nullif(c.result -> 'meant', 'null');
    meant_share  float8 := meant ->> 'share';
    empty_share  float8 := c.result ->> 'empty_share';
    looked_up    boolean := weir.has_lookup(m.mapping ->> 'value');
    n            record;
    recent_share float8 := 0;
    stopped      jsonb;
    weight       float8;
BEGIN
    IF EXISTS (SELECT FROM weir.compared_rows WHERE pass = c.pass AND inside AND coalesce(value, 0) = 0) THEN
        WITH rows AS MATERIALIZED (
            SELECT at, empty FROM weir.rows_with_quantities(m, c, looked_up)
        )
        SELECT count(*) FILTER (WHERE in_last_day) AS day, avg(empty::int) FILTER (WHERE in_last_day) AS day_share,
               avg(empty::int) AS share, count(*) FILTER (WHERE empty) AS empty,
               count(*) FILTER (WHERE empty AND at >= (known ->> 'since')::timestamptz) AS empty_since_known
          INTO n
          FROM (SELECT *, at > (SELECT max(at) - interval '24 hours' FROM rows) AS in_last_day FROM rows) placed;
        recent_share := coalesce(CASE WHEN n.day >= 20 THEN n.day_share ELSE n.share END, 0);

        IF (known ->> 'rows')::bigint >= 20 AND recent_share >= greatest(0.04, usual_share + (known_share - usual_share) / 4) THEN
            stopped := known || jsonb_build_object('rows', greatest((known ->> 'rows')::bigint, n.empty_since_known));
        ELSIF n.empty > 0 AND (meant IS NULL OR recent_share > meant_share + (1 - meant_share) / 4) THEN
            stopped := weir.find_stopped(m, c);
            -- Jobs that take days, or a cleanup of old failures, make the newest rows emptier in every pass.
            IF stopped IS NULL AND n.empty >= 20 AND recent_share >= greatest(0.08, 2 * empty_share) THEN
                stopped := weir.find_emptier_rows(m, c, recent_share);
            END IF;
        END IF;
    END IF;

    IF stopped IS NULL AND c.rows_read >= 100 THEN -- a moving average over about two weeks
        weight := weir.clamp(extract(epoch FROM c.began_at - c.compared_at) / (14 * 86400), 0, 1);
        empty_share := coalesce(empty_share + weight * (recent_share - empty_share), recent_share);
    END IF;
    IF recent_share < meant_share / 4 AND (meant ->> 'at')::timestamptz < c.began_at - interval '1 day' THEN
        meant := NULL; -- the rows have their quantities again
    END IF;
    RETURN jsonb_build_object('stopped', stopped, 'empty_share', empty_share, 'meant', meant);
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

-- Returns a sentence for each running row whose key isn't among those that its table has. No trigger has seen it go, so
-- weir can only end it now. The sentence has the statement that ends it earlier.
CREATE OR REPLACE FUNCTION weir.describe_vanished_spans(m weir.followed_meters, present text[])
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET "TimeZone" TO 'UTC'
 SET "DateStyle" TO 'ISO'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    most constant int := 20;
    gone record;
    told int := 0;
BEGIN
    FOR gone IN
        SELECT s.key, piece.key AS piece, piece.tenant_key, piece.value, piece.dimensions, count(*) OVER () AS rows,
               date_trunc('second', greatest(s.seen_at, piece.at) + interval '1 second') AS last_seen
          FROM weir.spans s, weir.stored_reading(pieces -> -1) piece
         WHERE s.meter = m.meter AND starts_with(s.key, m.source || ':') AND piece.at < now() AND piece.until > now()
           AND NOT EXISTS (SELECT FROM unnest(present) k WHERE k = s.key)
         ORDER BY piece.value DESC, s.key
    LOOP
        IF told = most THEN
            RETURN NEXT format('%s more running rows of %s have vanished, and are billed until now. This lists the ends of all: '
                               'SELECT * FROM weir.usage WHERE xact = %L AND meter = %L AND value = 0;',
                               gone.rows - most, m.mapping ->> 'table', pg_current_xact_id(), m.meter);
            RETURN;
        END IF;
        told := told + 1;
        RETURN NEXT format('The running row %s of tenant %s has vanished from %s unseen, so its size of %s is billed to %s until '
                           'now. weir last saw it at %s. To refund the time after its real end, put that end into: '
                           'INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES (%L, %L, 0, %L, %L, %L);',
                           gone.key, gone.tenant_key, m.mapping ->> 'table', trim_scale(gone.value), m.meter, gone.last_seen,
                           gone.tenant_key, m.meter, gone.last_seen, gone.dimensions, gone.piece);
    END LOOP;
END
$function$;

-- Returns the readings that bill an amount for a row. A meter that counts needs one for each unit.
CREATE OR REPLACE FUNCTION weir.difference_readings(m weir.followed_meters, key text, at timestamp with time zone, tenant_key text, dimensions jsonb, amount numeric)
 RETURNS SETOF weir.reading
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT jsonb_populate_record(NULL::weir.reading, jsonb_build_object(
           'meter', m.meter, 'kind', m.mapping -> 'kind', 'key', key, 'at', at, 'tenant_key', tenant_key, 'dimensions', dimensions,
           'value', CASE m.mapping ->> 'kind' WHEN 'count' THEN sign(amount) ELSE trim_scale(round(amount, 20)) END))
  FROM generate_series(1, CASE m.mapping ->> 'kind' WHEN 'count' THEN abs(amount) ELSE 1 END)
 WHERE amount <> 0
$function$;

-- Is step 1 of weir.measure_change: it says what tells how a summed event was billed.
--
--   shares   weir.row_shares has all of the row's usage
--   reading  beyond its shares, the row was billed as original reads
--   amount   the same, but the tenant of that time isn't known
--   none     earlier settings have billed the row, and weir can't tell how much
--
-- original is the row before its change, as read by billed_by, the settings of its time. old is the same by today's.
-- The row's shares add up to shared, and has_whole_share says whether one of them is marked as whole.
CREATE OR REPLACE FUNCTION weir.evidence_of_bill(m weir.followed_meters, billed_by weir.followed_meters, old weir.reading, original weir.reading, predates boolean, expired boolean, has_whole_share boolean, shared numeric)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    price_varies    boolean := weir.varies(billed_by.mapping);
    usage_is_shared boolean; -- after new settings, weir.measure_changes has turned the row's kept usage into shares
    new_unit        boolean; -- the earlier settings read 5,000 where today's read 5: the column may have been rescaled
    even_older      boolean; -- than the earlier settings, too
    shared_at_birth boolean; -- the settings that billed the row have noted a share for all of its usage
BEGIN
    usage_is_shared := (predates OR old.at < m.remapped_at) AND (has_whole_share OR coalesce(original.at, old.at) >= m.shared_from);
    -- Without a primary key, rows of the same time have one key, so the shares may be those of several.
    IF usage_is_shared AND expired IS NOT TRUE AND (weir.has_primary_key(m) OR shared = original.value) THEN
        RETURN 'shares';
    END IF;

    IF predates THEN
        new_unit := nullif(original.value, 0) / nullif(old.value, 0) NOT BETWEEN 0.02 AND 50;
        even_older := original.at < (m.earlier ->> 'remapped_at')::timestamptz;
        IF original.at IS NULL OR NOT weir.measurable(original, lenient => true) THEN
            RETURN 'none';
        ELSIF expired OR usage_is_shared OR even_older OR new_unit THEN
            RETURN 'none';
        END IF;
    END IF;

    shared_at_birth := price_varies AND (old.at >= billed_by.mapped_from OR billed_by.mapped_from = billed_by.began);
    IF shared_at_birth AND NOT expired THEN
        RETURN 'shares';
    ELSIF expired OR price_varies THEN
        RETURN 'amount';
    ELSIF NOT predates AND weir.has_lookup(m.mapping ->> 'tenant') THEN
        RETURN 'amount';
    END IF;
    RETURN 'reading';
END
$function$;

-- Is step 2 of weir.measure_change for a row with a looked-up price: a fall refunds its part of what the row has cost,
-- and a rise has today's price. The values are at today's price too.
--
-- 100 tokens were billed 200, and cost 300 today. With 50 tokens, 100 are owed. With 110, it is 200 + 30.
CREATE OR REPLACE FUNCTION weir.owed_at_own_price(billed numeric, old_value numeric, new_value numeric)
 RETURNS numeric
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    IF old_value IS NOT DISTINCT FROM new_value OR coalesce(old_value, 0) = new_value THEN -- the row only moves
        RETURN billed;
    END IF;
    old_value := coalesce(old_value, 0);
    new_value := coalesce(new_value, 0);
    IF old_value * new_value <= 0 THEN -- there is no proportion to go by
        RETURN new_value;
    ELSIF new_value / old_value > 1 THEN
        RETURN billed + new_value - old_value;
    END IF;
    RETURN trunc(billed * new_value / old_value, greatest(min_scale(billed), min_scale(new_value)));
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

-- Is the part of weir.record_changes for updated rows with a start and an end. It brings weir.spans up to the row's old
-- state. weir.record_span then bills the new one.
CREATE OR REPLACE FUNCTION weir.record_changed_spans(source text, olds weir.reading[], news weir.reading[], moment timestamp with time zone, handling text, earlier_olds weir.reading[], earlier_news weir.reading[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    drifting       text[] := weir.drifting_meters(source);
    old            weir.reading;
    new            weir.reading;
    left_earlier   boolean; -- the row has left the filter of the earlier settings
    runs_again     boolean; -- its new start isn't before its old end
    only_runs_on   boolean;
    waiting        weir.waiting_usage;
    has_waited     boolean;
    is_offered     boolean;
    entries        weir.reading[];
BEGIN
    FOR i IN 1..cardinality(news) LOOP
        old := olds[i];
        new := news[i];
        -- A row that excludes itself is refunded, even if a lookup or new settings have put it outside the filter before.
        left_earlier := (earlier_olds[i]).value IS NOT NULL AND (earlier_news[i]).value IS NULL;
        IF (new.excluded OR left_earlier) AND old.excluded IS NOT TRUE AND new.value IS NULL THEN
            old.value := coalesce(old.value, 0);
        END IF;
        old.excluded := new.excluded; -- neither is a change of the usage
        old.unpriced := new.unpriced;
        CONTINUE WHEN old = new AND (earlier_olds[i]).value IS NOT DISTINCT FROM (earlier_news[i]).value;
        runs_again := new.at >= old.until;

        -- weir forgets a row 90 days after its end. It can bill more time then, but can't correct the earlier time.
        IF old.until < moment - interval '90 days' AND old.until > old.began AND old.value <> 0 AND weir.recordable(old) THEN
            DELETE FROM weir.spans WHERE (meter, key) = (old.meter, old.key); -- as weir.review_rows does
            CONTINUE WHEN new.tenant_key IS NULL;
            new.began := old.until;
            only_runs_on := new.until >= old.until AND (old.tenant_key, old.value, old.at) = (new.tenant_key, new.value, new.at);
            IF (runs_again OR only_runs_on OR handling = 'moving') IS NOT TRUE THEN
                INSERT INTO weir.waiting_usage (source, meter, reason, usage, was)
                VALUES (source, new.meter, 'unknown', jsonb_build_object('tenant_key', old.tenant_key), to_jsonb(old));
            END IF;
        END IF;

        -- Only a person may bill a row's past at a price that came later.
        is_offered := false;
        IF new.meter = ANY (drifting) AND handling <> 'moving' THEN
            is_offered := weir.amend_offer(old, new, moment);
        END IF;

        -- The new state replaces one that waits. But a new run doesn't replace the end of the run before it.
        has_waited := false;
        FOR waiting IN
            DELETE FROM weir.waiting_usage
             WHERE usage ->> 'key' = old.key COLLATE "C" AND meter = old.meter AND (reason <> 'locked' OR noted_at < moment)
               AND NOT (is_offered AND usage ? 'compared')
         RETURNING *
        LOOP
            has_waited := true;
            IF runs_again AND waiting.reason IN ('late', 'locked') THEN
                PERFORM weir.record_span(weir.stored_reading(waiting.usage), moment, 'written');
            END IF;
        END LOOP;
        CONTINUE WHEN is_offered;

        -- A new price or plan isn't part of this change: it holds only from now on.
        IF new.meter = ANY (drifting) AND NOT has_waited AND new.tenant_key IS NOT NULL AND handling <> 'moving' THEN
            PERFORM weir.record_span(old, moment, 'reread');
        END IF;
        IF old.key <> new.key THEN
            DELETE FROM weir.spans WHERE (meter, key) = (new.meter, new.key) AND seen ->> 'cause' = 'deleted';
            UPDATE weir.spans SET key = new.key, seen = seen || jsonb_build_object('key', new.key)
             WHERE (meter, key) = (old.meter, old.key)
               AND NOT EXISTS (SELECT FROM weir.spans WHERE (meter, key) = (new.meter, new.key));
        END IF;
        IF new.tenant_key IS NULL THEN -- an anonymised row keeps its tenant and its value
            SELECT max(seen ->> 'tenant_key'), coalesce(max(seen ->> 'value')::numeric, new.value)
              INTO new.tenant_key, new.value
              FROM weir.spans WHERE (meter, key) = (new.meter, new.key);
        END IF;
        entries := entries || new;
    END LOOP;
    PERFORM weir.record_entries(source, entries, moment, handling, weir.late_changes_before(moment, cardinality(news)));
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

-- Lists the columns of a table in their order, with NULL in place of each that billing needs: those that a view of
-- weir's reads, and those that identify a row. A restorable row also needs what it takes to insert it again.
CREATE OR REPLACE FUNCTION weir.spare_columns(view text, relation regclass, restorable boolean)
 RETURNS name[]
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_hashjoin TO 'off'
 SET enable_mergejoin TO 'off'
AS $function$
DECLARE
    readers weir.views[] := ARRAY(SELECT v FROM weir.views v WHERE v.view = spare_columns.view OR v.tables && ARRAY[relation, pg_partition_root(relation)]);
    behind  oid[] := ARRAY(SELECT unnest(tables) FROM unnest(readers) UNION SELECT relation);
    needed  name[] := ARRAY(SELECT unnest(columns || mark) FROM unnest(readers));
    key     oid := (SELECT indexrelid FROM pg_index -- the primary key, or one as good that holds no text
                     WHERE indrelid = relation AND (indisprimary OR indisunique AND indpred IS NULL AND indexprs IS NULL AND NOT EXISTS (
                           SELECT FROM pg_attribute WHERE attrelid = relation AND attnum = ANY (indkey) AND (NOT attnotnull OR attcollation <> 0)))
                     ORDER BY indisprimary DESC, indexrelid LIMIT 1);
    keyed   boolean := key IS NOT NULL;
BEGIN
    needed := needed || ARRAY( -- weir.views learns of a new or renamed column only with the next pass
        WITH RECURSIVE reads (id, number) AS (
            SELECT to_regclass(format('weir.%I', r.view))::oid, 0 FROM unnest(readers) r
             UNION
            SELECT d.refobjid, d.refobjsubid -- OFFSET keeps each look-up one by index, however large the catalogs are
              FROM reads r,
                   LATERAL (SELECT oid FROM pg_rewrite WHERE ev_class = r.id AND rulename = '_RETURN' OFFSET 0) w,
                   LATERAL (SELECT * FROM pg_depend WHERE classid = 'pg_rewrite'::regclass AND objid = w.oid OFFSET 0) d
             WHERE d.refclassid = 'pg_class'::regclass
        )
        SELECT attname FROM reads JOIN pg_attribute ON attrelid = id AND attnum = number WHERE id = ANY (behind)
         UNION ALL
        SELECT attname
          FROM pg_index
          JOIN pg_attribute ON attrelid = relation AND attnum = ANY (indkey)
         WHERE indrelid = relation AND (indexrelid = key OR indisunique AND NOT keyed AND indpred IS NULL AND indexprs IS NULL)
         UNION ALL
        SELECT attname
          FROM pg_attribute
          LEFT JOIN pg_attrdef e ON adrelid = relation AND adnum = attnum
         WHERE attrelid = relation AND NOT keyed -- the ids that a sequence or a default gives out
           AND (attidentity <> '' OR atthasdef AND atttypid = 'uuid'::regtype OR EXISTS (
                SELECT FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = e.oid AND refclassid = 'pg_class'::regclass AND refobjid <> relation)));
    IF restorable THEN
        needed := needed || ARRAY(
            SELECT attname -- constraints, unique indexes, policies and the condition for final rows
              FROM pg_depend d
              JOIN pg_attribute ON attrelid = d.refobjid AND attnum = d.refobjsubid
             WHERE d.refclassid = 'pg_class'::regclass AND d.refobjid = ANY (behind) AND d.refobjsubid > 0
               AND CASE d.classid
                   WHEN 'pg_constraint'::regclass THEN (SELECT contype <> 'n' FROM pg_constraint WHERE oid = d.objid)
                   WHEN 'pg_class'::regclass THEN (SELECT indisunique FROM pg_index WHERE indexrelid = d.objid)
                   WHEN 'pg_trigger'::regclass THEN (SELECT tgfoid = 'weir.mark_final'::regproc FROM pg_trigger WHERE oid = d.objid)
                   ELSE d.classid = 'pg_policy'::regclass END
             UNION ALL
            SELECT attname -- partition keys
              FROM pg_depend d
              JOIN pg_attribute ON attrelid = d.objid AND attnum = d.objsubid
             WHERE d.classid = 'pg_class'::regclass AND d.objid = ANY (behind) AND d.objsubid > 0 AND d.deptype = 'i'
             UNION ALL
            SELECT attname -- a trigger of the application's may compute the usage from them
              FROM pg_trigger t
              JOIN pg_proc p ON p.oid = t.tgfoid AND p.pronamespace <> 'weir'::regnamespace
              JOIN pg_attribute ON attrelid = relation AND attnum > 0 AND strpos(lower(p.prosrc || encode(t.tgargs, 'escape')), lower(attname)) > 0
             WHERE t.tgrelid = ANY (behind) AND t.tgtype & 7 = 7 -- BEFORE INSERT FOR EACH ROW
             UNION ALL
            SELECT attname
              FROM pg_attribute
             WHERE attrelid = relation AND attnum > 0 AND attnotnull AND NOT atthasdef AND weir.blank(atttypid) IS NULL);
    END IF;
    needed := needed || ARRAY(
        SELECT base.attname
          FROM pg_attribute generated
          JOIN pg_attrdef e ON e.adrelid = relation AND e.adnum = generated.attnum
         CROSS JOIN LATERAL (SELECT * FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = e.oid OFFSET 0) d
          JOIN pg_attribute base ON base.attrelid = relation AND d.refobjid = relation AND base.attnum = d.refobjsubid
         WHERE generated.attrelid = relation AND (generated.attgenerated = 'v' OR restorable AND generated.attgenerated = 's')
           AND (generated.attname = ANY (needed) OR restorable AND generated.attnotnull));
    RETURN ARRAY(
        SELECT CASE WHEN attname <> ALL (needed) AND NOT (restorable AND (SELECT typnotnull FROM pg_type WHERE oid = atttypid)) THEN attname END
          FROM pg_attribute
         WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped
         ORDER BY attnum);
END
$function$;

CREATE TRIGGER refuse_distributed BEFORE INSERT ON weir.cursors FOR EACH ROW WHEN (new.source <> 'usage')
        EXECUTE FUNCTION weir.refuse_distributed();

CREATE TRIGGER refuse_distributed BEFORE INSERT ON weir.subscriptions FOR EACH ROW
        EXECUTE FUNCTION weir.refuse_distributed();

REVOKE ALL ON FUNCTION weir.rows_with_quantities, weir.refuse_distributed,
                       weir.drifting_meters,
                       weir.note_changed_rows,
                       weir.record_deleted_spans,
                       weir.returned_counters FROM PUBLIC;
-- +goose StatementEnd
