ALTER TABLE weir.meters
    ADD COLUMN IF NOT EXISTS unit interval,
    DROP CONSTRAINT IF EXISTS meters_aggregate_check,
    ADD CONSTRAINT meters_aggregate_check CHECK (aggregate IN ('sum', 'count', 'last', 'max', 'unique', 'time_weighted')),
    DROP CONSTRAINT IF EXISTS meters_unit_is_a_second_or_more,
    ADD CONSTRAINT meters_unit_is_a_second_or_more CHECK (unit >= '1 second');
COMMIT;

ALTER TABLE weir.windows
    DROP CONSTRAINT IF EXISTS windows_rows_check,
    ADD CONSTRAINT windows_rows_check CHECK (rows > 0 OR rows = 0 AND aggregate IN ('last', 'max', 'unique', 'time_weighted')) NOT VALID;
COMMIT;

ALTER TABLE weir.windows VALIDATE CONSTRAINT windows_rows_check;
COMMIT;

CREATE TABLE IF NOT EXISTS weir.levels (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    dimensions text COLLATE "C" NOT NULL,
    key        text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,
    level      numeric NOT NULL,
    names      text[] NOT NULL,
    total      numeric,
    moment     numeric,
    CONSTRAINT levels_pkey PRIMARY KEY (tenant_key, meter, dimensions, key, at)
) WITH (fillfactor = 80);

CREATE INDEX IF NOT EXISTS levels_time_idx ON weir.levels (tenant_key, meter, dimensions, at);

CREATE TABLE IF NOT EXISTS weir.accruals (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    dimensions text COLLATE "C" NOT NULL,
    reached    timestamptz,
    stale_from timestamptz,
    next_at    timestamptz,
    trimmed_at timestamptz NOT NULL DEFAULT now(),
    warning    text,
    warned_at  timestamptz,
    CONSTRAINT accruals_pkey PRIMARY KEY (tenant_key, meter, dimensions)
) WITH (autovacuum_vacuum_scale_factor = 0.02);

CREATE INDEX IF NOT EXISTS accruals_next_idx ON weir.accruals (next_at) WHERE next_at IS NOT NULL;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_weighted_idx;
CREATE INDEX CONCURRENTLY windows_weighted_idx ON weir.windows (tenant_key, meter, dimensions, from_at) WHERE aggregate = 'time_weighted';
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS lowered boolean;
COMMIT;

ALTER TABLE weir.edges
    ADD COLUMN IF NOT EXISTS added_at timestamptz,
    ALTER COLUMN added_at SET DEFAULT now();
