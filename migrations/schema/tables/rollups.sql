-- What all relays together have done. A time in which nothing happened has no row.
CREATE TABLE weir.rollups (
    minutes        integer NOT NULL,                                         -- 1, kept for 48 hours; or 15, kept for 90 days
    at             timestamptz NOT NULL,                                     -- their start
    lane           text COLLATE "C" NOT NULL,                                -- '' for the last three columns, which belong to no lane
    committed      bigint,                                                   -- NULL: none of the lane's relays read the log
    sent           bigint NOT NULL DEFAULT 0,                                -- attempts that the provider accepted,
    retried        bigint NOT NULL DEFAULT 0,                                -- that are to be repeated,
    failed         bigint NOT NULL DEFAULT 0,                                -- and that left their item to a person
    probes         bigint NOT NULL DEFAULT 0,
    latency        bigint[] NOT NULL DEFAULT '{}'::bigint[],                 -- buckets: from commit to the first send,
    answers        bigint[] NOT NULL DEFAULT '{}'::bigint[],                 -- and from a call to its response
    paused_seconds double precision NOT NULL DEFAULT 0,                      -- the mean of the lane's relays
    oldest_seconds double precision,                                         -- the highest age of an open item
    usage_rows     bigint NOT NULL DEFAULT 0,                                -- counted
    lag_seconds    double precision,                                         -- the highest of the stream,
    retained_bytes bigint,                                                   -- and of the slot

    CONSTRAINT rollups_pkey PRIMARY KEY (minutes, at, lane),
    CONSTRAINT rollups_minutes_check CHECK (minutes = ANY (ARRAY[1, 15]))
) WITH (fillfactor=70);
