-- What the provider reported as failed after it had accepted it, and what could not be settled at once: an item that
-- is named but not accepted yet, or a number of events that aren't named at all.
CREATE TABLE weir.suspects (
    id          bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    exporter    text COLLATE "C" NOT NULL,
    event_id    text NOT NULL,                                               -- of the report
    code        text NOT NULL,                                               -- why they failed
    detail      text NOT NULL,                                               -- code and explanation, as last_error keeps them
    meter       text NOT NULL DEFAULT '',                                    -- the provider's id of the meter, '' where it isn't known
    identity    bytea,                                                       -- weir.outbox.identity of the one that is named
    events      bigint NOT NULL,                                             -- how many: 1 where it is named; 0 where it isn't said
    from_at     timestamptz,                                                 -- when the provider looked at them
    to_at       timestamptz,
    reported_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    settled_at  timestamptz,                                                 -- nothing is to be done any more

    CONSTRAINT suspects_pkey PRIMARY KEY (id),
    CONSTRAINT suspects_events_check CHECK (events >= 0)
);

CREATE INDEX suspects_named_idx ON weir.suspects (identity) WHERE identity IS NOT NULL AND settled_at IS NULL;

CREATE INDEX suspects_open_idx ON weir.suspects (exporter, id) WHERE settled_at IS NULL;
