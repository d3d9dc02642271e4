DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_changed_idx;
CREATE INDEX CONCURRENTLY invoice_lines_changed_idx ON weir.invoice_lines (timezone('UTC'::text, compared_at));
