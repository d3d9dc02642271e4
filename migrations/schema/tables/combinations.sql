-- The combinations of dimensions that were sent to Stripe. It takes a limited number for a customer and meter, over all
-- events, so this outlives the items. A relay adds a combination before it sends its first event.
CREATE TABLE weir.combinations (
    mode     text COLLATE "C" NOT NULL,
    meter    text COLLATE "C" NOT NULL,                                      -- Stripe's event_name
    customer text COLLATE "C" NOT NULL,                                      -- Stripe's, so it stands for the account too
    digests  bytea[] NOT NULL,                                               -- of each combination: 8 bytes of the SHA-256 of its jsonb

    CONSTRAINT combinations_pkey PRIMARY KEY (mode, meter, customer)
);
