-- Returns up to $3 ids of raw usage that are $1, or go on from it after a slash, each with its row if weir still has that.
-- $2 is their source, or NULL for any: the statement then steps through the sources in the table's key.
WITH RECURSIVE sources (source) AS (
    SELECT coalesce($2::text COLLATE "C", (SELECT min(source) FROM weir.usage_events))
     UNION ALL
    SELECT (SELECT min(e.source) FROM weir.usage_events e WHERE e.source > s.source)
      FROM sources s
     WHERE s.source IS NOT NULL AND $2 IS NULL
), ids AS MATERIALIZED (
    SELECT s.source, e.event_id
      FROM sources s, LATERAL (
           (SELECT event_id FROM weir.usage_events WHERE source = s.source AND event_id = $1::text)
            UNION ALL
           (SELECT event_id FROM weir.usage_events
             WHERE source = s.source AND event_id > $1 || '/' AND event_id < $1 || '0'
             ORDER BY event_id
             LIMIT $3)) e
     WHERE NOT starts_with(s.source, weir.refund_source('')) AND NOT starts_with(s.source, 'import/')
     ORDER BY e.event_id, s.source
     LIMIT $3
)
SELECT i.source, i.event_id, u.at IS NOT NULL, coalesce(u.tenant_key, ''), coalesce(u.meter, ''), coalesce(u.value, 0),
       coalesce(u.at, now()), coalesce(u.dimensions::text, ''), coalesce(u.inserted_at, now()),
       pg_visible_in_snapshot(u.xact, (SELECT snapshot FROM weir.cursors WHERE source = 'usage')) IS TRUE,
       coalesce((SELECT aggregate FROM weir.meters WHERE meter = u.meter AND valid_from <= u.at ORDER BY valid_from DESC LIMIT 1), ''),
       coalesce(-refund.value, 0), refund.inserted_at, coalesce(large.id, 0), coalesce(large.state, ''),
       (abs(u.value) > (SELECT max_value FROM weir.meters WHERE meter = u.meter ORDER BY valid_from DESC LIMIT 1)) IS TRUE
  FROM ids i
  LEFT JOIN LATERAL (SELECT * FROM weir.recorded_event(i.source, i.event_id) OFFSET 0) u ON true
  LEFT JOIN LATERAL (SELECT * FROM weir.recorded_event(weir.refund_source(i.source), i.event_id) OFFSET 0) refund ON true
  LEFT JOIN LATERAL (SELECT min(id) FILTER (WHERE state = 'waiting') AS id,
                            CASE WHEN count(DISTINCT state = 'billed') > 1 THEN 'mixed' ELSE max(state) END AS state
                       FROM weir.large_events l
                      WHERE (l.source, l.tenant_key, l.meter, l.at, l.value) = ('usage', u.tenant_key, u.meter, u.at, u.value)
                        AND l.dimensions = u.dimensions AND l.key IS NOT DISTINCT FROM u.key) large ON true
 ORDER BY i.event_id, i.source
