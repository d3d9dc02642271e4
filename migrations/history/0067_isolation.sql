ALTER INDEX weir.outbox_pkey SET (fillfactor = 100);
ALTER INDEX weir.deliveries_pkey SET (fillfactor = 100);
ALTER INDEX weir.deliveries_awaiting_idx SET (fillfactor = 100);
CREATE SEQUENCE IF NOT EXISTS weir.usage_memory_since;

-- weir:after-objects

-- By now the sequence has the table's owner, also if an administrator migrates.
ALTER SEQUENCE weir.usage_memory_since OWNED BY weir.usage_memory.since;

DO $$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('GRANT EXECUTE ON FUNCTION weir.%s TO %s', f.new, a.grantee::regrole)
          FROM (VALUES ('flush_usage', 'knows_tenant'), ('bills', 'meter')) f (old, new)
          JOIN pg_proc p ON p.pronamespace = 'weir'::regnamespace AND p.proname = f.old, aclexplode(p.proacl) a
         WHERE a.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE statement;
    END LOOP;
END
$$;

-- An id may be as long as the primary key allows.
ALTER TABLE weir.inbox DROP CONSTRAINT IF EXISTS inbox_length_check;

DROP INDEX IF EXISTS weir.deliveries_identity_idx;

ALTER INDEX weir.deliveries_hash_idx RENAME TO deliveries_identity_idx;
