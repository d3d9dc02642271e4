ALTER TABLE weir.cursors ADD COLUMN IF NOT EXISTS rests_until timestamp with time zone;
ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS early_every interval;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS early_at timestamp with time zone;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS latest_item bigint;
ALTER TABLE weir.windows ADD COLUMN IF NOT EXISTS due_since timestamp with time zone;

DROP INDEX CONCURRENTLY IF EXISTS weir.windows_early_idx;
CREATE INDEX CONCURRENTLY windows_early_idx ON weir.windows (early_at) WHERE early_at IS NOT NULL AND next_at IS NOT NULL AND held IS NULL;

ALTER TABLE weir.meters DROP CONSTRAINT IF EXISTS meters_early_every_is_1_to_59_seconds,
    ADD CONSTRAINT meters_early_every_is_1_to_59_seconds CHECK (early_every >= '00:00:01'::interval AND early_every < '00:01:00'::interval) NOT VALID;
COMMIT;

ALTER TABLE weir.meters VALIDATE CONSTRAINT meters_early_every_is_1_to_59_seconds;
COMMIT;

DO $$
DECLARE
    relay regrole;
BEGIN
    FOR relay IN SELECT DISTINCT grantee FROM pg_class, aclexplode(relacl)
                  WHERE oid = 'weir.windows'::regclass AND privilege_type = 'INSERT' AND grantee NOT IN (0, relowner) LOOP
        EXECUTE format('GRANT INSERT (due_at) ON weir.outbox TO %s', relay);
    END LOOP;
END
$$;
