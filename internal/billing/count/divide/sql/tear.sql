-- Marks the windows as torn that don't fit some edges: those with usage on both sides of one, and those with an item
-- that may be on the wrong side. emit_postpone.go marks the windows that a late row or a deleted edge tears.
--
-- A level that was never sent, because a later one was due with it, may now be the last of its period. It becomes due.
-- The statement returns the tenants for which it must be repeated, since somebody has locked such a window.
\set edges 'SELECT * FROM weir.edges'
WITH edges AS MATERIALIZED (
    SELECT e.tenant_key, e.at, coalesce(e.kinds ->> m.meter, e.kind) AS kind, e.learnt, m.meter, m.aggregate,
           date_trunc('minute', e.at, 'UTC') AS minute,
           CASE WHEN e.learnt IS NULL THEN '-infinity' ELSE now() - interval '34 days' END AS horizon
      FROM (:edges) e
      JOIN (SELECT DISTINCT meter, aggregate FROM weir.meters) m ON (m.meter = ANY (e.meters)) IS NOT FALSE
), found AS MATERIALIZED (
    SELECT w.ctid AS place, true AS torn, e.tenant_key
      FROM edges e, (SELECT source FROM weir.cursors UNION ALL SELECT '_repeat') s, LATERAL (
           SELECT w.ctid, w.*, coalesce(w.first_at, w.from_at) AS earliest
             FROM weir.windows w
            WHERE (w.source, w.tenant_key, w.meter, w.aggregate) = (s.source, e.tenant_key, e.meter, e.aggregate)
              AND w.from_at <= e.at
              AND w.from_at > CASE WHEN e.aggregate NOT IN ('max', 'unique') THEN e.at - interval '1 hour'
                                   WHEN e.kind <> 'price' THEN '-infinity' END
           OFFSET 0) w
     WHERE w.earliest < e.at AND w.last_at >= e.at
        OR w.aggregate <> 'last' AND w.billed_at >= e.minute AND (w.earliest < e.at OR w.billed_at <= e.at)
           AND w.billed_at > e.horizon
     UNION ALL -- A maximum or keys may have sent a gain to the old price's line after that was closed.
    SELECT w.ctid, true, e.tenant_key
      FROM edges e, weir.period(e.tenant_key, e.meter, e.at) p, LATERAL (
           SELECT w.ctid
             FROM weir.windows w
            WHERE (w.tenant_key, w.meter) = (e.tenant_key, e.meter) AND w.aggregate IN ('max', 'unique')
              AND w.from_at < e.at AND w.billed_at > greatest(p.begins, e.horizon)
              AND w.written_off IS NULL AND w.lowered IS NOT TRUE
           OFFSET 0) w
     WHERE e.kind = 'price' AND e.learnt ? e.meter AND e.at < now() AND now() < p.ends
     UNION ALL
    SELECT w.ctid, false, e.tenant_key
      FROM edges e, weir.period(e.tenant_key, e.meter, e.at - interval '1 second') p, LATERAL (
           SELECT w.ctid, w.*, w AS whole
             FROM weir.windows w
            WHERE (w.tenant_key, w.meter) = (e.tenant_key, e.meter) AND w.aggregate = 'last'
              AND w.from_at > p.since - interval '1 hour' AND w.from_at < e.at AND w.last_at < e.at
            ORDER BY w.last_at DESC
            LIMIT 1) w
     WHERE e.aggregate = 'last' AND e.at <= now() AND w.next_at IS NULL
       AND w.last_at >= p.since AND (w.last_at >= e.horizon OR e.kind = 'dropped')
       AND (SELECT a.address = a.configured FROM weir.address(w.whole) a) -- else its fellow tenants aren't known
), tried AS MATERIALIZED (
    SELECT f.*, EXISTS (SELECT FROM weir.windows WHERE ctid = f.place FOR UPDATE SKIP LOCKED OFFSET 0) AS free
      FROM found f
), marked AS (
    UPDATE weir.windows w
       SET torn_at = coalesce(w.torn_at, CASE WHEN f.torn THEN now() END), next_at = least(w.next_at, now())
      FROM (SELECT place, bool_or(torn) AS torn FROM tried WHERE free GROUP BY place) f
     WHERE w.ctid = f.place
)
SELECT ARRAY(SELECT DISTINCT tenant_key FROM tried WHERE NOT free)
