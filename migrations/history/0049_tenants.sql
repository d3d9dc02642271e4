ALTER TABLE weir.cursors
    ADD COLUMN IF NOT EXISTS database_name text COLLATE "C",
    ADD COLUMN IF NOT EXISTS checked_as    text COLLATE "C",
    ADD COLUMN IF NOT EXISTS twin          text COLLATE "C";

ALTER TABLE weir.windows
    ADD COLUMN IF NOT EXISTS origin  text COLLATE "C",
    ADD COLUMN IF NOT EXISTS carried bigint,
    ADD COLUMN IF NOT EXISTS brought jsonb;

CREATE TABLE IF NOT EXISTS weir.tenants (
    tenant_key text COLLATE "C" PRIMARY KEY,
    state      text COLLATE "C" NOT NULL DEFAULT 'unchecked',
    moves      integer NOT NULL DEFAULT 0,
    moved_at   timestamptz,
    other      text COLLATE "C",
    CONSTRAINT tenants_state_check CHECK (state IN ('unchecked', 'here', 'shared', 'moved'))
);

CREATE INDEX IF NOT EXISTS tenants_open_idx ON weir.tenants (state) WHERE state IN ('unchecked', 'shared');
CREATE INDEX IF NOT EXISTS tenants_moved_idx ON weir.tenants (moved_at) WHERE moved_at IS NOT NULL;

-- weir:after-objects

-- A database that has counted usage keeps its identifiers.
UPDATE weir.cursors SET database_name = ''
 WHERE source = 'usage'
   AND (EXISTS (SELECT FROM weir.cursors WHERE rows > 0) OR EXISTS (SELECT FROM weir.windows) OR EXISTS (SELECT FROM weir.past_windows));
