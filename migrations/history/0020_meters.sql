-- +goose Up

-- What each relay's configuration says about the meters of raw usage. A relay leaves weir.meters as it is while another
-- one needs it so.
ALTER TABLE weir.relays ADD COLUMN meters jsonb NOT NULL DEFAULT '[]';
ALTER TABLE weir.relays ADD CONSTRAINT relays_meters_check CHECK (jsonb_typeof(meters) = 'array');
