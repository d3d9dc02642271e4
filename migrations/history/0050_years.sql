DROP INDEX CONCURRENTLY IF EXISTS weir.windows_hour_idx;
CREATE INDEX CONCURRENTLY windows_hour_idx ON weir.windows (date_bin('1 hour', from_at, '2000-01-01 00:00:00+00'));

DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_window_idx;
CREATE INDEX CONCURRENTLY outbox_window_idx ON weir.outbox (substring(subject_ref COLLATE "C", '/\d{4}-\d\d-\d\dT\d\d:'))
    WHERE subject_kind = 'window';

DROP INDEX CONCURRENTLY IF EXISTS weir.buckets_updated_idx;
CREATE INDEX CONCURRENTLY buckets_updated_idx ON weir.buckets (updated_at);

DROP INDEX CONCURRENTLY IF EXISTS weir.ledger_changed_idx;
CREATE INDEX CONCURRENTLY ledger_changed_idx ON weir.ledger (hour) WHERE amount = 0;
