DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_row_key;
CREATE UNIQUE INDEX CONCURRENTLY outbox_row_key ON weir.outbox (id, inserted_at);
ALTER TABLE weir.deliveries ADD COLUMN IF NOT EXISTS identity_hash bigint;
COMMIT;

SET LOCAL lock_timeout = '10s';

ALTER TABLE weir.outbox
    DROP CONSTRAINT IF EXISTS outbox_pkey,
    ADD CONSTRAINT outbox_pkey PRIMARY KEY USING INDEX outbox_row_key;
COMMIT;

-- A row whose time can't be read gets the present time. The search takes no lock.
DO $$
DECLARE
    unreadable bigint[] := ARRAY(SELECT id FROM weir.outbox WHERE inserted_at NOT BETWEEN '2000-01-01Z' AND '2999-12-31Z');
BEGIN
    IF unreadable <> '{}' THEN
        ALTER TABLE weir.outbox DISABLE TRIGGER immutable;
        UPDATE weir.outbox SET inserted_at = clock_timestamp() WHERE id = ANY (unreadable);
        ALTER TABLE weir.outbox ENABLE TRIGGER immutable;
    END IF;
END
$$;

-- weir:after-objects

-- Producers keep what they need, and lose the columns that aren't theirs.
DO $$
DECLARE
    producer text;
BEGIN
    FOR producer IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.oid = 'weir.outbox'::regclass AND a.privilege_type = 'INSERT' AND a.grantee <> c.relowner
    LOOP
        EXECUTE format('REVOKE INSERT ON weir.outbox FROM %s', producer);
        EXECUTE format('GRANT INSERT (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, '
                       'mapping_version, payload, order_key, source, traceparent, quarantine_reason) ON weir.outbox TO %s', producer);
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.enqueue, weir.identity TO %s', producer);
    END LOOP;
END
$$;

-- The trigger on weir.outbox now keeps identities apart, by weir.deliveries.identity_hash.
ALTER TABLE weir.outbox DROP CONSTRAINT IF EXISTS outbox_identity_key;

-- Step 138 gives the hash to all items that it finds. These are the items that producers have added since.
ALTER TABLE weir.deliveries DISABLE TRIGGER transition;
WITH hashed AS (
    UPDATE weir.deliveries d
       SET identity_hash = (SELECT hashtextextended(encode(o.identity, 'hex'), 0) FROM weir.outbox o WHERE o.id = d.id),
           inherited = true
     WHERE identity_hash IS NULL
    RETURNING id
)
UPDATE weir.checkpoints SET inexact = true WHERE EXISTS (TABLE hashed);
ALTER TABLE weir.deliveries ENABLE TRIGGER transition;
