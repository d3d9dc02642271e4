-- What each row of a followed table was billed, so that weir knows the row if it is deleted and inserted again. It
-- outlasts the row's usage: an event stays for 36 days, which is longer than providers take its time, and a counter for
-- at least 36 days after its deletion. Only relays write here, so a trigger can read it without conflicts.
CREATE TABLE weir.billed_rows (
    at          timestamptz NOT NULL,                                        -- of an event; infinity for a counter
    row_hash    bigint NOT NULL,                                             -- weir.row_hash
    tenant_hash integer NOT NULL,                                            -- of the meter and the tenant that was last charged
    value       numeric NOT NULL,                                            -- the sum of its usage
    missed_at   timestamptz,                                                 -- of a counter: since when its table has lacked it
    billed_at   timestamptz,                                                 -- when it was first billed, until weir.forerunners has returned it

    CONSTRAINT billed_rows_pkey PRIMARY KEY (at, row_hash)
);
