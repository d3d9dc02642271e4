-- Returns the large events that wait, of the tenants $1 and with the id $2 unless that is 0, which have a correction within
-- max_value. No index leads to a tenant's rows, so it reads the latest $3 of all.
WITH events AS MATERIALIZED (
    SELECT e.*, m.max_value
      FROM weir.large_events e,
           LATERAL (SELECT aggregate, max_value FROM weir.meters WHERE meter = e.meter ORDER BY valid_from DESC LIMIT 1) m
     WHERE e.state = 'waiting' AND e.value > 0 AND m.aggregate = 'sum' AND e.tenant_key = ANY ($1) AND $2::bigint IN (0, e.id)
), negative AS MATERIALIZED (
    SELECT *
      FROM (SELECT tenant_key, meter, at, dimensions, key, value FROM weir.usage ORDER BY xact DESC LIMIT $3) latest
     WHERE value < 0 AND EXISTS (SELECT FROM events)
)
SELECT e.tenant_key, e.meter, e.at, trim_scale(e.value)::text, trim_scale(sum(n.value))::text, trim_scale(e.value + sum(n.value))::text
  FROM events e
  JOIN negative n USING (tenant_key, meter, at, dimensions)
 WHERE (n.key IS NULL OR n.key = e.key) AND (-n.value > e.max_value) IS NOT TRUE
 GROUP BY e.id, e.tenant_key, e.meter, e.at, e.value
 ORDER BY e.value DESC, e.id
