-- Billed rows that have left a followed table, until a new row takes their place: see weir.match_reinserted. Triggers
-- only insert here, so they conflict with nobody.
CREATE TABLE weir.deleted_rows (
    at         timestamptz NOT NULL,                                         -- weir.row_time; infinity stands for a TRUNCATE
    deleted_at timestamptz NOT NULL DEFAULT now(),                           -- a transaction's usage has this as inserted_at
    source     text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    key        text COLLATE "C",                                             -- NULL: all that a TRUNCATE has removed of this tenant and time
    tenant_key text COLLATE "C",                                             -- NULL: the row had lost its tenant, or its parent
    dimensions jsonb,
    value      numeric
);

ALTER TABLE weir.deleted_rows REPLICA IDENTITY FULL;

CREATE INDEX deleted_rows_at_idx ON weir.deleted_rows (at, meter, key);

CREATE INDEX deleted_rows_deleted_idx ON weir.deleted_rows (deleted_at);
