-- Notes in weir.payers when each payer of the lane $1 has a subscription for each meter. $2 lists the meters as for
-- edges.sql. All subscriptions were last read at $3; if that is NULL, each customer's own were at its latest visit. The
-- round began at $4, and those times are cut off at the second. It reads the tenants $5, and returns those that it changes.
--
-- A subscription goes on until it is known to have ended, so usage never waits for news of a renewal. A meter that
-- can't be followed any more counts as subscribed from then on. weir.periods forgets, so what lies more than 35 days
-- back stays as it is. An edge that a person has announced a few seconds off stands for the bound, as in edges.sql.
--
-- A tenant joins a customer if another tenant paid through that customer while this one didn't, apart from a minute at
-- either end. That is no late news of a subscription, so it pays only from then on, or from when it was first found to.
-- The other tenant doesn't count if it had the customer by mistake: it has lost the customer, and has sent it nothing.
WITH meters AS MATERIALIZED (
    SELECT * FROM jsonb_to_recordset($2::text::jsonb) AS m (name text, id text)
), terms AS MATERIALIZED (
    SELECT y.*, coalesce($3::timestamptz, (
           SELECT max(p.seen_at) FROM weir.periods p
            WHERE (p.exporter, p.subscription, p.item) = ($1, y.customer, '') AND p.ends > p.seen_at)) AS read_at,
           CASE WHEN isfinite(y.named) AND EXISTS (
           SELECT FROM weir.payers o, LATERAL (
                  SELECT min(since) AS until, bool_or(customer IS DISTINCT FROM y.customer) AS lost FROM weir.payers
                   WHERE (tenant_key, exporter) = (o.tenant_key, $1)
                     AND noted_at > o.noted_at AND noted_at < y.named + interval '1 hour') n
            WHERE hashtext(o.customer) = hashtext(y.customer) AND (o.customer, o.exporter) = (y.customer, $1)
              AND o.tenant_key <> y.tenant_key AND o.paying IS NOT FALSE AND o.noted_at < y.named
              AND o.since < y.named - interval '1 minute' AND (n.until > y.away + interval '1 minute') IS NOT FALSE
              AND (n.lost IS NOT TRUE OR EXISTS (
                   SELECT FROM weir.windows
                    WHERE source = ANY (ARRAY(SELECT source FROM weir.cursors)) AND tenant_key = o.tenant_key
                      AND destination ->> 'customer' = y.customer
                   OFFSET 0))) THEN y.named ELSE '-infinity' END AS joined
      FROM (SELECT *, lead(noted_at) OVER w AS replaced_at,
                   max(since) FILTER (WHERE arrives) OVER w AS named, max(before) FILTER (WHERE arrives) OVER w AS away
              FROM (SELECT *, lag(since) OVER w AS before,
                           lag(customer) OVER w IS DISTINCT FROM customer OR NOT lag(paying) OVER w AS arrives
                      FROM weir.payers
                     WHERE exporter = $1 AND tenant_key = ANY ($5)
                    WINDOW w AS (PARTITION BY tenant_key ORDER BY noted_at)) y
            WINDOW w AS (PARTITION BY tenant_key ORDER BY noted_at)) y
     WHERE customer IS NOT NULL AND paying IS NOT FALSE
       AND (subscribed IS NULL OR replaced_at > now() - interval '35 days') IS NOT FALSE
), judged AS MATERIALIZED (
    SELECT t.tenant_key, t.noted_at, t.subscribed AS was, s.*
      FROM terms t, tstzmultirange(tstzrange(now() - interval '35 days', NULL)) recent, LATERAL (
           WITH items AS MATERIALIZED (
               SELECT meter, min(least(begins, CASE WHEN place = 1 THEN added END)) AS begins,
                      CASE WHEN max(ends) <= greatest(t.read_at, max(seen_at)) THEN max(ends) END AS ends
                 FROM (SELECT *, row_number() OVER (PARTITION BY subscription, item ORDER BY begins) AS place
                         FROM (SELECT * FROM weir.periods p WHERE p.customer = t.customer OFFSET 0) p
                        WHERE exporter = $1) p
                GROUP BY subscription, item, meter
           )
           SELECT coalesce(jsonb_object_agg(name, spans), '{}') AS subscribed,
                  bool_or(spans IS DISTINCT FROM (t.subscribed ->> name)::tstzmultirange) AS changed
             FROM (SELECT m.name, coalesce((t.subscribed ->> m.name)::tstzmultirange - recent + spans * recent, spans)
                     FROM meters m,
                          least(t.joined, lower((t.subscribed ->> m.name)::tstzmultirange)) pays_from, LATERAL (
                          SELECT coalesce(range_agg(tstzrange(least(b.at[1], b.at[2]), b.at[2])), '{}') AS spans
                            FROM items, LATERAL (
                                 SELECT array_agg(coalesce((
                                        SELECT CASE WHEN e.learnt IS NULL THEN e.at END FROM weir.edges e
                                         WHERE e.tenant_key = t.tenant_key AND (m.name = ANY (e.meters)) IS NOT FALSE
                                           AND e.at BETWEEN bound - interval '1 minute' AND bound + interval '1 minute'
                                         ORDER BY greatest(e.at - bound, bound - e.at)
                                         LIMIT 1), bound) ORDER BY n) AS at
                                   FROM unnest(ARRAY[greatest(begins, pays_from), ends]) WITH ORDINALITY u (bound, n)) b
                           WHERE meter = m.id) i
                    UNION ALL
                   SELECT key, value::tstzmultirange + tstzmultirange(tstzrange(t.read_at, NULL))
                     FROM jsonb_each_text(t.subscribed)
                    WHERE key NOT IN (SELECT name FROM meters)) m (name, spans)) s
     WHERE t.noted_at <= CASE t.read_at WHEN date_trunc('second', $4::timestamptz) THEN $4 ELSE t.read_at END
)
UPDATE weir.payers y
   SET subscribed = j.subscribed
  FROM judged j
 WHERE (y.tenant_key, y.exporter, y.noted_at) = (j.tenant_key, $1, j.noted_at) AND (j.was IS NULL OR j.changed)
   AND y.tenant_key = ANY ($5)
RETURNING y.tenant_key
