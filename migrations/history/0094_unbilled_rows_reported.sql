ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS failed_row text;
