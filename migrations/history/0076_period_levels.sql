-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.edges ADD COLUMN IF NOT EXISTS kinds jsonb;

ALTER TABLE weir.periods ADD COLUMN IF NOT EXISTS renews timestamp with time zone;

ALTER TABLE weir.periods ADD COLUMN IF NOT EXISTS fate text;

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS abandoned numeric;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_level_idx;

CREATE INDEX CONCURRENTLY windows_level_idx ON weir.windows (hashtext(meter || destination::text), billed_at) WHERE (aggregate || ''::text) = 'last'::text;

-- +goose StatementBegin
-- What the earlier lines of a billing period bill for a last value. Each bills the latest item that reached it in time.
-- If that is in doubt, the higher level counts, so the period is never billed too much. A window stands for its items
-- if those are gone.
CREATE OR REPLACE FUNCTION weir.billed_level(tenants text[], meter_name text, target jsonb, moment timestamp with time zone)
 RETURNS numeric
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    during tstzrange;
    closed timestamptz;
    billed numeric := 0;
BEGIN
    FOR during, closed IN SELECT * FROM weir.earlier_lines(tenants, meter_name, target ->> 'customer', moment) LOOP
        SELECT billed + greatest((max(possible))[2], (max(certain))[2], 0) INTO billed
          FROM (SELECT i.*
                  FROM weir.windows w, LATERAL (
                       SELECT max(item) AS possible,
                              max(item) FILTER (WHERE stamp < date_trunc('minute', upper(during))
                                                  AND accepted_at < upper(during)) AS certain
                         FROM (SELECT) one
                         LEFT JOIN (weir.window_items(w) JOIN weir.deliveries USING (id)) ON true,
                              coalesce(at, billed_at) stamp,
                              LATERAL (SELECT ARRAY[extract(epoch FROM stamp), coalesce(value, emitted)]) v (item)
                        WHERE stamp <@ during AND (coalesce(first_attempt_at, made) < closed) IS NOT FALSE) i
                 WHERE hashtext(meter || destination::text) = hashtext(meter_name || target::text) AND destination = target
                   AND aggregate || '' = 'last' AND revision > 0 AND from_at < upper(during)
                   AND billed_at < upper(during) + interval '1 hour' -- one that a late edge has torn has items on both sides
                   AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour' AND possible IS NOT NULL
                 ORDER BY billed_at DESC
                 LIMIT 5) latest; -- The series of an hour take turns to send.
    END LOOP;
    RETURN billed;
END
$function$;
REVOKE ALL ON ROUTINE weir.billed_level(text[],text,jsonb,timestamp with time zone) FROM PUBLIC;

-- The lines of a customer's billing period that a new price has ended by a moment, as its tenants' edges show them. The
-- parts that the provider has dropped are left out. A line takes no item that is sent after closed; NULL: unknown.
--
-- The clocks may differ by 10 seconds. If weir knew no edge yet at the time of the change, they may differ by more, as
-- on a test clock. Then only the time at which it was learnt is certain.
CREATE OR REPLACE FUNCTION weir.earlier_lines(tenants text[], meter_name text, customer text, moment timestamp with time zone)
 RETURNS TABLE(during tstzrange, closed timestamp with time zone)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT tstzrange(greatest(previous, p.begins), at),
       CASE WHEN learnt IS NOT NULL THEN least(added_at, CASE WHEN followed < at THEN at + interval '10 seconds' END) END
  FROM (SELECT *, lag(at) OVER (ORDER BY at, added_at) AS previous, min(added_at) OVER () AS followed,
               max(at) FILTER (WHERE effect = 'period') OVER () AS began
          FROM weir.edges, coalesce(kinds ->> meter_name, kind) effect
         WHERE tenant_key = ANY (tenants) AND at <= moment
           AND (meter_name = ANY (meters) AND learnt ->> meter_name = customer) IS NOT FALSE) e
  LEFT JOIN weir.period(tenant_key, meter_name, at - interval '1 second') p -- one whose bounds aren't edges
    ON learnt IS NULL AND (p.assumed OR p.anchor IS NULL)
 WHERE effect = 'price' AND (at > greatest(began, previous) AND p.ends > moment) IS NOT FALSE
$function$;
REVOKE ALL ON ROUTINE weir.earlier_lines(text[],text,text,timestamp with time zone) FROM PUBLIC;

-- The latest window of each series of a tenant's last values, among those that begin by a moment and have all their
-- usage before a bound. The window is NULL for a series that has none. The tenant's level is the sum of level, which is
-- 0 for a series that another list of dimensions has ended. This is its only definition.
CREATE OR REPLACE FUNCTION weir.last_levels(tenant text, meter_name text, moment timestamp with time zone, bound timestamp with time zone)
 RETURNS TABLE(series text, latest weir.windows, level numeric, newest boolean)
 LANGUAGE sql
 STABLE ROWS 2
AS $function$
WITH RECURSIVE windows AS NOT MATERIALIZED (
    SELECT *, w AS whole FROM weir.windows w WHERE tenant_key = tenant AND meter = meter_name AND aggregate = 'last'
), list (series) AS (
    SELECT min(dimensions) FROM windows
     UNION ALL
    SELECT (SELECT min(dimensions) FROM windows WHERE dimensions > series) FROM list WHERE series IS NOT NULL
)
SELECT series, whole, CASE WHEN names <> first_value(names) OVER age THEN 0 ELSE total END, row_number() OVER age = 1
  FROM list
  LEFT JOIN LATERAL ( -- One that was counted without an edge begins earlier in the hour, but may have the later level.
       SELECT * FROM windows
        WHERE dimensions = series AND from_at <= moment AND last_at < bound
          AND from_at >= (SELECT date_trunc('hour', from_at, 'UTC') FROM windows
                           WHERE dimensions = series AND from_at <= moment AND last_at < bound
                           ORDER BY from_at DESC
                           LIMIT 1)
        ORDER BY last_at DESC, rows = 0, from_at DESC
        LIMIT 1) w ON true
 WHERE series IS NOT NULL
WINDOW age AS (ORDER BY last_at DESC NULLS LAST, rows = 0)
$function$;
REVOKE ALL ON ROUTINE weir.last_levels(text,text,timestamp with time zone,timestamp with time zone) FROM PUBLIC;

-- The billing period of a tenant's meter at a moment. This is its only definition. Without a meter, all edges hold.
--
--   - Between two edges of the kind period, it runs from one to the other. A change that drops the meter's earlier
--     usage counts as one.
--   - Before the first, it is the calendar month in UTC.
--   - After the last, periods repeat: by as many whole months as lie between the last two edges, or else by one month.
CREATE OR REPLACE FUNCTION weir.period(tenant text, meter_name text, moment timestamp with time zone)
 RETURNS TABLE(begins timestamp with time zone, ends timestamp with time zone, assumed boolean, anchor timestamp with time zone, edge timestamp with time zone, since timestamp with time zone, until timestamp with time zone, send_by timestamp with time zone)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT begins, ends, assumed, anchor, edge, greatest(begins, edge), until,
       -- Some invoices are fixed as their period ends, and the provider's sums lag by a minute. In the last minutes usage waits a
       -- quarter of the time that is left, which bounds the number of items. A draft stays open for 72 hours at most.
       CASE WHEN until > now() - interval '72 hours'
            THEN greatest(until - interval '2 minutes', now() + make_interval(secs => date_part('epoch', until - now()) / 4)) END
  FROM (SELECT CASE WHEN anchor IS NULL THEN date_trunc('month', moment, 'UTC') WHEN closing IS NULL THEN cycle.begins ELSE anchor END AS begins,
               CASE WHEN anchor IS NULL THEN least(closing, (date_trunc('month', moment AT TIME ZONE 'UTC') + interval '1 month') AT TIME ZONE 'UTC')
                    ELSE coalesce(closing, cycle.ends) END AS ends,
               anchor IS NOT NULL AND closing IS NULL AS assumed, anchor, edge, next_edge
          FROM (SELECT edge, next_edge,
                       CASE WHEN edge IS NOT NULL THEN
                       (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at <= moment AND coalesce(e.kinds ->> meter_name, e.kind) <> 'price' AND (meter_name = ANY (e.meters)) IS NOT FALSE) END AS anchor,
                       CASE WHEN next_edge IS NOT NULL THEN
                       (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at > moment AND coalesce(e.kinds ->> meter_name, e.kind) <> 'price' AND (meter_name = ANY (e.meters)) IS NOT FALSE) END AS closing
                  FROM (SELECT (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at <= moment AND (meter_name = ANY (e.meters)) IS NOT FALSE) AS edge,
                               (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at > moment AND (meter_name = ANY (e.meters)) IS NOT FALSE) AS next_edge
                        OFFSET 0) any_kind
                OFFSET 0) around
          LEFT JOIN LATERAL ( -- Months are added to one origin, so that the 31st comes back after a shorter month.
               SELECT (origin + make_interval(months => passed / step * step)) AT TIME ZONE 'UTC' AS begins,
                      (origin + make_interval(months => passed / step * step + step)) AT TIME ZONE 'UTC' AS ends
                 FROM (SELECT anchor AT TIME ZONE 'UTC' AS latest, moment AT TIME ZONE 'UTC' AS utc,
                              (SELECT max(e.at) FROM weir.edges e
                                WHERE e.tenant_key = tenant AND e.at < anchor AND coalesce(e.kinds ->> meter_name, e.kind) <> 'price' AND (meter_name = ANY (e.meters)) IS NOT FALSE) AT TIME ZONE 'UTC' AS previous
                        WHERE anchor IS NOT NULL AND closing IS NULL
                       OFFSET 0) edges,
                      LATERAL (SELECT (12 * (date_part('year', latest) - date_part('year', previous)) + date_part('month', latest) - date_part('month', previous))::int AS apart) a,
                      LATERAL (SELECT CASE WHEN previous + make_interval(months => apart) = latest THEN previous ELSE latest END AS origin,
                                      CASE WHEN previous + make_interval(months => apart) = latest THEN apart ELSE 1 END AS step
                               OFFSET 0) o,
                      LATERAL (SELECT (12 * (date_part('year', utc) - date_part('year', origin)) + date_part('month', utc) - date_part('month', origin))::int AS begun) b,
                      LATERAL (SELECT begun - (origin + make_interval(months => begun) > utc)::int AS passed OFFSET 0) p) cycle ON true
        OFFSET 0) period,
       LATERAL (SELECT least(ends, next_edge) AS until) part
$function$;

-- A tenant's total of a meter between two edges, over all series. This is its only definition. With uncounted, it includes
-- the rows that no pass has counted. latest is the time of the latest usage in it, and NULL if there is none. additive says
-- whether the totals of several databases add up. All are NULL for an unknown meter.
--
-- A window that an edge divides counts where its usage began. One that has moved to another database counts there.
CREATE OR REPLACE FUNCTION weir.period_total(tenant text, meter_name text, begins timestamp with time zone, ends timestamp with time zone, uncounted boolean, OUT total numeric, OUT latest timestamp with time zone, OUT additive boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'on'
 SET jit TO 'off'
 SET max_parallel_workers_per_gather TO '0'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
#variable_conflict use_column
DECLARE
    kind    text;
    spans   tstzmultirange; -- when the meter has that aggregate
    listed  text[];         -- its dimensions as the period begins
    loose   jsonb;          -- the usage that is in no window
    part    numeric;
    newest  timestamptz;
    reached timestamptz;
    planned weir.planned_meters; -- its settings while no relay has stored any
BEGIN
    IF uncounted AND NOT EXISTS (SELECT FROM weir.meters WHERE meter = meter_name)
       AND has_table_privilege('weir.planned_meters', 'SELECT') THEN
        SELECT * INTO planned FROM weir.planned_meters WHERE meter = meter_name;
        IF NOT EXISTS (SELECT FROM weir.planned_meters UNION ALL SELECT FROM weir.meters) THEN
            RAISE WARNING 'weir knows no meters yet, so it takes % for a sum', to_json(left(meter_name, 100))
                USING HINT = 'Run weir migrate up with your configuration, or start a relay.';
            planned.aggregate := 'sum';
        END IF;
    END IF;
    -- A new aggregate is billed on top of the old one.
    FOR kind, spans, listed IN
        SELECT aggregate, range_agg(span), (array_agg(dimensions::text ORDER BY valid_from) FILTER (WHERE span && tstzrange(begins, ends)))[1]::text[]
          FROM (SELECT *, tstzrange(valid_from, lead(valid_from) OVER (ORDER BY valid_from)) AS span FROM weir.meters WHERE meter = meter_name) m
         GROUP BY aggregate
        HAVING bool_or(span && tstzrange(begins, ends))
         UNION ALL
        SELECT planned.aggregate, '{(,)}', planned.dimensions WHERE planned.aggregate IS NOT NULL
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
            WITH levels AS MATERIALIZED (
                SELECT DISTINCT ON (dimensions) *
                  FROM (SELECT dimensions, total, last_at, names, carried IS DISTINCT FROM rows AS here, -1 AS recorded
                          FROM (SELECT (l.latest).* FROM weir.last_levels(tenant, meter_name, ends, ends) l) w
                         WHERE total IS NOT NULL
                         UNION ALL
                        SELECT s.dimensions, l.last, l.last_at, m.dimensions, true, coalesce(l.recorded, 0)
                          FROM jsonb_to_recordset(loose)
                            AS l (at timestamptz, last_at timestamptz, dimensions jsonb, last numeric, recorded numeric),
                               LATERAL ((SELECT dimensions FROM weir.meters WHERE meter = meter_name AND valid_from <= l.at ORDER BY valid_from DESC LIMIT 1)
                                         UNION ALL
                                        SELECT planned.dimensions WHERE planned.aggregate IS NOT NULL) m,
                               weir.series(l.dimensions, m.dimensions) s
                         WHERE l.at <@ spans) u
                 ORDER BY dimensions, last_at DESC, recorded DESC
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
                SELECT valid_from, valid_to, era, names, seconds FROM weir.weighted_meters WHERE meter = meter_name
                 UNION ALL
                SELECT '-infinity', 'infinity', '-infinity', planned.dimensions, extract(epoch FROM planned.unit)
                 WHERE planned.aggregate IS NOT NULL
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
        INSERT INTO weir.usage_events (source, event_id, content, at)
        SELECT source, event_id, content, CASE WHEN at IS NULL THEN 'infinity' ELSE greatest(at, now()) END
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
    SELECT array_agg(n) AS n, array_agg(source) AS source, array_agg(event_id) AS event_id, array_agg(content) AS content, array_agg(at) AS at,
           array_agg(place) FILTER (WHERE place IS NOT NULL) AS too_old
      INTO rest
      FROM judged
     WHERE NOT fresh;

    IF rest.too_old IS NOT NULL THEN
        DELETE FROM weir.usage_events WHERE ctid = ANY (rest.too_old);
    END IF;
    -- This statement sees what the first one has waited for.
    IF rest.n IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content = r.content THEN 'existing' WHEN e.content IS NOT NULL THEN 'different' ELSE 'forgotten' END
          FROM unnest(rest.n, rest.source, rest.event_id, rest.content, rest.at) r (n, source, event_id, content, at)
          LEFT JOIN weir.usage_events e USING (source, event_id)
         ORDER BY r.n;
    END IF;
END
$function$;

-- The levels that add up to a destination's last value, as weir.last_levels() has them. A tenant counts if its latest
-- window is in the period and goes there, and it hasn't left since. So does the given one, if its usage reaches the moment.
CREATE OR REPLACE FUNCTION weir.tenant_levels(tenant text, meter_name text, target jsonb, moment timestamp with time zone, bound timestamp with time zone)
 RETURNS TABLE(level numeric, latest weir.windows)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT level, w
  FROM (SELECT tenant_key
          FROM (SELECT tenant_key, customer FROM weir.customers UNION ALL SELECT tenant_key, customer FROM weir.payers) c
         WHERE hashtext(customer) = hashtext(target ->> 'customer')
         UNION
        SELECT unnest(ARRAY[tenant, target ->> 'customer'])) t (name),
       LATERAL (SELECT sum(level) AS level, (array_agg(latest) FILTER (WHERE newest))[1] AS w
                  FROM weir.last_levels(name, meter_name, moment, bound)
                HAVING count(level) > 0
                OFFSET 0) l
 WHERE name = tenant AND (w).last_at >= moment AND (w).free IS NULL AND ((w).destination = target) IS NOT FALSE
    OR (w).last_at >= (SELECT begins FROM weir.period(name, meter_name, moment))
   AND (SELECT address FROM weir.address(w)) = target
   AND NOT EXISTS (SELECT FROM weir.payer(name, target ->> 'lane', meter_name, greatest(moment, (w).last_at))
                    WHERE standing = 'free' OR customer <> target ->> 'customer')
   AND NOT EXISTS (SELECT FROM weir.tenants WHERE tenant_key = name AND state = 'moved' OFFSET 0)
$function$;
REVOKE ALL ON ROUTINE weir.tenant_levels(text,text,jsonb,timestamp with time zone,timestamp with time zone) FROM PUBLIC;

-- Removes up to 10,000 windows that ended before keep, the oldest first, and returns how many. Each has emitted
-- everything, and none of its items waits for the provider or for a person.
--
-- A window stays for at least 36 days, whatever keep says. A late row begins a removed window again, at its first
-- revision: providers refuse usage that is so old, and nothing is billed twice.
CREATE OR REPLACE FUNCTION weir.trim_windows(keep interval)
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET standard_conforming_strings TO 'on'
AS $function$
DECLARE
    before  timestamptz := clock_timestamp() - greatest(keep, interval '36 days');
    removed integer;
BEGIN
    IF NOT EXISTS (SELECT FROM weir.windows WHERE next_at IS NULL AND to_at < before) THEN
        RETURN 0;
    END IF;
    WITH unsettled AS MATERIALIZED (
        SELECT o.tenant_key, regexp_match(o.subject_ref, '^([a-z0-9_]+?)/(.+?)/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/') AS named
          FROM (SELECT id FROM weir.deliveries WHERE open
                 UNION ALL
                SELECT id FROM weir.deliveries WHERE attention) d
          JOIN weir.outbox o ON o.id = d.id
         WHERE o.subject_kind = 'window'
    ), old AS MATERIALIZED (
        SELECT *
          FROM weir.windows w
         WHERE next_at IS NULL
           AND to_at < before
           AND NOT EXISTS (SELECT FROM unsettled u
                            WHERE u.tenant_key = w.tenant_key AND u.named[1] = w.source AND u.named[2] = w.meter
                              AND u.named[3]::timestamptz = date_trunc('second', w.from_at))
           AND CASE WHEN aggregate IN ('max', 'unique')
                    THEN (SELECT p.ends + CASE WHEN p.assumed THEN interval '1 year' ELSE '0' END < before FROM weir.period(w.tenant_key, w.meter, w.last_at) p)
                    WHEN aggregate = 'last'
                    THEN EXISTS (SELECT FROM weir.windows o
                                  WHERE (o.tenant_key, o.meter, o.dimensions) = (w.tenant_key, w.meter, w.dimensions) AND o.aggregate = 'last' AND o.from_at > w.from_at)
                      OR total = 0 AND NOT EXISTS (SELECT FROM weir.windows o
                                  WHERE (o.tenant_key, o.meter, o.dimensions) = (w.tenant_key, w.meter, w.dimensions) AND o.aggregate = 'last' AND o.last_at < w.last_at)
                    ELSE true END
           -- After a change of price, a period needs to know what its earlier lines bill.
           AND (aggregate IN ('last', 'max', 'unique') AND last_at > before - interval '1 year' AND (
                SELECT max(at) FILTER (WHERE effect = 'period' AND at <= before)
                       <= least(last_at, coalesce(max(at) FILTER (WHERE effect <> 'period'), '-infinity'))
                  FROM weir.edges e, coalesce(kinds ->> meter, kind) effect
                 WHERE e.tenant_key = w.tenant_key AND (meter = ANY (meters)) IS NOT FALSE)) IS NOT TRUE
         ORDER BY to_at
         LIMIT 10000
           FOR UPDATE SKIP LOCKED
    ), gone AS (
        DELETE FROM weir.windows w
         USING old o
         WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (o.source, o.tenant_key, o.meter, o.from_at, o.dimensions)
     RETURNING w.*
    ), keys AS (
        DELETE FROM weir.seen s
         USING old o
         WHERE o.aggregate = 'unique'
           AND (s.source, s.tenant_key, s.meter, s.from_at, s.dimensions) = (o.source, o.tenant_key, o.meter, o.from_at, o.dimensions)
    ), noted AS (
        INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
        SELECT source, meter, count(*), sum(rows), sum(value), coalesce(sum(total) FILTER (WHERE aggregate <> 'last'), 0),
               coalesce(sum(emitted) FILTER (WHERE aggregate <> 'last'), 0), sum(corrected)
          FROM gone
         GROUP BY source, meter
            ON CONFLICT (source, meter) DO UPDATE
           SET windows = p.windows + excluded.windows,
               rows = p.rows + excluded.rows,
               value = p.value + excluded.value,
               total = p.total + excluded.total,
               emitted = p.emitted + excluded.emitted,
               corrected = p.corrected + excluded.corrected
    )
    SELECT count(*) INTO removed FROM gone;
    RETURN removed;
END
$function$;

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
    FOR source IN SELECT CASE c.source WHEN 'usage' THEN 'usage' ELSE 'source_' || c.source END AS relation, c.snapshot, c.copied,
                         CASE c.source WHEN 'usage' THEN 'ORDER BY cmin::text::bigint, ctid' END AS sorted
                    FROM weir.cursors c LOOP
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

-- The items that a window has enqueued in this database, as far as they are kept. Those from before the correction of a
-- failover are left out, since the provider may have other values for them.
CREATE OR REPLACE FUNCTION weir.window_items(w weir.windows)
 RETURNS TABLE(id bigint, made timestamp with time zone, at timestamp with time zone, value numeric)
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz, (o.payload ->> 'value')::numeric
  FROM weir.outbox o
 WHERE o.identity = ANY (ARRAY(
       SELECT weir.identity(w.tenant_key, 'window', ref || '/' || n, address ->> 'lane', address ->> 'account',
                            address ->> 'mode', mapping_version)
         FROM (SELECT * FROM weir.address(w) OFFSET 0) a,
              generate_series(w.revision - w.revision % 1000000 + 1, w.revision) n))
OFFSET 0
$function$;
REVOKE ALL ON ROUTINE weir.window_items(weir.windows) FROM PUBLIC;

-- Lowers the maximum of a series in each source's window of a moment, and returns the windows that it has changed. What
-- somebody has enqueued by hand to correct it counts once, as emitted. Items that a person has abandoned no longer
-- count as emitted, unless they were replaced or may have arrived.
CREATE OR REPLACE FUNCTION weir.lower_maximum(tenant text, meter_name text, series jsonb, moment timestamp with time zone, maximum numeric, enqueued numeric)
 RETURNS TABLE(source text, from_at timestamp with time zone, was numeric, total numeric)
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
SELECT FROM weir.cursors WHERE source = 'usage' FOR UPDATE; -- windows have one writer at a time
WITH found AS MATERIALIZED (
    SELECT DISTINCT ON (source) source, from_at, dimensions, total, revision,
           (SELECT coalesce(sum(i.value) - coalesce(w.abandoned, 0), 0)
              FROM weir.window_items(w) i JOIN weir.deliveries d USING (id)
             WHERE abandoned_by <> 'weir' AND (state = 'rejected' OR first_attempt_at IS NULL)
               AND NOT EXISTS (SELECT FROM weir.operations WHERE item_id = d.id AND action = 'replace')) AS lost, lowered
      FROM weir.windows w
     WHERE tenant_key = tenant AND meter = meter_name AND aggregate = 'max' AND dimensions = series::text
       AND from_at <= moment AND (moment < to_at OR moment <= last_at)
     ORDER BY source, from_at DESC
), wrong AS (
    SELECT *, CASE WHEN row_number() OVER (ORDER BY revision DESC, source) = 1 THEN enqueued ELSE 0 END AS by_hand
      FROM found
     WHERE total > maximum OR total = maximum AND lowered AND lost <> 0
)
UPDATE weir.windows w
   SET total = maximum, lowered = true, next_at = now(), abandoned = coalesce(w.abandoned, 0) + lost,
       emitted = w.emitted + f.by_hand - lost, corrected = w.corrected - f.by_hand + lost
  FROM wrong f
 WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (f.source, tenant, meter_name, f.from_at, f.dimensions)
   AND (f.by_hand = 0 OR w.revision > 0)
RETURNING w.source, w.from_at, f.total, w.total
$function$;
-- +goose StatementEnd
