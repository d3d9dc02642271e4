-- +goose Up

-- What relays keep for the console and weir top. No delivery depends on it.

-- What a relay does now. It isn't in weir.relays, which producers read, since a busy relay writes it every two seconds.
CREATE TABLE weir.reports (
    started_at timestamptz PRIMARY KEY,                      -- identifies the process, as in weir.relays
    owner      text NOT NULL,
    at         timestamptz NOT NULL DEFAULT clock_timestamp(),
    report     json NOT NULL
) WITH (fillfactor = 20);

-- What all relays together have done. A time in which nothing happened has no row.
CREATE TABLE weir.rollups (
    minutes        integer NOT NULL,                         -- 1, kept for 48 hours; or 15, kept for 90 days
    at             timestamptz NOT NULL,                     -- their start
    lane           text COLLATE "C" NOT NULL,                -- '' for the last three columns, which belong to no lane
    committed      bigint,                                   -- NULL: none of the lane's relays read the log
    sent           bigint NOT NULL DEFAULT 0,                -- attempts that the provider accepted,
    retried        bigint NOT NULL DEFAULT 0,                -- that are to be repeated,
    failed         bigint NOT NULL DEFAULT 0,                -- and that left their item to a person
    probes         bigint NOT NULL DEFAULT 0,
    latency        bigint[] NOT NULL DEFAULT '{}',           -- buckets: from commit to the first send,
    answers        bigint[] NOT NULL DEFAULT '{}',           -- and from a call to its response
    paused_seconds double precision NOT NULL DEFAULT 0,      -- the mean of the lane's relays
    oldest_seconds double precision,                         -- the highest age of an open item
    usage_rows     bigint NOT NULL DEFAULT 0,                -- counted
    lag_seconds    double precision,                         -- the highest of the stream,
    retained_bytes bigint,                                   -- and of the slot

    CONSTRAINT rollups_pkey PRIMARY KEY (minutes, at, lane),
    CONSTRAINT rollups_minutes_check CHECK (minutes IN (1, 15))
) WITH (fillfactor = 70);

-- Pauses, takeovers and the like, for people. Kept for 90 days.
CREATE TABLE weir.events (
    at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    kind  text COLLATE "C" NOT NULL,
    lane  text COLLATE "C" NOT NULL DEFAULT '',
    level text NOT NULL DEFAULT '',
    item  bigint NOT NULL DEFAULT 0,                         -- 0: none
    text  text NOT NULL,
    by    text NOT NULL,

    CONSTRAINT events_pkey PRIMARY KEY (at, kind, lane),
    CONSTRAINT events_level_check CHECK (level IN ('', 'warn', 'bad'))
);

-- The last result of each audit.
CREATE TABLE weir.audits (
    kind    text COLLATE "C" PRIMARY KEY,
    next_at timestamptz NOT NULL,                            -- whoever moves it on makes the next audit
    at      timestamptz,                                     -- when the last one began; NULL: none has ended yet
    result  json
);

-- Where the usage of each meter and hour stood at the last audit, in the meter's unit.
CREATE TABLE weir.ledger (
    hour   timestamptz NOT NULL,                             -- in which its windows begin
    meter  text COLLATE "C" NOT NULL,
    entry  text COLLATE "C" NOT NULL,                        -- a place, or a reason for the difference between two
    amount numeric NOT NULL,

    CONSTRAINT ledger_pkey PRIMARY KEY (hour, meter, entry)
);

-- A person had an uncertain item sent again when the provider may have forgotten its identifier.
ALTER TABLE weir.operations ADD COLUMN past_horizon boolean NOT NULL DEFAULT false;
