-- The intent: what should be sent. Written once by the producer, never updated, removed only by retention.
-- The rules for a row are in weir.check_item(), since Postgres would parse CHECK constraints for every statement.
CREATE TABLE weir.outbox (
    id                  bigint NOT NULL GENERATED ALWAYS AS IDENTITY,

    -- The identity: seven texts that say which billable fact this is.
    tenant_key          text NOT NULL,                                       -- the producer's name for its customer
    subject_kind        text NOT NULL DEFAULT 'usage',                       -- what kind of fact: usage, correction, …
    subject_ref         text NOT NULL,                                       -- which fact: one usage event, one window, …
    exporter            text NOT NULL DEFAULT 'stripe',                      -- the lane that sends it
    destination_account text NOT NULL DEFAULT '',                            -- the provider's account; '' is the key's own
    mode                text NOT NULL,                                       -- live or test
    mapping_version     text NOT NULL DEFAULT '1',                           -- the version of the mapping that made the payload
    payload             jsonb NOT NULL,                                      -- the financial intent
    order_key           text,                                                -- ordering policies: items with one key keep their order
    source              text,                                                -- ordering policies: the producing context
    traceparent         text,                                                -- W3C trace context of the producer
    quarantine_reason   text,                                                -- set: the producer already knows it must not go out yet
    inserted_at         timestamptz NOT NULL DEFAULT clock_timestamp(),

    -- sha256 over the seven, separated by U+001F. Nothing but the seven takes part, so a retried
    -- producer collapses into the row that is there, and a resend carries the same identifier.
    identity            bytea NOT NULL,                                      -- set by weir.stage()
    due_at              timestamptz,                                         -- since when it had waited in an outbox table or a window; for gauges
    row_created_at      timestamptz,                                         -- of its row in an outbox table whose keys may recur; for weir.recognise_item

    CONSTRAINT outbox_pkey PRIMARY KEY (id, inserted_at) WITH (fillfactor=100) -- it grows at its end, so full pages save splits
);

CREATE INDEX outbox_customer_idx ON weir.outbox (hashtext( CASE
        WHEN subject_kind = 'adjustment' THEN '' ELSE payload ->> 'customer' END), inserted_at)
        WHERE subject_kind = 'adjustment' OR payload ? 'customer';

CREATE INDEX outbox_window_idx ON weir.outbox ("substring"(subject_ref COLLATE "C", '/\d{4}-\d\d-\d\dT\d\d:'))
        WHERE subject_kind = 'window';
