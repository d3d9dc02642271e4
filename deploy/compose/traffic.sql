-- The application of docker-compose.yml: psql runs this until it is stopped.
\set ON_ERROR_STOP on
\out /dev/null

-- One item that needs a person, since no mapping has its feature.
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 'cus_1', 'export:1', 'test', jsonb_build_object('customer', 'cus_1', 'feature', 'exports', 'value', 1, 'timestamp', now())
 WHERE NOT EXISTS (SELECT FROM weir.outbox WHERE subject_ref = 'export:1');

-- Twice a second: an item, and twenty rows of raw usage.
WITH request AS (
    SELECT 'cus_' || 1 + floor(random() * 9) AS customer
), tokens AS (
    INSERT INTO weir.usage (tenant_key, meter, value)
    SELECT customer, 'tokens', 1 + floor(random() * 2000) FROM request, generate_series(1, 20)
)
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT customer, 'request:' || gen_random_uuid(), 'test',
       jsonb_build_object('customer', customer, 'meter', 'api_requests', 'value', 1, 'timestamp', now())
  FROM request
\watch 0.5
