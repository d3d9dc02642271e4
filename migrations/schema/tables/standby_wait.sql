-- What weir.standbys_allow_locks() has asked the standbys. It has no row unless a standby sends feedback.
CREATE TABLE weir.standby_wait (
    one   boolean NOT NULL DEFAULT true,
    mark  xid8,                                                              -- the id that their feedback has to pass; NULL: the wait has reached its limit
    until timestamptz NOT NULL,                                              -- how long that allows locks
    since timestamptz,                                                       -- when the wait began; NULL: nothing waits

    CONSTRAINT standby_wait_pkey PRIMARY KEY (one),
    CONSTRAINT standby_wait_one_check CHECK (one)
);
