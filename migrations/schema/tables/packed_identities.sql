-- The identity and id of every item that was ever packed. They outlive the pack, so that the item isn't billed again.
--
-- An index would write a page at random for each identity. This is a log-structured merge tree instead (O'Neil and others,
-- 1996). Its levels sort identities into nodes by their first 6, 9, … 30 bits. weir.pack adds to the first level, and
-- weir.sink_identities moves a full level into the next one, in the order of its nodes. A look-up reads a node of each level.
CREATE TABLE weir.packed_identities (
    node    integer NOT NULL,                                                -- a 1, and then those bits: see weir.identity_leaf
    entries bytea NOT NULL,                                                  -- each has 10 bytes of identity and 8 of id; the latest first
    version bigint NOT NULL DEFAULT 0,                                       -- counts the updates

    CONSTRAINT packed_identities_pkey PRIMARY KEY (node)
) WITH (toast_tuple_target=8160);

-- Beside an old snapshot, as during a dump, no vacuum removes a node's dead versions. This index has the live one first.
CREATE INDEX packed_identities_newest_idx ON weir.packed_identities (node, version DESC);
