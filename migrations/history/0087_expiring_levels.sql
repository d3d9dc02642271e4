ALTER TABLE weir.levels ADD COLUMN IF NOT EXISTS expiry boolean;
ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS expire_after interval;
