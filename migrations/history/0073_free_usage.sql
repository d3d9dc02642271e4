ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS free numeric NOT NULL DEFAULT 0;
ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS policy_note text;

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_overcarried_idx;
CREATE INDEX CONCURRENTLY invoice_lines_overcarried_idx ON weir.invoice_lines (id) WHERE lacks = carried AND carried > 0::numeric AND free > 0::numeric;
