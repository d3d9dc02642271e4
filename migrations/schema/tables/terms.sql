-- The history of each subscription: the terms that the provider's events have ended. A term begins where the one before
-- it ends. Rows are only added.
CREATE TABLE weir.terms (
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
