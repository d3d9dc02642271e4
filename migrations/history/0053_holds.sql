CREATE TABLE IF NOT EXISTS weir.holds (
    tenant_key text COLLATE "C" NOT NULL,
    exporter   text COLLATE "C" NOT NULL,
    since      timestamptz NOT NULL DEFAULT now(),
    actor      text NOT NULL,
    reason     text NOT NULL,
    PRIMARY KEY (tenant_key, exporter)
);
