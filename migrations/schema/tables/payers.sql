-- What weir.customers has said about each tenant over time. Read it with weir.payer().
--
-- A lane is plain while none of its rows says more than a customer. No usage is free there, and only the tenants that
-- have left a customer have a history.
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
    plain      boolean,                                                      -- true: the lane is; otherwise NULL

    CONSTRAINT payers_pkey PRIMARY KEY (tenant_key, exporter, noted_at)
);

CREATE INDEX payers_customer_idx ON weir.payers (hashtext(customer));

-- Shows whether a lane is plain.
CREATE INDEX payers_lane_idx ON weir.payers (hashtext(exporter), noted_at) WHERE plain IS NULL;

-- The hash keeps the planner from taking this index for one tenant's rows.
CREATE INDEX payers_noted_idx ON weir.payers (hashtext(exporter), noted_at);
