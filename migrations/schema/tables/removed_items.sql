-- The identities of items that were deleted. An item's row is what keeps it from being billed again, so its identity
-- outlives the row. weir never deletes from this table. TRUNCATE, with which tests start over, leaves nothing here.
CREATE TABLE weir.removed_items (
    identity       bytea NOT NULL,                                           -- weir.outbox.identity
    removed_at     timestamptz NOT NULL DEFAULT now(),
    exporter       text COLLATE "C" NOT NULL,
    row_created_at timestamptz,                                              -- weir.outbox.row_created_at

    CONSTRAINT removed_items_pkey PRIMARY KEY (identity)
);
