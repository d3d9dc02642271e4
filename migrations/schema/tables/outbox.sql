-- The intent: what should be sent. Written once by the producer, never updated, removed only by retention.
-- The rules for a row are in weir.check_outbox(), since Postgres would parse CHECK constraints for every statement.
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
    -- decode(replace(…), 'escape') is the immutable way from text to its bytes; convert_to is only stable.
    identity            bytea NOT NULL GENERATED ALWAYS AS (sha256(decode(replace((((((((((((tenant_key || E'\u001f') ||
        subject_kind) || E'\u001f') || subject_ref) || E'\u001f') || exporter) || E'\u001f') || destination_account) ||
        E'\u001f') || mode) || E'\u001f') || mapping_version, '\', '\\'), 'escape'))) STORED,
    due_at              timestamptz,                                         -- since when it had waited in an outbox table or a window; for gauges
    row_created_at      timestamptz,                                         -- of its row in an outbox table whose keys may recur; for weir.recognise_item

    CONSTRAINT outbox_pkey PRIMARY KEY (id, inserted_at) WITH (fillfactor=100) -- it grows at its end, so full pages save splits
);

CREATE INDEX outbox_customer_idx ON weir.outbox (hashtext( CASE
        WHEN subject_kind = 'adjustment' THEN '' ELSE payload ->> 'customer' END), inserted_at)
        WHERE subject_kind = 'adjustment' OR payload ? 'customer';

-- What a producer's ON CONFLICT DO NOTHING passes over in silence is a conflict with any unique index of weir.outbox. So this
-- one knows only exact repeats. That an identity has one payload is kept by weir.deliveries, which that clause doesn't reach.
--
-- The hash is SHA-256, since anybody can make payloads that collide in jsonb's own. Payloads that jsonb calls equal differ
-- in nothing but the zeros at the end of a number (1.50), which are taken off. The expression stands here in full, since a
-- producer may not execute functions of the schema.
--
-- The first column keeps new entries together on a few pages, and so saves the WAL an image of a page for each. It is the
-- payload's time up to the second, or else the reference, which often counts upwards. It is the same for equal payloads.
CREATE UNIQUE INDEX outbox_repeat_key ON weir.outbox (COALESCE("left"("substring"((payload ->> 'timestamp') COLLATE "C",
        '^[-0-9T:]+'), 19), "left"(subject_ref, 48)), substr(sha256(identity || decode(replace( CASE
        WHEN (payload::text COLLATE "C") ~ '\.[0-9]*0[],}]' THEN regexp_replace(payload::text COLLATE "C",
        '("(?:[^"\\]|\\.)*")|\.0+(?![0-9])|(\.[0-9]*[1-9])0+(?![0-9])', '\1\2', 'g') ELSE payload::text END, chr(92),
        repeat(chr(92), 2)), 'escape')), 1, 16));

CREATE INDEX outbox_window_idx ON weir.outbox ("substring"(subject_ref COLLATE "C", '/\d{4}-\d\d-\d\dT\d\d:'))
        WHERE subject_kind = 'window';
