-- +goose Up

-- Producers fail neither each other under SERIALIZABLE, nor for retention, nor for the decimals of a value. A mistyped
-- tenant or meter is noticed. An empty traceparent and a long id in the inbox are allowed.

-- These indexes grow at their ends, so full pages save splits, and a part of the WAL that the index of identities adds.
ALTER INDEX weir.outbox_pkey SET (fillfactor = 100);
ALTER INDEX weir.deliveries_pkey SET (fillfactor = 100);
ALTER INDEX weir.deliveries_awaiting_idx SET (fillfactor = 100);

CREATE SEQUENCE weir.usage_memory_since OWNED BY weir.usage_memory.since;

-- Moves the outbox's sequence if it stands behind the ids that are there, as after a cutover or a restore. It goes well
-- past them, since rows may still be on their way from the old home.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.pass_ids()
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    LOCK TABLE weir.outbox IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out others who are here, and nobody else
    PERFORM setval('weir.outbox_id_seq', last + 1000000)
       FROM (SELECT max(id) AS last FROM weir.outbox) o
      WHERE last > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq);
END
$function$;
-- +goose StatementEnd

-- Before a statement's first row: moves the sequence if it stands behind the ids that are there.
--
-- Under SERIALIZABLE, reading the highest id conflicts with every other producer. So it is read only if the sequence is
-- unused, as after a subscription. Otherwise the item that a relay sent last stands in for it, and weir.stage_item()
-- notices an id that is taken.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.follow()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    highest bigint;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'BEFORE' THEN
        RAISE EXCEPTION 'weir.follow() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF current_setting('transaction_isolation') <> 'serializable' THEN
        SELECT id INTO highest FROM weir.outbox ORDER BY id DESC LIMIT 1;
    ELSIF pg_relation_size('weir.outbox') > 0 AND pg_sequence_last_value('weir.outbox_id_seq') IS NULL THEN
        SELECT id INTO highest FROM weir.outbox ORDER BY id DESC LIMIT 1;
    ELSE
        SELECT id
          INTO highest
          FROM weir.deliveries
         WHERE accepted_at IS NOT NULL AND confirmed_at IS NULL
         ORDER BY accepted_at DESC
         LIMIT 1;
    END IF;
    IF highest <= pg_sequence_last_value('weir.outbox_id_seq') THEN -- needs no query, but is NULL before the first draw
        RETURN NULL;
    ELSIF highest > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq) THEN
        PERFORM weir.pass_ids();
    END IF;
    RETURN NULL;
END
$function$;
-- +goose StatementEnd

-- Raises what is wrong with the id, time, names or size of a new row of weir.outbox.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.check_item(item record)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
    flaw   record;
BEGIN
    -- Ids and times are the database's. Only who owns the schema may bring others, to restore rows.
    IF (item.id > (SELECT last_value FROM weir.outbox_id_seq)
        OR item.inserted_at NOT BETWEEN now() - interval '1 minute' AND clock_timestamp() + interval '1 minute')
       AND NOT pg_has_role(caller, (SELECT relowner FROM pg_class WHERE oid = 'weir.outbox'::regclass), 'MEMBER') THEN
        RAISE EXCEPTION 'weir.outbox: id and inserted_at are given by the database'
            USING ERRCODE = 'insufficient_privilege', HINT = 'Leave both columns out.';
    END IF;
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
END
$function$;
-- +goose StatementEnd

-- Looks closely at a row that isn't plain, as weir.stage() finds out: true, or it raises and names what is wrong.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.fit(item_id bigint, at timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    item weir.outbox;
BEGIN
    SELECT * INTO STRICT item FROM weir.outbox o WHERE o.id = item_id AND o.inserted_at = at;
    PERFORM weir.check_item(item);
    RETURN true;
END
$function$;
-- +goose StatementEnd

-- The rules for a row of weir.outbox, which raise what CHECK constraints of these names would. It runs as the caller.
-- Bounds such as {0,62} make a regular expression slow, so lengths are compared by themselves.
--
-- It runs for every row, and SET search_path would add a twelfth to a bulk's cost. So each name says its schema, or a
-- caller could replace it. BETWEEN and IN can't say one.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.check_outbox()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
DECLARE
    broken pg_catalog.text := CASE
        WHEN pg_catalog.length(NEW.destination_account) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_destination_account_has_up_to_255_characters'
        WHEN NEW.exporter OPERATOR(pg_catalog.!~) '^[a-z][a-z0-9_]*$' OR pg_catalog.length(NEW.exporter) OPERATOR(pg_catalog.>) 63
        THEN 'outbox_exporter_is_a_lowercase_word'
        WHEN NEW.id OPERATOR(pg_catalog.<=) 0
        THEN 'outbox_id_check'
        WHEN NEW.inserted_at OPERATOR(pg_catalog.<) '2000-01-01Z' OR NEW.inserted_at OPERATOR(pg_catalog.>) '2999-12-31Z'
        THEN 'outbox_inserted_at_check'
        WHEN NEW.mapping_version OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.mapping_version) OPERATOR(pg_catalog.>) 63
        THEN 'outbox_mapping_version_has_1_to_63_characters'
        WHEN NEW.mode OPERATOR(pg_catalog.<>) ALL ('{live,test}')
        THEN 'outbox_mode_is_live_or_test'
        WHEN pg_catalog.jsonb_typeof(NEW.payload) OPERATOR(pg_catalog.<>) 'object'
        THEN 'outbox_payload_is_an_object'
        -- Without the separator inside the columns no two identities can share one hash input.
        WHEN pg_catalog.strpos(pg_catalog.concat(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.destination_account,
                                                 NEW.mapping_version), E'\x1f') OPERATOR(pg_catalog.>) 0
        THEN 'outbox_separator_check'
        WHEN NEW.subject_kind OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.subject_kind) OPERATOR(pg_catalog.>) 63
        THEN 'outbox_subject_kind_has_1_to_63_characters'
        WHEN NEW.subject_kind OPERATOR(pg_catalog.=) 'window' AND NOT pg_catalog.has_any_column_privilege('weir.windows', 'UPDATE')
        THEN 'outbox_subject_kind_window_is_only_for_relays'
        WHEN NEW.subject_ref OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.subject_ref) OPERATOR(pg_catalog.>) 1024
        THEN 'outbox_subject_ref_has_1_to_1024_characters'
        WHEN NEW.tenant_key OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.tenant_key) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_tenant_key_has_1_to_255_characters'
    END;
BEGIN
    IF coalesce(broken, NEW.order_key, NEW.quarantine_reason, NEW.source, NEW.traceparent) IS NULL THEN
        RETURN NEW;
    END IF;
    -- Each transaction sets up the expressions that it reaches, so the optional columns have their own. Of several broken
    -- constraints, Postgres names the first.
    broken := least(broken COLLATE pg_catalog."C", CASE
        WHEN NEW.order_key OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.order_key) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_order_key_has_1_to_255_characters'
        WHEN NEW.quarantine_reason OPERATOR(pg_catalog.!~) '^[a-z][a-z0-9_]*$'
          OR pg_catalog.length(NEW.quarantine_reason) OPERATOR(pg_catalog.>) 63
        THEN 'outbox_quarantine_reason_is_a_lowercase_word'
        WHEN NEW.source OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.source) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_source_has_1_to_255_characters'
        WHEN NEW.traceparent OPERATOR(pg_catalog.!~) '^[^[:cntrl:]]*$' OR pg_catalog.length(NEW.traceparent) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_traceparent_check'
    END);
    IF broken IS NULL THEN
        RETURN NEW;
    END IF;
    RAISE EXCEPTION 'new row for relation "outbox" violates check constraint "%"', broken
        USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', CONSTRAINT = broken,
              DETAIL = pg_catalog.format('subject_ref is %s.', pg_catalog.to_json(pg_catalog.left(NEW.subject_ref, 100)));
END
$function$;
-- +goose StatementEnd

-- Keeps weir.attention in step with weir.deliveries. A row without a reason gets its error from
-- weir.check_deliveries(), which runs later.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.attend()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.attend() belongs to weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        DELETE FROM weir.attention;
        RETURN NULL;
    ELSIF current_setting('weir.attended', true) = NEW.id::text THEN -- by weir.quarantine_item()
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
$function$;
-- +goose StatementEnd

-- Quarantines a row of weir.outbox that this transaction has staged as pending, and reads no table for it: ON CONFLICT
-- finds a row without the predicate lock that an UPDATE, or weir.attend(), would take. See weir.stage_item().
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.quarantine_item(item record, reason text, error text)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    PERFORM set_config('weir.attended', item.id::text, true);
    INSERT INTO weir.deliveries AS d (id, exporter, state)
    VALUES (item.id, item.exporter, 'pending')
        ON CONFLICT (id) DO UPDATE
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = reason,
           last_error = left(error, 300)
     WHERE d.state = 'pending';
    IF FOUND THEN
        INSERT INTO weir.attention
        VALUES (item.id, item.inserted_at, item.exporter, 'quarantined', reason,
                item.tenant_key, item.subject_ref, item.source, item.order_key,
                item.payload ->> 'customer', coalesce(item.payload ->> 'meter', item.payload ->> 'feature'));
    END IF;
    PERFORM set_config('weir.attended', '', true);
END
$function$;
-- +goose StatementEnd

-- Does for one row what weir.stage() does, without reading where other producers write. Under SERIALIZABLE such a read
-- locks a page of an index, and unrelated transactions then fail each other. A unique index answers through ON CONFLICT
-- without that lock, and also knows what the snapshot doesn't.
--
-- With skip, an item that is there with another payload is no error: the new row is taken back, and the result is false.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.stage_item(item record, skip boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    twin   bigint;
    probe  tid; -- our own row in weir.removed_items, which proves that there is no other
    seed   bigint := 0;
    staged boolean;
    reason text := item.quarantine_reason;
    error  text;
BEGIN
    PERFORM weir.check_item(item);
    LOOP
        INSERT INTO weir.deliveries (id, identity_hash, exporter, state, order_key, source)
        SELECT item.id, hashtextextended(encode(item.identity, 'hex'), seed), item.exporter, 'pending', item.order_key,
               CASE WHEN item.order_key IS NULL THEN item.source ELSE coalesce(item.source, '') END
         WHERE CASE WHEN (SELECT min(id) FROM weir.deliveries WHERE identity_hash IS NULL) > 0 -- those must be read
                    THEN NOT EXISTS (SELECT FROM weir.outbox o
                                      WHERE o.identity = item.identity AND o.payload <> item.payload)
                    ELSE true END
            ON CONFLICT DO NOTHING;
        staged := FOUND;
        EXIT WHEN staged;
        IF EXISTS (SELECT FROM weir.deliveries WHERE id = item.id) THEN
            PERFORM weir.pass_ids();
            RAISE EXCEPTION 'weir.outbox: id % is taken, since the sequence stood behind', item.id
                USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
        END IF;
        SELECT o.id INTO twin FROM weir.outbox o WHERE o.identity = item.identity AND o.id <> item.id LIMIT 1;
        EXIT WHEN FOUND;
        seed := seed + 1; -- another identity has this hash
    END LOOP;
    IF NOT staged AND NOT skip THEN
        RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload', twin, item.subject_ref
            USING ERRCODE = 'WE001',
                  HINT = 'A changed payload needs a subject_ref of its own: send the difference as a correction.';
    END IF;

    INSERT INTO weir.removed_items (identity, exporter)
    VALUES (item.identity, item.exporter)
        ON CONFLICT DO NOTHING
    RETURNING ctid INTO probe;
    IF NOT staged THEN -- before the probe goes, or weir.note_removed() would remember the identity
        DELETE FROM weir.outbox WHERE id = item.id AND inserted_at = item.inserted_at;
    END IF;
    DELETE FROM weir.removed_items WHERE ctid = probe;

    IF probe IS NULL THEN
        reason := 'removed';
    ELSIF item.inserted_at < statement_timestamp() - interval '23 hours' THEN
        reason := coalesce(reason, 'restored');
    ELSIF reason IS NULL THEN
        SELECT 'held', 'held: ' || h.reason
          INTO reason, error
          FROM weir.holds h
         WHERE h.tenant_key = item.tenant_key COLLATE "C" AND h.exporter IN ('', item.exporter COLLATE "C")
         LIMIT 1;
    END IF;
    IF staged AND reason IS NOT NULL THEN
        PERFORM weir.quarantine_item(item, reason, error);
    END IF;
    RETURN staged;
END
$function$;
-- +goose StatementEnd

-- T0 and T0q: every row that enters the outbox gets its delivery in the same transaction, or the statement fails. An item
-- whose identity was removed is held. The definer's rights let a producer do with INSERT on weir.outbox alone.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.stage()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    drawn  bigint := coalesce(pg_sequence_last_value('weir.outbox_id_seq'), 0);
    staged bigint;
    looked bigint;
    twin   record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.stage() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF current_setting('transaction_isolation') = 'serializable' THEN
        -- Package outbox sets weir.twins for one statement, and reads weir.skipped after it.
        PERFORM set_config('weir.skipped', ARRAY(
                SELECT i.id
                  FROM (SELECT * FROM inserted) i
                 WHERE NOT weir.stage_item(i, current_setting('weir.twins', true) IS NOT DISTINCT FROM 'skip'))::text, true);
        PERFORM set_config('weir.twins', '', true);
        RETURN NEW;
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
        ON CONFLICT (identity_hash) DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;

    -- After the insert, which has waited for others: now their rows can be seen. Nearly all items are staged and unknown,
    -- and cost no more than this query. It makes one row of each item and two of a known one, since an aggregate is dearer
    -- to set up. OFFSET 0 and LIMIT 1 keep each look-up one by index.
    PERFORM generate_series(0, (EXISTS (SELECT FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id OFFSET 0)
                                OR EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
                                OR EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = i.tenant_key COLLATE "C" OFFSET 0))::int)
       FROM inserted i;
    GET DIAGNOSTICS looked = ROW_COUNT;
    IF looked = staged THEN
        RETURN NEW;
    END IF;

    SELECT o.id, i.subject_ref
      INTO twin
      FROM inserted i
     CROSS JOIN LATERAL (SELECT o.id FROM weir.outbox o WHERE o.identity = i.identity AND o.payload <> i.payload LIMIT 1) o
     ORDER BY o.id
     LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload', twin.id, twin.subject_ref
            USING ERRCODE = 'WE001',
                  HINT = 'A changed payload needs a subject_ref of its own: send the difference as a correction.';
    END IF;
    -- An item that was removed may have been billed. An old snapshot still shows its row instead of its identity.
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = 'removed'
     WHERE d.id = ANY (ARRAY(
           SELECT i.id
             FROM inserted i
            WHERE EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
               OR EXISTS (SELECT FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id OFFSET 0)));
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = 'held',
           last_error = left('held: ' || h.reason, 300)
      FROM inserted i
     CROSS JOIN LATERAL (SELECT reason FROM weir.holds h
                          WHERE h.tenant_key = i.tenant_key COLLATE "C" AND h.exporter IN ('', i.exporter COLLATE "C")
                          LIMIT 1) h
     WHERE d.id = i.id
       AND d.state = 'pending';
    IF staged < (SELECT count(*) FROM inserted) THEN -- another identity has the hash, or the twin is gone by now
        PERFORM weir.stage_item(i, false)
           FROM (SELECT * FROM inserted i WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = i.id OFFSET 0) OFFSET 0) i;
    END IF;
    RETURN NEW;
END
$function$;
-- +goose StatementEnd

-- A payload that could never be sent is held at the door: the item is quarantined, in the words that the relay would use days
-- later. Who says SET weir.unfit = 'refuse', as weir.enqueue() does, gets an error instead, and nothing is enqueued.
--
-- It runs after weir.stage(), which comes first by name. Other lanes' payloads are free: which ones send to Stripe is told by
-- the relays, and before the first one, the lane stripe does.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.vet()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    seen  text[];
    lane  text;
    unfit record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.vet() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    -- Nearly all payloads are plain, and cost no more than one run of this query. Each run finds a lane with another one,
    -- whose items are read by the rule. An aggregate would find all lanes at once, but is dearer to set up.
    LOOP
        SELECT i.exporter
          INTO lane
          FROM inserted i
         WHERE (i.exporter = ANY (seen)) IS NOT TRUE
           AND (i.subject_kind <> 'adjustment'
                AND NOT i.payload ?| '{cancel,original}'
                AND greatest(octet_length((i.payload ->> 'customer') || coalesce(i.payload ->> 'meter', i.payload ->> 'feature')),
                             octet_length(i.payload ->> 'dimensions')) <= 100
                AND octet_length(i.payload ->> 'value') <= 13
                -- A path needs no set-up, however much it says. It is false where a field has another type.
                AND width_bucket(CASE
                    WHEN NOT i.payload @? 'strict $ ? (@.customer like_regex "^[!-~]+$"'
                        ' && (@.meter like_regex "^[!-~]+$" || (exists(@.meter)) is unknown && @.feature like_regex "^[!-~]+$")'
                        ' && (@.value >= 0 || @.value like_regex "^(?:0|[1-9][0-9]*)(?:[.][0-9]+)?$")'
                        ' && ((exists(@.dimensions)) is unknown || !exists(@.dimensions.keyvalue() ? (@.value.type() != "string"'
                        '     || !(@.key like_regex "^[A-Za-z0-9_.-]+$" && @.value like_regex "^[!-~]+$"))))'
                        ' && (@.timestamp > 0 || @.timestamp like_regex "^2[0-9]{3}-'
                        '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                        'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]{1,9})?(?:Z|[-+](?:0[0-9]|1[0-4]):[0-5][0-9])$"))'
                    THEN NULL
                    WHEN octet_length(i.payload ->> 'timestamp') = 10 -- a number, and a whole one if it is near now
                    THEN to_timestamp((i.payload -> 'timestamp')::float8)
                    WHEN i.payload @? 'strict $.timestamp ? (@.type() == "string")'
                    THEN (i.payload ->> 'timestamp')::timestamptz
                    END - now(), '{-34 days, 1 day}'::interval[]) = 1) IS NOT TRUE -- 1 is between the two
         LIMIT 1;
        EXIT WHEN NOT FOUND;
        IF coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                      WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
            SELECT i.subject_ref, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
              INTO unfit
              FROM inserted i
             WHERE i.exporter = lane
               AND i.quarantine_reason IS NULL
               AND weir.payload_problem(i.subject_kind, i.payload, now()) IS NOT NULL
             LIMIT 1;
            IF FOUND AND current_setting('weir.unfit', true) = 'refuse' THEN
                RAISE EXCEPTION 'weir.outbox: payload of %: %', left(unfit.subject_ref, 100), substr(unfit.problem, strpos(unfit.problem, ': ') + 2)
                    USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                          DETAIL = 'The relay would quarantine it as ' || split_part(unfit.problem, ': ', 1) || '.',
                          HINT = 'Correct the payload where it is made. Nothing was enqueued.';
            ELSIF FOUND AND current_setting('transaction_isolation') = 'serializable' THEN -- see weir.stage_item()
                PERFORM weir.quarantine_item(u, split_part(u.problem, ': ', 1), u.problem)
                   FROM (SELECT *, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
                           FROM inserted i
                          WHERE i.exporter = lane
                            AND (i.id = ANY (nullif(current_setting('weir.skipped', true), '')::bigint[])) IS NOT TRUE
                         OFFSET 0) u
                  WHERE u.problem IS NOT NULL;
            ELSIF FOUND THEN -- an UPDATE is dear even if it finds nothing
                WITH unfit AS MATERIALIZED (
                    SELECT i.id, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
                      FROM inserted i
                     WHERE i.exporter = lane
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
            END IF;
        END IF;
        seen := seen || lane;
        PERFORM FROM inserted i WHERE i.exporter <> ALL (seen) LIMIT 1; -- most statements have one lane
        EXIT WHEN NOT FOUND;
    END LOOP;
    RETURN NEW;
END
$function$;
-- +goose StatementEnd

-- Enqueues an item unless it exists, and returns its id. weir.stage() raises if it exists with another payload, and
-- weir.vet() if it could never be sent.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.enqueue(tenant_key text, subject_ref text, mode text, mapping_version text, payload jsonb, subject_kind text DEFAULT 'usage'::text, exporter text DEFAULT 'stripe'::text, destination_account text DEFAULT ''::text, order_key text DEFAULT NULL::text, source text DEFAULT NULL::text, traceparent text DEFAULT NULL::text, quarantine_reason text DEFAULT NULL::text)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_variable
DECLARE
    item   bigint;
    before text := coalesce(current_setting('weir.unfit', true), '');
    unfit  text; -- an assignment, unlike PERFORM, runs no query
BEGIN
    unfit := set_config('weir.unfit', 'refuse', true); -- an error takes it back too
    FOR run IN 1..10 LOOP -- retention may remove the existing item between the two statements
        INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                                 mapping_version, payload, order_key, source, traceparent, quarantine_reason)
        VALUES (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                mapping_version, payload, order_key, source, traceparent, quarantine_reason)
        ON CONFLICT DO NOTHING
        RETURNING id INTO item;
        EXIT WHEN FOUND;
        SELECT o.id INTO item
          FROM weir.outbox o
         WHERE o.identity = weir.identity(tenant_key, subject_kind, subject_ref, exporter,
                                          destination_account, mode, mapping_version);
        EXIT WHEN FOUND;
    END LOOP;
    IF item IS NULL THEN
        RAISE EXCEPTION 'weir.enqueue: item % is neither new nor visible', subject_ref
            USING ERRCODE = 'no_data_found', HINT = 'Check the triggers and policies on weir.outbox.';
    END IF;
    unfit := set_config('weir.unfit', before, true);
    RETURN item;
END
$function$;
-- +goose StatementEnd

-- Mends what Compare of package machine finds among ids. Outbox rows without a delivery came in past the trigger: by a
-- subscription, or as a replica. They get one; those that an earlier home may have sent so long ago that the provider
-- has forgotten it are held, and so are those whose identity has a delivery. Deliveries without an outbox row have
-- nothing to send, and go.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.mend(ids bigint[], OUT staged bigint, OUT removed bigint)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF EXISTS (SELECT FROM pg_subscription_rel
                WHERE srrelid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) AND srsubstate <> 'r') THEN
        RAISE EXCEPTION 'a subscription is still copying weir''s tables' USING ERRCODE = 'object_in_use',
              HINT = 'What is missing may be on its way: wait until it has come.';
    END IF;
    INSERT INTO weir.deliveries (id, identity_hash, exporter, state, quarantine_reason, order_key, source)
    SELECT o.id, hashtextextended(encode(o.identity, 'hex'), CASE WHEN o.taken THEN o.id ELSE 0 END), o.exporter,
           CASE WHEN o.reason IS NULL THEN 'pending' ELSE 'quarantined' END, o.reason,
           o.order_key, CASE WHEN o.order_key IS NULL THEN o.source ELSE coalesce(o.source, '') END
      FROM (SELECT *, CASE WHEN taken OR inserted_at < clock_timestamp() - interval '23 hours'
                           THEN coalesce(quarantine_reason, 'unstaged') ELSE quarantine_reason END AS reason
              FROM weir.outbox,
                   LATERAL (SELECT EXISTS (SELECT FROM weir.deliveries
                                            WHERE identity_hash = hashtextextended(encode(identity, 'hex'), 0)) AS taken) t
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
$function$;
-- +goose StatementEnd

-- Rounds the value of a new row of weir.usage to 20 decimals. It runs after the insert, since any BEFORE trigger would
-- make COPY insert row by row.
--
-- A row that is published keeps its decimals: a subscriber would read its whole table to apply the UPDATE. SO WHATEVER
-- COUNTS OR COMPARES THE VALUES OF weir.usage ROUNDS THEM TOO.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.round_usage()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF pg_partition_root(TG_RELID) IS DISTINCT FROM 'weir.usage'::regclass THEN
        RAISE EXCEPTION 'weir.round_usage() belongs to weir.usage alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    PERFORM FROM pg_publication p
      WHERE p.pubupdate
        AND (p.puballtables
             OR p.oid IN (SELECT prpubid FROM pg_publication_rel WHERE prrelid IN (TG_RELID, 'weir.usage'::regclass))
             OR p.oid IN (SELECT pnpubid FROM pg_publication_namespace WHERE pnnspid = 'weir'::regnamespace));
    IF NOT FOUND THEN
        EXECUTE format('UPDATE %s SET value = round(value, 20) WHERE ctid = $1', TG_RELID::regclass) USING NEW.ctid;
    END IF;
    RETURN NULL;
END
$function$;
-- +goose StatementEnd

-- Repeats weir.usage_memory.since in the sequence weir.usage_memory_since, as microseconds since 1970. There a producer
-- reads the latest value whatever its snapshot, and without a lock.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.note_memory()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.usage_memory'::regclass THEN
        RAISE EXCEPTION 'weir.note_memory() belongs to weir.usage_memory alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    PERFORM setval('weir.usage_memory_since', least(greatest(extract(epoch FROM NEW.since) * 1e6, 1), 1e18)::bigint);
    RETURN NULL;
END
$function$;
-- +goose StatementEnd

-- Records events, each an object with the columns of weir.usage, its number n, and perhaps an event_id and its source.
-- It returns those that it didn't record, and why: 'existing', 'different' (another event has this id), or 'forgotten'
-- (it happened so long ago that weir can't tell whether it is recorded).
--
-- An event without a time is remembered for ever: if it comes again after a year, nothing else tells that it isn't new.
--
-- Retention moves the limit of age before it removes an id, and the limit is read again after an id is added. So an id
-- that was free only because it has just been removed never counts.
--
-- If another transaction is recording one of these events, this one waits until it has ended.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.record_events(events jsonb)
 RETURNS TABLE(n integer, reason text)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    complete timestamptz;
    rest     record;
BEGIN
    SELECT since INTO STRICT complete FROM weir.usage_memory;

    WITH given AS MATERIALIZED (
        SELECT *, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS content,
               row_number() OVER (PARTITION BY source, event_id ORDER BY n) = 1 AS first
          FROM (SELECT n, coalesce(source, '') AS source, event_id, tenant_key, meter,
                       coalesce(round(value, least(scale(value), 20)), 1) AS value, at, coalesce(dimensions, '{}') AS dimensions, key
                  FROM jsonb_to_recordset(events) AS e (
                       n integer, source text, event_id text, tenant_key text, meter text, value numeric, at timestamptz, dimensions jsonb, key text)) e
    ), added AS (
        INSERT INTO weir.usage_events (source, event_id, content, at)
        SELECT source, event_id, content, CASE WHEN at IS NULL THEN 'infinity' ELSE greatest(at, now()) END
          FROM given
         WHERE event_id IS NOT NULL
           AND first
           AND (at >= complete) IS NOT FALSE
         ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
            ON CONFLICT DO NOTHING
     RETURNING source, event_id, ctid AS place, pg_sequence_last_value('weir.usage_memory_since') AS since
    ), judged AS MATERIALIZED (
        SELECT g.*, CASE WHEN g.first THEN a.place END AS place,
               g.event_id IS NULL
               OR g.first AND a.event_id IS NOT NULL AND (extract(epoch FROM g.at) * 1e6 >= nullif(a.since, 1)) IS NOT FALSE AS fresh
          FROM given g
          LEFT JOIN added a USING (source, event_id)
    ), recorded AS (
        INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
        SELECT tenant_key, meter, value, coalesce(at, now()), dimensions, key
          FROM judged
         WHERE fresh
    )
    SELECT array_agg(n) AS n, array_agg(source) AS source, array_agg(event_id) AS event_id, array_agg(content) AS content, array_agg(at) AS at,
           array_agg(place) FILTER (WHERE place IS NOT NULL) AS too_old
      INTO rest
      FROM judged
     WHERE NOT fresh;

    IF rest.too_old IS NOT NULL THEN
        DELETE FROM weir.usage_events WHERE ctid = ANY (rest.too_old);
    END IF;
    -- This statement sees what the first one has waited for.
    IF rest.n IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content = r.content THEN 'existing' WHEN e.content IS NOT NULL THEN 'different' ELSE 'forgotten' END
          FROM unnest(rest.n, rest.source, rest.event_id, rest.content, rest.at) r (n, source, event_id, content, at)
          LEFT JOIN weir.usage_events e USING (source, event_id)
         ORDER BY r.n;
    END IF;
END
$function$;
-- +goose StatementEnd

-- Records a batch of the file with a name, given as one array for each column. It returns the events that it didn't
-- record, by their place from 1, with the reasons of weir.record_events().
--
-- With backfill, a person says that events which are too old to be recognised are new.
--
-- run is the number of this import, or NULL if the batch has only events with ids of their own. seen is the highest
-- event_id of the name that the caller has compared the file with. It is the fence: of two imports that have seen the
-- same, only the first to write goes on. spans are the event_ids that note the times of the file. Their content is the
-- transaction of the first batch, by which its rows are found.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.import_events(name text, run text, seen text, spans text[], backfill boolean, sources text[], ids text[], tenants text[], meters text[], amounts numeric[], times timestamp with time zone[], dimension_sets jsonb[], keys text[])
 RETURNS TABLE(n integer, reason text)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
DECLARE
    own      CONSTANT text := 'import/' || name;
    outlasts CONSTANT interval := '9600 hours'; -- how much longer a name is remembered than its events
    complete timestamptz;
    latest   timestamptz;
    stored   boolean := false;
    highest  text COLLATE "C";
    places   integer[]; -- of the events that aren't recorded
    contents bigint[];
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE EXCEPTION 'weir.import_events: the isolation level must be read committed';
    END IF;
    SELECT since INTO STRICT complete FROM weir.usage_memory;

    IF EXISTS (SELECT FROM unnest(amounts) a WHERE scale(a) > 20) THEN
        amounts := ARRAY(SELECT round(a, least(scale(a), 20)) FROM unnest(amounts) a);
    END IF;

    IF run IS NOT NULL THEN
        PERFORM pg_advisory_xact_lock(hashtextextended('weir.' || own, 0));
        SELECT max(event_id) INTO highest FROM weir.usage_events WHERE source = own AND event_id < ':';
        IF highest > seen AND NOT starts_with(highest, run) THEN
            RAISE EXCEPTION 'another import of % has recorded events meanwhile: wait until it has ended, and import again', to_json(name)
                USING ERRCODE = 'object_in_use';
        END IF;
    END IF;

    INSERT INTO weir.usage_events (source, event_id, content, at)
    SELECT own, unnest(spans), pg_current_xact_id()::text::bigint, now() + outlasts
        ON CONFLICT DO NOTHING;

    -- Most batches have only new events, and plain inserts store those in half the time.
    IF complete <= ALL (times) OR backfill THEN
        BEGIN
            WITH given AS MATERIALIZED (
                SELECT unnest(sources) AS source, unnest(ids) AS event_id, unnest(tenants) AS tenant_key, unnest(meters) AS meter,
                       unnest(amounts) AS value, unnest(times) AS at, unnest(dimension_sets) AS dimensions, unnest(keys) AS key
            ), recorded AS (
                INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
                SELECT tenant_key, meter, value, at, dimensions, key
                  FROM given
            )
            INSERT INTO weir.usage_events (source, event_id, content, at)
            SELECT source, event_id, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0), greatest(at, now())
              FROM given
             ORDER BY source, event_id;
            stored := true;
        EXCEPTION WHEN unique_violation THEN
            NULL;
        END;
    END IF;

    IF NOT stored THEN
        WITH given AS MATERIALIZED (
            SELECT *, hash_record_extended(ROW (tenant_key, meter, value, at, dimensions, key), 0) AS content,
                   row_number() OVER (PARTITION BY source, event_id ORDER BY n) = 1 AS first
              FROM unnest(sources, ids, tenants, meters, amounts, times, dimension_sets, keys)
                   WITH ORDINALITY AS e (source, event_id, tenant_key, meter, value, at, dimensions, key, n)
        ), added AS (
            INSERT INTO weir.usage_events (source, event_id, content, at)
            SELECT source, event_id, content, greatest(at, now())
              FROM given
             WHERE first
               AND (at >= complete OR backfill)
             ORDER BY source, event_id -- so that two calls with the same events don't wait for each other
                ON CONFLICT DO NOTHING
         RETURNING source, event_id
        ), judged AS MATERIALIZED (
            SELECT g.*, g.first AND a.event_id IS NOT NULL AS fresh
              FROM given g
              LEFT JOIN added a USING (source, event_id)
        ), recorded AS (
            INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
            SELECT tenant_key, meter, value, at, dimensions, key
              FROM judged
             WHERE fresh
        )
        SELECT array_agg(n::integer), array_agg(content)
          INTO places, contents
          FROM judged
         WHERE NOT fresh;
    END IF;

    -- This statement sees what the first one has waited for.
    IF places IS NOT NULL THEN
        RETURN QUERY
        SELECT r.n, CASE WHEN e.content = r.content THEN 'existing' WHEN e.content IS NOT NULL THEN 'different' ELSE 'forgotten' END
          FROM unnest(places, contents) r (n, content)
          JOIN unnest(sources, ids) WITH ORDINALITY g (source, event_id, n) ON g.n = r.n
          LEFT JOIN weir.usage_events e ON (e.source, e.event_id) = (g.source, g.event_id)
         ORDER BY r.n;
    END IF;
    SELECT since INTO STRICT latest FROM weir.usage_memory;
    IF latest <> complete AND latest > ANY (times) THEN -- one of the ids may have been free only because it was removed
        RAISE EXCEPTION 'weir.usage_events: old events were forgotten meanwhile'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
END
$function$;
-- +goose StatementEnd

-- Whether a tenant has counted usage, a customer or an edge. It looks the sources up one by one, also detached ones, since
-- the index of the windows begins with them.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.knows_tenant(tenant text)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN EXISTS (WITH RECURSIVE sources (source) AS (
                       SELECT min(source) FROM weir.windows
                        UNION ALL
                       SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source)
                         FROM sources s
                        WHERE s.source IS NOT NULL
                   )
                   SELECT FROM sources s,
                          LATERAL (SELECT FROM weir.windows w WHERE w.source = s.source AND w.tenant_key = tenant LIMIT 1) w)
        OR EXISTS (SELECT FROM weir.customers WHERE tenant_key = tenant)
        OR EXISTS (SELECT FROM weir.edges WHERE tenant_key = tenant)
        OR EXISTS (SELECT FROM weir.strays WHERE tenant_key = tenant);
END
$function$;
-- +goose StatementEnd

-- Returns when all usage of the tenant that was committed before the call is in the outbox. Call it before a
-- subscription is cancelled or a price changes. It commits, so it can't be called in a transaction: usage of that
-- transaction couldn't be seen by others. It warns if weir doesn't know the tenant.
--
-- A procedure that commits has no search_path of its own, so each name has its schema.
-- +goose StatementBegin
CREATE OR REPLACE PROCEDURE weir.flush_usage(IN tenant text, IN patience interval DEFAULT '00:01:00'::interval)
 LANGUAGE plpgsql
AS $procedure$
DECLARE
    request bigint;
    held    integer;
    began   timestamptz := pg_catalog.clock_timestamp();
BEGIN
    INSERT INTO weir.flushes (tenant_key) VALUES (tenant) RETURNING id INTO request;
    COMMIT;
    LOOP
        SELECT f.held INTO held FROM weir.flushes f WHERE f.id OPERATOR(pg_catalog.=) request;
        COMMIT;
        EXIT WHEN held IS NOT NULL;
        IF pg_catalog.clock_timestamp() OPERATOR(pg_catalog.>) (began OPERATOR(pg_catalog.+) patience) THEN
            RAISE EXCEPTION 'weir.flush_usage: no relay has counted the usage within %', patience
                USING ERRCODE = 'query_canceled', HINT = 'weir usage status says how far it is counted.';
        END IF;
        PERFORM pg_catalog.pg_sleep(0.01);
        COMMIT;
    END LOOP;
    IF held OPERATOR(pg_catalog.>) 0 THEN
        RAISE EXCEPTION 'weir.flush_usage: % of the tenant''s windows are held', held
            USING ERRCODE = 'WE003', HINT = 'weir usage status says why.';
    ELSIF NOT pg_catalog.has_function_privilege('weir.knows_tenant(pg_catalog.text)', 'EXECUTE') THEN
        RAISE NOTICE 'weir.flush_usage: this role may not check that tenant % exists', pg_catalog.to_json(tenant)
            USING HINT = 'Run weir migrate roles.';
    ELSIF NOT weir.knows_tenant(tenant) THEN
        RAISE WARNING 'weir.flush_usage: nothing was flushed: tenant % has no usage, no customer and no edge',
                      pg_catalog.to_json(tenant)
            USING HINT = 'Check its tenant_key, also for upper and lower case, with weir usage series.';
    END IF;
END
$procedure$;
-- +goose StatementEnd

-- Returns the name of a meter, or fails if weir has no such meter. A job that asks weir.bills() about a mistyped name would
-- be told that weir doesn't bill it, and bill it a second time.
-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.meter(name text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.meters WHERE meter = name) THEN
        RAISE EXCEPTION 'weir.meter: weir has no meter %', coalesce(to_json(name)::text, 'NULL')
            USING ERRCODE = 'undefined_object',
                  DETAIL = coalesce('Its meters are ' || (SELECT string_agg(DISTINCT meter, ', ') FROM weir.meters) || '.',
                                    'It has no meters yet.'),
                  HINT = 'Correct the name, or add it to usage.meters and start a relay.';
    END IF;
    RETURN name;
END
$function$;
-- +goose StatementEnd

REVOKE EXECUTE ON FUNCTION weir.pass_ids, weir.check_item, weir.quarantine_item, weir.stage_item, weir.round_usage,
    weir.note_memory, weir.knows_tenant, weir.meter FROM PUBLIC;

-- Who may flush, or ask who bills, may also have the name checked.
-- +goose StatementBegin
DO $$
DECLARE
    statement text;
BEGIN
    FOR statement IN
        SELECT format('GRANT EXECUTE ON FUNCTION weir.%s TO %s', f.new, a.grantee::regrole)
          FROM (VALUES ('flush_usage', 'knows_tenant'), ('bills', 'meter')) f (old, new)
          JOIN pg_proc p ON p.pronamespace = 'weir'::regnamespace AND p.proname = f.old, aclexplode(p.proacl) a
         WHERE a.grantee NOT IN (0, p.proowner)
    LOOP
        EXECUTE statement;
    END LOOP;
END
$$;
-- +goose StatementEnd

CREATE TRIGGER note AFTER UPDATE OF since ON weir.usage_memory FOR EACH ROW EXECUTE FUNCTION weir.note_memory();

CREATE TRIGGER round AFTER INSERT ON weir.usage FOR EACH ROW WHEN (scale(new.value) > 20) EXECUTE FUNCTION weir.round_usage();

-- An id may be as long as the primary key allows.
ALTER TABLE weir.inbox DROP CONSTRAINT inbox_length_check;

DROP INDEX weir.deliveries_identity_idx;
ALTER INDEX weir.deliveries_hash_idx RENAME TO deliveries_identity_idx;
