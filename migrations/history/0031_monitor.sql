CREATE TABLE IF NOT EXISTS weir.reports (
    started_at timestamptz PRIMARY KEY,
    owner      text NOT NULL,
    at         timestamptz NOT NULL DEFAULT clock_timestamp(),
    report     json NOT NULL
) WITH (fillfactor = 20);

CREATE TABLE IF NOT EXISTS weir.rollups (
    minutes        integer NOT NULL,
    at             timestamptz NOT NULL,
    lane           text COLLATE "C" NOT NULL,
    committed      bigint,
    sent           bigint NOT NULL DEFAULT 0,
    retried        bigint NOT NULL DEFAULT 0,
    failed         bigint NOT NULL DEFAULT 0,
    probes         bigint NOT NULL DEFAULT 0,
    latency        bigint[] NOT NULL DEFAULT '{}',
    answers        bigint[] NOT NULL DEFAULT '{}',
    paused_seconds double precision NOT NULL DEFAULT 0,
    oldest_seconds double precision,
    usage_rows     bigint NOT NULL DEFAULT 0,
    lag_seconds    double precision,
    retained_bytes bigint,
    CONSTRAINT rollups_pkey PRIMARY KEY (minutes, at, lane),
    CONSTRAINT rollups_minutes_check CHECK (minutes IN (1, 15))
) WITH (fillfactor = 70);

CREATE TABLE IF NOT EXISTS weir.events (
    at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    kind  text COLLATE "C" NOT NULL,
    lane  text COLLATE "C" NOT NULL DEFAULT '',
    level text NOT NULL DEFAULT '',
    item  bigint NOT NULL DEFAULT 0,
    text  text NOT NULL,
    by    text NOT NULL,
    CONSTRAINT events_pkey PRIMARY KEY (at, kind, lane),
    CONSTRAINT events_level_check CHECK (level IN ('', 'warn', 'bad'))
);

CREATE TABLE IF NOT EXISTS weir.audits (
    kind    text COLLATE "C" PRIMARY KEY,
    next_at timestamptz NOT NULL,
    at      timestamptz,
    result  json
);

CREATE TABLE IF NOT EXISTS weir.ledger (
    hour   timestamptz NOT NULL,
    meter  text COLLATE "C" NOT NULL,
    entry  text COLLATE "C" NOT NULL,
    amount numeric NOT NULL,
    CONSTRAINT ledger_pkey PRIMARY KEY (hour, meter, entry)
);

ALTER TABLE weir.operations ADD COLUMN IF NOT EXISTS past_horizon boolean NOT NULL DEFAULT false;
