ALTER TABLE weir.acknowledgements ADD COLUMN IF NOT EXISTS item_id bigint;
ALTER TABLE weir.operations ADD COLUMN IF NOT EXISTS basis text;
