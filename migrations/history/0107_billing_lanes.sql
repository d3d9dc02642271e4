ALTER TABLE weir.lane_controls ADD COLUMN IF NOT EXISTS bills boolean NOT NULL DEFAULT false;
