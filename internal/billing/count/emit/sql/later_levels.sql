-- Makes the windows due whose levels may follow from those of some windows of last values. :elsewhere are those of them
-- whose tenant another database bills, or may bill.
\set places 'ARRAY(SELECT ctid FROM weir.windows WHERE aggregate = ''last'')'
\set elsewhere '''{}''::tid[]'
WITH due AS MATERIALIZED (
    SELECT w.tenant_key, w.meter, w.last_at, w.rows, w.names, route.address, period.until AS line_ends,
           (route.address ? 'shadow' OR route.configured ? 'free') IS NOT TRUE AS is_billed,
           w.ctid <> ALL (:elsewhere) AS is_here
      FROM weir.windows w, weir.address(w) route, weir.period(w.tenant_key, w.meter, w.last_at) period
     WHERE w.ctid = ANY (:places)
), ended_lines AS MATERIALIZED (
    SELECT DISTINCT ON (tenant_key, meter, line_ends) *
      FROM due
     WHERE line_ends <= now() AND is_billed
     ORDER BY tenant_key, meter, line_ends, last_at DESC

-- The levels after an edge may include one from before it. So the first window there is judged again: the tenant's own,
-- and the first that has sent to the customer.
), successors AS (
    SELECT successor.ctid AS place
      FROM ended_lines ended, LATERAL (
           (SELECT ctid FROM weir.windows
             WHERE tenant_key = ended.tenant_key AND meter = ended.meter AND aggregate = 'last' AND from_at >= ended.line_ends
             ORDER BY from_at
             LIMIT 1)
            UNION ALL
           (SELECT ctid FROM weir.windows
             WHERE hashtext(meter || destination::text) = hashtext(ended.meter || ended.address::text) AND destination = ended.address
               AND aggregate || '' = 'last' AND billed_at >= ended.line_ends AND last_at >= ended.line_ends
             ORDER BY billed_at
             LIMIT 1)) successor
     UNION ALL -- So may those that a tenant has since taken to another customer.
    SELECT successor.ctid
      FROM due, LATERAL (
           SELECT ctid FROM weir.windows
            WHERE (tenant_key, meter, dimensions) = (due.tenant_key, due.meter, '{"": ""}') AND aggregate = 'last'
              AND from_at > due.last_at AND destination <> due.address
            ORDER BY from_at
            LIMIT 1) successor
     WHERE due.rows > 0

-- A level holds across a change of price. A window without rows sends it there, as in repeat.sql.
), continued AS (
    INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names,
                              first_at, last_at, next_at)
    SELECT 'usage', tenant_key, meter, line_ends, '{"": ""}', line_ends + interval '1 second', 'last', 0, 0, 0, names,
           line_ends, line_ends, now()
      FROM ended_lines ended
     WHERE is_here
       AND (SELECT learnt ->> meter = address ->> 'customer' AND coalesce(kinds ->> meter, kind) <> 'period'
              FROM weir.edges
             WHERE tenant_key = ended.tenant_key AND at = line_ends)
        ON CONFLICT DO NOTHING
)
UPDATE weir.windows
   SET next_at = now()
 WHERE ctid = ANY (ARRAY(
       SELECT ctid FROM weir.windows
        WHERE ctid = ANY (ARRAY(TABLE successors)) AND next_at IS NULL
          FOR UPDATE SKIP LOCKED))
