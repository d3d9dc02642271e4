ALTER TABLE weir.removals ADD COLUMN IF NOT EXISTS unconfirmed jsonb;
