-- A tenant without a customer is free. Whoever may ask where a window goes may also ask who pays for it, so running
-- relays need no new grant.
ALTER TABLE weir.customers ALTER COLUMN customer DROP NOT NULL;

CREATE TABLE IF NOT EXISTS weir.payers (
    tenant_key text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL,
    noted_at   timestamptz NOT NULL,
    since      timestamptz NOT NULL,
    listed     boolean NOT NULL,
    customer   text,
    paying     boolean,
    meters     text[],
    subscribed jsonb,
    CONSTRAINT payers_pkey PRIMARY KEY (tenant_key, exporter, noted_at)
);

CREATE INDEX IF NOT EXISTS payers_customer_idx ON weir.payers (hashtext(customer));
CREATE INDEX IF NOT EXISTS payers_noted_idx ON weir.payers (hashtext(exporter), noted_at);

-- weir:after-objects

DO $$
DECLARE
    caller regrole;
BEGIN
    FOR caller IN
        SELECT a.grantee FROM pg_proc p, aclexplode(p.proacl) a
         WHERE p.oid = 'weir.address'::regproc AND a.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.payer TO %1$s; GRANT SELECT ON weir.payers TO %1$s', caller);
    END LOOP;
END
$$;
