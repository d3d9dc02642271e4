CREATE TABLE IF NOT EXISTS weir.past_windows (
    source    text COLLATE "C" NOT NULL,
    meter     text COLLATE "C" NOT NULL,
    windows   bigint NOT NULL,
    rows      bigint NOT NULL,
    value     numeric NOT NULL,
    total     numeric NOT NULL,
    emitted   numeric NOT NULL,
    corrected numeric NOT NULL,
    CONSTRAINT past_windows_pkey PRIMARY KEY (source, meter)
);

CREATE INDEX IF NOT EXISTS windows_past_idx ON weir.windows (to_at) WHERE next_at IS NULL;
