-- Where a packed item is, by its id, at four bytes an item. weir.plan_packs writes an element before the item is packed, so
-- an item that has one may still be in weir.outbox.
CREATE TABLE weir.packed_ids (
    block bigint NOT NULL,                                                   -- id / 256
    steps integer[] NOT NULL,                                                -- element id % 256 + 1 is the id less weir.packs.leader

    CONSTRAINT packed_ids_pkey PRIMARY KEY (block)
);
