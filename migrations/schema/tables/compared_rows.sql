-- Scratch space: what a pass of the comparison has read of a followed table. It is empty between passes.
CREATE UNLOGGED TABLE weir.compared_rows (
    pass        uuid NOT NULL,
    at          timestamptz,
    until       timestamptz,
    seen_at     timestamptz,                                                 -- of the row in weir.spans, at the moment of reading
    inside      boolean,                                                     -- the row meets the filter
    excluded    boolean,                                                     -- its own columns keep it outside, whatever a lookup says
    key         text COLLATE "C",
    tenant_key  text COLLATE "C",
    dimensions  jsonb,
    value       numeric,                                                     -- NULL outside the filter
    inputs      text COLLATE "C",                                            -- of a looked-up value, a letter for each of the row's own: n is NULL, z is 0, x is other
    written_by  xid,                                                         -- the transaction that last wrote the row
    filled      bigint,                                                      -- the flags of the weir.quantity_columns that are neither NULL nor 0
    number_keys bigint                                                       -- of the documents that the value reads, a bit for the hash of each key that holds a number above 0
);
