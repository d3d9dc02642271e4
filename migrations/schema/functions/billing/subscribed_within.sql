-- For each total of a tenant's meter that is dated at a time, and stands for the day that begins at another: when the
-- tenant went to another customer within that day, or else when its customer's trial ended or it became a subscriber
-- within it, or NULL. With usage at other times, it is no day's total. Its parts, at the day's start and at the result,
-- don't count.
CREATE OR REPLACE FUNCTION weir.subscribed_within(tenants text[], meters text[], dated timestamp with time zone[], days timestamp with time zone[])
 RETURNS timestamp with time zone[]
 LANGUAGE sql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
SELECT array_agg((
       SELECT divided
         FROM (SELECT exporter FROM weir.meters m WHERE m.meter = g.meter ORDER BY valid_from DESC LIMIT 1) m, LATERAL (
              SELECT coalesce(min(p.begins) FILTER (WHERE p.after_trial AND NOT p.repriced AND p.begins > g.day),
                              min(least(p.begins, p.added))) AS began
                FROM weir.periods p
               WHERE p.customer = coalesce((SELECT c.customer COLLATE "C" FROM weir.customers c
                                             WHERE (c.tenant_key, c.exporter) = (g.tenant, m.exporter)), g.tenant)
                 AND p.exporter = m.exporter AND p.item <> '' AND p.ends > g.day) s, LATERAL (
              SELECT coalesce(min(y.since), began) AS divided
                FROM weir.payers y
               WHERE (y.tenant_key, y.exporter) = (g.tenant, m.exporter)
                 AND CASE WHEN y.since > g.day AND y.since < g.day + interval '24 hours'
                          THEN (weir.payer(g.tenant, m.exporter, g.meter, y.since)).customer
                            <> (weir.payer(g.tenant, m.exporter, g.meter, g.day)).customer END) h
        WHERE divided > g.day AND divided < g.day + interval '24 hours'
          AND NOT EXISTS (SELECT FROM weir.windows w
                           WHERE (w.source, w.tenant_key, w.meter) = ('usage', g.tenant, g.meter)
                             AND w.from_at >= g.day AND w.from_at < g.day + interval '24 hours'
                             AND w.last_at NOT IN (g.at, g.day, divided)))
       ORDER BY g.n)
  FROM unnest(tenants, meters, dated, days) WITH ORDINALITY g (tenant, meter, at, day, n)
$function$;
