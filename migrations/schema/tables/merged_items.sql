-- The times and values of a window's earlier items, which retention has merged into its last one. Whoever adds up
-- items must add these too. In all else they count as that item does, and they are removed with it.
CREATE TABLE weir.merged_items (
    id             bigint NOT NULL,                                          -- the last item's key in weir.outbox;
    inserted_at    timestamptz NOT NULL,                                     -- after TRUNCATE, an id alone may come again
    seconds        smallint[] NOT NULL,                                      -- by which each is dated before that item
    amounts        numeric[] NOT NULL,

    -- The rest is NULL if usage.merge_after was 36 days or more: no provider takes usage of such a window any more.
    first_identity bytea,                                                    -- of revision 1; the arrays are in the order of the revisions

    -- The seconds from each one's timestamp, rounded up. They tell whether it was in time for a line that is learnt
    -- later. An element is NULL if that took over nine hours.
    attempt_delays smallint[],                                               -- to its first attempt
    accept_delays  smallint[],                                               -- to its acceptance

    CONSTRAINT merged_items_pkey PRIMARY KEY (id, inserted_at)
);

CREATE INDEX merged_items_first_idx ON weir.merged_items (first_identity) WHERE first_identity IS NOT NULL;
