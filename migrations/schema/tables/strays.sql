-- Usage of meters that nobody has configured: counted, but in no window. The first cut after the meter is configured
-- moves it into windows. It keeps what any kind of meter needs.
CREATE TABLE weir.strays (
    source     text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    from_at    timestamptz NOT NULL,                                         -- an hour, or the part of it after an edge
    dimensions text COLLATE "C" NOT NULL,                                    -- as the rows have them
    key        text COLLATE "C" NOT NULL,                                    -- '' where they have none
    to_at      timestamptz NOT NULL,
    rows       bigint NOT NULL,
    value      numeric NOT NULL,
    count      numeric NOT NULL,                                             -- rows, less those that take one back
    max        numeric NOT NULL,
    last       numeric NOT NULL,                                             -- the value at last_at
    last_at    timestamptz NOT NULL,
    lags_since timestamptz,                                                  -- as weir.windows.due_since, if its window is locked; only for gauges

    CONSTRAINT strays_pkey PRIMARY KEY (source, meter, tenant_key, from_at, dimensions, key)
);
