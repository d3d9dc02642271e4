-- The changes of level of time-weighted meters, from all sources. A level holds until the next one of its key. They
-- outlive the rows of usage, which are kept for days.
--
-- Each change is a step up or down from its key's previous level. With the running sums of the steps, one row gives a
-- series' level × seconds up to any time t before its next change: total × t − moment.
CREATE TABLE weir.levels (
    tenant_key text COLLATE "C" NOT NULL,
    meter      text COLLATE "C" NOT NULL,
    dimensions text COLLATE "C" NOT NULL,                                    -- as in weir.windows
    key        text COLLATE "C" NOT NULL,                                    -- the thing that has the level; '' if the rows name none
    at         timestamptz NOT NULL,
    level      numeric NOT NULL,                                             -- of rows with the same time: see fold/levels.sql
    names      text[] NOT NULL,                                              -- the meter's dimensions when it was counted; under others, the level is 0
    total      numeric,                                                      -- the sum of the series' steps so far: the level of all its keys
    moment     numeric,                                                      -- the sum of each step × its epoch; both hold before weir.accruals.stale_from
    expiry     boolean,                                                      -- of a 0 that weir has added: true if the reading before it expires, false if its key may have moved; NULL: a reading

    CONSTRAINT levels_pkey PRIMARY KEY (tenant_key, meter, dimensions, key, at)
) WITH (fillfactor=80);

CREATE INDEX levels_moved_idx ON weir.levels (meter) WHERE NOT expiry;

CREATE INDEX levels_time_idx ON weir.levels (tenant_key, meter, dimensions, at);
