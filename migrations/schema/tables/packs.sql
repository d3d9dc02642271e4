-- Finished items of a lane that bills, which weir.pack has moved here from weir.outbox and weir.deliveries. A pack has up
-- to 500 items of one customer and meter, as an array for each column. Read them through weir.packed_items.
CREATE TABLE weir.packs (
    id                  bigint NOT NULL,                                     -- of its first item
    leader              bigint NOT NULL,                                     -- by which weir.packed_ids finds it; a few packs may share one
    last_id             bigint NOT NULL,
    mapping_id          bigint,

    -- Readers skip a pack by these, or take its sum.
    inserted_from       timestamptz NOT NULL,
    inserted_until      timestamptz NOT NULL,
    used_from           timestamptz NOT NULL,                                -- by weir.used_at
    used_until          timestamptz NOT NULL,
    accepted_from       timestamptz NOT NULL,
    accepted_until      timestamptz NOT NULL,
    confirmed_until     timestamptz,
    items               integer NOT NULL,
    unconfirmed         integer NOT NULL,                                    -- items that are accepted; the others are confirmed
    total               numeric,                                             -- NULL if a value is negative or no plain decimal, or after weir.unpack
    exporter            text COLLATE "C" NOT NULL,
    mode                text NOT NULL,
    tenant_key          text NOT NULL,
    subject_kind        text NOT NULL,
    destination_account text NOT NULL,
    mapping_version     text NOT NULL,
    customer            text,
    shared_payload      jsonb NOT NULL,                                      -- what all payloads have, without value and timestamp

    -- An element for each item, in the order of their ids. An array is NULL if all its elements would be.
    id_steps            integer[] NOT NULL,                                  -- from the pack's id; NULL if weir.unpack has taken the item out
    ref_starts          text[] NOT NULL,                                     -- subject_ref, up to a UUID at its end
    ref_uuids           uuid[],
    amounts             jsonb NOT NULL,                                      -- the payload's value, as it was written
    stamps              jsonb NOT NULL,                                      -- likewise its timestamp
    own_payloads        jsonb,                                               -- its other keys
    inserted            timestamptz[] NOT NULL,
    attempt_delays      bigint[] NOT NULL,                                   -- microseconds from then
    accept_delays       bigint[] NOT NULL,
    confirmed           timestamptz[],
    lease_tokens        bigint[] NOT NULL,
    provider_refs       text[],
    streamed            boolean[],
    rare_columns        jsonb,                                               -- an object of those that few items have
    digests             bytea,                                               -- weir.payload_digest of each, if there are own_payloads; NULL before version 156

    CONSTRAINT packs_pkey PRIMARY KEY (id)
);

CREATE INDEX packs_awaiting_idx ON weir.packs (accepted_until) WHERE unconfirmed > 0;

CREATE INDEX packs_customer_idx ON weir.packs (hashtext(customer), inserted_until);

CREATE INDEX packs_leader_idx ON weir.packs (leader);

CREATE INDEX packs_window_idx ON weir.packs USING gin (weir.window_hours(ref_starts) COLLATE "C")
        WHERE subject_kind = 'window';
