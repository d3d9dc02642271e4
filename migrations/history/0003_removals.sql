-- +goose Up

-- What retention has just removed, for whoever reads the log: a DELETE there carries only the key, and the counts have to
-- follow. The row is in the transaction of the deletion, and the next one takes it away. A table instead of a logical
-- message, since anybody who may connect may emit those.
CREATE TABLE weir.removals (
    id      bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    removed jsonb NOT NULL                                   -- {exporter: {state: items}}
);
ALTER PUBLICATION weir ADD TABLE weir.removals (id, removed);
