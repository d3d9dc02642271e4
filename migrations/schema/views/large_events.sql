-- The events of raw usage whose value exceeds their meter's max_value. Their rows stay in their source, so a followed table
-- takes them for billed. But only those with the state billed are in a window: weir.past_windows has the others, for the
-- audit. A decided event stays here as long as its window does, for whatever reads the rows again.
CREATE VIEW weir.large_events AS
SELECT id,
       CASE reason WHEN 'max_value' THEN 'waiting' WHEN 'max_value_billed' THEN 'billed' ELSE 'dismissed' END AS state,
       (usage ->> 'counted_in') COLLATE "C" AS source,
       (usage ->> 'tenant_key') COLLATE "C" AS tenant_key,
       meter,
       (usage ->> 'value')::numeric AS value,
       (usage ->> 'at')::timestamptz AS at,
       data -> 'dimensions' AS dimensions,
       (data ->> 'key') COLLATE "C" AS key,
       noted_at
  FROM weir.waiting_usage
 WHERE reason IN ('max_value', 'max_value_billed', 'max_value_dismissed');
