-- Who delivers from this database, and how. Each relay renews its row every half a minute.
CREATE TABLE weir.relays (
    owner       text COLLATE "C" NOT NULL,                                   -- as in weir.deliveries.lease_owner
    version     text NOT NULL,
    started_at  timestamptz NOT NULL,
    seen_at     timestamptz NOT NULL DEFAULT clock_timestamp(),
    lanes       jsonb NOT NULL,                                              -- {lane: what it sends, and how}

    -- What each relay's configuration says about the meters of raw usage. A relay leaves weir.meters as it is while another
    -- one needs it so.
    meters      jsonb NOT NULL DEFAULT '[]'::jsonb,

    -- After a failover: the new history, if it has all claims of this relay, and the old one, if the relay has seen it end.
    complete_in text,
    came_from   text,

    CONSTRAINT relays_pkey PRIMARY KEY (owner),
    CONSTRAINT relays_lanes_check CHECK (jsonb_typeof(lanes) = 'object'),
    CONSTRAINT relays_meters_check CHECK (jsonb_typeof(meters) = 'array'),
    CONSTRAINT relays_owner_check CHECK (length(owner) >= 1 AND length(owner) <= 255)
);
