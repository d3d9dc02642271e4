DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_invoice_idx;
CREATE INDEX CONCURRENTLY invoice_lines_invoice_idx ON weir.invoice_lines (invoice);
