-- The history of items: what came of each attempt. No delivery depends on it. A relay adds the row before it settles
-- the item, and nobody changes it. An attempt has two rows if its item was taken over although it had an outcome.
CREATE TABLE weir.attempts (
    item_id          bigint NOT NULL,                                        -- weir.outbox.id
    lease_token      bigint NOT NULL,                                        -- of the claim
    claimed_at       timestamptz,                                            -- NULL if it is lost
    at               timestamptz NOT NULL DEFAULT clock_timestamp(),         -- when the outcome was recorded, or the item taken over
    number           integer NOT NULL,                                       -- 1, 2, … for each item; those in a gap were removed
    seconds          real NOT NULL DEFAULT 0,                                -- that the call took; 0 without a call
    may_have_arrived boolean NOT NULL,
    outcome          text COLLATE "C" NOT NULL,                              -- lost: the lease expired, and the item was claimed again
    exporter         text COLLATE "C" NOT NULL,
    relay            text NOT NULL,                                          -- as in weir.deliveries.lease_owner
    code             text NOT NULL DEFAULT '',
    detail           text NOT NULL DEFAULT '',                               -- sanitised, at most 1,000 characters
    provider_ref     text NOT NULL DEFAULT '',

    CONSTRAINT attempts_pkey PRIMARY KEY (item_id, lease_token, outcome),
    CONSTRAINT attempts_claimed_check CHECK ((outcome = 'lost') = (claimed_at IS NULL)),
    CONSTRAINT attempts_outcome_check CHECK (outcome = ANY (ARRAY['accepted', 'retry', 'uncertain', 'rejected',
        'quarantined', 'lost']))
);

CREATE INDEX attempts_lane_idx ON weir.attempts (exporter, at);
