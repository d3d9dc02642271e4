-- Rows of an outbox table that couldn't be moved. They are still pending there. A line is all rows with one order_key,
-- or a single row that has none. Moves leave a held row's line out until it is time to try again.
CREATE TABLE weir.held_rows (
    subscription text COLLATE "C" NOT NULL,
    line         text COLLATE "C" NOT NULL,
    key          text COLLATE "C" NOT NULL,                                  -- of the row that is first in the line
    error        text NOT NULL,                                              -- '' with locked: the line moves again, and is catching up
    locked       boolean NOT NULL,                                           -- it only waits for another transaction
    since        timestamptz NOT NULL DEFAULT now(),
    retry_at     timestamptz NOT NULL,

    CONSTRAINT held_rows_pkey PRIMARY KEY (subscription, line),
    CONSTRAINT held_rows_subscription_fkey FOREIGN KEY (subscription) REFERENCES weir.outbox_tables(name) ON DELETE
        CASCADE
);
