-- +goose Up

-- Why the cursor lists committed transactions as running: the view of an attached table fails for one of their rows.
ALTER TABLE weir.cursors ADD COLUMN failure text;

-- Edges and meters may change after a window was made. These say to which billing period it belongs then.
ALTER TABLE weir.windows
    ADD COLUMN first_at  timestamptz,                        -- when the earliest of its usage happened; NULL: from_at or later
    ADD COLUMN billed_at timestamptz,                        -- the timestamp of its latest item
    ADD COLUMN names     text[];                             -- the meter's dimensions when it was made
UPDATE weir.windows SET billed_at = last_at WHERE revision > 0 AND aggregate IN ('max', 'unique');
