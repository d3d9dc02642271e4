-- The accepted items that wait for evidence, by bucket, so that a pass reads those that it compares and no others. What is
-- here is looked up in weir.deliveries before it is believed. Rows with an empty meter hold items that the lane, as it was
-- configured when it looked, would not send.
CREATE TABLE weir.awaiting (
    id       bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    exporter text COLLATE "C" NOT NULL,
    mode     text COLLATE "C" NOT NULL,
    meter    text COLLATE "C" NOT NULL,                                      -- its event name
    customer text COLLATE "C" NOT NULL,
    hour     timestamptz NOT NULL,
    oldest   timestamptz NOT NULL,                                           -- when the first of them was accepted
    items    bigint[] NOT NULL,                                              -- weir.deliveries.id

    CONSTRAINT awaiting_pkey PRIMARY KEY (id)
);

CREATE INDEX awaiting_bucket_idx ON weir.awaiting (exporter, mode, meter, customer, hour);
