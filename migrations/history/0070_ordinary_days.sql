CREATE TABLE IF NOT EXISTS weir.planned_meters (
    meter      text COLLATE "C" NOT NULL,
    aggregate  text NOT NULL,
    dimensions text[] NOT NULL,
    unit       interval,
    CONSTRAINT planned_meters_pkey PRIMARY KEY (meter)
);

ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS paying boolean;
ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS meters text[];
ALTER TABLE weir.customers ADD COLUMN IF NOT EXISTS mirrored boolean;
ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS decisions jsonb;
ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS policy_until timestamp with time zone;
ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS prove_at timestamp with time zone DEFAULT now();
ALTER TABLE weir.reconcilers ADD COLUMN IF NOT EXISTS allotment bigint;
ALTER TABLE weir.removals ADD COLUMN IF NOT EXISTS confirmed jsonb;
ALTER TABLE weir.seen ADD COLUMN IF NOT EXISTS at timestamp with time zone;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS free numeric;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS xact xid8;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS last numeric[];
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS marks jsonb;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS torn_at timestamp with time zone;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS undivided boolean;

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_prove_idx;
CREATE INDEX CONCURRENTLY invoice_lines_prove_idx ON weir.invoice_lines (prove_at) WHERE prove_at IS NOT NULL AND NOT unsettled;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_free_idx;
CREATE INDEX CONCURRENTLY windows_free_idx ON weir.windows (tenant_key) WHERE free IS NOT NULL OR shadowed IS NOT NULL;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_torn_idx;
CREATE INDEX CONCURRENTLY windows_torn_idx ON weir.windows (tenant_key, meter) WHERE torn_at IS NOT NULL;
