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

-- Each decision to carry usage forward or to write it off. The actor of the standing policy is weir. A row without an
-- actor has the rest of a line's totals: what an earlier release or another database has decided, or, as a negative
-- amount, a write-off of usage that the line no longer lacks. free is the part of written_off that would have cost
-- nothing, and NULL in the decisions of releases that read no prices.
CREATE OR REPLACE VIEW weir.settlements AS
SELECT d.at, l.exporter, l.mode, l.customer, l.meter, l.invoice, l.period_start, l.period_end,
       d.carried, d.written_off, d.actor, d.reason, d.free
  FROM weir.invoice_lines l,
       LATERAL (SELECT l.lacks = l.carried AND l.status <> 'not_compared'
                       AND NOT (l.by_hand AND l.written_off > 0) AS lapsed) c,
       LATERAL (WITH made AS (
                    SELECT *
                      FROM jsonb_to_recordset(l.decisions)
                           AS m (at timestamptz, carried numeric, written_off numeric, actor text, reason text,
                                 free numeric))
                SELECT * FROM made
                 UNION ALL
                SELECT l.compared_at, l.carried - coalesce(sum(made.carried), 0),
                       CASE WHEN c.lapsed THEN 0 ELSE l.written_off END
                       - coalesce(sum(made.written_off), 0), NULL, NULL,
                       CASE WHEN c.lapsed THEN nullif(-l.free, 0) END
                  FROM made) d
 WHERE (l.carries > 0 OR l.written_off <> 0 OR l.decisions IS NOT NULL)
   AND (d.carried <> 0 OR d.written_off <> 0);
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
