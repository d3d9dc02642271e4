ALTER TABLE weir.cursors
    ADD COLUMN IF NOT EXISTS since pg_snapshot,
    DROP CONSTRAINT IF EXISTS cursors_source_is_a_lowercase_word,
    ADD CONSTRAINT cursors_source_is_a_lowercase_word CHECK (source ~ '^[a-z][a-z0-9_]{0,49}$'),
    DROP CONSTRAINT IF EXISTS cursors_since_check,
    ADD CONSTRAINT cursors_since_check CHECK ((since IS NULL) = (source = 'usage'));

ALTER TABLE weir.flushes ADD COLUMN IF NOT EXISTS xact xid8 NOT NULL DEFAULT pg_current_xact_id();
