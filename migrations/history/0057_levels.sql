-- +goose NO TRANSACTION
-- +goose Up

ALTER TABLE weir.meters
    ADD COLUMN IF NOT EXISTS unit interval, -- of time_weighted: a level of 1 for this long bills 1; NULL: an hour
    DROP CONSTRAINT IF EXISTS meters_aggregate_check,
    ADD CONSTRAINT meters_aggregate_check CHECK (aggregate IN ('sum', 'count', 'last', 'max', 'unique', 'time_weighted')),
    DROP CONSTRAINT IF EXISTS meters_unit_is_a_second_or_more,
    ADD CONSTRAINT meters_unit_is_a_second_or_more CHECK (unit >= '1 second');

ALTER TABLE weir.windows
    DROP CONSTRAINT IF EXISTS windows_rows_check,
    ADD CONSTRAINT windows_rows_check CHECK (rows > 0 OR rows = 0 AND aggregate IN ('last', 'max', 'unique', 'time_weighted')) NOT VALID;
ALTER TABLE weir.windows VALIDATE CONSTRAINT windows_rows_check;

-- The changes of level of time-weighted meters, from all sources. A level holds until the next one of its key. They
-- outlive the rows of usage, which are kept for days.
--
-- Each change is a step up or down from its key's previous level. With the running sums of the steps, one row gives a
-- series' level × seconds up to any time t before its next change: total × t − moment.
CREATE TABLE IF NOT EXISTS weir.levels (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    dimensions text COLLATE "C" NOT NULL, -- as in weir.windows
    key        text COLLATE "C" NOT NULL, -- the thing that has the level; '' if the rows name none
    at         timestamptz NOT NULL,
    level      numeric NOT NULL,          -- of rows with the same time, the lowest
    names      text[] NOT NULL,           -- the meter's dimensions when it was counted; under others, the level is 0
    total      numeric,                   -- the sum of the series' steps so far: the level of all its keys
    moment     numeric,                   -- the sum of each step × its epoch; both hold before weir.accruals.stale_from

    CONSTRAINT levels_pkey PRIMARY KEY (tenant_key, meter, dimensions, key, at)
) WITH (fillfactor = 80);

CREATE INDEX IF NOT EXISTS levels_time_idx ON weir.levels (tenant_key, meter, dimensions, at);

-- How far each series of weir.levels is added up into windows.
CREATE TABLE IF NOT EXISTS weir.accruals (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    dimensions text COLLATE "C" NOT NULL,
    reached    timestamptz,                        -- its windows cover the time before this; NULL: none yet
    stale_from timestamptz,                        -- they are right for the time before this; NULL: for all time, since its level stays 0
    next_at    timestamptz,                        -- accrues then; NULL: not before its next change
    trimmed_at timestamptz NOT NULL DEFAULT now(), -- when retention last looked at its changes
    warning    text,                               -- the latest thing that looked wrong: a kind of weir usage status
    warned_at  timestamptz,

    CONSTRAINT accruals_pkey PRIMARY KEY (tenant_key, meter, dimensions)
) WITH (autovacuum_vacuum_scale_factor = 0.02);

CREATE INDEX IF NOT EXISTS accruals_next_idx ON weir.accruals (next_at) WHERE next_at IS NOT NULL;

-- +goose StatementBegin
-- The settings of time-weighted meters, with the end of each row's time. Levels carry over from one row to the next,
-- unless the aggregate or the dimensions change: era is when they last did.
CREATE OR REPLACE VIEW weir.weighted_meters AS
SELECT meter, valid_from, valid_to, era, dimensions AS names, width, least(every, width) AS every, grace,
       extract(epoch FROM coalesce(unit, '1 hour')) AS seconds
  FROM (SELECT *, max(valid_from) FILTER (WHERE changed) OVER (PARTITION BY meter ORDER BY valid_from) AS era
          FROM (SELECT meter, valid_from, aggregate, dimensions, width, every, grace, unit, lead(valid_from, 1, 'infinity') OVER w AS valid_to,
                       (lag(aggregate) OVER w = aggregate AND lag(dimensions) OVER w = dimensions) IS NOT TRUE AS changed
                  FROM weir.meters
                WINDOW w AS (PARTITION BY meter ORDER BY valid_from)) settings) eras
 WHERE aggregate = 'time_weighted';
-- +goose StatementEnd

-- +goose StatementBegin
-- Makes the series of a new or lowered level due, unless it will accrue that time anyway.
CREATE OR REPLACE FUNCTION weir.note_level() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    INSERT INTO weir.accruals AS a (tenant_key, meter, dimensions, stale_from, next_at)
    VALUES (NEW.tenant_key, NEW.meter, NEW.dimensions, NEW.at, now())
        ON CONFLICT (tenant_key, meter, dimensions) DO UPDATE
       SET stale_from = NEW.at, next_at = least(a.next_at, now())
     WHERE (a.stale_from <= NEW.at) IS NOT TRUE;
    IF NEW.level < 0 THEN
        UPDATE weir.accruals SET warning = 'negative_level', warned_at = now()
         WHERE (tenant_key, meter, dimensions) = (NEW.tenant_key, NEW.meter, NEW.dimensions) AND warned_at IS DISTINCT FROM now();
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Refuses the pass of a relay that doesn't know time-weighted meters. It would take requests for a flush, and those of
-- changed edges, without accruing.
CREATE OR REPLACE FUNCTION weir.check_weighing() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF EXISTS (SELECT FROM weir.meters WHERE aggregate = 'time_weighted') THEN
        RAISE EXCEPTION 'a meter has the aggregate time_weighted, which this relay doesn''t know: upgrade it; newer relays count all usage meanwhile'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

REVOKE EXECUTE ON FUNCTION weir.note_level, weir.check_weighing FROM PUBLIC;

CREATE OR REPLACE TRIGGER note AFTER INSERT OR UPDATE OF level ON weir.levels FOR EACH ROW EXECUTE FUNCTION weir.note_level();

CREATE OR REPLACE TRIGGER check_weighing AFTER UPDATE OF cut_at ON weir.cursors FOR EACH ROW
    WHEN (new.cut = old.cut + 1 AND current_setting('weir.weighs', true) IS DISTINCT FROM 'on')
    EXECUTE FUNCTION weir.check_weighing();

CREATE OR REPLACE TRIGGER note_tenant AFTER INSERT OR UPDATE OF held ON weir.windows FOR EACH ROW
    WHEN (new.aggregate IN ('last', 'max', 'unique', 'time_weighted') AND current_setting('weir.label', true) <> '')
    EXECUTE FUNCTION weir.note_tenant();

-- +goose StatementBegin
-- What is counted in each hour, also in the one that is running. A maximum and a number of unique things belong to a
-- whole billing period: weir.windows has them. A time-weighted meter gets a window's total when the window ends.
CREATE OR REPLACE VIEW weir.usage_hourly AS
SELECT tenant_key, meter, dimensions::jsonb AS dimensions, hour,
       sum(rows)::bigint AS rows,
       CASE aggregate WHEN 'last' THEN (array_agg(total ORDER BY last_at DESC))[1] ELSE sum(total) END AS total,
       side AS from_at
  FROM (SELECT tenant_key, meter, dimensions, aggregate, rows, total, last_at, date_bin('1 hour', from_at, '2000-01-01Z') AS hour,
               greatest(date_bin('1 hour', from_at, '2000-01-01Z'),
                        coalesce(since, (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = w.tenant_key AND e.at <= w.from_at))) AS side
          FROM weir.windows w
         WHERE aggregate IN ('sum', 'count', 'last') AND rows > 0 OR aggregate = 'time_weighted' AND brought IS NULL) windows
 GROUP BY tenant_key, meter, windows.dimensions, aggregate, hour, side;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_weighted_idx;
CREATE INDEX CONCURRENTLY windows_weighted_idx ON weir.windows (tenant_key, meter, dimensions, from_at) WHERE aggregate = 'time_weighted';

ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS lowered boolean; -- true: a person has corrected its maximum, so its rows are never read again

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
   SET total = maximum, lowered = true, emitted = w.emitted + f.by_hand, corrected = w.corrected - f.by_hand, next_at = now()
  FROM wrong f
 WHERE (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions) = (f.source, tenant, meter_name, f.from_at, f.dimensions)
   AND (f.by_hand = 0 OR w.revision > 0)
RETURNING w.source, w.from_at, f.total, w.total
$$;
-- +goose StatementEnd

ALTER TABLE weir.edges
    ADD COLUMN IF NOT EXISTS added_at timestamptz, -- tells a move which edges are from before the tenant left; NULL: an old one
    ALTER COLUMN added_at SET DEFAULT now();
