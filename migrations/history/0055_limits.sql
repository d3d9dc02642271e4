-- +goose Up

-- Limits on a tenant's usage of a meter in a billing period. Each step that the usage reaches enqueues one item a period.
CREATE TABLE weir.thresholds (
    tenant_key text COLLATE "C" NOT NULL,                  -- '': each tenant that has no row of its own for the meter and lane
    meter      text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL,                  -- the lane of the items
    quantity   numeric,                                    -- the limit; NULL: the tenant has none
    steps      numeric[] NOT NULL DEFAULT '{100}',         -- in percent of it
    since      timestamptz NOT NULL DEFAULT now(),         -- when it was set: it doesn't hold for periods that had ended

    CONSTRAINT thresholds_pkey PRIMARY KEY (tenant_key, meter, exporter),
    CONSTRAINT thresholds_exporter_is_a_lowercase_word CHECK (exporter ~ '^[a-z][a-z0-9_]{0,62}$'),
    CONSTRAINT thresholds_quantity_is_above_0 CHECK (quantity > 0 AND quantity < 1e30 AND scale(quantity) <= 20),
    CONSTRAINT thresholds_steps_are_1_to_20_percentages_above_0
        CHECK ((cardinality(steps) >= 1 AND cardinality(steps) <= 20 AND 0 < ALL (steps) AND 1e6 >= ALL (steps) AND length(steps::text) <= 500) IS TRUE)
);

-- The steps that tenants have reached. A row outlives its item, and says that its period has had that item: the period
-- that contains its time, wherever the edges are by now.
CREATE TABLE weir.crossings (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL,
    quantity   numeric NOT NULL,                           -- the limit,
    step       numeric NOT NULL,                           -- and the percentage of it
    begins     timestamptz NOT NULL,                       -- the period's start, as the item has it
    at         timestamptz NOT NULL,                       -- of the period's latest usage then
    total      numeric NOT NULL,                           -- the usage so far then

    CONSTRAINT crossings_pkey PRIMARY KEY (tenant_key, meter, exporter, quantity, step, begins)
);

-- How far each tenant is from its next step in a period, so that a pass need not add up a month of windows to know that
-- it hasn't reached it. Only who has locked the cursor writes here.
--
-- Invariant: unless the gauge is due, the period's total has to grow by room or more to reach a step.
CREATE TABLE weir.gauges (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    begins     timestamptz NOT NULL,
    ends       timestamptz NOT NULL,
    room       numeric,                                    -- NULL: no step is left, or the gauge is due anyway
    due_at     timestamptz,                                -- a pass compares total and steps then; -infinity: the pass that has set it
    elsewhere  numeric DEFAULT 0,                          -- the total of other databases; NULL: one of them enqueues the items
    problem    text,                                       -- why the latest comparison has failed

    CONSTRAINT gauges_pkey PRIMARY KEY (tenant_key, meter, begins)
) WITH (fillfactor = 50, autovacuum_vacuum_scale_factor = 0.02);

CREATE INDEX gauges_due_idx ON weir.gauges (due_at) WHERE due_at IS NOT NULL;

-- +goose StatementBegin
-- Returns a tenant's rows of a meter that no pass has counted, in groups that keep what the aggregate needs. Rows that a
-- pass couldn't count either are left out.
--
-- THE FUNCTION MUST BE STABLE, like those that call it: cursors, rows and windows are then read under one snapshot.
CREATE FUNCTION weir.uncounted_usage(tenant text, meter_name text, during tstzrange, aggregate text) RETURNS jsonb
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    present  pg_snapshot := pg_current_snapshot();
    query    text := $q$
        SELECT coalesce(jsonb_agg(g), '[]')
          FROM (SELECT min(at) AS at, max(at) AS last_at, dimensions, key, sum(value) AS value, sum(CASE WHEN value < 0 THEN -1 ELSE 1 END) AS count,
                       max(value) AS max, CASE $4 WHEN 'last' THEN (max(ARRAY[extract(epoch FROM at), value]))[2] ELSE min(value) END AS last
                  FROM (SELECT at, round(value, least(scale(value), 20)) AS value, CASE WHEN $4 NOT IN ('sum', 'count') THEN dimensions END AS dimensions,
                               CASE WHEN $4 IN ('unique', 'time_weighted') THEN key END COLLATE "C" AS key
                          FROM (SELECT value, at, dimensions, key FROM weir.%I WHERE (%s) AND tenant_key = $1 COLLATE "C" AND meter = $2 COLLATE "C" OFFSET 0) r
                         WHERE at <@ $3 AND abs(value) < 1e30 AND (key IS NULL OR octet_length(key) <= 255)
                           AND (dimensions IS NULL OR jsonb_typeof(dimensions) = 'object' AND octet_length(dimensions::text) <= 800)) r
                 GROUP BY CASE $4 WHEN 'time_weighted' THEN at ELSE date_bin('1 hour', at, '2000-01-01Z') END, dimensions, key) g$q$;
    source   record;
    recent   text;
    id       xid8;
    part     jsonb;
    groups   jsonb := '[]';
BEGIN
    FOR source IN SELECT CASE c.source WHEN 'usage' THEN 'usage' ELSE 'source_' || c.source END AS relation, c.snapshot, c.copied FROM weir.cursors c LOOP
        IF source.copied OR pg_snapshot_xmax(source.snapshot) > pg_snapshot_xmax(present) THEN
            RAISE EXCEPTION 'weir can''t tell which rows of weir.% are counted, since their transaction ids aren''t this server''s', source.relation
                USING ERRCODE = 'object_not_in_prerequisite_state', HINT = 'Run weir doctor.';
        END IF;
        -- The ids are written out, so that the planner finds their partitions. A transaction that still runs shows no rows, and
        -- may have millions that the index would lead to: it is then among the oldest.
        SELECT concat_ws(' OR ', 'false',
               (SELECT string_agg(format('xact >= %L AND xact < %L', lower(r), upper(r)), ' OR ')
                  FROM unnest(int8multirange(int8range(pg_snapshot_xmax(source.snapshot)::text::bigint, pg_snapshot_xmax(present)::text::bigint))
                              - (SELECT coalesce(range_agg(int8range(x::text::bigint, x::text::bigint, '[]')), '{}')
                                   FROM (SELECT x FROM pg_snapshot_xip(present) x WHERE x >= pg_snapshot_xmax(source.snapshot) LIMIT 3) oldest)) r),
               (SELECT format('xact = ANY (%L)', array_agg(x))
                  FROM (SELECT x FROM pg_snapshot_xip(source.snapshot) x WHERE pg_visible_in_snapshot(x, present)
                         UNION ALL
                        SELECT x FROM pg_current_xact_id_if_assigned() x WHERE x IS NOT NULL) ended
                HAVING count(*) > 0))
          INTO recent;
        CONTINUE WHEN recent = 'false';
        BEGIN
            EXECUTE format(query, source.relation, recent) INTO part USING tenant, meter_name, during, aggregate;
            groups := groups || part;
        EXCEPTION WHEN data_exception THEN -- an attached table's view fails for a row, whose transaction waits
            FOR id IN EXECUTE format('SELECT DISTINCT xact FROM weir.%I WHERE %s', source.relation, recent) LOOP
                BEGIN
                    EXECUTE format(query, source.relation, format('xact = %L', id)) INTO part USING tenant, meter_name, during, aggregate;
                    groups := groups || part;
                EXCEPTION WHEN data_exception THEN
                    NULL;
                END;
            END LOOP;
        END;
    END LOOP;
    RETURN groups;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- A tenant's total of a meter between two edges, over all series. This is its only definition. With uncounted, it includes
-- the rows that no pass has counted. latest is the time of the latest usage in it, and NULL if there is none. additive says
-- whether the totals of several databases add up. All are NULL for an unknown meter.
--
-- A window that an edge divides counts where its usage began. One that has moved to another database counts there.
CREATE FUNCTION weir.period_total(tenant text, meter_name text, begins timestamptz, ends timestamptz, uncounted boolean,
                                  OUT total numeric, OUT latest timestamptz, OUT additive boolean)
LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_sort = on SET jit = off SET max_parallel_workers_per_gather = 0
SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_column
DECLARE
    kind    text;
    spans   tstzmultirange; -- when the meter has that aggregate
    listed  text[];         -- its dimensions as the period begins
    loose   jsonb;          -- the usage that is in no window
    part    numeric;
    newest  timestamptz;
    reached timestamptz;
BEGIN
    -- A new aggregate is billed on top of the old one.
    FOR kind, spans, listed IN
        SELECT aggregate, range_agg(span), (array_agg(dimensions::text ORDER BY valid_from) FILTER (WHERE span && tstzrange(begins, ends)))[1]::text[]
          FROM (SELECT *, tstzrange(valid_from, lead(valid_from) OVER (ORDER BY valid_from)) AS span FROM weir.meters WHERE meter = meter_name) m
         GROUP BY aggregate
        HAVING bool_or(span && tstzrange(begins, ends))
    LOOP
        spans := spans * tstzmultirange(tstzrange(CASE WHEN kind NOT IN ('last', 'time_weighted') THEN begins END, ends));
        SELECT coalesce(jsonb_agg(t), '[]') INTO loose
          FROM weir.cursors c, LATERAL (
               SELECT from_at AS at, last_at, dimensions::jsonb, key, value, count, max, last
                 FROM weir.strays t
                WHERE (t.source, t.meter, t.tenant_key) = (c.source, meter_name, tenant) AND t.from_at <@ spans
               OFFSET 0) t;
        IF uncounted THEN
            loose := loose || weir.uncounted_usage(tenant, meter_name, range_merge(spans), kind);
        END IF;
        IF kind IN ('sum', 'count') OR kind = 'time_weighted' AND ends < now() - interval '840 hours' THEN -- retention thins out old levels
            WITH RECURSIVE sources (source) AS ( -- the index begins with them
                SELECT min(source) FROM weir.windows
                 UNION ALL
                SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM (SELECT w.* FROM sources s, LATERAL (
                           SELECT sum(total) AS total, max(CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END) AS last_at
                             FROM weir.windows w
                            WHERE (w.source, w.tenant_key, w.meter) = (s.source, tenant, meter_name) AND w.from_at > begins - interval '1 hour' AND w.from_at < ends
                              AND w.aggregate = kind AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends) w
                     UNION ALL
                    SELECT CASE kind WHEN 'sum' THEN value WHEN 'count' THEN count END, last_at
                      FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, value numeric, count numeric)
                     WHERE at <@ spans) u;
        ELSIF kind IN ('max', 'unique') THEN
            WITH own AS MATERIALIZED (
                SELECT source, from_at, dimensions, total, CASE WHEN last_at < ends THEN last_at ELSE coalesce(first_at, from_at) END AS last_at,
                       row_number() OVER (PARTITION BY dimensions ORDER BY total DESC) = 1 AS largest
                  FROM weir.windows w
                 WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate IN ('max', 'unique') AND w.aggregate = kind
                   AND coalesce(w.first_at, w.from_at) >= begins AND coalesce(w.first_at, w.from_at) < ends AND w.carried IS DISTINCT FROM w.rows
            ), pieces AS MATERIALIZED (
                SELECT s.dimensions COLLATE "C" AS dimensions, l.key COLLATE "C" AS key, l.max, l.last_at
                  FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, dimensions jsonb, key text, max numeric), weir.series(l.dimensions, listed) s
                 WHERE l.at <@ spans
            ), further AS ( -- the keys that may be missing from their series' largest window
                SELECT o.dimensions, k.key
                  FROM own o, LATERAL (
                       SELECT key FROM weir.seen k
                        WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions) = (o.source, tenant, meter_name, o.from_at, o.dimensions)
                       OFFSET 0) k
                 WHERE NOT o.largest
                 UNION
                SELECT dimensions, key FROM pieces WHERE key <> ''
            )
            SELECT CASE kind
                   WHEN 'max' THEN (SELECT sum(total) FROM (SELECT max(total) AS total FROM (SELECT dimensions, total FROM own UNION ALL SELECT dimensions, max FROM pieces) u GROUP BY dimensions) s)
                   ELSE (SELECT coalesce(sum(total), 0) FROM own WHERE largest)
                      + (SELECT count(*)
                           FROM further f
                           LEFT JOIN own o ON o.largest AND o.dimensions = f.dimensions
                          WHERE (SELECT true FROM weir.seen k
                                  WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions, k.key) = (o.source, tenant, meter_name, o.from_at, o.dimensions, f.key)) IS NULL) END,
                   greatest((SELECT max(last_at) FROM own), (SELECT max(last_at) FROM pieces))
              INTO part, newest;
        ELSIF kind = 'last' THEN -- a series keeps its level from earlier periods
            WITH RECURSIVE series (dimensions) AS (
                SELECT min(w.dimensions) FROM weir.windows w WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'last'
                 UNION ALL
                SELECT (SELECT min(w.dimensions) FROM weir.windows w WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'last' AND w.dimensions > s.dimensions)
                  FROM series s
                 WHERE s.dimensions IS NOT NULL
            ), levels AS MATERIALIZED (
                SELECT DISTINCT ON (dimensions) *
                  FROM (SELECT w.*
                          FROM series s, LATERAL (
                               SELECT from_at FROM weir.windows w
                                WHERE (w.tenant_key, w.meter, w.dimensions) = (tenant, meter_name, s.dimensions) AND w.aggregate = 'last' AND w.from_at < ends AND w.last_at < ends
                                ORDER BY w.from_at DESC
                                LIMIT 1) n, LATERAL (
                               SELECT dimensions, total, last_at, names, carried IS DISTINCT FROM rows AS here FROM weir.windows w
                                WHERE (w.tenant_key, w.meter, w.dimensions) = (tenant, meter_name, s.dimensions) AND w.aggregate = 'last'
                                  AND w.from_at BETWEEN date_trunc('hour', n.from_at, 'UTC') AND n.from_at AND w.last_at < ends
                               OFFSET 0) w
                         UNION ALL
                        SELECT s.dimensions, l.last, l.last_at, m.dimensions, true
                          FROM jsonb_to_recordset(loose) AS l (at timestamptz, last_at timestamptz, dimensions jsonb, last numeric),
                               LATERAL (SELECT dimensions FROM weir.meters WHERE meter = meter_name AND valid_from <= l.at ORDER BY valid_from DESC LIMIT 1) m,
                               weir.series(l.dimensions, m.dimensions) s
                         WHERE l.at <@ spans) u
                 ORDER BY dimensions, last_at DESC, total DESC
            )
            SELECT sum(total), max(last_at) INTO part, newest
              FROM levels -- another list of dimensions ends all series
             WHERE here AND (names = (SELECT names FROM levels ORDER BY last_at DESC LIMIT 1)) IS NOT FALSE;
        ELSIF EXISTS (SELECT FROM weir.tenants WHERE tenant_key = tenant AND state = 'moved') THEN -- its levels have gone along
            SELECT 0, greatest(max(last_at), (SELECT max(last_at) FROM jsonb_to_recordset(loose) AS l (last_at timestamptz))) INTO part, newest
              FROM weir.windows w
             WHERE (w.tenant_key, w.meter) = (tenant, meter_name) AND w.aggregate = 'time_weighted' AND w.held = 'tenant_moved' AND w.from_at < ends;
        ELSE -- Level × time, up to now. A period's last two minutes are billed ahead.
            reached := CASE WHEN ends <= now() + interval '2 minutes' THEN ends ELSE now() END;
            WITH settings AS MATERIALIZED (
                SELECT * FROM weir.weighted_meters WHERE meter = meter_name
            ), pieces AS MATERIALIZED (
                SELECT d.dimensions COLLATE "C" AS dimensions, coalesce(l.key, '') COLLATE "C" AS key, l.last_at AS at, l.last AS level, s.names
                  FROM jsonb_to_recordset(loose) AS l (last_at timestamptz, dimensions jsonb, key text, last numeric)
                  JOIN settings s ON l.last_at >= s.valid_from AND l.last_at < s.valid_to, weir.series(l.dimensions, s.names) d
            ), series AS ( -- The running sums of weir.levels hold before fresh.
                SELECT dimensions, min(at) AS fresh
                  FROM (SELECT dimensions, stale_from AS at FROM weir.accruals WHERE (tenant_key, meter) = (tenant, meter_name) UNION ALL SELECT dimensions, at FROM pieces) u
                 GROUP BY 1
            ), areas AS ( -- from the start of time to either end
                SELECT e.dimensions, m.sign * (coalesce(b.area, 0) + coalesce(c.area, 0)) / s.seconds AS area
                  FROM series e
                  JOIN settings s ON greatest(begins, s.valid_from) < least(reached, s.valid_to)
                 CROSS JOIN LATERAL (VALUES (-1::numeric(21, 20), greatest(begins, s.valid_from)), (1, least(reached, s.valid_to))) m (sign, at)
                  LEFT JOIN LATERAL (
                       SELECT l.total * extract(epoch FROM m.at) - l.moment AS area
                         FROM weir.levels l
                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= s.era AND l.at < least(e.fresh, m.at)
                        ORDER BY l.at DESC
                        LIMIT 1) b ON true
                 CROSS JOIN LATERAL (
                       SELECT sum((c.level - coalesce(c.previous,
                                  (SELECT CASE WHEN o.names = s.names THEN o.level END
                                     FROM weir.levels o -- compared as a row, so that only the primary key fits
                                    WHERE (o.tenant_key, o.meter, o.dimensions) = (tenant, meter_name, e.dimensions)
                                      AND o.key BETWEEN c.key AND c.key AND (o.key, o.at) < (c.key, c.at) AND (o.key, o.at) >= (c.key, s.era)
                                    ORDER BY o.key DESC, o.at DESC
                                    LIMIT 1), 0)) * (extract(epoch FROM m.at) - extract(epoch FROM c.at))) AS area
                         FROM (SELECT key, at, min(level) AS level, lag(min(level)) OVER (PARTITION BY key ORDER BY at) AS previous
                                 FROM (SELECT key, at, CASE WHEN names = s.names THEN level ELSE 0 END AS level
                                         FROM weir.levels l
                                        WHERE (l.tenant_key, l.meter, l.dimensions) = (tenant, meter_name, e.dimensions) AND l.at >= greatest(e.fresh, s.era) AND l.at < m.at
                                        UNION ALL
                                       SELECT key, at, level FROM pieces p WHERE p.dimensions = e.dimensions AND p.at >= s.era AND p.at < m.at) u
                                WHERE e.fresh < m.at
                                GROUP BY key, at) c) c
            )
            SELECT sum(area), CASE WHEN sum(area) <> 0 THEN CASE WHEN reached < ends THEN reached ELSE begins + (ends - begins) / 2 END END INTO part, newest
              FROM (SELECT round(sum(area), 9) AS area FROM areas GROUP BY dimensions) a;
        END IF;
        total := trim_scale(coalesce(total, 0) + coalesce(part, 0));
        latest := greatest(latest, newest);
        additive := additive IS NOT FALSE AND kind IN ('sum', 'count');
    END LOOP;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- A tenant's usage of a meter in the billing period of a moment: that of all rows in this database which the caller's
-- snapshot shows, counted or not.
CREATE FUNCTION weir.usage_so_far(tenant_key text, meter text, at timestamptz DEFAULT now(), OUT total numeric, OUT begins timestamptz, OUT ends timestamptz)
LANGUAGE plpgsql STABLE SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    IF (tenant_key <> '' AND isfinite(at)) IS NOT TRUE THEN
        RAISE EXCEPTION 'weir.usage_so_far: it needs a tenant_key and a time' USING ERRCODE = 'invalid_parameter_value';
    END IF;
    SELECT p.begins, p.ends INTO begins, ends FROM weir.period(usage_so_far.tenant_key, usage_so_far.meter, usage_so_far.at) p;
    total := (weir.period_total(tenant_key, meter, begins, ends, true)).total;
    IF total IS NULL THEN
        RAISE EXCEPTION 'weir.usage_so_far: there is no meter %', to_json(left(meter, 100))
            USING ERRCODE = 'invalid_parameter_value', HINT = 'Add it to usage.meters, and restart the relays.';
    END IF;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- A changed threshold leaves a request for the next aggregation pass, as a changed customer does.
CREATE FUNCTION weir.note_threshold() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_RELID <> 'weir.thresholds'::regclass THEN
        RAISE EXCEPTION 'weir.note_threshold() belongs to weir.thresholds alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_WHEN = 'BEFORE' THEN
        NEW.since := now();
        RETURN NEW;
    ELSIF TG_OP <> 'UPDATE' OR OLD IS DISTINCT FROM NEW THEN
        INSERT INTO weir.flushes (tenant_key, edge)
        SELECT DISTINCT t, timestamptz '-infinity' FROM unnest(ARRAY[OLD.tenant_key, NEW.tenant_key, CASE TG_OP WHEN 'TRUNCATE' THEN '' END]) t WHERE t IS NOT NULL;
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Makes gauges due, in the transaction of whoever writes windows or takes requests: also in that of an older relay.
--
--   - A window's gain is taken from the room of its period's gauge. No total grows by more than its windows do.
--   - A request says that a tenant's edges, meters or thresholds have changed, so its gauges are made anew.
--
-- Counting doesn't depend on it: if it fails, it leaves a request for all tenants.
CREATE FUNCTION weir.note_gauges() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET lock_timeout = '50ms' SET enable_seqscan = off SET enable_sort = on SET jit = off
SET enable_hashjoin = on SET enable_mergejoin = on AS $$
BEGIN
    IF TG_RELID NOT IN ('weir.windows'::regclass, 'weir.flushes'::regclass) THEN
        RAISE EXCEPTION 'weir.note_gauges() belongs to weir.windows and weir.flushes alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF NOT EXISTS (SELECT FROM changed) OR NOT EXISTS (SELECT FROM weir.thresholds) AND NOT EXISTS (SELECT FROM weir.gauges) THEN
        RETURN NULL;
    END IF;
    BEGIN
        -- A pass's gains look up their gauges; requests may be for all of them.
        PERFORM set_config(name, (TG_RELID = 'weir.flushes'::regclass)::text, true) FROM unnest('{enable_hashjoin,enable_mergejoin}'::text[]) name;
        IF TG_RELID = 'weir.windows'::regclass THEN
            EXECUTE format($q$
            WITH gained AS ( -- A new level may replace any other, so all of it is gain.
                SELECT tenant_key, meter, at, sum(sign * total) AS gain
                  FROM (SELECT tenant_key, meter, total, sign, CASE aggregate WHEN 'last' THEN total END AS level,
                               CASE aggregate WHEN 'last' THEN last_at ELSE coalesce(first_at, from_at) END AS at
                          FROM (SELECT *, 1 AS sign FROM changed %s) w) w
                 GROUP BY tenant_key, meter, at, level
                HAVING sum(sign) > 0 OR sum(sign * total) <> 0 AND level IS NULL
            ), placed AS MATERIALIZED (
                SELECT w.*, g.*
                  FROM gained w
                  LEFT JOIN LATERAL (SELECT ctid AS place, room FROM weir.gauges g WHERE (g.tenant_key, g.meter) = (w.tenant_key, w.meter) AND g.begins <= w.at AND g.ends > w.at LIMIT 1) g ON true
            ), taken AS (
                UPDATE weir.gauges g
                   SET room = g.room - w.gain, due_at = CASE WHEN g.room <= w.gain THEN '-infinity' ELSE g.due_at END
                  FROM (SELECT place, sum(gain) AS gain FROM placed WHERE room IS NOT NULL GROUP BY place) w
                 WHERE g.ctid = w.place AND w.gain > 0
            )
            INSERT INTO weir.gauges (tenant_key, meter, begins, ends, due_at)
            SELECT DISTINCT w.tenant_key, w.meter, p.begins, p.ends, timestamptz '-infinity'
              FROM (SELECT * FROM placed w
                     WHERE CASE WHEN place IS NULL THEN (SELECT true FROM weir.thresholds t WHERE t.tenant_key IN ('', w.tenant_key) AND t.meter = w.meter LIMIT 1) END
                    OFFSET 0) w, weir.period(w.tenant_key, w.meter, w.at) p
                ON CONFLICT DO NOTHING$q$, -- a request will make that gauge anew
            CASE TG_OP WHEN 'UPDATE' THEN 'UNION ALL SELECT *, -1 FROM earlier' END);
        ELSIF EXISTS (SELECT FROM changed WHERE edge IS NOT NULL) THEN
            EXECUTE format($q$
            WITH RECURSIVE asked AS MATERIALIZED (
                SELECT tenant_key, array_agg(DISTINCT edge) FILTER (WHERE isfinite(edge) AND edge < now()) AS edges FROM changed WHERE edge IS NOT NULL GROUP BY 1
            ), used AS (
                (SELECT source, tenant_key, meter FROM weir.windows WHERE %1$s AND EXISTS (SELECT FROM weir.thresholds WHERE tenant_key = '') ORDER BY 1, 2, 3 LIMIT 1)
                 UNION ALL
                SELECT w.* FROM used u, LATERAL (
                       SELECT source, tenant_key, meter FROM weir.windows w WHERE (w.source, w.tenant_key, w.meter) > (u.source, u.tenant_key, u.meter) ORDER BY 1, 2, 3 LIMIT 1) w
            ), old AS MATERIALIZED (
                SELECT tenant_key, meter, begins FROM weir.gauges WHERE %1$s OR tenant_key = ANY (ARRAY(SELECT tenant_key FROM asked))
            ), watched AS MATERIALIZED (
                SELECT tenant_key, meter, array_agg(begins) FILTER (WHERE begins IS NOT NULL) AS moments
                  FROM (TABLE old
                         UNION ALL
                        SELECT tenant_key, meter, NULL FROM used
                         UNION ALL
                        SELECT tenant_key, meter, NULL FROM weir.thresholds WHERE tenant_key <> '' AND (%1$s OR tenant_key = ANY (ARRAY(SELECT tenant_key FROM asked)))) u
                 GROUP BY 1, 2
                HAVING (SELECT true FROM weir.thresholds t WHERE t.tenant_key IN ('', u.tenant_key) AND t.meter = u.meter LIMIT 1)
            ), wanted AS MATERIALIZED ( -- a request for all tenants doesn't delay that for one
                SELECT DISTINCT w.tenant_key, w.meter, p.begins, p.ends, CASE WHEN a.tenant_key IS NULL THEN now() ELSE now() - interval '1 hour' END AS due_at
                  FROM watched w
                  LEFT JOIN asked a USING (tenant_key), unnest(w.moments || a.edges || now()) moment, weir.period(w.tenant_key, w.meter, moment) p
            ), stale AS (
                DELETE FROM weir.gauges g
                 USING (TABLE old EXCEPT SELECT tenant_key, meter, begins FROM wanted) s
                 WHERE (g.tenant_key, g.meter, g.begins) = (s.tenant_key, s.meter, s.begins)
            )
            INSERT INTO weir.gauges AS g (tenant_key, meter, begins, ends, due_at)
            TABLE wanted
                ON CONFLICT (tenant_key, meter, begins) DO UPDATE
               SET ends = excluded.ends, due_at = least(g.due_at, excluded.due_at), elsewhere = CASE WHEN g.ends = excluded.ends THEN g.elsewhere ELSE 0 * g.elsewhere END$q$,
            (EXISTS (SELECT FROM changed WHERE tenant_key = '' AND edge IS NOT NULL))::text);
        END IF;
    EXCEPTION WHEN OTHERS THEN
        INSERT INTO weir.flushes (tenant_key, edge) VALUES ('', '-infinity');
    END;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

REVOKE ALL ON FUNCTION weir.uncounted_usage, weir.period_total, weir.usage_so_far, weir.note_threshold, weir.note_gauges FROM PUBLIC;

CREATE TRIGGER renew BEFORE UPDATE ON weir.thresholds FOR EACH ROW
    WHEN (OLD.since = NEW.since AND (OLD.quantity, OLD.steps) IS DISTINCT FROM (NEW.quantity, NEW.steps)) EXECUTE FUNCTION weir.note_threshold();
CREATE TRIGGER note AFTER INSERT OR UPDATE OR DELETE ON weir.thresholds FOR EACH ROW EXECUTE FUNCTION weir.note_threshold();
CREATE TRIGGER note_all AFTER TRUNCATE ON weir.thresholds FOR EACH STATEMENT EXECUTE FUNCTION weir.note_threshold();

-- A pass writes windows before it takes requests, so the locks come in that order.
CREATE TRIGGER gauge_added AFTER INSERT ON weir.windows REFERENCING NEW TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION weir.note_gauges();
CREATE TRIGGER gauge_changed AFTER UPDATE ON weir.windows REFERENCING OLD TABLE AS earlier NEW TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION weir.note_gauges();
CREATE TRIGGER gauge AFTER DELETE ON weir.flushes REFERENCING OLD TABLE AS changed FOR EACH STATEMENT EXECUTE FUNCTION weir.note_gauges();
