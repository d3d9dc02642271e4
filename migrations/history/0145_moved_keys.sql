DROP INDEX CONCURRENTLY IF EXISTS weir.levels_moved_idx;
CREATE INDEX CONCURRENTLY levels_moved_idx ON weir.levels (meter) WHERE NOT expiry;
