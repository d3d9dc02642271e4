-- +goose Up

-- +goose StatementBegin
-- The row of weir.cutovers that holds for a tenant's usage at a moment, or NULL: the latest one, and of two with the same
-- time the tenant's own. A maximum and unique keys are billed once a period, so the period's start decides for them,
-- as far as it was known in time: see weir.handovers.
--
-- A tenant without a subscription at a cutover to a lane has no period to wait for. That needs relays that would know
-- of its subscription: they list all, or the application names each customer.
CREATE OR REPLACE FUNCTION weir.cutover(tenant text, meter_name text, moment timestamp with time zone)
 RETURNS weir.cutovers
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    opens   timestamptz;
    setting weir.meters;
BEGIN
    SELECT * INTO setting FROM weir.meters WHERE meter = meter_name AND valid_from <= moment
     ORDER BY valid_from DESC LIMIT 1;
    IF setting.aggregate IN ('max', 'unique') THEN
        opens := (SELECT begins FROM weir.period(tenant, meter_name, moment));
    END IF;
    RETURN (SELECT c FROM weir.cutovers c
             WHERE c.meter = meter_name AND c.tenant_key IN ('', tenant) AND c.at <= moment
               AND (opens IS NULL OR coalesce((SELECT h.since <= CASE WHEN h.begun THEN moment ELSE opens END FROM weir.handovers h
                                                WHERE (h.tenant_key, h.meter, h.at) = (tenant, meter_name, c.at)),
                    c.at <= opens OR c.route IS NOT NULL AND EXISTS (
                    SELECT FROM weir.audits a, to_jsonb(a.result) state, weir.period(tenant, meter_name, c.at) p
                     WHERE a.kind = 'periods/' || setting.exporter AND NOT state ? 'denied'
                       AND (state ? 'pages'
                            OR setting.needs_customer AND (state ? 'listed' OR state ?& '{from,followed}'))
                       AND CASE WHEN (weir.payer(tenant, setting.exporter, meter_name, c.at)).standing = 'free'
                                THEN p.anchor IS NULL OR p.assumed
                                -- Earlier usage may be that of a subscriber whose customer isn't named yet.
                                ELSE p.anchor IS NULL AND NOT EXISTS (
                                     SELECT FROM weir.windows
                                      WHERE setting.needs_customer AND (tenant_key, meter) = (tenant, meter_name)
                                        AND aggregate IN ('max', 'unique') AND first_at < c.at) END)))
             ORDER BY c.at DESC, c.tenant_key DESC
             LIMIT 1);
END
$function$;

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
-- +goose StatementEnd
