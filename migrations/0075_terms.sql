-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
-- The history of each subscription: the terms that the provider's events have ended. A term begins where the one before
-- it ends. Rows are only added.
CREATE TABLE IF NOT EXISTS weir.terms (
    id           bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    exporter     text COLLATE "C" NOT NULL,
    subscription text COLLATE "C" NOT NULL,
    event        text COLLATE "C" NOT NULL,                                  -- that has ended it
    meter        text COLLATE "C" NOT NULL,                                  -- the provider's id; '': all
    price        text COLLATE "C" NOT NULL,                                  -- '': none
    customer     text COLLATE "C" NOT NULL,
    kind         text NOT NULL,                                              -- priced, trial, unpriced; of all meters: active, paused, unknown
    ends         timestamptz NOT NULL,
    period_start timestamptz,                                                -- of the billing period in which a price has ended
    period_end   timestamptz,                                                -- as it was planned then
    next_price   text,
    discounts    text[],

    CONSTRAINT terms_pkey PRIMARY KEY (exporter, subscription, event, meter, price)
);

ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS by_hand boolean NOT NULL DEFAULT false;

ALTER TABLE weir.invoice_lines ADD COLUMN IF NOT EXISTS review_until timestamp with time zone;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_by_hand_idx;

CREATE INDEX CONCURRENTLY invoice_lines_by_hand_idx ON weir.invoice_lines (id) WHERE by_hand AND lacks = carried;

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_review_idx;

CREATE INDEX CONCURRENTLY invoice_lines_review_idx ON weir.invoice_lines (review_until) WHERE review_until IS NOT NULL;

-- Roles that were given their rights by hand go on comparing invoices.
-- +goose StatementBegin
DO $$
BEGIN
    EXECUTE (SELECT concat(string_agg(format('GRANT %s ON weir.terms TO %s', privilege_type, grantee::regrole), ';'))
               FROM pg_class, aclexplode(relacl)
              WHERE oid = 'weir.invoice_lines'::regclass AND privilege_type IN ('SELECT', 'INSERT')
                AND grantee NOT IN (0, relowner));
END
$$;
-- +goose StatementEnd

-- +goose Down

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_review_idx;

DROP INDEX CONCURRENTLY IF EXISTS weir.invoice_lines_by_hand_idx;

-- +goose StatementBegin
ALTER TABLE weir.invoice_lines DROP COLUMN IF EXISTS review_until;

ALTER TABLE weir.invoice_lines DROP COLUMN IF EXISTS by_hand;

DROP TABLE IF EXISTS weir.terms;
-- +goose StatementEnd
