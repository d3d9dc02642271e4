-- +goose NO TRANSACTION
-- +goose Up

-- The latest result for each metered line of a finalized invoice, and for usage that has no line.
CREATE TABLE IF NOT EXISTS weir.invoice_lines (
    id           bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    exporter     text COLLATE "C" NOT NULL,
    mode         text COLLATE "C" NOT NULL,
    customer     text COLLATE "C" NOT NULL,
    invoice      text COLLATE "C" NOT NULL,                  -- '': usage that has no line
    part         text COLLATE "C" NOT NULL,                  -- tells the invoice's lines apart
    meter        text COLLATE "C" NOT NULL,                  -- the event name; '' if it is unknown
    period_start timestamptz NOT NULL,
    period_end   timestamptz NOT NULL,
    status       text NOT NULL CHECK (status IN ('equal', 'differs', 'not_compared')),
    result       jsonb NOT NULL,                             -- as weir invoices --json shows it
    facts        jsonb NOT NULL,                             -- what else was read, so that comparing again needs no request
    lacks        numeric NOT NULL,                           -- weir's number minus the line's; in doubt, the most it may be
    carried      numeric NOT NULL DEFAULT 0,                 -- of that, enqueued again in a later period
    carries      integer NOT NULL DEFAULT 0,                 -- how often; part of those items' identity
    written_off  numeric NOT NULL DEFAULT 0,                 -- of that, accepted by a person
    unsettled    boolean NOT NULL GENERATED ALWAYS AS
                 ((status <> 'not_compared' OR lacks <> 0) AND lacks <> carried AND lacks <> carried + written_off) STORED,
    compared_at  timestamptz NOT NULL DEFAULT now(),         -- when the result last changed

    CONSTRAINT invoice_lines_key UNIQUE (exporter, mode, customer, invoice, part)
);

CREATE INDEX IF NOT EXISTS invoice_lines_unsettled_idx ON weir.invoice_lines (id) WHERE unsettled;

ALTER TABLE weir.reconcilers
    ADD COLUMN IF NOT EXISTS invoices_next_at  timestamptz,  -- whoever moves it on compares the lane's invoices
    ADD COLUMN IF NOT EXISTS invoices_at       timestamptz,  -- when they were last compared completely
    ADD COLUMN IF NOT EXISTS invoices_problem  text,         -- why the latest round was incomplete
    ADD COLUMN IF NOT EXISTS invoices_progress jsonb;        -- where the next round continues

-- The items of a customer, for comparing one invoice. Cancellations name no customer, and stand under ''.
DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_customer_idx;
CREATE INDEX CONCURRENTLY outbox_customer_idx ON weir.outbox
    (hashtext(CASE WHEN subject_kind = 'adjustment' THEN '' ELSE payload ->> 'customer' END))
    WHERE subject_kind = 'adjustment' OR payload ? 'customer';
