CREATE TABLE IF NOT EXISTS weir.removed_items (
    identity   bytea PRIMARY KEY,
    removed_at timestamptz NOT NULL DEFAULT now(),
    exporter   text COLLATE "C" NOT NULL
);
