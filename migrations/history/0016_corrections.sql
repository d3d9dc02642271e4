-- +goose NO TRANSACTION
-- +goose Up

-- The accepted items that the provider already had. If it had one from a history of this database that is lost, it may
-- have another value: the reconciler looks at these. Few items are here, and claims change none of the columns.
DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_duplicate_idx;
CREATE INDEX CONCURRENTLY deliveries_duplicate_idx ON weir.deliveries (exporter, id) WHERE starts_with(provider_ref, 'duplicate') AND confirmed_at IS NULL;

-- What the items of a window carried beyond what the provider has billed for them: so they add up to emitted + corrected.
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS corrected numeric NOT NULL DEFAULT 0;
