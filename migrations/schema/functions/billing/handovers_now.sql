-- The rows of weir.handovers that would keep the billers of a tenant's usage up to now, whatever becomes of its edges.
CREATE OR REPLACE FUNCTION weir.handovers_now(tenant text)
 RETURNS SETOF weir.handovers
 LANGUAGE sql
AS $function$
SELECT tenant, c.meter, c.at, least(s.since, n.moment), s.since <= n.moment
  FROM clock_timestamp() n (moment)
  JOIN (SELECT DISTINCT meter, at FROM weir.cutovers WHERE tenant_key IN ('', tenant) AND isfinite(at)) c
    ON c.at <= n.moment AND c.meter IN (SELECT meter FROM weir.meters WHERE aggregate IN ('max', 'unique'))
  LEFT JOIN weir.handovers h ON (h.tenant_key, h.meter, h.at) = (tenant, c.meter, c.at),
       LATERAL (SELECT coalesce(h.since, c.at) AS earliest) e,
       LATERAL (SELECT CASE WHEN h.begun THEN h.since
                            ELSE (SELECT CASE WHEN begins = earliest THEN begins
                                              -- The tenant had no period to wait for, so none is parted.
                                              WHEN (weir.cutover(tenant, c.meter, c.at)).at = c.at THEN '-infinity'
                                              ELSE ends END
                                    FROM weir.period(tenant, c.meter, earliest)) END AS since) s
$function$;
