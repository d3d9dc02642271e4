CREATE TABLE IF NOT EXISTS weir.subscriptions (
    name     text COLLATE "C" PRIMARY KEY,
    snapshot pg_snapshot NOT NULL,
    items    bigint NOT NULL DEFAULT 0,
    skipped  bigint NOT NULL DEFAULT 0,
    cut_at   timestamptz NOT NULL DEFAULT now(),
    copied   boolean NOT NULL GENERATED ALWAYS AS (weir.copied(cut_at)) STORED,
    CONSTRAINT subscriptions_name_is_a_lowercase_word CHECK (name ~ '^[a-z][a-z0-9_]{0,49}$' AND name <> 'xact')
);

CREATE TABLE IF NOT EXISTS weir.staged_rows (
    subscription text COLLATE "C" NOT NULL REFERENCES weir.subscriptions ON DELETE CASCADE,
    retry_at     timestamptz NOT NULL DEFAULT '-infinity',
    position     bigint GENERATED ALWAYS AS IDENTITY,
    key          text COLLATE "C" NOT NULL,
    xact         xid8 NOT NULL,
    error        text,
    PRIMARY KEY (subscription, retry_at, position),
    CONSTRAINT staged_rows_error_check CHECK ((error IS NULL) = (retry_at = '-infinity'))
);
