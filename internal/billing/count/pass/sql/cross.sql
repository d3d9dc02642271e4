-- Compares the totals of some gauges with their thresholds, and enqueues an item for each step that is reached for the
-- first time in its period. It returns the number of items, and whether a trigger has skipped one. The caller has locked
-- the cursor.
--
-- An item has nothing that depends on when the step was found. So after a failover, the same item is made again.
\set gauges '''{"(0,1)"}'''
\set billing '''stripe'''
WITH due AS MATERIALIZED (
    SELECT ctid AS place, * FROM weir.gauges WHERE ctid = ANY (:gauges::text[]::tid[])
), billing AS MATERIALIZED ( -- the lanes of providers take only usage
    SELECT lane
      FROM (SELECT DISTINCT ON (l.key) l.key AS lane, l.value ->> 'type' AS type FROM weir.relays r, jsonb_each(r.lanes) l ORDER BY l.key, r.seen_at DESC) l
      FULL JOIN (SELECT 'stripe' AS lane) s USING (lane)
     WHERE coalesce(type, lane) IN (:billing)
), open AS MATERIALIZED (
    SELECT d.place, json_agg(json_build_object('exporter', t.exporter, 'quantity', t.quantity, 'step', t.step)) AS steps
      FROM due d, LATERAL (
           SELECT DISTINCT t.exporter, trim_scale(t.quantity) AS quantity, trim_scale(step) AS step
             FROM (SELECT DISTINCT ON (exporter) * FROM weir.thresholds t WHERE t.tenant_key IN ('', d.tenant_key) AND t.meter = d.meter ORDER BY exporter, tenant_key DESC) t,
                  unnest(t.steps) step
            WHERE t.quantity IS NOT NULL AND t.since < d.ends AND t.exporter NOT IN (TABLE billing)
              -- An edge that a person inserts replaces a learnt one that is less than a minute away.
              AND NOT EXISTS (SELECT FROM weir.crossings c
                               WHERE (c.tenant_key, c.meter, c.exporter, c.quantity, c.step) = (d.tenant_key, d.meter, t.exporter, t.quantity, step.step)
                                 AND CASE WHEN c.begins > d.begins - interval '1 minute' AND c.begins < d.begins + interval '1 minute' THEN true
                                          WHEN c.at < d.begins OR c.at >= d.ends THEN false
                                          WHEN c.begins > d.begins THEN true
                                          -- The period was learnt late, so earlier usage may have helped to reach the step.
                                          ELSE (weir.period_total(d.tenant_key, d.meter, d.begins, c.at + interval '1 microsecond', false)).total
                                               + coalesce(d.elsewhere, 0) >= c.quantity * c.step * 0.01 END
                              OFFSET 0)) t
     WHERE d.elsewhere IS NOT NULL OR coalesce(current_setting('weir.label', true), '') = ''
     GROUP BY d.place
), steps AS MATERIALIZED (
    SELECT d.place, d.tenant_key, d.meter, d.begins, d.ends, s.*, u.*, s.quantity * s.step * 0.01 - u.total AS room
      FROM open o
      JOIN due d USING (place), LATERAL (
           SELECT coalesce(p.total, 0) + CASE WHEN current_setting('weir.label', true) <> '' THEN d.elsewhere ELSE 0 END AS total, greatest(p.latest, d.begins) AS at,
                  -- A level doesn't reach a step before the period begins, and a tenant that is in two databases waits for its move.
                  (d.begins <= now() OR p.latest >= d.begins) IS NOT TRUE
                  OR NOT p.additive AND EXISTS (SELECT FROM weir.tenants t WHERE t.tenant_key = d.tenant_key AND t.state IN ('shared', 'moved') OFFSET 0) AS waits
             FROM weir.period_total(d.tenant_key, d.meter, d.begins, d.ends, false) p
           OFFSET 0) u,
           json_to_recordset(o.steps) AS s (exporter text, quantity numeric, step numeric)
), reached AS MATERIALIZED (
    SELECT s.*, m.mode, concat_ws('/', s.meter, t.begins, s.quantity, s.step) AS subject_ref,
           jsonb_build_object('tenant', s.tenant_key, 'meter', s.meter, 'begins', t.begins, 'ends', t.ends, 'limit', s.quantity::text, 'step', s.step::text) AS payload
      FROM steps s,
           LATERAL (SELECT mode FROM weir.meters m WHERE m.meter = s.meter ORDER BY valid_from DESC LIMIT 1) m,
           LATERAL (SELECT to_char(s.begins AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') AS begins,
                           to_char(s.ends AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') AS ends) t
     WHERE s.room <= 0 AND NOT s.waits
), noted AS (
    INSERT INTO weir.crossings (tenant_key, meter, exporter, quantity, step, begins, at, total)
    SELECT tenant_key, meter, exporter, quantity, step, begins, at, total FROM reached
), new AS MATERIALIZED ( -- The outbox may have been restored without the crossings.
    SELECT r.*
      FROM reached r, weir.identity(r.tenant_key, 'threshold', r.subject_ref, r.exporter, '', r.mode, '1') i
     WHERE NOT EXISTS (SELECT FROM weir.by_identity(i) OFFSET 0) AND NOT EXISTS (SELECT FROM weir.removed_items o WHERE o.identity = i OFFSET 0)
), items AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, mode, mapping_version, payload, source, order_key)
    SELECT tenant_key, 'threshold', subject_ref, exporter, mode, '1', payload, 'thresholds', tenant_key FROM new ORDER BY begins, step
 RETURNING 1
), rested AS (
    UPDATE weir.gauges g
       SET room = r.room, due_at = NULL, problem = NULL
      FROM (SELECT place, min(room) AS room
              FROM (SELECT place, NULL AS room FROM due UNION ALL SELECT place, greatest(room, 0) FROM steps WHERE room > 0 OR waits) u
             GROUP BY place) r
     WHERE g.ctid = r.place
), ended AS ( -- A late row makes such a gauge again.
    DELETE FROM weir.gauges
     WHERE ctid = ANY (ARRAY(
           SELECT g.ctid
             FROM due d, LATERAL (
                  SELECT ctid FROM weir.gauges g
                   WHERE (g.tenant_key, g.meter) = (d.tenant_key, d.meter) AND g.ends < least(d.begins, now() - interval '35 days') AND g.due_at IS NULL
                  OFFSET 0) g))
)
SELECT count(*), count(*) < (SELECT count(*) FROM new) FROM items
