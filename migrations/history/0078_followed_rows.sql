ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS remapped_at timestamp with time zone;
