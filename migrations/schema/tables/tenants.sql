-- The tenants that have windows of max, unique or last. Of several databases, only one may bill those.
CREATE TABLE weir.tenants (
    tenant_key text COLLATE "C" NOT NULL,
    state      text COLLATE "C" NOT NULL DEFAULT 'unchecked',                -- here: they are billed; shared: another database has some too; moved: to another
    moves      integer NOT NULL DEFAULT 0,                                   -- the number of the tenant's latest move that this database took part in
    moved_at   timestamptz,                                                  -- when that was
    other      text COLLATE "C",                                             -- the label of the other database, for people

    CONSTRAINT tenants_pkey PRIMARY KEY (tenant_key),
    CONSTRAINT tenants_state_check CHECK (state = ANY (ARRAY['unchecked', 'here', 'shared', 'moved']))
);

CREATE INDEX tenants_moved_idx ON weir.tenants (moved_at) WHERE moved_at IS NOT NULL;

CREATE INDEX tenants_open_idx ON weir.tenants (state) WHERE state = ANY (ARRAY['unchecked', 'shared']);
