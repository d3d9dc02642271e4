-- The things that a meter of unique things has seen in a window.
CREATE TABLE weir.seen (
    source     text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,
    dimensions text COLLATE "C" NOT NULL,
    key        text COLLATE "C" NOT NULL,
    at         timestamptz,                                                  -- of the first row that was counted with it; NULL: unknown

    CONSTRAINT seen_pkey PRIMARY KEY (source, tenant_key, meter, from_at, dimensions, key)
);
