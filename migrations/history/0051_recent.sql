DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_customer_next_idx;
CREATE INDEX CONCURRENTLY outbox_customer_next_idx ON weir.outbox
    (hashtext(CASE WHEN subject_kind = 'adjustment' THEN '' ELSE payload ->> 'customer' END), inserted_at)
    WHERE subject_kind = 'adjustment' OR payload ? 'customer';

DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_customer_idx;
ALTER INDEX weir.outbox_customer_next_idx RENAME TO outbox_customer_idx;

DROP INDEX CONCURRENTLY IF EXISTS weir.edges_learnt_idx;
CREATE INDEX CONCURRENTLY edges_learnt_idx ON weir.edges (at) WHERE learnt IS NOT NULL;

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_recent_idx;
CREATE INDEX CONCURRENTLY invoice_lines_recent_idx ON weir.invoice_lines (period_end);

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_emptied_idx;
CREATE INDEX CONCURRENTLY invoice_lines_emptied_idx ON weir.invoice_lines (id) WHERE invoice = '' AND status = 'equal';
