-- A subscription turns the new rows of the view weir.subscription_NAME into items. Its cursor is a snapshot, as that of
-- raw usage.
CREATE TABLE weir.subscriptions (
    name     text COLLATE "C" NOT NULL,
    snapshot pg_snapshot NOT NULL,                                           -- the transactions whose rows are staged, or were there before
    items    bigint NOT NULL DEFAULT 0,                                      -- enqueued in all
    skipped  bigint NOT NULL DEFAULT 0,                                      -- rows that mapped to nothing
    cut_at   timestamptz NOT NULL DEFAULT now(),                             -- a relay cuts every minute, also if there are no rows
    copied   boolean NOT NULL GENERATED ALWAYS AS (weir.copied(cut_at)) STORED, -- true: its transaction ids mean nothing here

    CONSTRAINT subscriptions_pkey PRIMARY KEY (name),

    -- The column of the subscription xact would be weir_xact, which belongs to raw usage.
    CONSTRAINT subscriptions_name_is_a_lowercase_word CHECK (name ~ '^[a-z][a-z0-9_]{0,49}$' AND name <> 'xact')
);
