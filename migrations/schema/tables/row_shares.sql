-- Who was billed how much for an event of a followed table, where the row itself can't tell: the mapping has a lookup,
-- the settings have changed, or a change wasn't billed. Triggers only insert here, so they conflict with nobody.
-- The counter of a period has a share for each rise, whose row_at is the period's end.
CREATE TABLE weir.row_shares (
    row_at     timestamptz NOT NULL,                                         -- with meter and key, names the row
    at         timestamptz,                                                  -- of the usage
    noted_at   timestamptz NOT NULL,                                         -- earlier changes of the row don't see this share
    whole      boolean NOT NULL,                                             -- the row is of earlier settings, and has no usage but its shares
    meter      text COLLATE "C" NOT NULL,
    key        text COLLATE "C" NOT NULL,
    tenant_key text COLLATE "C",                                             -- NULL: weir doesn't know who was billed, if anybody
    dimensions jsonb,
    value      numeric NOT NULL,
    seen       numeric NOT NULL,                                             -- how much of the row's value this accounts for
    inserted   boolean                                                       -- an INSERT of the row has billed this
);

ALTER TABLE weir.row_shares REPLICA IDENTITY FULL;

CREATE INDEX row_shares_key_idx ON weir.row_shares (key);

CREATE INDEX row_shares_row_at_idx ON weir.row_shares (row_at);
