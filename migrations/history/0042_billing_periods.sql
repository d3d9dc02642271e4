-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.edges
    ADD COLUMN IF NOT EXISTS kind   text NOT NULL DEFAULT 'period', -- period: a billing period begins; price: the period goes on
    ADD COLUMN IF NOT EXISTS meters text[],                         -- the meters that it holds for; NULL: all
    DROP CONSTRAINT IF EXISTS edges_kind_is_period_or_price,
    ADD CONSTRAINT edges_kind_is_period_or_price CHECK (kind IN ('period', 'price')) NOT VALID,
    DROP CONSTRAINT IF EXISTS edges_meters_is_null_or_names_a_meter,
    ADD CONSTRAINT edges_meters_is_null_or_names_a_meter CHECK (cardinality(meters) > 0 AND array_position(meters, NULL) IS NULL) NOT VALID;
-- +goose StatementEnd
ALTER TABLE weir.edges VALIDATE CONSTRAINT edges_kind_is_period_or_price, VALIDATE CONSTRAINT edges_meters_is_null_or_names_a_meter;

-- +goose StatementBegin
ALTER TABLE weir.windows
    ADD COLUMN IF NOT EXISTS since       timestamptz, -- weir.period().since when the window was made
    ADD COLUMN IF NOT EXISTS destination jsonb,       -- where its items go, from the first one on: see weir.address()
    ADD COLUMN IF NOT EXISTS moved_at    timestamptz, -- the tenant's usage of the meter has another destination from then on
    ADD COLUMN IF NOT EXISTS owed        numeric,     -- what it would have sent when it was held
    ADD COLUMN IF NOT EXISTS written_off numeric;     -- what a person has decided not to bill; NULL: no such decision
-- +goose StatementEnd

-- The aggregates that are billed across windows. Counting changes none of the columns, so its updates stay HOT.
DROP INDEX CONCURRENTLY IF EXISTS weir.windows_series_idx;
CREATE INDEX CONCURRENTLY windows_series_idx ON weir.windows (tenant_key, meter, dimensions, from_at) WHERE aggregate IN ('last', 'max', 'unique');
DROP INDEX CONCURRENTLY IF EXISTS weir.windows_moved_idx;
CREATE INDEX CONCURRENTLY windows_moved_idx ON weir.windows (tenant_key, meter, moved_at) WHERE moved_at IS NOT NULL;

-- +goose StatementBegin
-- The billing period of a tenant's meter at a moment. This is its only definition. Without a meter, all edges hold.
--
--   - Between two edges of the kind period, it runs from one to the other.
--   - Before the first, it is the calendar month in UTC.
--   - After the last, periods repeat: by as many whole months as lie between the last two edges, or else by one month.
CREATE OR REPLACE FUNCTION weir.period(tenant text, meter_name text, moment timestamptz) RETURNS TABLE (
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
-- +goose StatementEnd

-- +goose StatementBegin
-- The series of a row of usage: those of its dimensions that the meter names, each as text.
CREATE OR REPLACE FUNCTION weir.series(given jsonb, names text[]) RETURNS TABLE (dimensions text)
LANGUAGE sql IMMUTABLE ROWS 1 AS $$
SELECT coalesce(jsonb_object_agg(name, CASE jsonb_typeof(given -> name) WHEN 'number' THEN trim_scale((given ->> name)::numeric)::text
                                       ELSE given ->> name END), '{}')::text
  FROM unnest(names) name
 WHERE given ->> name IS NOT NULL
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Where a window's items go. A destination is an object with the lane, the account, the mode, the customer, and the
-- provider's meter or the feature. A window keeps that of its first item, unless a person has replaced its latest item.
CREATE OR REPLACE FUNCTION weir.address(w weir.windows) RETURNS TABLE (
    ref             text,  -- the subject_ref of its items, without the revision
    mapping_version text,  -- NULL: the meter has no settings
    configured      jsonb, -- the destination of new usage; NULL: there is no meter, or no customer
    address         jsonb) -- the destination of this window
LANGUAGE sql STABLE ROWS 1 AS $$
SELECT ref, mapping_version, configured, coalesce(
       CASE WHEN w.revision > 0 AND w.destination IS DISTINCT FROM configured THEN (
            WITH RECURSIVE sent (depth, next_ref, destination) AS ( -- the latest item, and those that replace it
                SELECT 0, ref || '/' || w.revision, w.destination
                 UNION ALL
                SELECT s.depth + 1, o.subject_ref || '~' || o.id,
                       o.payload - '{value,timestamp,dimensions}'::text[] || jsonb_build_object('lane', o.exporter, 'account', o.destination_account, 'mode', o.mode)
                  FROM sent s,
                       LATERAL (SELECT * FROM weir.outbox o
                                 WHERE o.identity = ANY (ARRAY(
                                       SELECT weir.identity(w.tenant_key, 'window', s.next_ref, coalesce(s.destination ->> 'lane', n.exporter), a, m, n.mapping_version)
                                         FROM unnest(ARRAY[s.destination ->> 'account', n.account]) a, unnest('{live,test}'::text[]) m))
                                 LIMIT 1) o)
            SELECT destination FROM sent WHERE depth = (SELECT max(depth) FROM sent)) END,
       w.destination, configured)
  FROM (SELECT concat_ws('/', w.source, w.meter, to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                         CASE WHEN isfinite(w.to_at) THEN to_char(w.to_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') END,
                         CASE WHEN w.dimensions <> '{}' THEN encode(sha256(convert_to(w.dimensions, 'UTF8')), 'hex') END) AS ref,
               s.exporter, s.account, s.mapping_version,
               CASE WHEN NOT s.needs_customer OR s.customer IS NOT NULL THEN
               jsonb_build_object('lane', s.exporter, 'account', s.account, 'mode', s.mode, 'customer', coalesce(s.customer, w.tenant_key))
               || CASE WHEN s.payload ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', w.meter) END || s.payload END AS configured
          FROM (SELECT) one
          LEFT JOIN LATERAL (
               SELECT m.*, (SELECT c.customer FROM weir.customers c WHERE c.tenant_key = w.tenant_key AND c.exporter = m.exporter) AS customer
                 FROM weir.meters m
                WHERE m.meter = w.meter AND m.valid_from <= w.from_at
                ORDER BY m.valid_from DESC
                LIMIT 1) s ON true
        OFFSET 0) n
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- A changed customer or meter leaves a request for the next aggregation pass, as a changed edge does: that judges the
-- tenant's windows again. The tenant '' stands for all, and the edge infinity for none.
CREATE OR REPLACE FUNCTION weir.note_destination() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_RELID NOT IN ('weir.customers'::regclass, 'weir.meters'::regclass) THEN
        RAISE EXCEPTION 'weir.note_destination() belongs to weir.customers and weir.meters alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF TG_OP = 'UPDATE' AND OLD IS NOT DISTINCT FROM NEW THEN
        RETURN NULL;
    ELSIF TG_OP = 'TRUNCATE' OR TG_RELID = 'weir.meters'::regclass THEN
        INSERT INTO weir.flushes (tenant_key, edge) VALUES ('', 'infinity');
    ELSE
        INSERT INTO weir.flushes (tenant_key, edge)
        SELECT DISTINCT t, timestamptz 'infinity' FROM unnest(ARRAY[OLD.tenant_key, NEW.tenant_key]) t WHERE t IS NOT NULL;
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
CREATE OR REPLACE TRIGGER note AFTER INSERT OR UPDATE OR DELETE ON weir.customers FOR EACH ROW EXECUTE FUNCTION weir.note_destination();
CREATE OR REPLACE TRIGGER note_all BEFORE TRUNCATE ON weir.customers EXECUTE FUNCTION weir.note_destination();
CREATE OR REPLACE TRIGGER note AFTER INSERT OR UPDATE ON weir.meters FOR EACH ROW EXECUTE FUNCTION weir.note_destination();

-- +goose StatementBegin
-- Writes off held usage that began before a time, and returns how much. A null argument selects all. A window gives up
-- what it owed when it was held, and bills what has come since. Usage without a meter moves to weir.past_windows, so
-- the audit still adds up.
CREATE OR REPLACE FUNCTION weir.write_off_usage(tenant text, meter_name text, cause text, before timestamptz)
RETURNS TABLE (tenant_key text, meter text, held text, windows bigint, amount numeric)
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '10s' AS $$
SELECT FROM weir.cursors WHERE source = 'usage' FOR UPDATE; -- windows have one writer at a time
WITH chosen AS MATERIALIZED (
    SELECT *
      FROM weir.windows w
     WHERE w.held IS NOT NULL AND w.owed IS NOT NULL
       AND (w.tenant_key = tenant) IS NOT FALSE AND (w.meter = meter_name) IS NOT FALSE
       AND (w.held = cause) IS NOT FALSE AND (w.from_at < before) IS NOT FALSE
       FOR UPDATE
), released AS (
    UPDATE weir.windows w
       SET written_off = c.owed + CASE WHEN w.aggregate = 'last' THEN 0 ELSE coalesce(w.written_off, 0) END,
           owed = NULL, held = NULL, next_at = now()
      FROM chosen c
     WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (c.source, c.tenant_key, c.meter, c.from_at, c.dimensions)
), asked AS ( -- other windows of the same period may be held because of these
    INSERT INTO weir.flushes (tenant_key, edge) SELECT DISTINCT tenant_key, timestamptz 'infinity' FROM chosen
), strays AS (
    DELETE FROM weir.strays t
     WHERE NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter AND m.valid_from <= t.from_at)
       AND (t.tenant_key = tenant) IS NOT FALSE AND (t.meter = meter_name) IS NOT FALSE
       AND (CASE t.meter WHEN '' THEN 'invalid' ELSE 'unknown_meter' END = cause) IS NOT FALSE AND (t.from_at < before) IS NOT FALSE
 RETURNING *
), noted AS (
    INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
    SELECT source, meter, 0, sum(rows), sum(value), 0, 0, 0 FROM strays GROUP BY source, meter
        ON CONFLICT (source, meter) DO UPDATE SET rows = p.rows + excluded.rows, value = p.value + excluded.value
)
SELECT tenant_key, meter, held, count(*), CASE WHEN bool_and(aggregate = 'last') THEN max(owed) ELSE sum(owed) END FROM chosen GROUP BY 1, 2, 3
 UNION ALL
SELECT tenant_key, meter, CASE meter WHEN '' THEN 'invalid' ELSE 'unknown_meter' END, count(DISTINCT (from_at, rtrim(dimensions))), sum(value)
  FROM strays
 GROUP BY 1, 2
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Lowers the maximum of a series in each source's window of a moment, and returns the windows that it has changed. What
-- somebody has enqueued by hand to correct it counts once, as emitted.
CREATE OR REPLACE FUNCTION weir.lower_maximum(tenant text, meter_name text, series jsonb, moment timestamptz, maximum numeric, enqueued numeric)
RETURNS TABLE (source text, from_at timestamptz, was numeric, total numeric)
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '10s' AS $$
SELECT FROM weir.cursors WHERE source = 'usage' FOR UPDATE; -- windows have one writer at a time
WITH found AS MATERIALIZED (
    SELECT DISTINCT ON (source) source, from_at, dimensions, total, revision
      FROM weir.windows
     WHERE tenant_key = tenant AND meter = meter_name AND aggregate = 'max' AND dimensions = series::text
       AND from_at <= moment AND (moment < to_at OR moment <= last_at)
     ORDER BY source, from_at DESC
), wrong AS (
    SELECT *, CASE WHEN row_number() OVER (ORDER BY revision DESC, source) = 1 THEN enqueued ELSE 0 END AS by_hand
      FROM found
     WHERE total > maximum
)
UPDATE weir.windows w
   SET total = maximum, emitted = w.emitted + f.by_hand, corrected = w.corrected - f.by_hand, next_at = now()
  FROM wrong f
 WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (f.source, tenant, meter_name, f.from_at, f.dimensions)
   AND (f.by_hand = 0 OR w.revision > 0)
RETURNING w.source, w.from_at, f.total, w.total
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.period, weir.series, weir.address, weir.note_destination, weir.write_off_usage, weir.lower_maximum FROM PUBLIC;

-- +goose StatementBegin
-- Removes up to 10,000 windows that ended before keep, the oldest first, and returns how many. Each has emitted
-- everything, and none of its items waits for the provider or for a person.
--
-- A window stays for at least 36 days, whatever keep says. A late row begins a removed window again, at its first
-- revision: providers refuse usage that is so old, and nothing is billed twice.
--
-- A window also stays while later items depend on it. For a maximum or unique keys, keep runs from the end of the
-- billing period, and a year later if the next edge may still make the period longer. The latest level of a series
-- stays until it is 0.
CREATE OR REPLACE FUNCTION weir.trim_windows(keep interval) RETURNS integer
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    before  timestamptz := clock_timestamp() - greatest(keep, interval '36 days');
    removed integer;
BEGIN
    IF NOT EXISTS (SELECT FROM weir.windows WHERE next_at IS NULL AND to_at < before) THEN
        RETURN 0;
    END IF;
    WITH unsettled AS MATERIALIZED (
        SELECT o.tenant_key, regexp_match(o.subject_ref, '^([a-z0-9_]+?)/(.+?)/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)/') AS named
          FROM (SELECT id FROM weir.deliveries WHERE open
                 UNION ALL
                SELECT id FROM weir.deliveries WHERE attention) d
          JOIN weir.outbox o ON o.id = d.id
         WHERE o.subject_kind = 'window'
    ), old AS MATERIALIZED (
        SELECT *
          FROM weir.windows w
         WHERE next_at IS NULL
           AND to_at < before
           AND NOT EXISTS (SELECT FROM unsettled u
                            WHERE u.tenant_key = w.tenant_key AND u.named[1] = w.source AND u.named[2] = w.meter
                              AND u.named[3]::timestamptz = date_trunc('second', w.from_at))
           AND CASE WHEN aggregate IN ('max', 'unique')
                    THEN (SELECT p.ends + CASE WHEN p.assumed THEN interval '1 year' ELSE '0' END < before FROM weir.period(w.tenant_key, w.meter, w.last_at) p)
                    WHEN aggregate = 'last'
                    THEN EXISTS (SELECT FROM weir.windows o
                                  WHERE (o.tenant_key, o.meter, o.dimensions) = (w.tenant_key, w.meter, w.dimensions) AND o.aggregate = 'last' AND o.from_at > w.from_at)
                      OR total = 0 AND NOT EXISTS (SELECT FROM weir.windows o
                                  WHERE (o.tenant_key, o.meter, o.dimensions) = (w.tenant_key, w.meter, w.dimensions) AND o.aggregate = 'last' AND o.last_at < w.last_at)
                    ELSE true END
         ORDER BY to_at
         LIMIT 10000
           FOR UPDATE SKIP LOCKED
    ), gone AS (
        DELETE FROM weir.windows w
         USING old o
         WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (o.source, o.tenant_key, o.meter, o.from_at, o.dimensions)
     RETURNING w.*
    ), keys AS (
        DELETE FROM weir.seen s
         USING old o
         WHERE o.aggregate = 'unique'
           AND (s.source, s.tenant_key, s.meter, s.from_at, s.dimensions) = (o.source, o.tenant_key, o.meter, o.from_at, o.dimensions)
    ), noted AS (
        INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
        SELECT source, meter, count(*), sum(rows), sum(value), coalesce(sum(total) FILTER (WHERE aggregate <> 'last'), 0),
               coalesce(sum(emitted) FILTER (WHERE aggregate <> 'last'), 0), sum(corrected)
          FROM gone
         GROUP BY source, meter
            ON CONFLICT (source, meter) DO UPDATE
           SET windows = p.windows + excluded.windows,
               rows = p.rows + excluded.rows,
               value = p.value + excluded.value,
               total = p.total + excluded.total,
               emitted = p.emitted + excluded.emitted,
               corrected = p.corrected + excluded.corrected
    )
    SELECT count(*) INTO removed FROM gone;
    RETURN removed;
END
$$;
-- +goose StatementEnd

-- What is counted in each hour, also in the one that is running. An hour in which a billing period or a price changes has a
-- row for each side, and from_at is when that side begins. A maximum and a number of unique things belong to a whole
-- billing period: weir.windows has them. The view calls no function, so that SELECT on it is all that a role needs.
-- +goose StatementBegin
CREATE OR REPLACE VIEW weir.usage_hourly AS
SELECT tenant_key, meter, dimensions::jsonb AS dimensions, hour,
       sum(rows)::bigint AS rows,
       CASE aggregate WHEN 'last' THEN (array_agg(total ORDER BY last_at DESC))[1] ELSE sum(total) END AS total,
       side AS from_at
  FROM (SELECT tenant_key, meter, dimensions, aggregate, rows, total, last_at, date_bin('1 hour', from_at, '2000-01-01Z') AS hour,
               greatest(date_bin('1 hour', from_at, '2000-01-01Z'),
                        coalesce(since, (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = w.tenant_key AND e.at <= w.from_at))) AS side
          FROM weir.windows w
         WHERE aggregate IN ('sum', 'count', 'last')) windows
 GROUP BY tenant_key, meter, windows.dimensions, aggregate, hour, side;
-- +goose StatementEnd

-- Open windows may be due too late, and a window without an end may have usage of several periods: relays judge them again.
INSERT INTO weir.flushes (tenant_key, edge) SELECT '', 'infinity' WHERE EXISTS (SELECT FROM weir.meters);
-- +goose StatementBegin
UPDATE weir.windows w
   SET next_at = now()
 WHERE to_at = 'infinity' AND next_at IS NULL
   AND last_at >= (SELECT ends FROM weir.period(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)));
-- +goose StatementEnd
