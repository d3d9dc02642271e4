-- What relays have learnt from the provider's subscriptions: for each metered item, the spans of one period and price.
-- They become the tenants' rows in weir.edges.
CREATE TABLE weir.periods (
    exporter     text COLLATE "C" NOT NULL,
    subscription text COLLATE "C" NOT NULL,
    item         text COLLATE "C" NOT NULL,
    begins       timestamptz NOT NULL,
    ends         timestamptz NOT NULL,
    customer     text COLLATE "C" NOT NULL,
    meter        text COLLATE "C" NOT NULL,                                  -- the provider's id
    price        text NOT NULL,
    added        timestamptz NOT NULL,                                       -- when the item was
    repriced     boolean NOT NULL,                                           -- the span begins with a change of price
    flexible     boolean NOT NULL,                                           -- such a change bills the earlier usage; otherwise the provider drops it
    seen_at      timestamptz NOT NULL,                                       -- the time of the latest state of the subscription that has changed its rows
    renews       timestamptz,                                                -- the end of its billing period; NULL: an earlier release wrote the row
    fate         text,                                                       -- of its usage, if a change has ended it: unasked or dropped; invoiced: one of overlapping contracts is seen to bill it; NULL: taken as billed
    after_trial  boolean,                                                    -- its billing period follows a trial; NULL: not that weir knows

    CONSTRAINT periods_pkey PRIMARY KEY (exporter, subscription, item, begins),
    CONSTRAINT periods_check CHECK (begins < ends)
);

CREATE INDEX periods_customer_idx ON weir.periods (customer, meter);
