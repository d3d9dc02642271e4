ALTER TABLE weir.flushes ADD COLUMN IF NOT EXISTS edge timestamptz;
