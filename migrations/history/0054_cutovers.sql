-- +goose NO TRANSACTION
-- +goose Up

-- Who bills a meter's usage from a time on: a lane, or somebody other than weir. weir.cutover() picks the row that holds.
-- Without one, the meter's lane bills. All databases of a list have the same rows.
CREATE TABLE IF NOT EXISTS weir.cutovers (
    meter      text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C" NOT NULL,          -- '': all tenants
    at         timestamptz NOT NULL,               -- -infinity: what holds before the meter's first cutover
    route      jsonb,                              -- lane, account, mapping_version, payload, needs_customer; NULL: weir only counts
    copy       jsonb,                              -- the same for a second lane, which gets each item too and doesn't invoice
    decided_at timestamptz NOT NULL DEFAULT now(),

    CONSTRAINT cutovers_pkey PRIMARY KEY (meter, tenant_key, at),
    CONSTRAINT cutovers_at_is_a_full_hour CHECK (at = '-infinity' OR isfinite(at) AND extract(epoch FROM at) % 3600 = 0),
    CONSTRAINT cutovers_route_names_a_lane CHECK (route ?& '{lane,account,mapping_version,payload,needs_customer}'),
    CONSTRAINT cutovers_copy_names_another_lane CHECK (copy IS NULL OR (copy ?& '{account,mapping_version,payload}' AND copy ->> 'lane' <> route ->> 'lane') IS TRUE)
);

-- Where a cutover of max or unique takes effect for a tenant whose edges have changed since its hour. Another reporter
-- may have acted on weir.bills() by then, so a changed edge must not give any moment that is over to another biller.
CREATE TABLE IF NOT EXISTS weir.handovers (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,               -- weir.cutovers.at
    since      timestamptz NOT NULL,
    begun      boolean NOT NULL,                   -- it holds from since on; otherwise from the first period that begins then or later

    CONSTRAINT handovers_pkey PRIMARY KEY (tenant_key, meter, at)
);

ALTER TABLE weir.windows
    ADD COLUMN IF NOT EXISTS shadowed numeric,     -- of total, what was counted while another reporter billed it; NULL: weir bills it, or it is new
    ADD COLUMN IF NOT EXISTS late_at  timestamptz; -- when it last got usage after weir had taken over from that reporter

-- +goose StatementBegin
-- The row of weir.cutovers that holds for a tenant's usage at a moment, or NULL: the latest one, and of two with the same
-- time the tenant's own. A maximum and unique keys are billed once a period, so the period's start decides for them,
-- as far as it was known in time: see weir.handovers.
CREATE OR REPLACE FUNCTION weir.cutover(tenant text, meter_name text, moment timestamptz) RETURNS weir.cutovers
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    opens timestamptz;
BEGIN
    IF (SELECT aggregate IN ('max', 'unique') FROM weir.meters WHERE meter = meter_name AND valid_from <= moment ORDER BY valid_from DESC LIMIT 1) THEN
        opens := (SELECT begins FROM weir.period(tenant, meter_name, moment));
    END IF;
    RETURN (SELECT c FROM weir.cutovers c
             WHERE c.meter = meter_name AND c.tenant_key IN ('', tenant) AND c.at <= moment
               AND (opens IS NULL OR coalesce((SELECT h.since <= CASE WHEN h.begun THEN moment ELSE opens END FROM weir.handovers h
                                                WHERE (h.tenant_key, h.meter, h.at) = (tenant, meter_name, c.at)), c.at <= opens))
             ORDER BY c.at DESC, c.tenant_key DESC
             LIMIT 1);
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- The rows of weir.handovers that would keep the billers of a tenant's usage up to now, whatever becomes of its edges.
CREATE OR REPLACE FUNCTION weir.handovers_now(tenant text) RETURNS SETOF weir.handovers LANGUAGE sql AS $$
SELECT tenant, c.meter, c.at, least(s.since, n.moment), s.since <= n.moment
  FROM clock_timestamp() n (moment)
  JOIN (SELECT DISTINCT meter, at FROM weir.cutovers WHERE tenant_key IN ('', tenant) AND isfinite(at)) c
    ON c.at <= n.moment AND c.meter IN (SELECT meter FROM weir.meters WHERE aggregate IN ('max', 'unique'))
  LEFT JOIN weir.handovers h ON (h.tenant_key, h.meter, h.at) = (tenant, c.meter, c.at),
       LATERAL (SELECT coalesce(h.since, c.at) AS earliest) e,
       LATERAL (SELECT CASE WHEN h.begun THEN h.since
                            ELSE (SELECT CASE WHEN begins = earliest THEN begins ELSE ends END FROM weir.period(tenant, c.meter, earliest)) END AS since) s
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Fills weir.handovers before a tenant's edges change.
CREATE OR REPLACE FUNCTION weir.keep_billers() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    tenants text[];
BEGIN
    IF TG_RELID <> 'weir.edges'::regclass THEN
        RAISE EXCEPTION 'weir.keep_billers() belongs to weir.edges alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF EXISTS (SELECT FROM weir.cutovers WHERE isfinite(at)) THEN
        tenants := CASE TG_OP WHEN 'TRUNCATE' THEN ARRAY(SELECT DISTINCT tenant_key FROM weir.edges) ELSE ARRAY[OLD.tenant_key, NEW.tenant_key] END;
        INSERT INTO weir.handovers AS h
        SELECT n.* FROM (SELECT DISTINCT t FROM unnest(tenants) t WHERE t IS NOT NULL) t, weir.handovers_now(t) n
            ON CONFLICT (tenant_key, meter, at) DO UPDATE SET since = excluded.since, begun = excluded.begun WHERE NOT h.begun;
    END IF;
    RETURN CASE TG_OP WHEN 'DELETE' THEN OLD ELSE NEW END;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Whether weir bills a tenant's usage of a meter at a moment. Another reporter reports the usage for which this is false.
CREATE OR REPLACE FUNCTION weir.bills(tenant text, meter_name text, moment timestamptz) RETURNS boolean
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    c weir.cutovers := weir.cutover(tenant, meter_name, moment);
BEGIN
    RETURN c.route IS NOT NULL OR c.at IS NULL AND EXISTS (SELECT FROM weir.meters WHERE meter = meter_name);
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Where a window's items go. A destination is an object with the lane, the account, the mode, the customer, and the
-- provider's meter or the feature. A window keeps that of its first item, unless a person has replaced its latest item.
--
-- A window that another reporter bills has the key shadow instead of lane, with the lane that weir would use.
CREATE OR REPLACE FUNCTION weir.address(w weir.windows) RETURNS TABLE (ref text, mapping_version text, configured jsonb, address jsonb)
LANGUAGE sql STABLE ROWS 1 AS $$
SELECT ref, mapping_version, configured, coalesce(
       CASE WHEN w.revision = 0 AND configured ? 'shadow' THEN configured END,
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
                         CASE WHEN w.dimensions <> '{}' THEN encode(sha256(convert_to(w.dimensions, 'UTF8')), 'hex') END,
                         '@' || nullif(w.origin, '')) AS ref,
               s.exporter, s.account, s.mapping_version,
               CASE WHEN NOT s.needs_customer OR s.customer IS NOT NULL THEN
               jsonb_build_object(CASE WHEN s.shadow THEN 'shadow' ELSE 'lane' END, s.exporter, 'account', s.account, 'mode', s.mode, 'customer', coalesce(s.customer, w.tenant_key))
               || CASE WHEN s.payload ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', w.meter) END || s.payload
               WHEN s.shadow THEN jsonb_build_object('shadow', s.exporter) END AS configured
          FROM (SELECT) one
          LEFT JOIN LATERAL (
               SELECT r.*, m.mode, (m.cutover).at IS NOT NULL AND (m.cutover).route IS NULL AS shadow,
                      (SELECT c.customer FROM weir.customers c WHERE c.tenant_key = w.tenant_key AND c.exporter = r.exporter) AS customer
                 FROM (SELECT m.*, CASE WHEN EXISTS (SELECT FROM weir.cutovers) THEN weir.cutover(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)) END AS cutover
                         FROM weir.meters m
                        WHERE m.meter = w.meter AND m.valid_from <= w.from_at
                        ORDER BY m.valid_from DESC
                        LIMIT 1) m,
                      LATERAL (SELECT CASE WHEN (m.cutover).route ->> 'lane' <> m.exporter THEN (m.cutover).route END AS other) o,
                      LATERAL (SELECT coalesce(other ->> 'lane', m.exporter) AS exporter, coalesce(other ->> 'account', m.account) AS account,
                                      coalesce(other ->> 'mapping_version', m.mapping_version) AS mapping_version, coalesce(other -> 'payload', m.payload) AS payload,
                                      coalesce((other ->> 'needs_customer')::boolean, m.needs_customer) AS needs_customer) r) s ON true
        OFFSET 0) n
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Replaces a meter's rows of weir.cutovers, and has the windows judged again whose biller that changes. It returns
-- whether anything has changed; whether a lane got time that is over; the windows that a lane takes from another
-- reporter, and their total; and the end of the latest window that was sent to a lane which no longer has its time.
CREATE OR REPLACE FUNCTION weir.set_cutovers(meter_name text, schedule jsonb)
RETURNS TABLE (changed boolean, past boolean, windows bigint, amount numeric, sent_until timestamptz)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '10s' SET jit = off AS $$
DECLARE
    wanted weir.cutovers[] := ARRAY(SELECT c FROM jsonb_populate_recordset(NULL::weir.cutovers, schedule) c WHERE c.meter = meter_name);
    earliest timestamptz;
BEGIN
    UPDATE weir.cursors SET cut = cut + 1 WHERE source = 'usage'; -- a pass that has read the old rows can't commit
    SELECT count(*) > 0, coalesce(bool_or(n.route IS NOT NULL AND isfinite(at) AND at < clock_timestamp()), false),
           min(at) FILTER (WHERE isfinite(at) OR (n.at IS NOT NULL AND n.route IS NULL) <> (o.at IS NOT NULL AND o.route IS NULL))
      INTO changed, past, earliest
      FROM unnest(wanted) n
      FULL JOIN (SELECT * FROM weir.cutovers WHERE meter = meter_name) o USING (tenant_key, at)
     WHERE (n.meter, n.route, n.copy) IS DISTINCT FROM (o.meter, o.route, o.copy);
    IF changed THEN
        DELETE FROM weir.cutovers WHERE meter = meter_name;
        INSERT INTO weir.cutovers SELECT * FROM unnest(wanted);
        DELETE FROM weir.handovers h
         WHERE meter = meter_name AND NOT EXISTS (SELECT FROM weir.cutovers c WHERE (c.meter, c.at) = (h.meter, h.at) AND c.tenant_key IN ('', h.tenant_key));
    END IF;
    WITH met AS MATERIALIZED (
        SELECT w.*, c.route ->> 'lane' AS lane
          FROM (SELECT ctid AS place, * FROM weir.windows
                 WHERE date_bin('1 hour', from_at, '2000-01-01 00:00:00+00') >= earliest AND meter = meter_name AND aggregate NOT IN ('max', 'unique')
                 UNION ALL
                SELECT ctid, * FROM weir.windows WHERE aggregate IN ('max', 'unique') AND meter = meter_name AND last_at >= earliest) w,
               weir.cutover(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)) c
         WHERE c.at IS NOT NULL
    ), woken AS (
        UPDATE weir.windows w
           SET destination = NULL, shadowed = NULL, late_at = NULL, next_at = CASE WHEN w.held IS NULL THEN coalesce(w.next_at, now()) ELSE now() END
         WHERE ctid = ANY (ARRAY(
               SELECT place FROM met
                WHERE revision = 0 AND (held IS NOT NULL AND lane IS NULL OR lane IS NOT NULL AND shadowed IS NOT NULL
                                        OR destination IS NOT NULL AND destination ->> 'lane' IS DISTINCT FROM lane)))
    )
    SELECT count(*) FILTER (WHERE lane IS NOT NULL AND revision = 0 AND from_at < now()),
           coalesce(sum(total) FILTER (WHERE lane IS NOT NULL AND revision = 0 AND from_at < now() AND aggregate <> 'last'), 0),
           max(CASE WHEN aggregate IN ('max', 'unique') THEN last_at ELSE to_at END)
           FILTER (WHERE revision > 0 AND from_at < now() + interval '1 day' AND (lane IS NULL OR destination ->> 'lane' <> lane))
      INTO windows, amount, sent_until
      FROM met;
    RETURN NEXT;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Refuses the item of a relay that doesn't know cutovers, since it would send all usage to the meter's lane.
CREATE OR REPLACE FUNCTION weir.refuse_old_relay() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_RELID <> 'weir.windows'::regclass THEN
        RAISE EXCEPTION 'weir.refuse_old_relay() belongs to weir.windows alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF EXISTS (SELECT FROM weir.cutovers WHERE meter = NEW.meter) THEN
        RAISE EXCEPTION 'the meter % is in shadow mode or has cutovers, which this relay doesn''t know: upgrade it', NEW.meter
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

REVOKE EXECUTE ON FUNCTION weir.cutover, weir.bills, weir.set_cutovers, weir.refuse_old_relay, weir.handovers_now, weir.keep_billers FROM PUBLIC;

CREATE OR REPLACE TRIGGER keep_billers BEFORE INSERT OR UPDATE OR DELETE ON weir.edges FOR EACH ROW EXECUTE FUNCTION weir.keep_billers();
CREATE OR REPLACE TRIGGER keep_all_billers BEFORE TRUNCATE ON weir.edges FOR EACH STATEMENT EXECUTE FUNCTION weir.keep_billers();

CREATE OR REPLACE TRIGGER refuse_old_relay AFTER UPDATE OF revision ON weir.windows FOR EACH ROW
    WHEN (new.revision = old.revision + 1 AND new.brought IS NULL AND current_setting('weir.cutovers', true) IS DISTINCT FROM 'known')
    EXECUTE FUNCTION weir.refuse_old_relay();

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_late_idx;
CREATE INDEX CONCURRENTLY windows_late_idx ON weir.windows (late_at) WHERE late_at IS NOT NULL;
