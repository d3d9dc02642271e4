-- The items that wait for a person, side by side: in weir.deliveries they lie scattered among millions, and no index
-- there may name their state. Triggers keep it. It is for counting and finding; no act relies on it.
CREATE TABLE weir.attention (
    id        bigint NOT NULL,                                               -- weir.outbox.id
    since     timestamptz NOT NULL,                                          -- weir.outbox.inserted_at
    lane      text COLLATE "C" NOT NULL,
    state     text COLLATE "C" NOT NULL,
    reason    text COLLATE "C" NOT NULL,                                     -- quarantine_reason, or the code of last_error
    tenant    text COLLATE "C" NOT NULL,
    subject   text COLLATE "C" NOT NULL,
    source    text COLLATE "C",
    order_key text COLLATE "C",
    customer  text COLLATE "C",                                              -- from the payload
    meter     text COLLATE "C",                                              -- likewise; or its feature

    CONSTRAINT attention_pkey PRIMARY KEY (id)
) WITH (autovacuum_vacuum_scale_factor=0.02);

CREATE INDEX attention_reason_idx ON weir.attention (reason, id);

CREATE INDEX attention_tenant_idx ON weir.attention (tenant, id);

CREATE INDEX attention_uncertain_idx ON weir.attention (id) WHERE state = 'uncertain';
