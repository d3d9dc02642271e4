DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_duplicate_idx;
CREATE INDEX CONCURRENTLY deliveries_duplicate_idx ON weir.deliveries (exporter, id) WHERE starts_with(provider_ref, 'duplicate') AND confirmed_at IS NULL;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS corrected numeric NOT NULL DEFAULT 0;
