-- +goose Up

-- Where a window's items go. A destination is an object with the lane, the account, the mode, the customer, and the
-- provider's meter or the feature. A window keeps that of its first item, unless a person has replaced its latest item.
--
--   - ref is the beginning of its items' subject_ref. Each item adds its revision.
--   - configured is the destination by the settings, cutovers and payers as they are now. NULL: it has no customer.
--   - address is the destination of its next item.
--
-- If nobody pays for the window, configured has the key free. It also has the key shadow, so that relays of earlier
-- releases send nothing either.
CREATE OR REPLACE FUNCTION weir.address(w weir.windows)
 RETURNS TABLE(ref text, mapping_version text, configured jsonb, address jsonb)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
WITH settings AS ( -- of the meter when the window began, and the cutover that holds for the window
    SELECT m.*, CASE WHEN EXISTS (SELECT FROM weir.cutovers)
                     THEN weir.cutover(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)) END AS cutover
      FROM weir.meters m
     WHERE m.meter = w.meter AND m.valid_from <= w.from_at
     ORDER BY m.valid_from DESC
     LIMIT 1
), route AS ( -- A cutover may name another lane than the settings do.
    SELECT coalesce(other ->> 'lane', exporter) AS lane,
           coalesce(other ->> 'account', account) AS account,
           coalesce(other ->> 'mapping_version', mapping_version) AS mapping_version,
           coalesce(other -> 'payload', payload) AS payload,
           coalesce((other ->> 'needs_customer')::boolean, needs_customer) AS needs_customer,
           mode,
           (cutover).at IS NOT NULL AND (cutover).route IS NULL AS in_shadow
      FROM settings, LATERAL (SELECT CASE WHEN (cutover).route ->> 'lane' <> exporter THEN (cutover).route END) cutover_route (other)
), paid AS (
    SELECT route.*,
           -- A deleted tenant's level goes on accruing without rows.
           payer.standing IN ('free', 'pending') OR payer.standing = 'unknown' AND w.rows = 0 AND route.needs_customer AS is_free,
           coalesce(payer.customer, (SELECT c.customer FROM weir.customers c
                                      WHERE c.tenant_key = w.tenant_key AND c.exporter = route.lane)) AS customer
      FROM route
      LEFT JOIN LATERAL (
           -- A window that couldn't be divided at a subscription's start is billed, and the comparison reports it.
           SELECT *
             FROM weir.payer(w.tenant_key, route.lane, w.meter, CASE
                  WHEN w.undivided AND (weir.payer(w.tenant_key, route.lane, w.meter, w.first_at)).standing = 'free' THEN w.last_at
                  ELSE coalesce(w.first_at, w.from_at) END)
            WHERE EXISTS (SELECT FROM weir.payers)
           OFFSET 0) payer ON true
), as_configured AS ( -- one row, also without a meter
    SELECT concat_ws('/', w.source, w.meter, to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                     CASE WHEN isfinite(w.to_at) THEN to_char(w.to_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') END,
                     CASE WHEN w.dimensions <> '{}' THEN encode(sha256(convert_to(w.dimensions, 'UTF8')), 'hex') END,
                     '@' || nullif(w.origin, '')) AS ref,
           lane, account, mapping_version,
           CASE WHEN is_free AND NOT in_shadow
                THEN jsonb_build_object('shadow', '', 'free', lane)
                WHEN NOT needs_customer OR customer IS NOT NULL
                THEN jsonb_build_object(CASE WHEN in_shadow THEN 'shadow' ELSE 'lane' END, lane, 'account', account, 'mode', mode,
                                        'customer', coalesce(customer, w.tenant_key))
                     || CASE WHEN payload ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', w.meter) END || payload
                WHEN in_shadow
                THEN jsonb_build_object('shadow', lane) END AS configured
      FROM (SELECT) one
      LEFT JOIN paid ON true
    OFFSET 0
)
SELECT ref, mapping_version, configured, coalesce(
       CASE WHEN w.revision = 0 AND configured ? 'shadow' THEN configured END,
       CASE WHEN w.revision > 0 AND w.destination IS DISTINCT FROM configured THEN (
            WITH RECURSIVE sent (depth, next_ref, destination) AS ( -- the latest item, and those that replace it
                SELECT 0, ref || '/' || w.revision, w.destination
                 UNION ALL
                SELECT sent.depth + 1, item.subject_ref || '~' || item.id,
                       item.payload - '{value,timestamp,dimensions}'::text[]
                       || jsonb_build_object('lane', item.exporter, 'account', item.destination_account, 'mode', item.mode)
                  FROM sent, LATERAL (
                       SELECT *
                         FROM weir.outbox
                        WHERE identity = ANY (ARRAY(
                              SELECT weir.identity(w.tenant_key, 'window', sent.next_ref, coalesce(sent.destination ->> 'lane', as_configured.lane),
                                                   either_account, either_mode, as_configured.mapping_version)
                                FROM unnest(ARRAY[sent.destination ->> 'account', as_configured.account]) either_account,
                                     unnest('{live,test}'::text[]) either_mode))
                        LIMIT 1) item)
            SELECT destination FROM sent WHERE depth = (SELECT max(depth) FROM sent)) END,
       w.destination,
       configured) AS address
  FROM as_configured
$function$;
