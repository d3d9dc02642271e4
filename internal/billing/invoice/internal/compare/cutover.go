package compare

import "context"

// isCustomersSQL holds if the window w belongs to the customer of the row m. Only a tenant with a history has to be asked about.
const isCustomersSQL = `CASE WHEN (SELECT count(DISTINCT customer) FROM weir.payers WHERE (tenant_key, exporter) = (l.tenant_key, $1)) > 1
                     THEN (SELECT configured ->> 'customer' FROM weir.address(w)) = m.configured ->> 'customer' ELSE true END`

// reportedSQL returns a row for each customer of a tenant's meter of which another job bills a part of a line, with what weir has counted of
// that part. Its time is the latest moment that was found to be the other job's. Its flag says that weir was already counting when
// the line began. A customer with tenants is itself a tenant only if it has windows.
const reportedSQL = linesSQL + `
SELECT l.tenant_key, m.configured, m.mapping_version, m.at, l.n, '', m.at,
       EXISTS (SELECT FROM weir.windows w WHERE w.source = ANY (s.names) AND (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.from_at < l.begins AND w.first_at < l.begins),
       ((SELECT coalesce(sum(total), 0) FROM weir.windows w
          WHERE w.source = ANY (s.names) AND (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.from_at > l.begins - interval '1 hour' AND w.from_at < l.closes
            AND coalesce(w.first_at, w.from_at) >= l.opens AND coalesce(w.first_at, w.from_at) < l.closes -- it may have begun before weir knew an edge
            AND w.aggregate NOT IN ('last', 'max', 'unique') AND w.shadowed IS NOT NULL AND NOT (w.aggregate = 'time_weighted' AND l.moved)
            AND ` + isCustomersSQL + `)
      + (SELECT coalesce(sum(total), 0)
           FROM (SELECT max(total) AS total FROM weir.windows w
                  WHERE (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.aggregate IN ('max', 'unique') AND w.shadowed IS NOT NULL
                    AND w.last_at >= l.begins + interval '1 minute' AND w.first_at < l.ends AND NOT l.moved -- else its new database has them
                    AND ` + isCustomersSQL + `
                  GROUP BY dimensions) series))
  FROM (SELECT n, customer, tenant_key, meter, begins, ends, moved, min(at) AS opens, max(at) AS closes
          FROM bounds
         WHERE meter = ANY (ARRAY(SELECT DISTINCT meter FROM weir.cutovers))
           AND EXISTS (SELECT FROM weir.cutovers) -- or the lines needn't be listed
         GROUP BY 1, 2, 3, 4, 5, 6, 7) l,
       (SELECT array_agg(source) AS names FROM weir.cursors) s,
       LATERAL (SELECT DISTINCT ON (a.configured ->> 'customer') t.at, a.configured, a.mapping_version
                  FROM (SELECT at, jsonb_populate_record(NULL::weir.windows, jsonb_build_object('tenant_key', l.tenant_key, 'meter', l.meter, 'from_at', at, 'revision', 0)) AS w
                          FROM (VALUES (l.begins + interval '1 minute'), (l.ends - interval '1 second')
                                 UNION
                                SELECT l.opens WHERE l.opens > l.begins
                                 UNION
                                SELECT side FROM weir.cutovers c, unnest(ARRAY[c.at, c.at - interval '1 second']) side
                                 WHERE c.meter = l.meter AND c.tenant_key IN ('', l.tenant_key) AND c.at > l.begins AND c.at < l.ends
                                   AND (side = c.at OR side > l.begins + interval '1 minute')
                                 UNION -- the last moment of each earlier customer
                                SELECT y.since - interval '1 second' FROM weir.payers y
                                 WHERE (y.tenant_key, y.exporter) = (l.tenant_key, $1)
                                   AND y.since > l.begins + interval '1 minute' AND y.since < l.ends) t (at)
                        OFFSET 0) t, weir.address(t.w) a
                 WHERE a.configured ->> 'shadow' = $1 AND a.configured ->> 'mode' = $2
                 ORDER BY a.configured ->> 'customer', t.at DESC) m
 WHERE l.tenant_key <> l.customer
    OR EXISTS (SELECT FROM weir.windows w WHERE w.source = ANY (s.names) AND (w.tenant_key, w.meter) = (l.tenant_key, l.meter))`

// addReported notes in each tally what another job has reported to its line.
func (c *comparison) addReported(ctx context.Context) error {
	found, err := c.find(ctx, reportedSQL, c.sheet.Tallies)
	c.sheet.AddReported(found)
	return err
}
