-- The record: one row for each confirmation. Its counts change in the transactions that move its items.
CREATE TABLE weir.acts (
    id              bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    at              timestamptz NOT NULL DEFAULT clock_timestamp(),
    token           text COLLATE "C",                                        -- of its preview, which counts once; NULL if it isn't kept
    action          text NOT NULL,
    selection       text NOT NULL,                                           -- on what, in words
    looked_by       text NOT NULL,                                           -- who made the preview
    actor           text NOT NULL,                                           -- who confirmed it
    reason          text NOT NULL,
    from_states     text[] NOT NULL,
    asked           integer NOT NULL,                                        -- items, or 1 for an hour
    moved           jsonb NOT NULL DEFAULT '{}'::jsonb,                      -- {state: items that went there}
    left_count      integer NOT NULL DEFAULT 0,                              -- items that had changed since the preview
    left_items      jsonb NOT NULL DEFAULT '[]'::jsonb,                      -- [{id, now}]: the first 1,000 of them
    acknowledgement bigint,                                                  -- weir.acknowledgements.id
    finished_at     timestamptz,                                             -- NULL: it is running, or was interrupted

    CONSTRAINT acts_pkey PRIMARY KEY (id),
    CONSTRAINT acts_token_key UNIQUE (token),
    CONSTRAINT acts_signed_check CHECK (actor <> '' AND reason <> '')
);
