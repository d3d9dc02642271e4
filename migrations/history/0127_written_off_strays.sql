CREATE TABLE IF NOT EXISTS weir.written_off_strays (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,
    rows       bigint NOT NULL,
    value      numeric NOT NULL,
    last_at    timestamptz NOT NULL,
    CONSTRAINT written_off_strays_pkey PRIMARY KEY (tenant_key, meter, from_at)
);
