-- +goose Up

-- Who delivers from this database, and how. Each relay renews its row every half a minute.
CREATE TABLE weir.relays (
    owner      text COLLATE "C" PRIMARY KEY,                 -- as in weir.deliveries.lease_owner
    version    text NOT NULL,
    started_at timestamptz NOT NULL,
    seen_at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    lanes      jsonb NOT NULL,                               -- {lane: what it sends, and how}

    CONSTRAINT relays_owner_check CHECK (length(owner) BETWEEN 1 AND 255),
    CONSTRAINT relays_lanes_check CHECK (jsonb_typeof(lanes) = 'object')
);
