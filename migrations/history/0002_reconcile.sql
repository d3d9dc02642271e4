CREATE INDEX IF NOT EXISTS deliveries_awaiting_idx ON weir.deliveries (accepted_at) WHERE accepted_at IS NOT NULL AND confirmed_at IS NULL;

CREATE TABLE IF NOT EXISTS weir.buckets (
    exporter   text NOT NULL,
    mode       text NOT NULL,
    meter      text NOT NULL,
    customer   text NOT NULL,
    hour       timestamptz NOT NULL,
    events     bigint NOT NULL DEFAULT 0,
    value      numeric NOT NULL DEFAULT 0,
    last_at    timestamptz,
    last_value numeric,
    updated_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    CONSTRAINT buckets_pkey PRIMARY KEY (exporter, mode, meter, customer, hour),
    CONSTRAINT buckets_hour_check CHECK (extract(epoch FROM hour) % 3600 = 0),
    CONSTRAINT buckets_last_check CHECK ((last_at IS NULL) = (last_value IS NULL))
);

CREATE INDEX IF NOT EXISTS buckets_hour_idx ON weir.buckets (hour);        -- for their removal

CREATE TABLE IF NOT EXISTS weir.drifts (
    exporter      text NOT NULL,
    mode          text NOT NULL,
    meter         text NOT NULL,
    customer      text NOT NULL,
    hour          timestamptz NOT NULL,
    formula       text NOT NULL,
    expected      numeric NOT NULL,
    found         numeric NOT NULL,
    side          text NOT NULL,
    why           text NOT NULL,
    candidates    jsonb NOT NULL,
    checks        integer NOT NULL DEFAULT 1,
    next_check_at timestamptz NOT NULL,
    found_at      timestamptz NOT NULL DEFAULT clock_timestamp(),
    checked_at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    resolved_at   timestamptz,
    acknowledged_by    text,
    acknowledge_reason text,
    CONSTRAINT drifts_pkey PRIMARY KEY (exporter, mode, meter, customer, hour),
    CONSTRAINT drifts_side_check CHECK (side IN ('provider', 'weir', 'unclear')),
    CONSTRAINT drifts_acknowledged_check CHECK ((acknowledged_by IS NULL) = (acknowledge_reason IS NULL)),
    CONSTRAINT drifts_candidates_check CHECK (jsonb_typeof(candidates) = 'array')
);

CREATE INDEX IF NOT EXISTS drifts_open_idx ON weir.drifts (exporter, side) WHERE resolved_at IS NULL;

CREATE TABLE IF NOT EXISTS weir.suspects (
    id          bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    exporter    text NOT NULL,
    event_id    text NOT NULL,
    code        text NOT NULL,
    detail      text NOT NULL,
    meter       text NOT NULL DEFAULT '',
    identity    bytea,
    events      bigint NOT NULL,
    from_at     timestamptz,
    to_at       timestamptz,
    reported_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    settled_at  timestamptz,
    CONSTRAINT suspects_events_check CHECK (events >= 0)
);

CREATE INDEX IF NOT EXISTS suspects_open_idx ON weir.suspects (exporter, id) WHERE settled_at IS NULL;

CREATE TABLE IF NOT EXISTS weir.reconcilers (
    exporter     text PRIMARY KEY,
    owner        text NOT NULL,
    passes       bigint NOT NULL DEFAULT 1,
    next_pass_at timestamptz NOT NULL,
    reads        double precision NOT NULL,
    reads_at     timestamptz NOT NULL DEFAULT clock_timestamp(),
    CONSTRAINT reconcilers_reads_check CHECK (reads >= 0)
);
