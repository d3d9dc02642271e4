-- What should be sent, one row for each item. The producer writes a row once. It is never updated, and only retention
-- and packing remove it. The rules for a row are in weir.check_item(), since Postgres would parse CHECK constraints
-- anew for every statement.
CREATE TABLE weir.outbox (
    id                  bigint NOT NULL GENERATED ALWAYS AS IDENTITY,

    -- The identity: these seven columns together say which billable fact this is.
    tenant_key          text NOT NULL,                                       -- the producer's name for its customer
    subject_kind        text NOT NULL DEFAULT 'usage',                       -- what kind of fact: usage, correction, …
    subject_ref         text NOT NULL,                                       -- which fact: one usage event, one window, …
    exporter            text NOT NULL DEFAULT 'stripe',                      -- the lane that sends it
    destination_account text NOT NULL DEFAULT '',                            -- the provider's account; '' is that of the API key
    mode                text NOT NULL,                                       -- live or test
    mapping_version     text NOT NULL DEFAULT '1',                           -- the version of the mapping that made the payload
    payload             jsonb NOT NULL,                                      -- what is sent: the event or the message
    order_key           text,                                                -- ordering policies: items with one key keep their order
    source              text,                                                -- ordering policies: who produced the item
    traceparent         text,                                                -- W3C trace context of the producer
    quarantine_reason   text,                                                -- if set, the item starts in quarantine
    inserted_at         timestamptz NOT NULL DEFAULT clock_timestamp(),

    -- The SHA-256 of the seven identity columns, joined by U+001F. Nothing else goes into it, so a producer's retry
    -- matches the existing row, and a resend has the same identifier.
    identity            bytea NOT NULL,                                      -- set by weir.stage()
    -- For gauges: when the item began to wait, in an application's outbox table or in a window of raw usage.
    due_at              timestamptz,
    -- For weir.recognise_item(): when the item's row was created in an application's outbox table whose keys may be
    -- reused.
    row_created_at      timestamptz,

    CONSTRAINT outbox_pkey PRIMARY KEY (id, inserted_at) WITH (fillfactor=100) -- ids only grow, so pages can be filled completely
);

CREATE INDEX outbox_customer_idx ON weir.outbox (hashtext( CASE
        WHEN subject_kind = 'adjustment' THEN '' ELSE payload ->> 'customer' END), inserted_at)
        WHERE subject_kind = 'adjustment' OR payload ? 'customer';

CREATE INDEX outbox_window_idx ON weir.outbox ("substring"(subject_ref COLLATE "C", '/\d{4}-\d\d-\d\dT\d\d:'))
        WHERE subject_kind = 'window';
