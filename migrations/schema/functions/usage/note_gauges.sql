-- Makes gauges due, in the transaction of whoever writes windows or takes requests.
--
--   - A window's gain is taken from the room of its period's gauge. No total grows by more than its windows do.
--   - A request says that a tenant's edges, meters or thresholds have changed, so its gauges are made anew.
--
-- Counting doesn't depend on it: if it fails, it leaves a request for all tenants.
CREATE OR REPLACE FUNCTION weir.note_gauges()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '50ms'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'on'
 SET jit TO 'off'
 SET enable_hashjoin TO 'on'
 SET enable_mergejoin TO 'on'
AS $function$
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
$function$;
