-- The intent: what should be sent. Written once by the producer, never updated, removed only by retention.
CREATE TABLE weir.outbox (
    id                  bigint NOT NULL GENERATED ALWAYS AS IDENTITY,

    -- The identity: seven texts that say which billable fact this is.
    tenant_key          text NOT NULL,                                       -- the producer's name for its customer
    subject_kind        text NOT NULL DEFAULT 'usage',                       -- what kind of fact: usage, correction, …
    subject_ref         text NOT NULL,                                       -- which fact: one usage event, one window, …
    exporter            text NOT NULL DEFAULT 'stripe',                      -- the lane that sends it
    destination_account text NOT NULL DEFAULT '',                            -- the provider's account; '' is the key's own
    mode                text NOT NULL,                                       -- live or test
    mapping_version     text NOT NULL,                                       -- the version of the mapping that made the payload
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

    CONSTRAINT outbox_pkey PRIMARY KEY (id, inserted_at),
    CONSTRAINT outbox_destination_account_has_up_to_255_characters CHECK (length(destination_account) <= 255),
    CONSTRAINT outbox_exporter_is_a_lowercase_word CHECK (exporter ~ '^[a-z][a-z0-9_]{0,62}$'),
    CONSTRAINT outbox_id_check CHECK (id > 0),
    CONSTRAINT outbox_inserted_at_check CHECK (inserted_at >= '2000-01-01 00:00:00+00'::timestamptz
        AND inserted_at <= '2999-12-31 00:00:00+00'::timestamptz),
    CONSTRAINT outbox_mapping_version_has_1_to_63_characters CHECK (length(mapping_version) >= 1
        AND length(mapping_version) <= 63),
    CONSTRAINT outbox_mode_is_live_or_test CHECK (mode = ANY (ARRAY['live', 'test'])),
    CONSTRAINT outbox_order_key_has_1_to_255_characters CHECK (length(order_key) >= 1 AND length(order_key) <= 255),
    CONSTRAINT outbox_payload_is_an_object CHECK (jsonb_typeof(payload) = 'object'),
    CONSTRAINT outbox_quarantine_reason_is_a_lowercase_word CHECK (quarantine_reason ~ '^[a-z][a-z0-9_]{0,62}$'),

    -- Without the separator inside the columns no two identities can share one hash input.
    CONSTRAINT outbox_separator_check CHECK (strpos((((((tenant_key || subject_kind) || subject_ref) || exporter) ||
        destination_account) || mode) || mapping_version, E'\u001f') = 0),
    CONSTRAINT outbox_source_has_1_to_255_characters CHECK (length(source) >= 1 AND length(source) <= 255),
    CONSTRAINT outbox_subject_kind_has_1_to_63_characters CHECK (length(subject_kind) >= 1
        AND length(subject_kind) <= 63),
    CONSTRAINT outbox_subject_kind_window_is_only_for_relays CHECK (subject_kind <> 'window'
        OR has_any_column_privilege('weir.windows', 'UPDATE')),
    CONSTRAINT outbox_subject_ref_has_1_to_1024_characters CHECK (length(subject_ref) >= 1
        AND length(subject_ref) <= 1024),
    CONSTRAINT outbox_tenant_key_has_1_to_255_characters CHECK (length(tenant_key) >= 1 AND length(tenant_key) <= 255),
    CONSTRAINT outbox_traceparent_check CHECK (traceparent ~ '^[^[:cntrl:]]{1,255}$')
);

CREATE INDEX outbox_customer_idx ON weir.outbox (hashtext( CASE
        WHEN subject_kind = 'adjustment' THEN '' ELSE payload ->> 'customer' END)) WHERE subject_kind = 'adjustment'
        OR payload ? 'customer';

CREATE UNIQUE INDEX outbox_payload_key ON weir.outbox (identity, sha256(decode(replace( CASE
        WHEN (payload::text COLLATE "C") ~ '\.[0-9]*0[],}]' THEN regexp_replace(payload::text COLLATE "C",
        '("(?:[^"\\]|\\.)*")|\.0+(?![0-9])|(\.[0-9]*[1-9])0+(?![0-9])', '\1\2', 'g') ELSE payload::text END, '\', '\\'),
        'escape')));
