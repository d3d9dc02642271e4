-- How far weir.billed_rows has followed weir.usage. It has at most one row.
CREATE TABLE weir.billed_rows_cursor (
    single        boolean NOT NULL DEFAULT true,
    snapshot      pg_snapshot NOT NULL,                                      -- the usage that it shows is remembered
    caught_up_at  timestamptz NOT NULL,                                      -- when that was all usage
    complete_from timestamptz NOT NULL,                                      -- the usage of earlier events may have been removed before it was remembered

    CONSTRAINT billed_rows_cursor_pkey PRIMARY KEY (single),
    CONSTRAINT billed_rows_cursor_single_check CHECK (single)
);
