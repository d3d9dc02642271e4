-- Where each item stands. One narrow row an item, rewritten at every transition.
-- The rules for a row are in weir.check_delivery(), since Postgres would parse CHECK constraints for every statement.
--
-- No index may name a column that a claim changes (state, lease_*, attempts, next_attempt_at), not even
-- in its predicate: every claim would then be a non-HOT update. Indexes use open and attention instead.
-- weir.check_delivery() derives these two: Postgres would parse generated columns for every statement too.
--
-- A claim makes the row half as long again, and a sweep claims whole pages of rows at once: the fillfactor leaves
-- room on each page for a second version of every row, or half of a sweep's updates would leave their pages.
--
-- There is no foreign key to weir.outbox: its check would lock, and so rewrite, the outbox row's header at
-- every insert. Only weir.stage() and weir.mend() add rows, and retention removes both rows together.
CREATE TABLE weir.deliveries (
    id                bigint NOT NULL,                                       -- weir.outbox.id
    lease_token       bigint NOT NULL DEFAULT 0,                             -- the fence: every claim raises it by a random step
    next_attempt_at   timestamptz NOT NULL DEFAULT clock_timestamp(),        -- pending: due from then on
    first_attempt_at  timestamptz,                                           -- the horizon starts here; moved by no retry
    lease_expires_at  timestamptz,                                           -- leased: free for another claim after this
    accepted_at       timestamptz,
    confirmed_at      timestamptz,
    abandoned_at      timestamptz,
    attempts          integer NOT NULL DEFAULT 0,                            -- +1 at every claim, so a crash counts
    open              boolean NOT NULL,                                      -- pending or leased
    attention         boolean NOT NULL,                                      -- uncertain, rejected or quarantined, and not abandoned
    exporter          text COLLATE "C" NOT NULL,
    state             text NOT NULL,
    from_state        text,                                                  -- what the last transition left; NULL: none yet
    order_key         text COLLATE "C",                                      -- from weir.outbox, for ordered lanes
    source            text COLLATE "C",                                      -- likewise; '' where there is only an order_key
    lease_owner       text,
    provider_ref      text,                                                  -- what the provider calls it
    last_error        text,                                                  -- sanitised: code, status, at most 200 characters
    quarantine_reason text,
    abandoned_by      text,
    abandon_reason    text,

    -- Two transactions that enqueue one identity at once don't see each other's rows, but wait for each other here.
    -- The index is the only one that finds an item by its identity: see weir.by_identity() and weir.stage_item().
    identity_hash     bigint,

    -- When the provider was last known not to have the item: by its sums, or by a person who accepted the risk.
    cleared_at        timestamptz,
    mapping_id        bigint,                                                -- weir.mappings.id, set and cleared with first_attempt_at; NULL if none was noted
    streamed          boolean,                                               -- its route to Stripe, which every repeat takes; NULL: none yet
    inherited         boolean,                                               -- true: release 0.1.0 enqueued it

    -- These two are only valid while the item is open. Every transition to pending writes them.
    wait_reason       text,                                                  -- why it waits on purpose; NULL: it doesn't
    wait_key          text,                                                  -- what must end before it is due; NULL: only its delay

    -- The claim of a pending item and the acceptance flip this, and so skip the triggers that check an update. They don't if
    -- the setting weir.always_check is on, as in tests. The value itself means nothing.
    fast_path         boolean NOT NULL DEFAULT false,

    CONSTRAINT deliveries_pkey PRIMARY KEY (id) WITH (fillfactor=100) -- it grows at its end, so full pages save splits
) WITH (fillfactor=40, autovacuum_vacuum_scale_factor=0.01, autovacuum_vacuum_insert_scale_factor=0.05);

-- The queue of the items that wait for a person.
CREATE INDEX deliveries_attention_idx ON weir.deliveries (id) WHERE attention;

-- The accepted items that wait for evidence, and how long each has waited. A claim changes neither column, so it
-- stays HOT, and accepting an item, which is never HOT, writes one entry of 16 bytes more.
CREATE INDEX deliveries_awaiting_idx ON weir.deliveries (accepted_at) WITH (fillfactor='100')
        WHERE accepted_at IS NOT NULL AND confirmed_at IS NULL;

CREATE INDEX deliveries_duplicate_idx ON weir.deliveries (exporter, id) WHERE starts_with(provider_ref, 'duplicate')
        AND confirmed_at IS NULL;

CREATE UNIQUE INDEX deliveries_identity_idx ON weir.deliveries (identity_hash);

-- Sweeps: the open items of one exporter, in id order. Each stays as long as its item is open.
CREATE INDEX deliveries_open_idx ON weir.deliveries (exporter, id) WHERE open;

-- Ordered lanes: is an earlier item with this key still open? Empty where nobody orders.
CREATE INDEX deliveries_order_idx ON weir.deliveries (exporter, source, order_key, id) WHERE open
        AND (order_key IS NOT NULL OR source IS NOT NULL);

CREATE INDEX deliveries_source_idx ON weir.deliveries (exporter, source, id) WHERE open AND source <> '';
