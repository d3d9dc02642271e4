-- The events that were recorded with an id, so that each counts once, however often it is sent. weir.record_events()
-- writes them beside their usage. Nobody else may: an id without usage would keep that event from ever being counted.
CREATE TABLE weir.usage_events (
    source   text COLLATE "C" NOT NULL,                                      -- who gives the ids
    event_id text COLLATE "C" NOT NULL,
    content  bigint NOT NULL,                                                -- a hash: another event under the same id is an error
    at       timestamptz NOT NULL,                                           -- when it happened or was recorded, whichever is later
    negative boolean,                                                        -- of its value: the hash ignores signs. NULL if unknown

    CONSTRAINT usage_events_pkey PRIMARY KEY (source, event_id),
    CONSTRAINT usage_events_event_id_has_1_to_255_bytes CHECK (octet_length(event_id) >= 1
        AND octet_length(event_id) <= 255),
    CONSTRAINT usage_events_source_has_up_to_255_bytes CHECK (octet_length(source) <= 255)
);

CREATE INDEX usage_events_at_idx ON weir.usage_events (at);
