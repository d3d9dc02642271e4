-- +goose NO TRANSACTION
-- Indexes are built CONCURRENTLY, so that producers and relays go on meanwhile; what swaps them is one statement, and
-- short. If one fails, run the migration again: every statement can be repeated.
-- +goose Up
--
-- The functions keep their plans for as long as a session lasts, and it may begin while the tables are empty: so they are
-- told to look up by index. The price that this puts on everything else would have each plan compiled, for half a second: so jit is off.

-- What a producer's ON CONFLICT DO NOTHING passes over in silence is a conflict with any unique index of weir.outbox.
-- So these name everything that makes two rows the same: only an exact repetition is passed over. That an identity
-- has one payload, and an id one row, is kept by weir.deliveries, which no producer's clause reaches.
DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_intent_key;
CREATE UNIQUE INDEX CONCURRENTLY outbox_intent_key ON weir.outbox (identity, jsonb_hash_extended(payload, 0));
DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_row_key;
CREATE UNIQUE INDEX CONCURRENTLY outbox_row_key ON weir.outbox (id, inserted_at);

-- Two transactions that enqueue one identity at once don't see each other's rows, but wait for each other here. An
-- item leaves this index when it has come to rest: by then its outbox row is visible, and weir.stage() finds it there.
ALTER TABLE weir.deliveries ADD COLUMN IF NOT EXISTS identity_hash bigint;
DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_identity_idx;
CREATE UNIQUE INDEX CONCURRENTLY deliveries_identity_idx ON weir.deliveries (identity_hash) WHERE open OR attention;

-- +goose StatementBegin
-- One rule for every text that names something: what two people would read as one name is one text. NULL where it is
-- kept, otherwise what breaks it. Package outbox has the same rule, and a test compares them at every code point.
--
-- Refused are controls, formats and all else that doesn't show; spaces other than U+0020, and that one at the ends;
-- U+FFFD, which stands where a decoder has lost a character; and what isn't in normal form C.
CREATE OR REPLACE FUNCTION weir.flaw(value text) RETURNS text
LANGUAGE plpgsql IMMUTABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    hidden text := substring(value COLLATE "C" FROM '[\u0001-\u001f\u007f-\u00a0\u00ad\u034f\u0600-\u0605\u061c\u06dd\u070f'
        '\u0890\u0891\u08e2\u115f\u1160\u1680\u17b4\u17b5\u180b-\u180f\u2000-\u200f\u2028-\u202f\u205f-\u206f\u2800\u3000'
        '\u3164\ufe00-\ufe0f\ufeff\uffa0\ufff0-\uffff\U000110bd\U000110cd\U00013430-\U0001343f\U0001bca0-\U0001bca3'
        '\U0001d173-\U0001d17a\U000e0000-\U000e0fff]');
BEGIN
    RETURN CASE
        WHEN hidden IS NOT NULL THEN format('holds U+%s at character %s, which can''t be seen or told from another',
                                            lpad(upper(to_hex(ascii(hidden))), greatest(4, length(to_hex(ascii(hidden)))), '0'), strpos(value, hidden))
        WHEN value LIKE ' %' THEN 'begins with a space'
        WHEN value LIKE '% ' THEN 'ends with a space'
        WHEN value IS NOT NFC NORMALIZED THEN 'isn''t in Unicode normal form C'
    END;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Looks closely at a row that isn't plain, as weir.stage() finds out: true, or it raises and names what is wrong.
CREATE OR REPLACE FUNCTION weir.fit(item_id bigint, at timestamptz) RETURNS boolean
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
    item   weir.outbox;
    flaw   record;
BEGIN
    -- Ids and times are the database's. Only who owns the schema may bring others, to restore rows.
    IF (item_id > (SELECT last_value FROM weir.outbox_id_seq)
        OR at NOT BETWEEN statement_timestamp() - interval '1 minute' AND clock_timestamp() + interval '1 minute')
       AND NOT pg_has_role(caller, (SELECT relowner FROM pg_class WHERE oid = 'weir.outbox'::regclass), 'MEMBER') THEN
        RAISE EXCEPTION 'weir.outbox: id and inserted_at are given by the database'
            USING ERRCODE = 'insufficient_privilege', HINT = 'Leave both columns out.';
    END IF;
    SELECT * INTO STRICT item FROM weir.outbox o WHERE o.id = item_id AND o.inserted_at = at;
    SELECT name, weir.flaw(value) AS why
      INTO flaw
      FROM (VALUES ('tenant_key', item.tenant_key), ('subject_kind', item.subject_kind), ('subject_ref', item.subject_ref),
                   ('destination_account', item.destination_account), ('mapping_version', item.mapping_version),
                   ('order_key', item.order_key), ('source', item.source)) t (name, value)
     WHERE weir.flaw(value) IS NOT NULL
     LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.outbox: % %', flaw.name, flaw.why
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = flaw.name,
                  DETAIL = format('%s is %s.', flaw.name, to_json(left(to_jsonb(item) ->> flaw.name, 100))),
                  HINT = 'Names of items are compared byte by byte: clean the text where it comes from.';
    END IF;
    IF octet_length(item.payload::text) > 1048576 THEN
        RAISE EXCEPTION 'weir.outbox: payload has % bytes as text, at most 1048576 fit', octet_length(item.payload::text)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = format('subject_ref is %s.', to_json(left(item.subject_ref, 100))),
                  HINT = 'Keep in it what the provider is told, and nothing else.';
    END IF;
    RETURN true;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Before a statement's first row: after a cutover or a restore the sequence may stand behind the ids that are there.
-- It goes well past them, since rows may still be on their way from the old home.
CREATE OR REPLACE FUNCTION weir.follow() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'BEFORE' THEN
        RAISE EXCEPTION 'weir.follow() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF (SELECT max(id) FROM weir.outbox) > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq) THEN
        LOCK TABLE weir.outbox IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out others who are here, and nobody else
        PERFORM setval('weir.outbox_id_seq', last + 1000000)
           FROM (SELECT max(id) AS last FROM weir.outbox) o
          WHERE last > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq);
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- T0 and T0q: every row that enters the outbox gets its delivery in the same transaction, or the statement fails. The
-- definer's rights let a producer do with INSERT on weir.outbox alone.
CREATE OR REPLACE FUNCTION weir.stage() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    staged bigint;
    given  record;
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
                  OR (i.tenant_key || i.subject_kind || i.subject_ref || i.destination_account || i.mapping_version ||
                      coalesce(i.order_key, '') || coalesce(i.source, '')) COLLATE "C" ~ '[^!-~]'
                  OR i.id > (SELECT last_value FROM weir.outbox_id_seq)
                  OR i.inserted_at < statement_timestamp() - interval '1 minute'
                  OR i.inserted_at > clock_timestamp() + interval '1 minute'
                THEN weir.fit(i.id, i.inserted_at) ELSE true END
        ON CONFLICT (identity_hash) WHERE open OR attention DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;

    -- After the insert, which has waited for others: now their rows can be seen. LIMIT 1 keeps it a look-up by index.
    SELECT count(*) AS items, min(o.id) AS twin, min(i.subject_ref) FILTER (WHERE o.id IS NOT NULL) AS subject_ref
      INTO given
      FROM inserted i
      LEFT JOIN LATERAL (SELECT o.id FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id LIMIT 1) o ON true;
    IF given.twin IS NOT NULL THEN
        RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload', given.twin, given.subject_ref
            USING ERRCODE = 'WE001',
                  HINT = 'A changed payload needs a subject_ref of its own: send the difference as a correction.';
    ELSIF staged < given.items THEN
        RAISE EXCEPTION 'weir.outbox: another transaction has enqueued one of these items, which this one can''t see'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Whoever removes one half of an item must remove the other in the same statement, as retention does.
CREATE OR REPLACE FUNCTION weir.keep_together() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    torn bigint;
BEGIN
    IF TG_RELID NOT IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.keep_together() belongs to weir''s tables alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        SELECT id INTO torn FROM weir.outbox LIMIT 1;
        IF NOT FOUND THEN
            SELECT id INTO torn FROM weir.deliveries LIMIT 1;
        END IF;
    ELSIF TG_RELID = 'weir.outbox'::regclass THEN
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.deliveries d WHERE d.id = r.id LIMIT 1) d LIMIT 1;
    ELSE
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.outbox o WHERE o.id = r.id LIMIT 1) o LIMIT 1;
    END IF;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.%: this would leave half of item %', TG_TABLE_NAME, torn
            USING ERRCODE = 'restrict_violation',
                  HINT = 'Use weir abandon to give items up, and weir gc to remove them.';
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Mends what Compare of package machine finds among ids. Outbox rows without a delivery came in past the trigger: by a
-- subscription, or as a replica. They get one; those that an earlier home may have sent so long ago that the provider
-- has forgotten it are held. Deliveries without an outbox row have nothing to send, and go.
CREATE OR REPLACE FUNCTION weir.mend(ids bigint[], OUT staged bigint, OUT removed bigint)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF EXISTS (SELECT FROM pg_subscription_rel
                WHERE srrelid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) AND srsubstate <> 'r') THEN
        RAISE EXCEPTION 'a subscription is still copying weir''s tables' USING ERRCODE = 'object_in_use',
              HINT = 'What is missing may be on its way: wait until it has come.';
    END IF;
    INSERT INTO weir.deliveries (id, identity_hash, exporter, state, quarantine_reason, order_key, source)
    SELECT o.id, hashtextextended(encode(o.identity, 'hex'), 0), o.exporter,
           CASE WHEN o.reason IS NULL THEN 'pending' ELSE 'quarantined' END, o.reason,
           o.order_key, CASE WHEN o.order_key IS NULL THEN o.source ELSE coalesce(o.source, '') END
      FROM (SELECT *, CASE WHEN inserted_at < clock_timestamp() - interval '23 hours'
                           THEN coalesce(quarantine_reason, 'unstaged') ELSE quarantine_reason END AS reason
              FROM weir.outbox
             WHERE id = ANY (ids)) o
     WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = o.id)
     ORDER BY o.id
        ON CONFLICT (id) DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;
    WITH gone AS (
        DELETE FROM weir.deliveries d
         WHERE d.id = ANY (ids)
           AND NOT EXISTS (SELECT FROM weir.outbox o WHERE o.id = d.id)
     RETURNING d.exporter, d.state
    ), counted AS (
        SELECT exporter, state, count(*) AS n FROM gone GROUP BY exporter, state
    ), announced AS ( -- to whoever counts what the log says
        INSERT INTO weir.removals (removed)
        SELECT jsonb_object_agg(exporter, states)
          FROM (SELECT exporter, jsonb_object_agg(state, n) AS states FROM counted GROUP BY exporter) e
        HAVING count(*) > 0
    )
    SELECT coalesce(sum(n), 0) INTO removed FROM counted;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- weir.stage() raises where the item is there with another payload.
CREATE OR REPLACE FUNCTION weir.enqueue(tenant_key text, subject_ref text, mode text, mapping_version text, payload jsonb,
                             subject_kind text DEFAULT 'usage', exporter text DEFAULT 'stripe',
                             destination_account text DEFAULT '', order_key text DEFAULT NULL, source text DEFAULT NULL,
                             traceparent text DEFAULT NULL, quarantine_reason text DEFAULT NULL)
RETURNS bigint LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_variable
DECLARE
    item bigint;
BEGIN
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                             mapping_version, payload, order_key, source, traceparent, quarantine_reason)
    VALUES (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
            mapping_version, payload, order_key, source, traceparent, quarantine_reason)
    ON CONFLICT DO NOTHING
    RETURNING id INTO item;
    IF item IS NULL THEN
        SELECT o.id INTO STRICT item
          FROM weir.outbox o
         WHERE o.identity = weir.identity(tenant_key, subject_kind, subject_ref, exporter,
                                          destination_account, mode, mapping_version);
    END IF;
    RETURN item;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- One transaction. It waits for those that are writing now, and others wait behind it: so it gives up soon.
SET LOCAL lock_timeout = '10s';
ALTER TABLE weir.outbox
    DROP CONSTRAINT IF EXISTS outbox_identity_key,
    DROP CONSTRAINT IF EXISTS outbox_pkey,
    ADD CONSTRAINT outbox_pkey PRIMARY KEY USING INDEX outbox_row_key,
    -- One row with a time that can't be read would cost everybody who reads it their whole answer.
    DROP CONSTRAINT IF EXISTS outbox_inserted_at_check,
    ADD CONSTRAINT outbox_inserted_at_check CHECK (inserted_at BETWEEN '2000-01-01Z' AND '2999-12-31Z') NOT VALID,
    DROP CONSTRAINT IF EXISTS outbox_traceparent_check,
    ADD CONSTRAINT outbox_traceparent_check CHECK (traceparent ~ '^[^[:cntrl:]]{1,255}$') NOT VALID;
ALTER TABLE weir.deliveries
    DROP CONSTRAINT IF EXISTS deliveries_times_check,
    ADD CONSTRAINT deliveries_times_check CHECK (
        greatest(next_attempt_at, first_attempt_at, lease_expires_at, accepted_at, confirmed_at, abandoned_at) <= '2999-12-31Z'
        AND least(next_attempt_at, first_attempt_at, lease_expires_at, accepted_at, confirmed_at, abandoned_at) >= '2000-01-01Z') NOT VALID;
ALTER TABLE weir.inbox
    DROP CONSTRAINT IF EXISTS inbox_length_check,
    ADD CONSTRAINT inbox_length_check CHECK (length(consumer) <= 255 AND length(message_id) <= 1024) NOT VALID;

CREATE OR REPLACE TRIGGER follow BEFORE INSERT ON weir.outbox FOR EACH STATEMENT EXECUTE FUNCTION weir.follow();
CREATE OR REPLACE TRIGGER together AFTER DELETE ON weir.outbox
    REFERENCING OLD TABLE AS removed FOR EACH STATEMENT EXECUTE FUNCTION weir.keep_together();
CREATE OR REPLACE TRIGGER together AFTER DELETE ON weir.deliveries
    REFERENCING OLD TABLE AS removed FOR EACH STATEMENT EXECUTE FUNCTION weir.keep_together();
CREATE OR REPLACE TRIGGER together_emptied AFTER TRUNCATE ON weir.outbox
    FOR EACH STATEMENT EXECUTE FUNCTION weir.keep_together();
CREATE OR REPLACE TRIGGER together_emptied AFTER TRUNCATE ON weir.deliveries
    FOR EACH STATEMENT EXECUTE FUNCTION weir.keep_together();

-- A function that PUBLIC may execute can be made a trigger of anybody's table, and runs there with the owner's rights.
REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC;

-- Producers keep what they need, and lose the columns that aren't theirs.
DO $$
DECLARE
    producer text;
BEGIN
    FOR producer IN
        SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
          FROM pg_class c, aclexplode(c.relacl) a
         WHERE c.oid = 'weir.outbox'::regclass AND a.privilege_type = 'INSERT' AND a.grantee <> c.relowner
    LOOP
        EXECUTE format('REVOKE INSERT ON weir.outbox FROM %s', producer);
        EXECUTE format('GRANT INSERT (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, '
                       'mapping_version, payload, order_key, source, traceparent, quarantine_reason) ON weir.outbox TO %s', producer);
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.enqueue, weir.identity TO %s', producer);
    END LOOP;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Rows that are there already with such a time get one that can be read. They are looked for without a lock.
DO $$
DECLARE
    unreadable bigint[] := ARRAY(SELECT id FROM weir.outbox WHERE inserted_at NOT BETWEEN '2000-01-01Z' AND '2999-12-31Z');
BEGIN
    IF unreadable <> '{}' THEN
        ALTER TABLE weir.outbox DISABLE TRIGGER immutable;
        UPDATE weir.outbox SET inserted_at = clock_timestamp() WHERE id = ANY (unreadable);
        ALTER TABLE weir.outbox ENABLE TRIGGER immutable;
    END IF;
END
$$;
-- +goose StatementEnd
ALTER TABLE weir.outbox VALIDATE CONSTRAINT outbox_inserted_at_check;
