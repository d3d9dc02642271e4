-- +goose Up

ALTER TABLE weir.strays ADD COLUMN IF NOT EXISTS lags_since timestamp with time zone;

-- +goose Down

ALTER TABLE weir.strays DROP COLUMN IF EXISTS lags_since;
