-- All that relays have ever found about where a lane leads. It tells which lanes, accounts, features and meters of the
-- settings are names for the same meter of a provider: see weir.same_meter(). The facts are:
--
--   - type, account: the lane's type, and the account that gets its items.
--   - url, key: digests of its address and its credentials.
--   - feature NAME: the event to which that feature is sent.
--   - beside NAME: a meter of raw usage that the same settings send to that meter's event. Each is beside itself.
CREATE TABLE weir.lane_facts (
    exporter text COLLATE "C" NOT NULL,
    mode     text COLLATE "C" NOT NULL,
    account  text COLLATE "C" NOT NULL,                                      -- destination_account
    fact     text COLLATE "C" NOT NULL,
    value    text COLLATE "C" NOT NULL,

    CONSTRAINT lane_facts_pkey PRIMARY KEY (exporter, mode, account, fact, value)
);
