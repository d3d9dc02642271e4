-- +goose NO TRANSACTION
-- +goose Up

-- An enqueue, a claim and a settle cost less, and refuse the same rows with the same errors. Postgres parses and plans a
-- table's CHECK constraints again for every statement, which was half the work for one row. A trigger's function keeps
-- its plans. A CHECK that calls a function would too, but every producer would need the right to execute it.
--
-- Each statement locks one table for a moment, and reads no rows. A trigger is there before what it replaces goes.

-- The rules for a row of weir.outbox, which raise what CHECK constraints of these names would. It runs as the caller.
-- Bounds such as {0,62} make a regular expression slow, so lengths are compared by themselves.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.check_outbox() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    broken text := CASE
        WHEN length(NEW.destination_account) > 255
        THEN 'outbox_destination_account_has_up_to_255_characters'
        WHEN NEW.exporter !~ '^[a-z][a-z0-9_]*$' OR length(NEW.exporter) > 63
        THEN 'outbox_exporter_is_a_lowercase_word'
        WHEN NEW.id <= 0
        THEN 'outbox_id_check'
        WHEN NEW.inserted_at NOT BETWEEN '2000-01-01Z' AND '2999-12-31Z'
        THEN 'outbox_inserted_at_check'
        WHEN NEW.mapping_version = '' OR length(NEW.mapping_version) > 63
        THEN 'outbox_mapping_version_has_1_to_63_characters'
        WHEN NEW.mode <> ALL ('{live,test}')
        THEN 'outbox_mode_is_live_or_test'
        WHEN NEW.order_key = '' OR length(NEW.order_key) > 255
        THEN 'outbox_order_key_has_1_to_255_characters'
        WHEN jsonb_typeof(NEW.payload) <> 'object'
        THEN 'outbox_payload_is_an_object'
        WHEN NEW.quarantine_reason !~ '^[a-z][a-z0-9_]*$' OR length(NEW.quarantine_reason) > 63
        THEN 'outbox_quarantine_reason_is_a_lowercase_word'
        -- Without the separator inside the columns no two identities can share one hash input.
        WHEN strpos(concat(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.destination_account, NEW.mapping_version), E'\x1f') > 0
        THEN 'outbox_separator_check'
        WHEN NEW.source = '' OR length(NEW.source) > 255
        THEN 'outbox_source_has_1_to_255_characters'
        WHEN NEW.subject_kind = '' OR length(NEW.subject_kind) > 63
        THEN 'outbox_subject_kind_has_1_to_63_characters'
        WHEN NEW.subject_kind = 'window' AND NOT has_any_column_privilege('weir.windows', 'UPDATE')
        THEN 'outbox_subject_kind_window_is_only_for_relays'
        WHEN NEW.subject_ref = '' OR length(NEW.subject_ref) > 1024
        THEN 'outbox_subject_ref_has_1_to_1024_characters'
        WHEN NEW.tenant_key = '' OR length(NEW.tenant_key) > 255
        THEN 'outbox_tenant_key_has_1_to_255_characters'
        WHEN NEW.traceparent !~ '^[^[:cntrl:]]+$' OR length(NEW.traceparent) > 255
        THEN 'outbox_traceparent_check'
    END;
BEGIN
    IF broken IS NULL THEN
        RETURN NEW;
    END IF;
    RAISE EXCEPTION 'new row for relation "outbox" violates check constraint "%"', broken
        USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', CONSTRAINT = broken,
              DETAIL = format('subject_ref is %s.', to_json(left(NEW.subject_ref, 100)));
END
$$;
-- +goose StatementEnd

-- The rules for a row of weir.deliveries, which raise what CHECK constraints of these names would. They tie each state
-- to its columns. OFFSET 0 keeps Postgres from setting up the CASE twice.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.check_deliveries() RETURNS trigger
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    item   bigint;
    broken text;
BEGIN
    SELECT id, rule
      INTO item, broken
      FROM (SELECT id, CASE
        WHEN num_nonnulls(abandoned_at, abandoned_by, abandon_reason) NOT IN (0, 3)
          OR abandoned_at IS NOT NULL AND state NOT IN ('rejected', 'quarantined')
        THEN 'deliveries_abandoned_check'
        WHEN accepted_at IS NULL AND state IN ('accepted', 'confirmed')
        THEN 'deliveries_accepted_check'
        WHEN attempts NOT BETWEEN 0 AND lease_token
        THEN 'deliveries_attempts_check'
        WHEN (state = 'confirmed') <> (confirmed_at IS NOT NULL)
        THEN 'deliveries_confirmed_check'
        WHEN first_attempt_at IS NULL AND attempts <> 0
        THEN 'deliveries_first_attempt_check'
        WHEN from_state NOT IN ('pending', 'leased', 'accepted', 'confirmed', 'uncertain', 'rejected', 'quarantined')
        THEN 'deliveries_from_state_check'
        WHEN length(last_error) > 300
        THEN 'deliveries_last_error_check'
        WHEN num_nonnulls(lease_owner, lease_expires_at) <> CASE state WHEN 'leased' THEN 2 ELSE 0 END
        THEN 'deliveries_lease_check'
        WHEN (state = 'quarantined') <> (quarantine_reason IS NOT NULL)
        THEN 'deliveries_quarantined_check'
        WHEN last_error IS NULL AND state IN ('uncertain', 'rejected')
        THEN 'deliveries_reason_check'
        WHEN state NOT IN ('pending', 'leased', 'accepted', 'confirmed', 'uncertain', 'rejected', 'quarantined')
        THEN 'deliveries_state_check'
        WHEN least(next_attempt_at, first_attempt_at, lease_expires_at, accepted_at, confirmed_at, abandoned_at) < '2000-01-01Z'
          OR greatest(next_attempt_at, first_attempt_at, lease_expires_at, accepted_at, confirmed_at, abandoned_at) > '2999-12-31Z'
        THEN 'deliveries_times_check'
        END AS rule FROM written OFFSET 0) w
     WHERE rule IS NOT NULL;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    RAISE EXCEPTION 'new row for relation "deliveries" violates check constraint "%"', broken
        USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'deliveries', CONSTRAINT = broken,
              DETAIL = format('id is %s.', item);
END
$$;
-- +goose StatementEnd

REVOKE ALL ON FUNCTION weir.check_outbox, weir.check_deliveries FROM PUBLIC;

-- Keeps weir.attention in step with weir.deliveries. A row without a reason gets its error from
-- weir.check_deliveries(), which runs later.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.attend() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.attend() belongs to weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        DELETE FROM weir.attention;
        RETURN NULL;
    END IF;
    DELETE FROM weir.attention WHERE id = coalesce(NEW.id, OLD.id);
    IF NEW.attention THEN
        INSERT INTO weir.attention
        SELECT o.id, o.inserted_at, NEW.exporter, NEW.state,
               coalesce(NEW.quarantine_reason, replace(split_part(NEW.last_error, ':', 1), ' ', '_'), ''),
               o.tenant_key, o.subject_ref, o.source, o.order_key,
               o.payload ->> 'customer', coalesce(o.payload ->> 'meter', o.payload ->> 'feature')
          FROM weir.outbox o
         WHERE o.id = NEW.id;
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- BEFORE, so that it sees the rows that ON CONFLICT skips. Triggers fire in the order of their names, so it comes late.
CREATE OR REPLACE TRIGGER well_formed BEFORE INSERT OR UPDATE ON weir.outbox FOR EACH ROW EXECUTE FUNCTION weir.check_outbox();
ALTER TABLE weir.outbox
    ENABLE ALWAYS TRIGGER well_formed,
    DROP CONSTRAINT IF EXISTS outbox_destination_account_has_up_to_255_characters,
    DROP CONSTRAINT IF EXISTS outbox_exporter_is_a_lowercase_word,
    DROP CONSTRAINT IF EXISTS outbox_id_check,
    DROP CONSTRAINT IF EXISTS outbox_inserted_at_check,
    DROP CONSTRAINT IF EXISTS outbox_mapping_version_has_1_to_63_characters,
    DROP CONSTRAINT IF EXISTS outbox_mode_is_live_or_test,
    DROP CONSTRAINT IF EXISTS outbox_order_key_has_1_to_255_characters,
    DROP CONSTRAINT IF EXISTS outbox_payload_is_an_object,
    DROP CONSTRAINT IF EXISTS outbox_quarantine_reason_is_a_lowercase_word,
    DROP CONSTRAINT IF EXISTS outbox_separator_check,
    DROP CONSTRAINT IF EXISTS outbox_source_has_1_to_255_characters,
    DROP CONSTRAINT IF EXISTS outbox_subject_kind_has_1_to_63_characters,
    DROP CONSTRAINT IF EXISTS outbox_subject_kind_window_is_only_for_relays,
    DROP CONSTRAINT IF EXISTS outbox_subject_ref_has_1_to_1024_characters,
    DROP CONSTRAINT IF EXISTS outbox_tenant_key_has_1_to_255_characters,
    DROP CONSTRAINT IF EXISTS outbox_traceparent_check;

-- weir.stage() makes its rows well formed, and an enqueue doesn't pay for reading them again.
CREATE OR REPLACE TRIGGER check_added AFTER INSERT ON weir.deliveries REFERENCING NEW TABLE AS written
    FOR EACH STATEMENT WHEN (pg_trigger_depth() = 0) EXECUTE FUNCTION weir.check_deliveries();
-- One call for a statement: a call for each row would make a batch dearer.
CREATE OR REPLACE TRIGGER check_moved AFTER UPDATE ON weir.deliveries REFERENCING NEW TABLE AS written
    FOR EACH STATEMENT EXECUTE FUNCTION weir.check_deliveries();
ALTER TABLE weir.deliveries
    ENABLE ALWAYS TRIGGER check_added,
    ENABLE ALWAYS TRIGGER check_moved,
    DROP CONSTRAINT IF EXISTS deliveries_abandoned_check,
    DROP CONSTRAINT IF EXISTS deliveries_accepted_check,
    DROP CONSTRAINT IF EXISTS deliveries_attempts_check,
    DROP CONSTRAINT IF EXISTS deliveries_confirmed_check,
    DROP CONSTRAINT IF EXISTS deliveries_first_attempt_check,
    DROP CONSTRAINT IF EXISTS deliveries_from_state_check,
    DROP CONSTRAINT IF EXISTS deliveries_last_error_check,
    DROP CONSTRAINT IF EXISTS deliveries_lease_check,
    DROP CONSTRAINT IF EXISTS deliveries_quarantined_check,
    DROP CONSTRAINT IF EXISTS deliveries_reason_check,
    DROP CONSTRAINT IF EXISTS deliveries_state_check,
    DROP CONSTRAINT IF EXISTS deliveries_times_check;

-- The last line of defence: no statement, whoever wrote it, takes an edge that the machine does not have.
-- WHEN is evaluated without a call; AFTER, since BEFORE would lock, and so log, every row first.
-- Postgres parses WHEN for every statement, byte by byte, so an edge is two initials: pl is from pending to leased.
-- A state that only begins like one of the seven gets its error from weir.check_deliveries().
CREATE OR REPLACE TRIGGER transition AFTER UPDATE ON weir.deliveries FOR EACH ROW
    WHEN (NEW.from_state IS DISTINCT FROM OLD.state OR NEW.lease_token < OLD.lease_token
          OR NEW.id <> OLD.id OR NEW.exporter <> OLD.exporter
          OR strpos('pp pl pu pq  lp ll la lu lr lq  ac ar  up ua ur  rr  qp qq', left(OLD.state, 1) || left(NEW.state, 1)) = 0)
    EXECUTE FUNCTION weir.refuse_transition();

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.follow() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    highest bigint;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'BEFORE' THEN
        RAISE EXCEPTION 'weir.follow() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    SELECT id INTO highest FROM weir.outbox ORDER BY id DESC LIMIT 1;
    IF highest <= pg_sequence_last_value('weir.outbox_id_seq') THEN -- needs no query, but is NULL before the first draw
        RETURN NULL;
    ELSIF highest > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq) THEN
        LOCK TABLE weir.outbox IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out others who are here, and nobody else
        PERFORM setval('weir.outbox_id_seq', last + 1000000)
           FROM (SELECT max(id) AS last FROM weir.outbox) o
          WHERE last > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq);
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- T0 and T0q: every row that enters the outbox gets its delivery in the same transaction, or the statement fails. An item
-- whose identity was removed is held. The definer's rights let a producer do with INSERT on weir.outbox alone.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.stage() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    drawn  bigint := coalesce(pg_sequence_last_value('weir.outbox_id_seq'), 0);
    staged bigint;
    items  bigint;
    known  boolean;
    twin   record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.stage() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;

    INSERT INTO weir.deliveries (id, identity_hash, exporter, state, quarantine_reason, order_key, source)
    SELECT i.id, hashtextextended(encode(i.identity, 'hex'), 0), i.exporter,
           CASE WHEN i.reason IS NULL THEN 'pending' ELSE 'quarantined' END,
           i.reason, i.order_key, CASE WHEN i.order_key IS NULL THEN i.source ELSE coalesce(i.source, '') END
      -- A row that is restored may have been sent long ago, and the provider has forgotten its identifier.
      FROM (SELECT *, CASE WHEN inserted_at < statement_timestamp() - interval '23 hours'
                           THEN coalesce(quarantine_reason, 'restored') ELSE quarantine_reason END AS reason
              FROM inserted) i
     WHERE CASE WHEN octet_length(i.payload::text) > 1048576
                  OR concat(i.tenant_key, i.subject_kind, i.subject_ref, i.destination_account, i.mapping_version,
                            i.order_key, i.source) COLLATE "C" ~ '[^!-~]'
                  OR i.id > drawn
                  OR i.inserted_at < statement_timestamp() - interval '1 minute'
                  OR i.inserted_at > clock_timestamp() + interval '1 minute'
                THEN weir.fit(i.id, i.inserted_at) ELSE true END
        ON CONFLICT (identity_hash) WHERE open OR attention DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;

    -- After the insert, which has waited for others: now their rows can be seen. Nearly all identities are new, and cost
    -- no more than this query. OFFSET 0 and LIMIT 1 keep each look-up one by index.
    SELECT count(*), bool_or(EXISTS (SELECT FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id OFFSET 0)
                             OR EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0))
      INTO items, known
      FROM inserted i;
    IF known THEN
        SELECT o.id, i.subject_ref
          INTO twin
          FROM inserted i
         CROSS JOIN LATERAL (SELECT o.id FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id LIMIT 1) o
         ORDER BY o.id
         LIMIT 1;
        IF FOUND THEN
            RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload', twin.id, twin.subject_ref
                USING ERRCODE = 'WE001',
                      HINT = 'A changed payload needs a subject_ref of its own: send the difference as a correction.';
        END IF;
        -- An item that was removed may have been billed.
        UPDATE weir.deliveries d
           SET state = 'quarantined',
               from_state = d.state,
               quarantine_reason = 'removed'
         WHERE d.id = ANY (ARRAY(
               SELECT i.id
                 FROM inserted i
                WHERE EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)));
    END IF;
    IF staged < items THEN
        RAISE EXCEPTION 'weir.outbox: another transaction has enqueued one of these items, which this one can''t see'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- THE ORDER MATTERS: the lock waits for the statements that still run the old weir.stage(), which need this trigger.
DROP TRIGGER IF EXISTS stage_removed ON weir.outbox;

-- Deprecated: weir.stage() holds removed items, and no trigger calls this function.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.hold_removed() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.hold_removed() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.vet() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    lanes  text[];
    lane   text;
    unfit  record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.vet() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    -- Nearly all payloads are plain, and cost no more than this. Only the others are read by the rule.
    SELECT array_agg(DISTINCT i.exporter)
      INTO lanes
      FROM inserted i
     WHERE i.subject_kind = 'adjustment'
        OR (i.payload @? 'strict $ ? (@.customer > "" && @.meter > "")' -- both are strings
            AND NOT i.payload ?| '{dimensions,cancel,original}'
            AND length(i.payload ->> 'customer') <= 100
            AND length(i.payload ->> 'meter') <= 100
            AND length(i.payload ->> 'value') <= 13
            AND (i.payload ->> 'customer') || (i.payload ->> 'meter') COLLATE "C" !~ '[^!-~]'
            AND (i.payload ->> 'value') COLLATE "C" ~ '^(?:0|[1-9][0-9]*)(?:\.[0-9]+)?$'
            AND CASE WHEN jsonb_typeof(i.payload -> 'timestamp') = 'number' AND length(i.payload ->> 'timestamp') = 10 -- so it is whole
                     THEN to_timestamp((i.payload -> 'timestamp')::float8)
                     WHEN (i.payload ->> 'timestamp') COLLATE "C" ~ '^2[0-9]{3}-'
                          '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                          'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]+)?(?:Z|\+00:00)$'
                     THEN (left(i.payload ->> 'timestamp', 19) || 'Z')::timestamptz
                END <@ tstzrange(now() - interval '34 days', now() + interval '24 hours')) IS NOT TRUE;
    IF lanes IS NULL THEN
        RETURN NULL;
    END IF;

    FOREACH lane IN ARRAY lanes LOOP
        IF NOT coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                          WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
            lanes := array_remove(lanes, lane);
        END IF;
    END LOOP;
    IF lanes = '{}' THEN
        RETURN NULL;
    END IF;
    SELECT i.subject_ref, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
      INTO unfit
      FROM inserted i
     WHERE i.exporter = ANY (lanes)
       AND i.quarantine_reason IS NULL
       AND weir.payload_problem(i.subject_kind, i.payload, now()) IS NOT NULL
     LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL; -- an UPDATE is dear even if it finds nothing
    ELSIF current_setting('weir.unfit', true) = 'refuse' THEN
        RAISE EXCEPTION 'weir.outbox: payload of %: %', left(unfit.subject_ref, 100), substr(unfit.problem, strpos(unfit.problem, ': ') + 2)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = 'The relay would quarantine it as ' || split_part(unfit.problem, ': ', 1) || '.',
                  HINT = 'Correct the payload where it is made. Nothing was enqueued.';
    END IF;
    WITH unfit AS MATERIALIZED (
        SELECT i.id, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
          FROM inserted i
         WHERE i.exporter = ANY (lanes)
           AND i.quarantine_reason IS NULL
    )
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = 'pending',
           quarantine_reason = split_part(u.problem, ': ', 1),
           last_error = left(u.problem, 300)
      FROM unfit u
     WHERE d.id = u.id
       AND d.state = 'pending'
       AND u.problem IS NOT NULL;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
