-- +goose Up

ALTER TABLE weir.deliveries ADD COLUMN IF NOT EXISTS streamed boolean;

-- +goose Down

ALTER TABLE weir.deliveries DROP COLUMN IF EXISTS streamed;
