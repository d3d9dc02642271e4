-- What retention has just removed, for whoever reads the log: a DELETE there carries only the key, and the counts have to
-- follow. The row is in the transaction of the deletion, and the next one takes it away. A table instead of a logical
-- message, since anybody who may connect may emit those.
CREATE TABLE weir.removals (
    id          bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    removed     jsonb NOT NULL,                                              -- {exporter: {state: items}}; packed_<state> has what weir.packs gains

    -- {exporter: time}: the latest acceptance of an item that was removed without a confirmation. No bucket holds its
    -- value, so weir's sums up to then may be too low. Each removal takes this over from the rows that it deletes.
    unconfirmed jsonb,
    confirmed   jsonb,                                                       -- likewise, the latest confirmation of a removed item
    merged_in   xid8,                                                        -- the transaction, if it only changes weir.packs, or packs items

    CONSTRAINT removals_pkey PRIMARY KEY (id)
);
