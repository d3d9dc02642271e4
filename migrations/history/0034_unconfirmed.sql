-- +goose Up

-- {exporter: time}: the latest acceptance of an item that was removed without a confirmation. No bucket holds its
-- value, so weir's sums up to then may be too low. Each removal takes this over from the rows that it deletes.
ALTER TABLE weir.removals ADD COLUMN IF NOT EXISTS unconfirmed jsonb;
