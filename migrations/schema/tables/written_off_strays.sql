-- Whose usage a person has written off from weir.strays. It only explains bills: the audit has it in weir.past_windows.
CREATE TABLE weir.written_off_strays (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,                                         -- as in weir.strays
    rows       bigint NOT NULL,
    value      numeric NOT NULL,
    last_at    timestamptz NOT NULL,

    CONSTRAINT written_off_strays_pkey PRIMARY KEY (tenant_key, meter, from_at)
);
