CREATE TABLE IF NOT EXISTS weir.removals (
    id      bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    removed jsonb NOT NULL
);
