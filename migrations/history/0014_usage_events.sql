CREATE TABLE IF NOT EXISTS weir.usage_events (
    source   text COLLATE "C" NOT NULL,
    event_id text COLLATE "C" NOT NULL,
    content  bigint NOT NULL,
    at       timestamptz NOT NULL,
    CONSTRAINT usage_events_pkey PRIMARY KEY (source, event_id),
    CONSTRAINT usage_events_source_has_up_to_255_bytes CHECK (octet_length(source) <= 255),
    CONSTRAINT usage_events_event_id_has_1_to_255_bytes CHECK (octet_length(event_id) BETWEEN 1 AND 255)
);

CREATE INDEX IF NOT EXISTS usage_events_at_idx ON weir.usage_events (at);

CREATE TABLE IF NOT EXISTS weir.usage_memory (
    one   boolean PRIMARY KEY DEFAULT true,
    since timestamptz NOT NULL DEFAULT '-infinity',
    CONSTRAINT usage_memory_one_check CHECK (one)
);

INSERT INTO weir.usage_memory DEFAULT VALUES ON CONFLICT DO NOTHING;
