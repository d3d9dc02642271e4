-- +goose NO TRANSACTION
-- +goose Up

-- The lines of an invoice, for those who know only its id.
DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_invoice_idx;
CREATE INDEX CONCURRENTLY invoice_lines_invoice_idx ON weir.invoice_lines (invoice);
