-- The latest result for each metered line of a finalized invoice, and for usage that has no line.
CREATE TABLE weir.invoice_lines (
    id           bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    exporter     text COLLATE "C" NOT NULL,
    mode         text COLLATE "C" NOT NULL,
    customer     text COLLATE "C" NOT NULL,
    invoice      text COLLATE "C" NOT NULL,                                  -- '': usage that has no line
    part         text COLLATE "C" NOT NULL,                                  -- tells the invoice's lines apart
    meter        text COLLATE "C" NOT NULL,                                  -- the event name; '' if it is unknown
    period_start timestamptz NOT NULL,
    period_end   timestamptz NOT NULL,
    status       text NOT NULL,
    result       jsonb NOT NULL,                                             -- as weir invoices --json shows it
    facts        jsonb NOT NULL,                                             -- what else was read, so that comparing again needs no request
    lacks        numeric NOT NULL,                                           -- weir's number minus the line's; 0 unless it differs
    carried      numeric NOT NULL DEFAULT 0,                                 -- of that, enqueued again in a later period
    carries      integer NOT NULL DEFAULT 0,                                 -- how often; part of those items' identity
    written_off  numeric NOT NULL DEFAULT 0,                                 -- of that, accepted by a person or the policy
    unsettled    boolean NOT NULL GENERATED ALWAYS AS ((status <> 'not_compared' OR lacks <> 0::numeric)
        AND lacks <> carried AND lacks <> (carried + written_off)) STORED,
    compared_at  timestamptz NOT NULL DEFAULT now(),                         -- when the result last changed
    decisions    jsonb,                                                      -- an array: see weir.settlements
    policy_until timestamptz,                                                -- until then the policy is to settle it
    prove_at     timestamptz DEFAULT now(),                                  -- when to confirm its items; NULL: never
    free         numeric NOT NULL DEFAULT 0,                                 -- of written_off, what would have cost nothing
    policy_note  text,                                                       -- why the policy hasn't carried the rest
    by_hand      boolean NOT NULL DEFAULT false,                             -- some of written_off may be billed by hand
    review_until timestamptz,                                                -- until then a decision may be taken back

    CONSTRAINT invoice_lines_pkey PRIMARY KEY (id),
    CONSTRAINT invoice_lines_key UNIQUE (exporter, mode, customer, invoice, part),
    CONSTRAINT invoice_lines_status_check CHECK (status = ANY (ARRAY['equal', 'differs', 'not_compared']))
);

CREATE INDEX invoice_lines_by_hand_idx ON weir.invoice_lines (id) WHERE by_hand AND lacks = carried;

-- Tells whether the lines are still as they were counted.
CREATE INDEX invoice_lines_changed_idx ON weir.invoice_lines (timezone('UTC', compared_at));

CREATE INDEX invoice_lines_emptied_idx ON weir.invoice_lines (id) WHERE invoice = '' AND status = 'equal';

CREATE INDEX invoice_lines_invoice_idx ON weir.invoice_lines (invoice);

CREATE INDEX invoice_lines_overcarried_idx ON weir.invoice_lines (id) WHERE lacks = carried AND carried > 0::numeric
        AND free > 0::numeric;

CREATE INDEX invoice_lines_prove_idx ON weir.invoice_lines (prove_at) WHERE prove_at IS NOT NULL AND NOT unsettled;

CREATE INDEX invoice_lines_recent_idx ON weir.invoice_lines (period_end);

CREATE INDEX invoice_lines_review_idx ON weir.invoice_lines (review_until) WHERE review_until IS NOT NULL;

CREATE INDEX invoice_lines_unsettled_idx ON weir.invoice_lines (id) WHERE unsettled;
