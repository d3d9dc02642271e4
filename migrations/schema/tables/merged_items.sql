-- The times and values of a window's earlier items, which retention has merged into its last one. Whoever adds up
-- items must add these too. In all else they count as that item does, and they are removed with it.
CREATE TABLE weir.merged_items (
    id          bigint NOT NULL,                                             -- the last item's key in weir.outbox;
    inserted_at timestamptz NOT NULL,                                        -- after TRUNCATE, an id alone may come again
    seconds     smallint[] NOT NULL,                                         -- by which each is dated before that item
    amounts     numeric[] NOT NULL,

    CONSTRAINT merged_items_pkey PRIMARY KEY (id, inserted_at)
);
