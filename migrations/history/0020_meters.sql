ALTER TABLE weir.relays ADD COLUMN IF NOT EXISTS meters jsonb NOT NULL DEFAULT '[]';

ALTER TABLE weir.relays
    DROP CONSTRAINT IF EXISTS relays_meters_check,
    ADD CONSTRAINT relays_meters_check CHECK (jsonb_typeof(meters) = 'array');
