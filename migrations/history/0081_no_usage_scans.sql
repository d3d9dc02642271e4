-- weir:after-objects

ALTER TABLE weir.followed_meters DROP COLUMN IF EXISTS reviewed;

UPDATE weir.waiting_usage SET reason = 'untraced', was = NULL WHERE reason = 'remapped';
