CREATE TABLE IF NOT EXISTS weir.periods (
    exporter     text COLLATE "C" NOT NULL,
    subscription text COLLATE "C" NOT NULL,
    item         text COLLATE "C" NOT NULL,
    begins       timestamptz NOT NULL,
    ends         timestamptz NOT NULL,
    customer     text COLLATE "C" NOT NULL,
    meter        text COLLATE "C" NOT NULL,
    price        text NOT NULL,
    added        timestamptz NOT NULL,
    repriced     boolean NOT NULL,
    flexible     boolean NOT NULL,
    seen_at      timestamptz NOT NULL,
    PRIMARY KEY (exporter, subscription, item, begins),
    CHECK (begins < ends)
);

CREATE INDEX IF NOT EXISTS periods_customer_idx ON weir.periods (customer, meter);
COMMIT;

ALTER TABLE weir.edges
    ADD COLUMN IF NOT EXISTS learnt    jsonb,
    ADD COLUMN IF NOT EXISTS recounted boolean;
COMMIT;

ALTER TABLE weir.windows
    DROP CONSTRAINT IF EXISTS windows_rows_check,
    ADD CONSTRAINT windows_rows_check CHECK (rows > 0 OR rows = 0 AND aggregate IN ('last', 'max', 'unique')) NOT VALID,
    DROP CONSTRAINT IF EXISTS windows_revision_check,
    ADD CONSTRAINT windows_revision_check CHECK (revision > 0 OR revision = 0 AND emitted + corrected = 0) NOT VALID;
COMMIT;

ALTER TABLE weir.windows VALIDATE CONSTRAINT windows_rows_check, VALIDATE CONSTRAINT windows_revision_check;
