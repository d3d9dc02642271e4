-- +goose Up

-- The next migration measures a row's changes without reading weir.usage.
DROP FUNCTION weir.review_rows(), weir.settle_remapped();
ALTER TABLE weir.followed_meters DROP COLUMN reviewed;
UPDATE weir.waiting_usage SET reason = 'untraced', was = NULL WHERE reason = 'remapped';
UPDATE weir.followed_meters SET digest = NULL; -- weir.configure then writes the triggers anew
