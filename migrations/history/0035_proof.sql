ALTER TABLE weir.usage_partitions
    ADD COLUMN IF NOT EXISTS proof    jsonb,
    ADD COLUMN IF NOT EXISTS drift    text,
    ADD COLUMN IF NOT EXISTS drift_at timestamptz;
