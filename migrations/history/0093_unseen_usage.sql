ALTER TABLE weir.compared_rows ADD COLUMN IF NOT EXISTS number_keys bigint;
