-- Returns the window of a row with the tenant $1, the meter $2, the time $3 and the dimensions $4: where its usage goes, and
-- how much of it isn't billed. If the row isn't counted yet, the window is the one that it would open.
WITH counted AS MATERIALIZED (
    SELECT w
      FROM weir.windows w
     WHERE (source, tenant_key, meter) = ('usage', $1::text COLLATE "C", $2::text COLLATE "C")
       AND from_at <= $3::timestamptz AND from_at > $3 - interval '367 days' AND ($3 < to_at OR $3 <= last_at)
       AND dimensions = (SELECT s.dimensions FROM weir.series($4::text::jsonb, w.names) s)
     ORDER BY from_at DESC
     LIMIT 1
), its AS MATERIALIZED (
    TABLE counted
     UNION ALL
    SELECT jsonb_populate_record(NULL::weir.windows, jsonb_build_object(
               'source', 'usage', 'tenant_key', $1, 'meter', $2, 'from_at', $3, 'to_at', $3, 'first_at', $3, 'last_at', $3,
               'dimensions', '{}', 'rows', 1, 'total', 0, 'revision', 0))
     WHERE NOT EXISTS (TABLE counted)
)
SELECT coalesce(a.address, '{}'), (w).total, (w).held IS NOT NULL, (w).revision > 0,
       coalesce((w).written_off, 0) + coalesce(stopped.given_up, 0), coalesce(stopped.waiting, 0)
  FROM its, weir.address(w) a, LATERAL (
       SELECT sum(i.value) FILTER (WHERE d.attention) AS waiting,
              -- An item that weir itself has abandoned, or that was replaced, is billed in another way.
              sum(i.value) FILTER (WHERE d.abandoned_by <> 'weir'
                                     AND NOT EXISTS (SELECT FROM weir.operations WHERE item_id = i.id AND action = 'replace')) AS given_up
         FROM weir.window_items(w) i, LATERAL (SELECT attention, abandoned_by FROM weir.deliveries WHERE id = i.id LIMIT 1) d) stopped
