CREATE TABLE IF NOT EXISTS weir.terms (
    id           bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    exporter     text COLLATE "C" NOT NULL,
    subscription text COLLATE "C" NOT NULL,
    event        text COLLATE "C" NOT NULL,
    meter        text COLLATE "C" NOT NULL,
    price        text COLLATE "C" NOT NULL,
    customer     text COLLATE "C" NOT NULL,
    kind         text NOT NULL,
    ends         timestamptz NOT NULL,
    period_start timestamptz,
    period_end   timestamptz,
    next_price   text,
    discounts    text[],
    CONSTRAINT terms_pkey PRIMARY KEY (exporter, subscription, event, meter, price)
);

ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS by_hand boolean NOT NULL DEFAULT false;
ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS review_until timestamp with time zone;

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_by_hand_idx;
CREATE INDEX CONCURRENTLY invoice_lines_by_hand_idx ON weir.invoice_lines (id) WHERE by_hand AND lacks = carried;

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_review_idx;
CREATE INDEX CONCURRENTLY invoice_lines_review_idx ON weir.invoice_lines (review_until) WHERE review_until IS NOT NULL;

DO $$
BEGIN
    EXECUTE (SELECT concat(string_agg(format('GRANT %s ON weir.terms TO %s', privilege_type, grantee::regrole), ';'))
               FROM pg_class, aclexplode(relacl)
              WHERE oid = 'weir.invoice_lines'::regclass AND privilege_type IN ('SELECT', 'INSERT')
                AND grantee NOT IN (0, relowner));
END
$$;
