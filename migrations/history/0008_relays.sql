CREATE TABLE IF NOT EXISTS weir.relays (
    owner      text COLLATE "C" PRIMARY KEY,
    version    text NOT NULL,
    started_at timestamptz NOT NULL,
    seen_at    timestamptz NOT NULL DEFAULT clock_timestamp(),
    lanes      jsonb NOT NULL,
    CONSTRAINT relays_owner_check CHECK (length(owner) BETWEEN 1 AND 255),
    CONSTRAINT relays_lanes_check CHECK (jsonb_typeof(lanes) = 'object')
);
