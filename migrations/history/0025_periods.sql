ALTER TABLE weir.cursors ADD COLUMN IF NOT EXISTS failure text;

ALTER TABLE weir.windows
    ADD COLUMN IF NOT EXISTS first_at  timestamptz,
    ADD COLUMN IF NOT EXISTS billed_at timestamptz,
    ADD COLUMN IF NOT EXISTS names     text[];

-- weir:after-objects

UPDATE weir.windows SET billed_at = last_at WHERE revision > 0 AND aggregate IN ('max', 'unique');
