-- Pauses, takeovers and the like, for people. Kept for 90 days.
CREATE TABLE weir.events (
    at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    kind  text COLLATE "C" NOT NULL,
    lane  text COLLATE "C" NOT NULL DEFAULT '',
    level text NOT NULL DEFAULT '',
    item  bigint NOT NULL DEFAULT 0,                                         -- 0: none
    text  text NOT NULL,
    by    text NOT NULL,

    CONSTRAINT events_pkey PRIMARY KEY (at, kind, lane),
    CONSTRAINT events_level_check CHECK (level = ANY (ARRAY['', 'warn', 'bad']))
);
