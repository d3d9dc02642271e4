ALTER TABLE weir.strays ADD COLUMN IF NOT EXISTS lags_since timestamp with time zone;
