DROP INDEX CONCURRENTLY IF EXISTS weir.attention_uncertain_idx;
CREATE INDEX CONCURRENTLY attention_uncertain_idx ON weir.attention (id) WHERE state = 'uncertain';

DROP INDEX CONCURRENTLY IF EXISTS weir.operations_horizon_idx;
CREATE INDEX CONCURRENTLY operations_horizon_idx ON weir.operations (at) WHERE past_horizon;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_held_idx;
CREATE INDEX CONCURRENTLY windows_held_idx ON weir.windows (from_at) WHERE held IS NOT NULL;

DROP INDEX CONCURRENTLY IF EXISTS weir.customers_customer_idx;
CREATE INDEX CONCURRENTLY customers_customer_idx ON weir.customers (hashtext(customer));
