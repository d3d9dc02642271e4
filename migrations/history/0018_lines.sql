-- +goose NO TRANSACTION
-- +goose Up
-- Lanes ordered per source: which item is the first of its source? Empty where nobody gives a source.
DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_source_idx;
CREATE INDEX CONCURRENTLY deliveries_source_idx ON weir.deliveries (exporter, source, id) WHERE open AND source <> '';
