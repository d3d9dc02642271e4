ALTER TABLE weir.merged_items ADD COLUMN IF NOT EXISTS first_identity bytea;
ALTER TABLE weir.merged_items ADD COLUMN IF NOT EXISTS attempt_delays smallint[];
ALTER TABLE weir.merged_items ADD COLUMN IF NOT EXISTS accept_delays smallint[];

DROP INDEX CONCURRENTLY IF EXISTS weir.merged_items_first_idx;
CREATE INDEX CONCURRENTLY merged_items_first_idx ON weir.merged_items (first_identity) WHERE first_identity IS NOT NULL;
