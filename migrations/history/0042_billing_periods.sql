ALTER TABLE weir.edges
    ADD COLUMN IF NOT EXISTS kind   text NOT NULL DEFAULT 'period',
    ADD COLUMN IF NOT EXISTS meters text[],
    DROP CONSTRAINT IF EXISTS edges_kind_is_period_or_price,
    ADD CONSTRAINT edges_kind_is_period_or_price CHECK (kind IN ('period', 'price')) NOT VALID,
    DROP CONSTRAINT IF EXISTS edges_meters_is_null_or_names_a_meter,
    ADD CONSTRAINT edges_meters_is_null_or_names_a_meter CHECK (cardinality(meters) > 0 AND array_position(meters, NULL) IS NULL) NOT VALID;
COMMIT;

ALTER TABLE weir.edges VALIDATE CONSTRAINT edges_kind_is_period_or_price, VALIDATE CONSTRAINT edges_meters_is_null_or_names_a_meter;
COMMIT;

ALTER TABLE weir.windows
    ADD COLUMN IF NOT EXISTS since       timestamptz,
    ADD COLUMN IF NOT EXISTS destination jsonb,
    ADD COLUMN IF NOT EXISTS moved_at    timestamptz,
    ADD COLUMN IF NOT EXISTS owed        numeric,
    ADD COLUMN IF NOT EXISTS written_off numeric;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_series_idx;
CREATE INDEX CONCURRENTLY windows_series_idx ON weir.windows (tenant_key, meter, dimensions, from_at) WHERE aggregate IN ('last', 'max', 'unique');

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_moved_idx;
CREATE INDEX CONCURRENTLY windows_moved_idx ON weir.windows (tenant_key, meter, moved_at) WHERE moved_at IS NOT NULL;

-- weir:after-objects

-- Open windows may be due too late, and a window without an end may have usage of several periods: relays judge them again.
INSERT INTO weir.flushes (tenant_key, edge) SELECT '', 'infinity' WHERE EXISTS (SELECT FROM weir.meters);

-- This step has its own copy of each function that it calls, as the function was in version 42.
CREATE FUNCTION weir.period_v42(tenant text, meter_name text, moment timestamptz) RETURNS TABLE (
    begins  timestamptz, ends timestamptz,  -- the period, without ends
    assumed boolean,                        -- it follows the tenant's last period edge, so no edge confirms its end
    anchor  timestamptz,                    -- the latest period edge up to the moment
    edge    timestamptz,                    -- the latest edge of any kind up to the moment
    since   timestamptz, until timestamptz, -- the part of the period that has one price: no window reaches beyond it
    send_by timestamptz)                    -- when usage of that part that is counted now must be sent; NULL: no invoice waits
LANGUAGE sql STABLE ROWS 1 AS $$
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
                       (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at <= moment AND e.kind = 'period' AND (meter_name = ANY (e.meters)) IS NOT FALSE) END AS anchor,
                       CASE WHEN next_edge IS NOT NULL THEN
                       (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at > moment AND e.kind = 'period' AND (meter_name = ANY (e.meters)) IS NOT FALSE) END AS closing
                  FROM (SELECT (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at <= moment AND (meter_name = ANY (e.meters)) IS NOT FALSE) AS edge,
                               (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = tenant AND e.at > moment AND (meter_name = ANY (e.meters)) IS NOT FALSE) AS next_edge
                        OFFSET 0) any_kind
                OFFSET 0) around
          LEFT JOIN LATERAL ( -- Months are added to one origin, so that the 31st comes back after a shorter month.
               SELECT (origin + make_interval(months => passed / step * step)) AT TIME ZONE 'UTC' AS begins,
                      (origin + make_interval(months => passed / step * step + step)) AT TIME ZONE 'UTC' AS ends
                 FROM (SELECT anchor AT TIME ZONE 'UTC' AS latest, moment AT TIME ZONE 'UTC' AS utc,
                              (SELECT max(e.at) FROM weir.edges e
                                WHERE e.tenant_key = tenant AND e.at < anchor AND e.kind = 'period' AND (meter_name = ANY (e.meters)) IS NOT FALSE) AT TIME ZONE 'UTC' AS previous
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
$$;

UPDATE weir.windows w
   SET next_at = now()
 WHERE to_at = 'infinity' AND next_at IS NULL
   AND last_at >= (SELECT ends FROM weir.period_v42(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)));

DROP FUNCTION weir.period_v42;
