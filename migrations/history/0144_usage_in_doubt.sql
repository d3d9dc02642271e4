ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS partitions oid[] NOT NULL DEFAULT '{}'::oid[];
ALTER TABLE weir.followed_meters ADD COLUMN IF NOT EXISTS partition_lost_at timestamp with time zone;
