-- How far back weir.usage_events is complete. An event that happened earlier may have been recorded and forgotten, so
-- it may be a repeat although its id is unknown: see weir.may_be_repeat.
CREATE TABLE weir.usage_memory (
    one           boolean NOT NULL DEFAULT true,
    since         timestamptz NOT NULL DEFAULT '-infinity'::timestamptz,

    -- weir doesn't know from which files the events with an id came that were recorded before unnamed_until.
    unnamed_until timestamptz NOT NULL DEFAULT '-infinity'::timestamptz,

    CONSTRAINT usage_memory_pkey PRIMARY KEY (one),
    CONSTRAINT usage_memory_one_check CHECK (one)
);

-- Repeats the column since for producers: see weir.note_memory().
CREATE SEQUENCE weir.usage_memory_since OWNED BY weir.usage_memory.since;
