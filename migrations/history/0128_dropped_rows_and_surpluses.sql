ALTER TABLE weir.billed_rows ADD COLUMN IF NOT EXISTS missed_at timestamp with time zone;
