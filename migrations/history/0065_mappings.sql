CREATE TABLE IF NOT EXISTS weir.mappings (
    exporter  text COLLATE "C" NOT NULL,
    feature   text COLLATE "C" NOT NULL,
    id        bigint NOT NULL,
    versions  text[] NOT NULL,
    rule      jsonb NOT NULL,
    stored_at timestamptz NOT NULL DEFAULT now(),
    used_at   timestamptz NOT NULL DEFAULT now(),
    CONSTRAINT mappings_pkey PRIMARY KEY (exporter, feature, id)
);

ALTER TABLE weir.deliveries
    ADD COLUMN IF NOT EXISTS mapping_id bigint;
