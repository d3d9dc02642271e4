DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_bridge_idx;
CREATE INDEX CONCURRENTLY deliveries_bridge_idx ON weir.deliveries (id) WHERE open;

DROP INDEX CONCURRENTLY IF EXISTS weir.inbox_key;
CREATE UNIQUE INDEX CONCURRENTLY inbox_key ON weir.inbox (consumer COLLATE "C", message_id COLLATE "C");

-- One transaction, in which no row is read: without an index on it, a column changes its collation in the catalog alone.
-- It waits for those that are writing now, and others wait behind it: so it gives up soon.
SET LOCAL lock_timeout = '10s';

DO $$
DECLARE
    guard text := (SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = 'weir.deliveries'::regclass AND tgname = 'transition');
BEGIN
    IF (SELECT attcollation = '"C"'::regcollation FROM pg_attribute WHERE attrelid = 'weir.deliveries'::regclass AND attname = 'exporter') THEN
        RETURN;
    END IF;
    -- The stream reads the log with the catalog of each transaction: in none is the table missing.
    ALTER PUBLICATION weir DROP TABLE weir.deliveries;
    -- The view must not read the column whose collation changes.
    CREATE OR REPLACE VIEW weir.items AS
    SELECT o.id, d.state, o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
           o.mapping_version, 'weir_' || encode(o.identity, 'hex') AS identifier, o.payload, o.order_key, o.source,
           o.traceparent, o.inserted_at, d.from_state, d.attempts, d.next_attempt_at, d.first_attempt_at, d.lease_owner,
           d.lease_expires_at, d.lease_token, d.provider_ref, d.accepted_at, d.confirmed_at, d.last_error,
           d.quarantine_reason, d.abandoned_at, d.abandoned_by, d.abandon_reason
      FROM weir.outbox o
      JOIN weir.deliveries d USING (id);
    DROP TRIGGER transition ON weir.deliveries;
    DROP INDEX weir.deliveries_open_idx, weir.deliveries_order_idx;
    ALTER TABLE weir.deliveries
        ALTER exporter TYPE text COLLATE "C",
        ALTER source TYPE text COLLATE "C",
        ALTER order_key TYPE text COLLATE "C";
    EXECUTE guard;
    ALTER PUBLICATION weir ADD TABLE weir.deliveries (id, exporter, state, from_state, next_attempt_at, lease_expires_at);
END
$$;

DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_open_idx;
CREATE INDEX CONCURRENTLY deliveries_open_idx ON weir.deliveries (exporter, id) WHERE open;

DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_order_idx;
CREATE INDEX CONCURRENTLY deliveries_order_idx ON weir.deliveries (exporter, source, order_key, id)
    WHERE open AND (order_key IS NOT NULL OR source IS NOT NULL);

DROP INDEX CONCURRENTLY weir.deliveries_bridge_idx;
-- What was known of these columns went with the old collation. A table that is known to be empty would be planned for as
-- such, by sessions that keep their plans.
DO $$
BEGIN
    IF EXISTS (SELECT FROM weir.deliveries) THEN
        ANALYZE weir.deliveries (exporter, source, order_key);
    END IF;
END
$$;
COMMIT;

-- Consumers' table may be long too. Its new key is there already, and its checks are made afterwards.
SET LOCAL lock_timeout = '10s';

DO $$
BEGIN
    IF (SELECT attcollation = '"C"'::regcollation FROM pg_attribute WHERE attrelid = 'weir.inbox'::regclass AND attname = 'consumer') THEN
        RETURN;
    END IF;
    ALTER TABLE weir.inbox
        DROP CONSTRAINT inbox_pkey,
        DROP CONSTRAINT inbox_consumer_check,
        DROP CONSTRAINT inbox_message_id_check,
        DROP CONSTRAINT IF EXISTS inbox_length_check;
    ALTER TABLE weir.inbox
        ALTER consumer TYPE text COLLATE "C",
        ALTER message_id TYPE text COLLATE "C";
    ALTER TABLE weir.inbox
        ADD CONSTRAINT inbox_pkey PRIMARY KEY USING INDEX inbox_key,
        ADD CONSTRAINT inbox_consumer_check CHECK (consumer <> '') NOT VALID,
        ADD CONSTRAINT inbox_message_id_check CHECK (message_id <> '') NOT VALID;
END
$$;

DROP INDEX CONCURRENTLY IF EXISTS weir.inbox_key;
ALTER TABLE weir.inbox VALIDATE CONSTRAINT inbox_consumer_check;
COMMIT;
ALTER TABLE weir.inbox VALIDATE CONSTRAINT inbox_message_id_check;
COMMIT;

-- The others are short.
SET LOCAL lock_timeout = '10s';
ALTER TABLE weir.checkpoints ALTER slot TYPE text COLLATE "C";
ALTER TABLE weir.reconcilers ALTER exporter TYPE text COLLATE "C";
ALTER TABLE weir.suspects ALTER exporter TYPE text COLLATE "C";
ALTER TABLE weir.proofs ALTER preview TYPE text COLLATE "C";

ALTER TABLE weir.polls
    ALTER exporter TYPE text COLLATE "C",
    ALTER meter TYPE text COLLATE "C";

ALTER TABLE weir.drifts
    ALTER exporter TYPE text COLLATE "C",
    ALTER mode TYPE text COLLATE "C",
    ALTER meter TYPE text COLLATE "C",
    ALTER customer TYPE text COLLATE "C",
    ALTER side TYPE text COLLATE "C";
COMMIT;

-- For these only the reconciler waits.
SET LOCAL lock_timeout = '10s';

ALTER TABLE weir.buckets
    ALTER exporter TYPE text COLLATE "C",
    ALTER mode TYPE text COLLATE "C",
    ALTER meter TYPE text COLLATE "C",
    ALTER customer TYPE text COLLATE "C";

ALTER TABLE weir.awaiting
    ALTER exporter TYPE text COLLATE "C",
    ALTER mode TYPE text COLLATE "C",
    ALTER meter TYPE text COLLATE "C",
    ALTER customer TYPE text COLLATE "C";
COMMIT;

-- Rows from before their checks: one with a time that can't be reckoned with would fail every claim that finds it. They are
-- looked for without a lock. from_state = state tells whoever counts that the item has stayed where it is.
SET LOCAL lock_timeout = '10s';

DO $$
DECLARE
    endless bigint[] := ARRAY(
        SELECT id FROM weir.deliveries
         WHERE greatest(next_attempt_at, first_attempt_at, lease_expires_at, accepted_at, confirmed_at, abandoned_at) > '2999-12-31Z'
            OR least(next_attempt_at, first_attempt_at, lease_expires_at, accepted_at, confirmed_at, abandoned_at) < '2000-01-01Z');
    garbled bigint[] := ARRAY(SELECT id FROM weir.outbox WHERE traceparent !~ '^[^[:cntrl:]]{1,255}$');
BEGIN
    IF endless <> '{}' THEN
        ALTER TABLE weir.deliveries DISABLE TRIGGER transition;
        UPDATE weir.deliveries
           SET from_state = state,
               next_attempt_at = CASE WHEN next_attempt_at IS NOT NULL THEN least(greatest(next_attempt_at, '2000-01-01Z'), '2999-12-31Z') END,
               first_attempt_at = CASE WHEN first_attempt_at IS NOT NULL THEN least(greatest(first_attempt_at, '2000-01-01Z'), '2999-12-31Z') END,
               lease_expires_at = CASE WHEN lease_expires_at IS NOT NULL THEN least(greatest(lease_expires_at, '2000-01-01Z'), '2999-12-31Z') END,
               accepted_at = CASE WHEN accepted_at IS NOT NULL THEN least(greatest(accepted_at, '2000-01-01Z'), '2999-12-31Z') END,
               confirmed_at = CASE WHEN confirmed_at IS NOT NULL THEN least(greatest(confirmed_at, '2000-01-01Z'), '2999-12-31Z') END,
               abandoned_at = CASE WHEN abandoned_at IS NOT NULL THEN least(greatest(abandoned_at, '2000-01-01Z'), '2999-12-31Z') END
         WHERE id = ANY (endless);
        ALTER TABLE weir.deliveries ENABLE TRIGGER transition;
    END IF;
    IF garbled <> '{}' THEN
        ALTER TABLE weir.outbox DISABLE TRIGGER immutable;
        UPDATE weir.outbox SET traceparent = NULL WHERE id = ANY (garbled);
        ALTER TABLE weir.outbox ENABLE TRIGGER immutable;
    END IF;
END
$$;
