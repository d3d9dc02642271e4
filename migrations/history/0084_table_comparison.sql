CREATE UNLOGGED TABLE IF NOT EXISTS weir.compared_rows (
    pass       uuid NOT NULL,
    at         timestamptz,
    until      timestamptz,
    seen_at    timestamptz,
    inside     boolean,
    excluded   boolean,
    key        text COLLATE "C",
    tenant_key text COLLATE "C",
    dimensions jsonb,
    value      numeric,
    inputs     text COLLATE "C"
);

CREATE TABLE IF NOT EXISTS weir.comparisons (
    source       text COLLATE "C" NOT NULL,
    meter        text COLLATE "C" NOT NULL,
    pass         uuid,
    busy_until   timestamptz,
    began_at     timestamptz,
    took         interval,
    settings     text,
    basis        text,
    snapshot     pg_snapshot,
    rows_from    timestamptz,
    read_from    timestamptz,
    pages        bigint,
    next_page    bigint,
    next_time    timestamptz,
    resumed      boolean,
    rows_read    bigint,
    rows_failed  bigint,
    failure      text,
    failed_since timestamptz,
    compared_at  timestamptz,
    result       jsonb,
    next_edge    timestamptz,
    CONSTRAINT comparisons_pkey PRIMARY KEY (source, meter)
);

CREATE TABLE IF NOT EXISTS weir.repeated_usage (
    source      text COLLATE "C" NOT NULL,
    meter       text COLLATE "C" NOT NULL,
    key         text COLLATE "C" NOT NULL,
    at          timestamptz NOT NULL,
    tenant_key  text COLLATE "C" NOT NULL,
    dimensions  jsonb NOT NULL,
    value       numeric NOT NULL,
    taken_at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    rebilled_at timestamptz,
    CONSTRAINT repeated_usage_pkey PRIMARY KEY (source, meter, taken_at, key, at)
);

CREATE UNLOGGED TABLE IF NOT EXISTS weir.row_differences (
    pass       uuid NOT NULL,
    key        text COLLATE "C" NOT NULL,
    at         timestamptz NOT NULL,
    tenant_key text COLLATE "C",
    dimensions jsonb,
    value      numeric NOT NULL,
    lacking    numeric NOT NULL,
    offered    numeric,
    cause      text NOT NULL,
    payers     jsonb
);

CREATE TABLE IF NOT EXISTS weir.row_notes (
    meter    text COLLATE "C" NOT NULL,
    key      text COLLATE "C" NOT NULL,
    row_at   timestamptz,
    note     text COLLATE "C" NOT NULL,
    noted_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    level    numeric
);

ALTER TABLE weir.row_notes REPLICA IDENTITY FULL;
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS upgraded_at timestamp with time zone DEFAULT now();
CREATE INDEX IF NOT EXISTS row_notes_noted_idx ON weir.row_notes (note, noted_at);
