-- With psql: marks a job as done and enqueues its usage, in one transaction. See docs/relay/outbox.md.
-- Set the variables with --set tenant=acme and so on.

\set ON_ERROR_STOP on
BEGIN;
UPDATE jobs SET done = true WHERE id = :'id';
SELECT weir.enqueue(:'tenant', 'job:' || :'id', 'live', payload => :'payload');
COMMIT;
