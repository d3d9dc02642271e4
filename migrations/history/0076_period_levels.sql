ALTER TABLE weir.edges ADD COLUMN IF NOT EXISTS kinds jsonb;
ALTER TABLE weir.periods ADD COLUMN IF NOT EXISTS renews timestamp with time zone;
ALTER TABLE weir.periods ADD COLUMN IF NOT EXISTS fate text;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS abandoned numeric;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_level_idx;
CREATE INDEX CONCURRENTLY windows_level_idx ON weir.windows (hashtext(meter || destination::text), billed_at) WHERE (aggregate || ''::text) = 'last'::text;
