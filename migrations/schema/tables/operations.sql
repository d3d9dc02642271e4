-- What people did to items, and why. Written in the transaction of the action.
CREATE TABLE weir.operations (
    id           bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    at           timestamptz NOT NULL DEFAULT clock_timestamp(),
    actor        text NOT NULL,
    action       text NOT NULL,
    item_id      bigint NOT NULL,                                            -- weir.outbox.id; outlives the item
    from_state   text NOT NULL,
    to_state     text NOT NULL,
    reason       text NOT NULL,

    -- A transaction of an act names it in the setting weir.act, so every transition that it runs is recorded as part of it.
    act_id       bigint DEFAULT NULLIF(current_setting('weir.act', true), '')::bigint,

    -- A person had an uncertain item sent again when the provider may have forgotten its identifier.
    past_horizon boolean NOT NULL DEFAULT false,

    -- What a recovery rests on: evidence, the person's word, or an accepted risk. NULL if 0.3.0 or earlier wrote the row.
    -- The requeue of an item that was quarantined as removed is an accepted risk too. That of an item that exceeds its
    -- meter's max_value has the basis max_value: the person says that the quantity is real.
    basis        text,

    CONSTRAINT operations_pkey PRIMARY KEY (id),
    CONSTRAINT operations_actor_check CHECK (actor <> ''),
    CONSTRAINT operations_reason_check CHECK (reason <> '')
);

CREATE INDEX operations_act_idx ON weir.operations (act_id, item_id) WHERE act_id IS NOT NULL;

CREATE INDEX operations_horizon_idx ON weir.operations (at) WHERE past_horizon;

CREATE INDEX operations_item_idx ON weir.operations (item_id);
