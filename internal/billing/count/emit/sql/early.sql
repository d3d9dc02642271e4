-- A part of due.sql: the windows that may make an early item now, the longest wait first. See early.go.
SELECT ctid
  FROM weir.windows w
 WHERE early_at <= now() AND next_at > now() AND held IS NULL
   AND (SELECT d.open OR d.attention FROM weir.deliveries d WHERE d.id = w.latest_item) IS NOT TRUE
   AND NOT :aside
   AND meter NOT IN (SELECT m.meter FROM weir.meters m WHERE :modes::text::jsonb ->> m.exporter <> m.mode)
 ORDER BY early_at
