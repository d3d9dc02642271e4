CREATE TABLE IF NOT EXISTS weir.outbox_tables (
    name        text COLLATE "C" NOT NULL,
    settings    jsonb NOT NULL,
    relation    text NOT NULL,
    key         text NOT NULL,
    time_column text,
    timed       boolean NOT NULL,
    items       bigint NOT NULL DEFAULT 0,
    skipped     bigint NOT NULL DEFAULT 0,
    moved_at    timestamptz NOT NULL DEFAULT now(),
    emptied_at  timestamptz NOT NULL DEFAULT now(),
    undone      text[] NOT NULL DEFAULT '{}'::text[],
    CONSTRAINT outbox_tables_pkey PRIMARY KEY (name),
    CONSTRAINT outbox_tables_name_is_a_lowercase_word CHECK (name ~ '^[a-z][a-z0-9_]{0,49}$')
);

CREATE TABLE IF NOT EXISTS weir.held_rows (
    subscription text COLLATE "C" NOT NULL,
    line         text COLLATE "C" NOT NULL,
    key          text COLLATE "C" NOT NULL,
    error        text NOT NULL,
    locked       boolean NOT NULL,
    since        timestamptz NOT NULL DEFAULT now(),
    retry_at     timestamptz NOT NULL,
    CONSTRAINT held_rows_pkey PRIMARY KEY (subscription, line),
    CONSTRAINT held_rows_subscription_fkey FOREIGN KEY (subscription) REFERENCES weir.outbox_tables(name) ON DELETE
        CASCADE
);
