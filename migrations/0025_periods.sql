-- +goose Up
SET LOCAL lock_timeout = '10s';

-- Why the cursor lists committed transactions as running: the view of an attached table fails for one of their rows.
ALTER TABLE weir.cursors ADD COLUMN failure text;

-- The timestamp of the window's latest item: it says in which billing period the provider has billed that.
ALTER TABLE weir.windows ADD COLUMN billed_at timestamptz;
UPDATE weir.windows SET billed_at = last_at WHERE revision > 0 AND aggregate IN ('max', 'unique');

-- +goose Down
ALTER TABLE weir.cursors DROP COLUMN failure;
ALTER TABLE weir.windows DROP COLUMN billed_at;
