-- Where the usage of each meter and hour stood at the last audit, in the meter's unit.
CREATE TABLE weir.ledger (
    hour   timestamptz NOT NULL,                                             -- in which its windows begin
    meter  text COLLATE "C" NOT NULL,
    entry  text COLLATE "C" NOT NULL,                                        -- a place, or a reason for the difference between two
    amount numeric NOT NULL,

    CONSTRAINT ledger_pkey PRIMARY KEY (hour, meter, entry)
);

CREATE INDEX ledger_changed_idx ON weir.ledger (hour) WHERE amount = 0::numeric;
