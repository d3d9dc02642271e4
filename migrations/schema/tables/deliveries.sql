-- The delivery state of each item. Each item has one narrow row, which every transition updates. The rules for a row
-- are in weir.check_delivery(), since Postgres would parse CHECK constraints anew for every statement.
--
-- No index may name a column that a claim changes (state, lease_*, attempts, next_attempt_at), not even in its
-- predicate: every claim would then be a non-HOT update. Indexes use the columns open and attention instead.
-- weir.check_delivery() computes those two, since Postgres would parse generated columns anew for every statement too.
--
-- A claim makes a row 50% longer, and a sweep claims all rows of a page at once. The low fillfactor leaves room on each
-- page for a second version of every row. Otherwise half of a sweep's updates would move to other pages, and not be
-- HOT.
--
-- There is no foreign key to weir.outbox: at every insert, its check would lock the outbox row, and so rewrite that
-- row's header. Only weir.stage(), weir.mend() and weir.unpack() add rows, and retention removes an item's two rows
-- together.
CREATE TABLE weir.deliveries (
    id                bigint NOT NULL,                                       -- weir.outbox.id
    lease_token       bigint NOT NULL DEFAULT 0,                             -- the fencing token: every claim raises it by a random step
    next_attempt_at   timestamptz NOT NULL DEFAULT clock_timestamp(),        -- pending: due from then on
    first_attempt_at  timestamptz,                                           -- the horizon starts here; retries don't change it
    lease_expires_at  timestamptz,                                           -- leased: free for another claim after this
    accepted_at       timestamptz,
    confirmed_at      timestamptz,
    abandoned_at      timestamptz,
    attempts          integer NOT NULL DEFAULT 0,                            -- +1 at every claim, so a crash counts
    open              boolean NOT NULL,                                      -- pending or leased
    attention         boolean NOT NULL,                                      -- uncertain, rejected or quarantined, and not abandoned
    exporter          text COLLATE "C" NOT NULL,
    state             text NOT NULL,
    from_state        text,                                                  -- the state before the last transition; NULL: none yet
    order_key         text COLLATE "C",                                      -- from weir.outbox, for ordered lanes
    source            text COLLATE "C",                                      -- likewise; '' where there is only an order_key
    lease_owner       text,
    provider_ref      text,                                                  -- the provider's own id for the item
    last_error        text,                                                  -- sanitised: code, status, at most 200 characters
    quarantine_reason text,
    abandoned_by      text,
    abandon_reason    text,

    -- A hash of weir.outbox.identity. Two transactions that enqueue the same identity at once don't see each other's
    -- rows, but the unique index on this column makes the second wait for the first. It is also the only index that
    -- finds an item by its identity: see weir.by_identity() and weir.stage_item().
    identity_hash     bigint,

    -- When the provider was last known not to have the item: its usage totals showed that, or an operator accepted the
    -- risk.
    cleared_at        timestamptz,
    mapping_id        bigint,                                                -- weir.mappings.id, set and cleared with first_attempt_at; NULL if none was noted
    streamed          boolean,                                               -- true: Stripe's stream; false: single calls; NULL: not chosen yet
    inherited         boolean,                                               -- true: release 0.1.0 enqueued it

    -- These two are only valid while the item is open. Every transition to pending writes them.
    wait_reason       text,                                                  -- why it waits on purpose; NULL: it doesn't
    wait_key          text,                                                  -- the condition that it waits for; NULL: only its delay

    -- Claiming a pending item and accepting an item flip this column, which makes the update skip the triggers that
    -- check it. They don't flip it if the setting weir.always_check is on, as in tests. The value itself means nothing.
    fast_path         boolean NOT NULL DEFAULT false,

    CONSTRAINT deliveries_pkey PRIMARY KEY (id) WITH (fillfactor=100) -- ids only grow, so pages can be filled completely
) WITH (fillfactor=40, autovacuum_vacuum_scale_factor=0.01, autovacuum_vacuum_insert_scale_factor=0.05);

-- The dead-letter queue: the items that wait for an operator.
CREATE INDEX deliveries_attention_idx ON weir.deliveries (id) WHERE attention;

-- The accepted items that aren't confirmed yet, by how long they have waited. A claim changes neither column, so it
-- stays a HOT update. Accepting an item is never HOT anyway, and this index adds one entry of 16 bytes to it.
CREATE INDEX deliveries_awaiting_idx ON weir.deliveries (accepted_at) WITH (fillfactor='100')
        WHERE accepted_at IS NOT NULL AND confirmed_at IS NULL;

CREATE INDEX deliveries_duplicate_idx ON weir.deliveries (exporter, id) WHERE starts_with(provider_ref, 'duplicate')
        AND confirmed_at IS NULL;

CREATE UNIQUE INDEX deliveries_identity_idx ON weir.deliveries (identity_hash);

-- For sweeps: the open items of each exporter, in id order. An entry is live only as long as its item is open.
CREATE INDEX deliveries_open_idx ON weir.deliveries (exporter, id) WHERE open;

-- For ordered lanes: is an earlier item with this key still open? The index is empty if no item has an order_key or a
-- source.
CREATE INDEX deliveries_order_idx ON weir.deliveries (exporter, source, order_key, id) WHERE open
        AND (order_key IS NOT NULL OR source IS NOT NULL);

CREATE INDEX deliveries_source_idx ON weir.deliveries (exporter, source, id) WHERE open AND source <> '';
