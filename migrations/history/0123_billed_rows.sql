CREATE TABLE IF NOT EXISTS weir.billed_rows (
    at          timestamptz NOT NULL,
    row_hash    bigint NOT NULL,
    tenant_hash integer NOT NULL,
    value       numeric NOT NULL,
    CONSTRAINT billed_rows_pkey PRIMARY KEY (at, row_hash)
);

CREATE TABLE IF NOT EXISTS weir.billed_rows_cursor (
    single        boolean NOT NULL DEFAULT true,
    snapshot      pg_snapshot NOT NULL,
    caught_up_at  timestamptz NOT NULL,
    complete_from timestamptz NOT NULL,
    CONSTRAINT billed_rows_cursor_pkey PRIMARY KEY (single),
    CONSTRAINT billed_rows_cursor_single_check CHECK (single)
);

-- weir:after-objects

ALTER TABLE weir.outbox ALTER COLUMN mapping_version SET DEFAULT '1'::text;

ALTER TABLE weir.comparisons DROP COLUMN IF EXISTS dismissed_at;
