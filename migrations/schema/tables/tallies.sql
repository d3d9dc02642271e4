-- What the statements of an application have done to the number of its rows that wait for a cursor. The pass that takes
-- a mark must find that many rows with it: so weir learns of rows that vanish without a trigger, as in a DROP TABLE.
CREATE TABLE weir.tallies (
    view    text COLLATE "C" NOT NULL,
    mark    xid8 NOT NULL,
    id      bigint NOT NULL DEFAULT weir.next_id(),
    rows    bigint NOT NULL,                                                 -- how many more rows have the mark
    removed bigint[],                                                        -- weir.digest of the counted rows that the mark's transaction has deleted

    CONSTRAINT tallies_pkey PRIMARY KEY (view, mark, id)
);

CREATE INDEX tallies_removed_idx ON weir.tallies (view) WHERE rows <= 0;
