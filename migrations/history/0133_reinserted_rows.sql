CREATE TABLE IF NOT EXISTS weir.deleted_rows (
    at         timestamptz NOT NULL,
    deleted_at timestamptz NOT NULL DEFAULT now(),
    source     text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    key        text COLLATE "C",
    tenant_key text COLLATE "C",
    dimensions jsonb,
    value      numeric
);

ALTER TABLE weir.deleted_rows REPLICA IDENTITY FULL;
ALTER TABLE weir.billed_rows ADD COLUMN IF NOT EXISTS billed_at timestamp with time zone;
CREATE INDEX IF NOT EXISTS deleted_rows_at_idx ON weir.deleted_rows (at, meter, key);
CREATE INDEX IF NOT EXISTS deleted_rows_deleted_idx ON weir.deleted_rows (deleted_at);
COMMIT;

-- Rows without a key are remembered by their tenant and time.
-- This step has its own copy of each function that it calls, as the function was in version 133.
CREATE FUNCTION weir.has_primary_key_v133(m weir.followed_meters)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT strpos(m.row_key, CASE m.mapping ->> 'kind' WHEN 'period_counters' THEN 'weir_tenant' ELSE 'epoch FROM' END) = 0
$function$;

CREATE FUNCTION weir.row_hash_v133(meter text, key text)
 RETURNS bigint
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT hashtextextended((meter COLLATE "C") || ' ' || (key COLLATE "C"), 0)
$function$;

WITH earlier AS (
    DELETE FROM weir.billed_rows b
     USING weir.followed_meters m, weir.usage u
     WHERE NOT weir.has_primary_key_v133(m) AND u.meter = m.meter AND starts_with(u.key, m.source || ':')
       AND (b.at, b.row_hash) = (u.at, weir.row_hash_v133(u.meter, concat_ws(' ', u.key, u.tenant_key, u.value, u.xact)))
 RETURNING b.at, weir.row_hash_v133(u.meter, u.key || ' ' || u.tenant_key) AS row_hash, b.tenant_hash, b.value
)
INSERT INTO weir.billed_rows (at, row_hash, tenant_hash, value)
SELECT at, row_hash, min(tenant_hash), sum(value) FROM earlier GROUP BY 1, 2 ON CONFLICT DO NOTHING;

DROP FUNCTION weir.has_primary_key_v133, weir.row_hash_v133;

-- weir:after-objects

-- What was taken back or held for its resemblance now waits for the setting reinserted.
-- This step has its own copy of each function that it calls, as the function was in version 133.
CREATE FUNCTION weir.has_primary_key_v133(m weir.followed_meters)
 RETURNS boolean
 LANGUAGE sql
 IMMUTABLE
AS $function$
SELECT strpos(m.row_key, CASE m.mapping ->> 'kind' WHEN 'period_counters' THEN 'weir_tenant' ELSE 'epoch FROM' END) = 0
$function$;

CREATE FUNCTION weir.is_identity_v133(m weir.followed_meters, at timestamp with time zone)
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
SELECT weir.has_primary_key_v133(m) AND m.mapping ->> 'kind' <> 'period_counters'
   AND at <> date_trunc('day', at, m.mapping ->> 'zone') AND at <> date_trunc('day', at, 'UTC')
$function$;

CREATE FUNCTION weir.difference_readings_v133(m weir.followed_meters, key text, at timestamp with time zone, tenant_key text, dimensions jsonb, amount numeric)
 RETURNS SETOF weir.reading
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT jsonb_populate_record(NULL::weir.reading, jsonb_build_object(
           'meter', m.meter, 'kind', m.mapping -> 'kind', 'key', key, 'at', at, 'tenant_key', tenant_key, 'dimensions', dimensions,
           'value', CASE m.mapping ->> 'kind' WHEN 'count' THEN sign(amount) ELSE trim_scale(round(amount, 20)) END))
  FROM generate_series(1, CASE m.mapping ->> 'kind' WHEN 'count' THEN abs(amount) ELSE 1 END)
 WHERE amount <> 0
$function$;

WITH doubted AS (
    DELETE FROM weir.repeated_usage t
     USING weir.followed_meters m
     WHERE (t.source, t.meter) = (m.source, m.meter) AND rebilled_at IS NULL
       AND (NOT weir.is_identity_v133(m, at)
            OR (t.meter, key, taken_at) IN (SELECT meter, key, noted_at FROM weir.row_notes WHERE note = 'copied'))
 RETURNING m, t.*
)
INSERT INTO weir.waiting_usage (source, meter, reason, usage, noted_at)
SELECT d.source, d.meter, 'reinserted', to_jsonb(r) || jsonb_build_object('row', d.key), taken_at
  FROM doubted d, weir.difference_readings_v133(m, d.source || ':~', d.at, d.tenant_key, d.dimensions, d.value) r;

DROP FUNCTION weir.has_primary_key_v133, weir.is_identity_v133, weir.difference_readings_v133;

UPDATE weir.waiting_usage SET reason = 'reinserted', usage = usage - 'cause' WHERE reason = 'loaded' AND usage ->> 'cause' = 'copied';

DELETE FROM weir.row_notes WHERE note IN ('copied', 'approved');

DELETE FROM weir.audits WHERE starts_with(kind, 'twins/');
