-- The billing period of a tenant's meter at a moment. This is its only definition. Without a meter, all edges hold.
--
--   - Between two edges of the kind period, it runs from one to the other. A change that drops the meter's earlier
--     usage counts as one.
--   - Before the first, it is the calendar month in UTC.
--   - After the last, periods repeat: by as many whole months as lie between the last two edges, or else by one month.
CREATE OR REPLACE FUNCTION weir.period(tenant text, meter_name text, moment timestamp with time zone)
 RETURNS TABLE(begins timestamp with time zone, ends timestamp with time zone, assumed boolean, anchor timestamp with time zone, edge timestamp with time zone, since timestamp with time zone, until timestamp with time zone, send_by timestamp with time zone)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT begins, ends, assumed, anchor, edge, greatest(begins, edge), until,
       -- Some invoices are fixed as their period ends, and the provider's sums lag by a minute. In the last minutes usage waits a
       -- quarter of the time that is left, which bounds the number of items. A draft stays open for 72 hours at most.
       CASE WHEN until > now() - interval '72 hours'
            THEN greatest(until - interval '2 minutes', now() + make_interval(secs => date_part('epoch', until - now()) / 4)) END
  FROM (SELECT CASE WHEN anchor IS NULL THEN date_trunc('month', moment, 'UTC') WHEN closing IS NULL THEN cycle.begins ELSE anchor END AS begins,
               CASE WHEN anchor IS NULL THEN least(closing, (date_trunc('month', moment AT TIME ZONE 'UTC') + interval '1 month') AT TIME ZONE 'UTC')
                    ELSE coalesce(closing, cycle.ends) END AS ends,
               anchor IS NOT NULL AND closing IS NULL AS assumed, anchor, edge, next_edge
          FROM (SELECT edge, next_edge,
                       CASE WHEN edge IS NOT NULL THEN
                       (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at <= moment AND coalesce(e.kinds ->> meter_name, e.kind) <> 'price' AND (meter_name = ANY (e.meters)) IS NOT FALSE) END AS anchor,
                       CASE WHEN next_edge IS NOT NULL THEN
                       (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at > moment AND coalesce(e.kinds ->> meter_name, e.kind) <> 'price' AND (meter_name = ANY (e.meters)) IS NOT FALSE) END AS closing
                  FROM (SELECT (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at <= moment AND (meter_name = ANY (e.meters)) IS NOT FALSE) AS edge,
                               (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at > moment AND (meter_name = ANY (e.meters)) IS NOT FALSE) AS next_edge
                        OFFSET 0) any_kind
                OFFSET 0) around
          LEFT JOIN LATERAL ( -- Months are added to one origin, so that the 31st comes back after a shorter month.
               SELECT (origin + make_interval(months => passed / step * step)) AT TIME ZONE 'UTC' AS begins,
                      (origin + make_interval(months => passed / step * step + step)) AT TIME ZONE 'UTC' AS ends
                 FROM (SELECT anchor AT TIME ZONE 'UTC' AS latest, moment AT TIME ZONE 'UTC' AS utc,
                              (SELECT max(e.at) FROM weir.edges e
                                WHERE e.tenant_key = tenant AND e.at < anchor AND coalesce(e.kinds ->> meter_name, e.kind) <> 'price' AND (meter_name = ANY (e.meters)) IS NOT FALSE) AT TIME ZONE 'UTC' AS previous
                        WHERE anchor IS NOT NULL AND closing IS NULL
                       OFFSET 0) edges,
                      LATERAL (SELECT (12 * (date_part('year', latest) - date_part('year', previous)) + date_part('month', latest) - date_part('month', previous))::int AS apart) a,
                      LATERAL (SELECT CASE WHEN previous + make_interval(months => apart) = latest THEN previous ELSE latest END AS origin,
                                      CASE WHEN previous + make_interval(months => apart) = latest THEN apart ELSE 1 END AS step
                               OFFSET 0) o,
                      LATERAL (SELECT (12 * (date_part('year', utc) - date_part('year', origin)) + date_part('month', utc) - date_part('month', origin))::int AS begun) b,
                      LATERAL (SELECT begun - (origin + make_interval(months => begun) > utc)::int AS passed OFFSET 0) p) cycle ON true
        OFFSET 0) period,
       LATERAL (SELECT least(ends, next_edge) AS until) part
$function$;
