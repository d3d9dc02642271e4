-- Sets the differences of a pass aside for a person. A surplus is offered as a refund to those who have paid it.
-- What is offered already can shrink, as when a wrong price is corrected, but it never grows.
CREATE OR REPLACE FUNCTION weir.offer_differences(m weir.followed_meters, pass_id uuid, moment timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
BEGIN
    UPDATE weir.row_differences SET lacking = weir.clamp(round(lacking, 20), 0, offered) WHERE pass = pass_id AND offered IS NOT NULL;
    DELETE FROM weir.row_differences WHERE pass = pass_id AND (lacking = offered OR cause = 'repriced');
    DELETE FROM weir.waiting_usage w
     USING weir.row_differences d
     WHERE pass = pass_id AND offered IS NOT NULL AND (source, meter) = (m.source, m.meter) AND usage ? 'compared'
       AND (usage ->> 'key', (usage ->> 'at')::timestamptz) = (d.key, d.at);

    INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
    SELECT m.source, m.meter,
           CASE WHEN NOT weir.recordable(r) THEN 'invalid' WHEN d.at < m.upgraded_at THEN 'before_upgrade' ELSE 'missed' END,
           to_jsonb(r) || CASE WHEN weir.recordable(r) THEN jsonb_build_object('cause', d.cause, 'compared', true) ELSE '{}' END, moment
      FROM weir.row_differences d,
           LATERAL (
               WITH refunds AS (
                   SELECT p.tenant_key, p.dimensions,
                          -weir.clamp(-lacking - (sum(p.value) OVER earlier - p.value), 0, p.value) AS amount
                     FROM jsonb_to_recordset(payers) p (tenant_key text, dimensions jsonb, value numeric)
                   WINDOW earlier AS (ORDER BY p.tenant_key = d.tenant_key DESC, p.tenant_key, p.dimensions)
               )
               TABLE refunds
               UNION ALL
               SELECT d.tenant_key, d.dimensions, lacking - coalesce(sum(amount), 0) FROM refunds) part,
           weir.difference_readings(m, d.key, d.at, part.tenant_key, part.dimensions, amount) r
     WHERE pass = pass_id;
    DELETE FROM weir.row_differences WHERE pass = pass_id;
END
$function$;
