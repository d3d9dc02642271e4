-- What weir.customers has said about each tenant over time. It stays empty for a lane in which no row says more than a
-- customer. Read it with weir.payer().
CREATE TABLE weir.payers (
    tenant_key text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL,
    noted_at   timestamptz NOT NULL,
    since      timestamptz NOT NULL,                                         -- it holds from this full second until the next row's; windows end there
    listed     boolean NOT NULL,                                             -- false: the tenant's row was deleted
    customer   text,
    paying     boolean,
    meters     text[],

    -- For each meter, the tstzmultirange in which a subscription of the customer has it. A meter is missing if weir
    -- can't tell. NULL: the subscriptions haven't been read since noted_at.
    subscribed jsonb,

    CONSTRAINT payers_pkey PRIMARY KEY (tenant_key, exporter, noted_at)
);

CREATE INDEX payers_customer_idx ON weir.payers (hashtext(customer));

-- The hash keeps the planner from taking this index for one tenant's rows.
CREATE INDEX payers_noted_idx ON weir.payers (hashtext(exporter), noted_at);
