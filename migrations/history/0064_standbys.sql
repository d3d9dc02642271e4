CREATE TABLE IF NOT EXISTS weir.standby_wait (
    one   boolean PRIMARY KEY DEFAULT true CHECK (one),
    mark  xid8,
    until timestamptz NOT NULL,
    since timestamptz
);
