DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_source_idx;
CREATE INDEX CONCURRENTLY deliveries_source_idx ON weir.deliveries (exporter, source, id) WHERE open AND source <> '';
