-- Merges a window from export.sql into this database. It counts no rows here, so no audit changes. What other databases
-- have billed for it counts as emitted; peaks.sql bills a period's maximum or keys once, whatever windows they are in. A
-- time-weighted window only brings what was billed, which accrue.sql deducts.
\set window '''{"source": "moved_0", "tenant_key": "acme", "meter": "seats", "from_at": "2026-03-01Z", "dimensions": "{}", "to_at": "2026-04-01Z", "aggregate": "max", "total": 1, "last_at": "2026-03-02Z", "revision": 0, "brought": {}}'''
WITH given AS MATERIALIZED (
    SELECT * FROM jsonb_populate_record(NULL::weir.windows, :window::text::jsonb)
), bills AS ( -- the latest word of each; this database's own are in its windows
    SELECT DISTINCT ON (key) key, value
      FROM (SELECT brought, true AS new FROM given
             UNION ALL
            SELECT w.brought, false FROM given JOIN weir.windows w USING (source, tenant_key, meter, from_at, dimensions)) b,
           jsonb_each(b.brought)
     WHERE split_part(key, '/', 1) IS DISTINCT FROM (SELECT database_name FROM weir.cursors WHERE source = 'usage')
     ORDER BY key, (value ->> 'revision')::integer DESC, new DESC
)
INSERT INTO weir.windows AS w (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names, first_at, last_at, since,
                               destination, moved_at, brought, emitted, corrected, revision, billed_at, written_off, next_at, last)
SELECT g.source, g.tenant_key, g.meter, g.from_at, g.dimensions, g.to_at, g.aggregate, 0, 0,
       CASE g.aggregate WHEN 'time_weighted' THEN b.billed ELSE g.total END, g.names, g.first_at, g.last_at, g.since,
       g.destination, g.moved_at, b.brought, CASE g.aggregate WHEN 'last' THEN g.emitted ELSE b.billed END, -b.billed, least(g.revision, 1), g.billed_at,
       CASE WHEN g.aggregate = 'last' THEN g.written_off WHEN g.written_off IS NOT NULL THEN 0 END,
       CASE WHEN g.aggregate <> 'time_weighted' AND (g.next_at IS NOT NULL OR g.last_at > now() - interval '35 days') THEN now() END,
       g.last
  FROM given g, (SELECT coalesce(jsonb_object_agg(key, value), '{}') AS brought, coalesce(sum((value ->> 'billed')::numeric), 0) AS billed FROM bills) b
    ON CONFLICT (source, tenant_key, meter, from_at, dimensions) DO UPDATE
   SET total = CASE WHEN w.aggregate = 'time_weighted' THEN excluded.total
                    WHEN w.aggregate <> 'last' THEN greatest(w.total, excluded.total)
                    WHEN excluded.last_at >= w.last_at THEN excluded.total ELSE w.total END,
       (emitted, corrected) = (
           SELECT CASE WHEN w.aggregate <> 'last' THEN w.emitted + more
                       WHEN excluded.billed_at > coalesce(w.billed_at, '-infinity') THEN excluded.emitted ELSE w.emitted END,
                  w.corrected - more
             FROM (SELECT -excluded.corrected - coalesce(sum((value ->> 'billed')::numeric), 0) AS more FROM jsonb_each(w.brought)) b),
       brought = excluded.brought,
       revision = greatest(w.revision, excluded.revision),
       billed_at = greatest(w.billed_at, excluded.billed_at),
       first_at = least(w.first_at, excluded.first_at),
       last_at = greatest(w.last_at, excluded.last_at),
       last = greatest(w.last, excluded.last),
       destination = coalesce(w.destination, excluded.destination),
       moved_at = coalesce(w.moved_at, excluded.moved_at),
       written_off = coalesce(w.written_off, excluded.written_off),
       next_at = least(w.next_at, excluded.next_at)
