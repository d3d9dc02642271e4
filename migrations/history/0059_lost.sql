ALTER TABLE weir.reconcilers
    ADD COLUMN IF NOT EXISTS lost_until timestamptz,
    ADD COLUMN IF NOT EXISTS lost_after text[];
