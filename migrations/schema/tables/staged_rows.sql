-- Rows that the cursor has passed, until they are items. Most of them leave in the transaction in which they came.
CREATE TABLE weir.staged_rows (
    subscription text COLLATE "C" NOT NULL,
    retry_at     timestamptz NOT NULL DEFAULT '-infinity'::timestamptz,      -- new rows come first
    position     bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    key          text COLLATE "C" NOT NULL,                                  -- the view's columns
    xact         xid8 NOT NULL,
    error        text,                                                       -- set: the row is held, since it can't become an item

    CONSTRAINT staged_rows_pkey PRIMARY KEY (subscription, retry_at, "position"),
    CONSTRAINT staged_rows_subscription_fkey FOREIGN KEY (subscription) REFERENCES weir.subscriptions(name) ON DELETE
        CASCADE,
    CONSTRAINT staged_rows_error_check CHECK ((error IS NULL) = (retry_at = '-infinity'::timestamptz))
);

CREATE INDEX staged_rows_xact_idx ON weir.staged_rows (xact);
