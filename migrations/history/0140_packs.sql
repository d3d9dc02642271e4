CREATE TABLE IF NOT EXISTS weir.packed_identities (
    node    integer NOT NULL,
    entries bytea NOT NULL,
    CONSTRAINT packed_identities_pkey PRIMARY KEY (node)
) WITH (toast_tuple_target=8160);

CREATE TABLE IF NOT EXISTS weir.packed_ids (
    block bigint NOT NULL,
    steps integer[] NOT NULL,
    CONSTRAINT packed_ids_pkey PRIMARY KEY (block)
);

CREATE TABLE IF NOT EXISTS weir.packs (
    id                  bigint NOT NULL,
    leader              bigint NOT NULL,
    last_id             bigint NOT NULL,
    mapping_id          bigint,
    inserted_from       timestamptz NOT NULL,
    inserted_until      timestamptz NOT NULL,
    used_from           timestamptz NOT NULL,
    used_until          timestamptz NOT NULL,
    accepted_from       timestamptz NOT NULL,
    accepted_until      timestamptz NOT NULL,
    confirmed_until     timestamptz,
    items               integer NOT NULL,
    unconfirmed         integer NOT NULL,
    total               numeric,
    exporter            text COLLATE "C" NOT NULL,
    mode                text NOT NULL,
    tenant_key          text NOT NULL,
    subject_kind        text NOT NULL,
    destination_account text NOT NULL,
    mapping_version     text NOT NULL,
    customer            text,
    shared_payload      jsonb NOT NULL,
    id_steps            integer[] NOT NULL,
    ref_starts          text[] NOT NULL,
    ref_uuids           uuid[],
    amounts             jsonb NOT NULL,
    stamps              jsonb NOT NULL,
    own_payloads        jsonb,
    inserted            timestamptz[] NOT NULL,
    attempt_delays      bigint[] NOT NULL,
    accept_delays       bigint[] NOT NULL,
    confirmed           timestamptz[],
    lease_tokens        bigint[] NOT NULL,
    provider_refs       text[],
    streamed            boolean[],
    rare_columns        jsonb,
    CONSTRAINT packs_pkey PRIMARY KEY (id)
);

CREATE INDEX IF NOT EXISTS packs_awaiting_idx ON weir.packs (accepted_until) WHERE unconfirmed > 0;
CREATE INDEX IF NOT EXISTS packs_customer_idx ON weir.packs (hashtext(customer), inserted_until);
CREATE INDEX IF NOT EXISTS packs_leader_idx ON weir.packs (leader);
