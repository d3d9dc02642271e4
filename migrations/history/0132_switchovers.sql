-- +goose Up

-- +goose StatementBegin
ALTER TABLE weir.home ADD COLUMN IF NOT EXISTS forked_after timestamp with time zone;

ALTER TABLE weir.relays ADD COLUMN IF NOT EXISTS complete_in text;

ALTER TABLE weir.relays ADD COLUMN IF NOT EXISTS came_from text;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
ALTER TABLE weir.relays DROP COLUMN IF EXISTS came_from;

ALTER TABLE weir.relays DROP COLUMN IF EXISTS complete_in;

ALTER TABLE weir.home DROP COLUMN IF EXISTS forked_after;
-- +goose StatementEnd
