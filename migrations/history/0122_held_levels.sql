ALTER TABLE weir.home ADD COLUMN IF NOT EXISTS addresses text[] NOT NULL DEFAULT '{}'::text[];
ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS repeat boolean NOT NULL DEFAULT false;
ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS scheduled boolean NOT NULL DEFAULT false;
ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS missing_since timestamp with time zone;
ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS ended_at timestamp with time zone;
