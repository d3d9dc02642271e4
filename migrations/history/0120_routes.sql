ALTER TABLE weir.deliveries ADD COLUMN IF NOT EXISTS streamed boolean;
