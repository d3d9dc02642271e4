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
    -- Each aggregate counts the usage of its own time.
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
            ), pieces AS MATERIALIZED ( -- each transaction's last level
                SELECT d.dimensions COLLATE "C" AS dimensions, coalesce(l.key, '') COLLATE "C" AS key, l.last_at AS at,
                       first_value(l.last) OVER (PARTITION BY d.dimensions, coalesce(l.key, ''), l.last_at, div(recorded, 1e25) ORDER BY recorded DESC, l.last) AS level, s.names
                  FROM jsonb_to_recordset(loose) AS l (last_at timestamptz, dimensions jsonb, key text, last numeric, recorded numeric)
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
