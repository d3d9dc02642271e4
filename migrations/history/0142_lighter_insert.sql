-- +goose Up

-- +goose StatementBegin
DROP TRIGGER IF EXISTS vet ON weir.outbox;
DROP FUNCTION weir.payload_problem;
DROP FUNCTION weir.vet;

-- Returns a new row of weir.outbox, or NULL if it repeats an item that the unique index doesn't have, or may lose at any
-- moment: one that is packed, or old enough for that. With another payload it raises. Package outbox sets weir.twins to have
-- every repeat left out, and then compares the payloads.
--
-- Asking for a packed item reads all of history at random. Only old usage is packed, so a row with a new time that takes
-- such an identity is left to the claim: see weir.repeat_reason().
CREATE OR REPLACE FUNCTION weir.unless_repeated(item weir.outbox)
 RETURNS weir.outbox
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    omits      boolean := coalesce(current_setting('weir.twins', true), '') <> '';
    ask_packs  boolean := weir.used_at(item.payload) < clock_timestamp() - interval '24 hours' OR item.quarantine_reason IS NOT NULL;
    wanted     bytea;
    twin       record;
BEGIN
    IF (omits OR ask_packs) IS NOT TRUE OR current_setting('session_replication_role') = 'replica' THEN
        RETURN item;
    END IF;
    wanted := weir.identity(item.tenant_key, item.subject_kind, item.subject_ref, item.exporter,
                            item.destination_account, item.mode, item.mapping_version);
    -- ONE STATEMENT, so that an item which is being packed or unpacked is seen in one of its places.
    SELECT *
      INTO twin
      FROM (SELECT id, payload, inserted_at FROM weir.by_identity(wanted)
             WHERE current_setting('transaction_isolation') <> 'serializable' -- see weir.stage_item()
             UNION ALL
            SELECT id, payload, NULL FROM weir.packed_twin(wanted)
             WHERE ask_packs AND id <> item.id) t -- weir.unpack brings an item back under its id
     ORDER BY payload IS DISTINCT FROM item.payload, inserted_at
     LIMIT 1;
    IF NOT FOUND THEN
        RETURN item;
    ELSIF twin.payload IS NULL THEN -- retention has removed it, and it may have been billed
        item.quarantine_reason := 'removed';
        RETURN item;
    ELSIF omits THEN
        RETURN NULL;
    ELSIF twin.inserted_at > clock_timestamp() - interval '24 hours' THEN
        RETURN item;
    ELSIF twin.payload <> item.payload THEN
        PERFORM weir.refuse_twin(twin.id, item.subject_ref, twin.payload, item.payload);
    END IF;
    RETURN NULL;
END
$function$;
REVOKE ALL ON FUNCTION weir.unless_repeated FROM PUBLIC;

-- The rules for a row of weir.outbox, which raise what CHECK constraints of these names would. Then it leaves out the repeats
-- that no index would. Bounds such as {0,62} make a regular expression slow, so lengths are compared by themselves.
CREATE OR REPLACE FUNCTION weir.check_outbox()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    broken text;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.check_outbox() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    broken := CASE
        WHEN length(NEW.destination_account) > 255
        THEN 'outbox_destination_account_has_up_to_255_characters'
        WHEN NEW.exporter !~ '^[a-z][a-z0-9_]*$' OR length(NEW.exporter) > 63
        THEN 'outbox_exporter_is_a_lowercase_word'
        WHEN NEW.id <= 0
        THEN 'outbox_id_check'
        WHEN NEW.inserted_at < '2000-01-01Z' OR NEW.inserted_at > '2999-12-31Z'
        THEN 'outbox_inserted_at_check'
        WHEN NEW.mapping_version = '' OR length(NEW.mapping_version) > 63
        THEN 'outbox_mapping_version_has_1_to_63_characters'
        WHEN NEW.mode <> ALL ('{live,test}')
        THEN 'outbox_mode_is_live_or_test'
        WHEN jsonb_typeof(NEW.payload) <> 'object'
        THEN 'outbox_payload_is_an_object'
        -- Without the separator inside the columns no two identities can share one hash input.
        WHEN strpos(concat(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.destination_account, NEW.mapping_version),
                    E'\x1f') > 0
        THEN 'outbox_separator_check'
        WHEN NEW.subject_kind = '' OR length(NEW.subject_kind) > 63
        THEN 'outbox_subject_kind_has_1_to_63_characters'
        WHEN NEW.subject_kind = 'window'
         AND NOT has_any_column_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user), 'weir.windows', 'UPDATE')
        THEN 'outbox_subject_kind_window_is_only_for_relays'
        WHEN NEW.subject_ref = '' OR length(NEW.subject_ref) > 1024
        THEN 'outbox_subject_ref_has_1_to_1024_characters'
        WHEN NEW.tenant_key = '' OR length(NEW.tenant_key) > 255
        THEN 'outbox_tenant_key_has_1_to_255_characters'
    END;
    -- Each transaction sets up the expressions that it reaches, so the optional columns have their own.
    IF coalesce(broken, NEW.order_key, NEW.quarantine_reason, NEW.source, NEW.traceparent) IS NOT NULL THEN
        -- Of several broken constraints, Postgres names the first.
        broken := least(broken COLLATE "C", CASE
            WHEN NEW.order_key = '' OR length(NEW.order_key) > 255
            THEN 'outbox_order_key_has_1_to_255_characters'
            WHEN NEW.quarantine_reason !~ '^[a-z][a-z0-9_]*$'
              OR length(NEW.quarantine_reason) > 63
            THEN 'outbox_quarantine_reason_is_a_lowercase_word'
            WHEN NEW.source = '' OR length(NEW.source) > 255
            THEN 'outbox_source_has_1_to_255_characters'
            WHEN NEW.traceparent !~ '^[^[:cntrl:]]*$' OR length(NEW.traceparent) > 255
            THEN 'outbox_traceparent_check'
        END);
        IF broken IS NOT NULL THEN
            RAISE EXCEPTION 'new row for relation "outbox" violates check constraint "%"', broken
                USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', CONSTRAINT = broken,
                      DETAIL = format('subject_ref is %s.', to_json(left(NEW.subject_ref, 100)));
        END IF;
    END IF;
    -- Comparing texts is cheap, and finds every time that is two days old, whatever its zone and the session's.
    IF current_setting('weir.twins', true) = 'omit' OR NEW.quarantine_reason IS NOT NULL
       OR (NEW.payload ->> 'timestamp') COLLATE "C" < to_char(now() - interval '16 hours', 'YYYY-MM-DD"T"HH24:MI:SS') THEN
        RETURN CASE TG_OP WHEN 'INSERT' THEN weir.unless_repeated(NEW) ELSE NEW END;
    END IF;
    RETURN NEW;
END
$function$;

-- Enqueues an item unless it exists, and returns its id. weir.stage() raises if it exists with another payload, and
-- weir.vet() if that is malformed. payload is required, and has a default only because it follows mapping_version.
CREATE OR REPLACE FUNCTION weir.enqueue(tenant_key text, subject_ref text, mode text, mapping_version text DEFAULT '1'::text, payload jsonb DEFAULT NULL::jsonb, subject_kind text DEFAULT 'usage'::text, exporter text DEFAULT 'stripe'::text, destination_account text DEFAULT ''::text, order_key text DEFAULT NULL::text, source text DEFAULT NULL::text, traceparent text DEFAULT NULL::text, quarantine_reason text DEFAULT NULL::text)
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
          FROM weir.existing_item(weir.identity(tenant_key, subject_kind, subject_ref, exporter,
                                                destination_account, mode, mapping_version), payload) o;
        EXIT WHEN FOUND;
    END LOOP;
    IF item IS NULL THEN
        RAISE EXCEPTION 'weir.enqueue: item % is neither new nor visible', subject_ref
            USING ERRCODE = 'no_data_found', HINT = 'Check the triggers on weir.outbox. If rows came in past them, run weir mend.';
    END IF;
    unfit := set_config('weir.unfit', before, true);
    RETURN item;
END
$function$;

-- Tells a producer, who may not read weir.deliveries, which item has an identity, and whether its payload is another.
-- The item may be packed.
CREATE OR REPLACE FUNCTION weir.existing_item(identity bytea, payload jsonb)
 RETURNS TABLE(id bigint, differs boolean)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    packed record;
BEGIN
    SELECT o.id, o.payload <> existing_item.payload INTO id, differs FROM weir.by_identity(existing_item.identity) o LIMIT 1;
    IF id IS NULL OR differs THEN
        SELECT p.id, p.payload <> existing_item.payload AS differs
          INTO packed
          FROM weir.packed_twin(existing_item.identity) p
         WHERE p.payload IS NOT NULL;
        IF FOUND AND (id IS NULL OR NOT packed.differs) THEN
            id := packed.id;
            differs := packed.differs;
        END IF;
    END IF;
    IF id IS NOT NULL THEN
        RETURN NEXT;
    END IF;
END
$function$;

-- Why Stripe could never take an item with this payload; NULL where it may, or where its producer holds it back itself.
-- A date that is too old or too far ahead is left to the relay: such usage is still owed.
CREATE OR REPLACE FUNCTION weir.payload_problem(subject_kind text, payload jsonb)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    problem text;
BEGIN
    IF payload -> 'attribution' = '"unresolved"' OR coalesce(payload ->> 'original_state', 'billed') <> 'billed' THEN
        RETURN NULL;
    END IF;
    problem := weir.text_problem(payload, CASE WHEN payload ->> 'meter' IS NULL AND payload ->> 'feature' IS NOT NULL THEN 'feature' ELSE 'meter' END);
    IF problem IS NOT NULL THEN
        RETURN problem;
    ELSIF subject_kind = 'adjustment' THEN
        RETURN coalesce(weir.text_problem(payload, 'cancel'),
                        CASE WHEN payload ->> 'received_at' IS NOT NULL THEN (weir.read_time(payload, 'received_at')).problem END);
    ELSIF payload ->> 'cancel' IS NOT NULL THEN
        RETURN format('payload_invalid: cancel is for items of subject_kind adjustment, this one is of %s', subject_kind);
    END IF;
    problem := coalesce(weir.text_problem(payload, 'customer'), weir.value_problem(payload));
    IF problem IS NOT NULL THEN
        RETURN problem;
    END IF;
    problem := (weir.read_time(payload, 'timestamp')).problem;
    IF problem IS NOT NULL THEN
        RETURN problem;
    ELSIF payload ->> 'dimensions' IS NOT NULL THEN
        IF jsonb_typeof(payload -> 'dimensions') <> 'object'
           OR EXISTS (SELECT FROM jsonb_each(payload -> 'dimensions') d WHERE jsonb_typeof(d.value) <> 'string') THEN
            RETURN 'dimensions_invalid: dimensions is not an object of strings';
        ELSIF (SELECT count(*) FROM jsonb_object_keys(payload -> 'dimensions')) > 50 THEN
            RETURN format('dimensions_invalid: dimensions has %s keys, at most 50 fit', (SELECT count(*) FROM jsonb_object_keys(payload -> 'dimensions')));
        ELSIF EXISTS (SELECT FROM jsonb_object_keys(payload -> 'dimensions') key WHERE key COLLATE "C" !~ '^[A-Za-z0-9_.-]+$' OR length(key) > 100) THEN
            RETURN 'dimensions_invalid: dimensions has a key that isn''t 1 to 100 letters, digits, _, - or .';
        ELSIF EXISTS (SELECT FROM jsonb_each_text(payload -> 'dimensions') d WHERE NOT weir.short(d.value)) THEN
            RETURN 'dimensions_invalid: dimensions has a value that isn''t 1 to 100 printable characters';
        END IF;
    END IF;
    IF payload ->> 'original' IS NOT NULL THEN
        problem := weir.text_problem(payload, 'original');
    END IF;
    RETURN problem;
END
$function$;

-- T0 and T0q: every row that enters the outbox gets its delivery in the same transaction, or the statement fails. An item
-- whose identity was removed is held. The definer's rights let a producer do with INSERT on weir.outbox alone.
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
    ELSIF current_setting('weir.unfit', true) = 'refuse' THEN
        PERFORM weir.vet(i.exporter, i.subject_kind, i.subject_ref, i.payload) FROM inserted i WHERE i.quarantine_reason IS NULL;
    END IF;
    IF current_setting('transaction_isolation') = 'serializable' THEN
        -- Package outbox sets weir.twins for one statement, and reads weir.skipped after it.
        PERFORM set_config('weir.skipped', ARRAY(
                SELECT i.id
                  FROM (SELECT * FROM inserted) i
                 WHERE NOT weir.stage_item(i, current_setting('weir.twins', true) IS NOT DISTINCT FROM 'skip'))::text, true);
        PERFORM set_config('weir.twins', '', true);
        RETURN NEW;
    ELSIF current_setting('weir.twins', true) = 'omit' THEN
        PERFORM set_config('weir.twins', '', true);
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
                  OR i.inserted_at NOT BETWEEN statement_timestamp() AND clock_timestamp()
                THEN weir.fit(i.id, i.inserted_at) ELSE true END
        ON CONFLICT (identity_hash) DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;

    -- After the insert, which has waited for others: now their rows can be seen. Nearly all items are staged and unknown,
    -- and cost no more than this query. It makes one row of each item and two of a known one, since an aggregate is dearer
    -- to set up. OFFSET 0 keeps each look-up one by index.
    PERFORM generate_series(0, (EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
                                OR EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = i.tenant_key COLLATE "C" OFFSET 0))::int)
       FROM inserted i;
    GET DIAGNOSTICS looked = ROW_COUNT;
    IF looked = staged AND current_setting('transaction_isolation') <> 'repeatable read' THEN
        RETURN NEW;
    ELSIF looked = staged THEN -- the snapshot may have a twin that the index has lost since
        PERFORM FROM inserted i, weir.by_identity(i.identity) o WHERE o.id <> i.id LIMIT 1;
        IF NOT FOUND THEN
            RETURN NEW;
        END IF;
    END IF;

    SELECT o.id, i.subject_ref, o.payload AS stored, i.payload AS given
      INTO twin
      FROM inserted i, weir.by_identity(i.identity) o
     WHERE o.payload <> i.payload
     ORDER BY o.id
     LIMIT 1;
    IF FOUND THEN
        PERFORM weir.refuse_twin(twin.id, twin.subject_ref, twin.stored, twin.given);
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
               OR EXISTS (SELECT FROM weir.by_identity(i.identity) o WHERE o.id <> i.id)));
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = 'held',
           last_error = left('held: ' || h.reason, 300)
      FROM inserted i
     CROSS JOIN LATERAL (SELECT reason FROM weir.holds h
                          WHERE h.tenant_key = i.tenant_key COLLATE "C" AND h.exporter IN ('', i.exporter COLLATE "C")
                          LIMIT 1) h
     WHERE d.id = ANY (ARRAY[i.id]) -- d.id = i.id, in a form that allows only a look-up by index
       AND d.state = 'pending';
    IF staged < (SELECT count(*) FROM inserted) THEN -- another identity has the hash, or the twin is gone by now
        PERFORM weir.stage_item(i, false)
           FROM (SELECT * FROM inserted i WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = i.id OFFSET 0) OFFSET 0) i;
    END IF;
    RETURN NEW;
END
$function$;

-- Does for one row what weir.stage() does, without reading where other producers write. Under SERIALIZABLE such a read
-- locks a page of an index, and unrelated transactions then fail each other. A unique index answers through ON CONFLICT
-- without that lock, and also knows what the snapshot doesn't.
--
-- With skip, an item that is there with another payload is no error: the new row is taken back, and the result is false.
CREATE OR REPLACE FUNCTION weir.stage_item(item record, skip boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    twin   record;
    probe  tid; -- our own row in weir.removed_items, which proves that there is no other
    hash   bigint := hashtextextended(encode(item.identity, 'hex'), 0);
    staged boolean;
    reason text := item.quarantine_reason;
    error  text;
BEGIN
    PERFORM weir.check_item(item);
    LOOP
        INSERT INTO weir.deliveries (id, identity_hash, exporter, state, order_key, source)
        VALUES (item.id, hash, item.exporter, 'pending', item.order_key,
                CASE WHEN item.order_key IS NULL THEN item.source ELSE coalesce(item.source, '') END)
            ON CONFLICT DO NOTHING;
        staged := FOUND;
        EXIT WHEN staged;
        IF EXISTS (SELECT FROM weir.deliveries WHERE id = item.id) THEN
            PERFORM weir.pass_ids();
            RAISE EXCEPTION 'weir.outbox: id % is taken, since the sequence stood behind', item.id
                USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
        END IF;
        SELECT o.id, o.payload INTO twin FROM weir.by_identity(item.identity) o LIMIT 1;
        EXIT WHEN FOUND;
        hash := hash + 1; -- another identity has this one: see weir.by_identity()
    END LOOP;
    IF NOT staged AND NOT skip THEN
        PERFORM weir.refuse_twin(twin.id, item.subject_ref, twin.payload, item.payload);
    END IF;

    -- The snapshot may have a twin that has been packed since. Only a read finds that, so it is made only if a pack may have
    -- been written meanwhile: each replaces the row of weir.announce().
    IF staged AND weir.used_at(item.payload) < clock_timestamp() - interval '24 hours' THEN
        PERFORM FROM weir.by_identity(item.identity) o
          WHERE o.id <> item.id
            AND EXISTS (SELECT FROM weir.packed_ids)
            AND NOT EXISTS (SELECT FROM weir.removals WHERE merged_in IS NOT NULL AND xmax = '0')
            AND current_setting('transaction_isolation') = 'serializable';
        IF FOUND THEN
            RAISE EXCEPTION 'weir.outbox: item % has been packed during this transaction', item.subject_ref
                USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
        END IF;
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

-- Refuses a payload that Stripe could never take. weir.stage() calls it if weir.unfit is set to refuse, as in weir.enqueue().
-- Any other insert leaves such an item to the relay, which quarantines it in the same words.
--
-- Other lanes' payloads are free: which ones send to Stripe is told by the relays, and before the first one, the lane stripe does.
CREATE OR REPLACE FUNCTION weir.vet(lane text, subject_kind text, subject_ref text, payload jsonb)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    problem text;
BEGIN
    -- Nearly all payloads are plain, and cost no more than this condition.
    IF subject_kind <> 'adjustment'
       AND NOT payload ?| '{cancel,original}'
       AND greatest(octet_length((payload ->> 'customer') || coalesce(payload ->> 'meter', payload ->> 'feature')),
                    octet_length(payload ->> 'dimensions')) <= 100
       AND octet_length(payload ->> 'value') <= 13
       AND (payload -> 'timestamp')::text COLLATE "C" ~ '^"|^[0-9]{10}$'
       -- A path needs no set-up, however much it says. It is false where a field has another type.
       AND payload @? 'strict $ ? (@.customer like_regex "^[!-~]+$"'
           ' && (@.meter like_regex "^[!-~]+$" || (exists(@.meter)) is unknown && @.feature like_regex "^[!-~]+$")'
           ' && (@.value >= 0 || @.value like_regex "^(?:0|[1-9][0-9]*)(?:[.][0-9]+)?$")'
           ' && ((exists(@.dimensions)) is unknown || !exists(@.dimensions.keyvalue() ? (@.value.type() != "string"'
           '     || !(@.key like_regex "^[A-Za-z0-9_.-]+$" && @.value like_regex "^[!-~]+$"))))'
           ' && (@.timestamp > 0 || @.timestamp like_regex "^2[0-9]{3}-'
           '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
           'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]{1,9})?(?:Z|[-+](?:0[0-9]|1[0-4]):[0-5][0-9])$"))'
    THEN
        RETURN;
    ELSIF NOT coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                         WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
        RETURN;
    END IF;
    problem := weir.payload_problem(subject_kind, payload);
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION 'weir.outbox: payload of %: %', left(subject_ref, 100), substr(problem, strpos(problem, ': ') + 2)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = 'The relay would quarantine it as ' || split_part(problem, ': ', 1) || '.',
                  HINT = 'Correct the payload where it is made. Nothing was enqueued.';
    END IF;
END
$function$;

-- The packed item with an identity, if there ever was one. Its payload is NULL if retention has removed it, or if
-- weir.unpack has put it back.
--
-- A job may repeat a month's rows, so this reads the one item by its place, and doesn't unnest its pack as weir.packed does.
CREATE OR REPLACE FUNCTION weir.packed_twin(identity bytea)
 RETURNS TABLE(id bigint, payload jsonb)
 LANGUAGE plpgsql
 STABLE ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
BEGIN
    id := weir.packed_id(identity);
    IF id IS NOT NULL THEN
        SELECT k.shared_payload || coalesce(k.own_payloads -> (place - 1), '{}')
               || jsonb_build_object('value', k.amounts -> (place - 1), 'timestamp', k.stamps -> (place - 1))
          INTO payload
          FROM weir.leaders(ARRAY[packed_twin.id]) l,
               LATERAL (SELECT * FROM weir.packs WHERE leader = l.leader OFFSET 0) k,
               array_position(k.id_steps, (packed_twin.id - k.id)::integer) place
         WHERE place IS NOT NULL;
        RETURN NEXT;
    END IF;
END
$function$;

DROP TRIGGER IF EXISTS written_before ON weir.outbox;

DROP FUNCTION IF EXISTS weir.omit_repeat;

REVOKE ALL ON FUNCTION weir.payload_problem, weir.vet FROM PUBLIC;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
DROP FUNCTION weir.payload_problem;
DROP FUNCTION weir.vet;

-- Leaves out a row whose item exists, whatever its payload. Package outbox asks for that, and then compares the payloads.
CREATE OR REPLACE FUNCTION weir.omit_repeat()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.omit_repeat() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    PERFORM FROM weir.by_identity(weir.identity(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.exporter,
                                                NEW.destination_account, NEW.mode, NEW.mapping_version));
    IF FOUND THEN
        RETURN NULL;
    END IF;
    RETURN NEW;
END
$function$;

CREATE OR REPLACE TRIGGER written_before BEFORE INSERT ON weir.outbox FOR EACH ROW
        WHEN (current_setting('weir.twins', true) = 'omit') EXECUTE FUNCTION weir.omit_repeat();



-- The packed item with an identity, if there ever was one. Its payload is NULL if retention has removed it, or if
-- weir.unpack has put it back.
CREATE OR REPLACE FUNCTION weir.packed_twin(identity bytea)
 RETURNS TABLE(id bigint, payload jsonb)
 LANGUAGE plpgsql
 STABLE ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
BEGIN
    id := weir.packed_id(identity);
    IF id IS NOT NULL THEN
        payload := (SELECT p.payload FROM weir.packed(ARRAY[packed_twin.id]) p);
        RETURN NEXT;
    END IF;
END
$function$;

-- A payload that could never be sent is held at the door: the item is quarantined, in the words that the relay would use days
-- later. Who says SET weir.unfit = 'refuse', as weir.enqueue() does, gets an error instead, and nothing is enqueued.
--
-- It runs after weir.stage(), which comes first by name. Other lanes' payloads are free: which ones send to Stripe is told by
-- the relays, and before the first one, the lane stripe does. A relay that moves rows names its lanes for messages.
CREATE OR REPLACE FUNCTION weir.vet()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    seen  text[] := nullif(current_setting('weir.message_lanes', true), '');
    lane  text;
    unfit record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.vet() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF seen IS NOT NULL THEN
        PERFORM FROM inserted i WHERE i.exporter <> ALL (seen) LIMIT 1;
        IF NOT FOUND THEN
            RETURN NEW;
        END IF;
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

-- Does for one row what weir.stage() does, without reading where other producers write. Under SERIALIZABLE such a read
-- locks a page of an index, and unrelated transactions then fail each other. A unique index answers through ON CONFLICT
-- without that lock, and also knows what the snapshot doesn't.
--
-- With skip, an item that is there with another payload is no error: the new row is taken back, and the result is false.
CREATE OR REPLACE FUNCTION weir.stage_item(item record, skip boolean)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    twin   record;
    probe  tid; -- our own row in weir.removed_items, which proves that there is no other
    hash   bigint := hashtextextended(encode(item.identity, 'hex'), 0);
    staged boolean;
    reason text := item.quarantine_reason;
    error  text;
BEGIN
    PERFORM weir.check_item(item);
    LOOP
        INSERT INTO weir.deliveries (id, identity_hash, exporter, state, order_key, source)
        VALUES (item.id, hash, item.exporter, 'pending', item.order_key,
                CASE WHEN item.order_key IS NULL THEN item.source ELSE coalesce(item.source, '') END)
            ON CONFLICT DO NOTHING;
        staged := FOUND;
        EXIT WHEN staged;
        IF EXISTS (SELECT FROM weir.deliveries WHERE id = item.id) THEN
            PERFORM weir.pass_ids();
            RAISE EXCEPTION 'weir.outbox: id % is taken, since the sequence stood behind', item.id
                USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
        END IF;
        SELECT o.id, o.payload INTO twin FROM weir.by_identity(item.identity) o LIMIT 1;
        EXIT WHEN FOUND;
        hash := hash + 1; -- another identity has this one: see weir.by_identity()
    END LOOP;
    IF NOT staged AND NOT skip THEN
        PERFORM weir.refuse_twin(twin.id, item.subject_ref, twin.payload, item.payload);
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

-- T0 and T0q: every row that enters the outbox gets its delivery in the same transaction, or the statement fails. An item
-- whose identity was removed is held. The definer's rights let a producer do with INSERT on weir.outbox alone.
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
    ELSIF current_setting('weir.twins', true) = 'omit' THEN
        PERFORM set_config('weir.twins', '', true);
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
    PERFORM generate_series(0, (EXISTS (SELECT FROM weir.by_identity(i.identity) o WHERE o.id <> i.id)
                                OR EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
                                OR EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = i.tenant_key COLLATE "C" OFFSET 0))::int)
       FROM inserted i;
    GET DIAGNOSTICS looked = ROW_COUNT;
    IF looked = staged THEN
        RETURN NEW;
    END IF;

    SELECT o.id, i.subject_ref, o.payload AS stored, i.payload AS given
      INTO twin
      FROM inserted i, weir.by_identity(i.identity) o
     WHERE o.payload <> i.payload
     ORDER BY o.id
     LIMIT 1;
    IF FOUND THEN
        PERFORM weir.refuse_twin(twin.id, twin.subject_ref, twin.stored, twin.given);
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
               OR EXISTS (SELECT FROM weir.by_identity(i.identity) o WHERE o.id <> i.id)));
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = 'held',
           last_error = left('held: ' || h.reason, 300)
      FROM inserted i
     CROSS JOIN LATERAL (SELECT reason FROM weir.holds h
                          WHERE h.tenant_key = i.tenant_key COLLATE "C" AND h.exporter IN ('', i.exporter COLLATE "C")
                          LIMIT 1) h
     WHERE d.id = ANY (ARRAY[i.id]) -- d.id = i.id, in a form that allows only a look-up by index
       AND d.state = 'pending';
    IF staged < (SELECT count(*) FROM inserted) THEN -- another identity has the hash, or the twin is gone by now
        PERFORM weir.stage_item(i, false)
           FROM (SELECT * FROM inserted i WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = i.id OFFSET 0) OFFSET 0) i;
    END IF;
    RETURN NEW;
END
$function$;

-- Why Stripe could never take an item with this payload, if it is enqueued now; NULL where it may, or where its producer holds
-- it back itself.
CREATE OR REPLACE FUNCTION weir.payload_problem(subject_kind text, payload jsonb, now timestamp with time zone)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE PARALLEL SAFE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    problem text;
    second  numeric;
BEGIN
    IF payload -> 'attribution' = '"unresolved"' OR coalesce(payload ->> 'original_state', 'billed') <> 'billed' THEN
        RETURN NULL;
    END IF;
    problem := weir.text_problem(payload, CASE WHEN payload ->> 'meter' IS NULL AND payload ->> 'feature' IS NOT NULL THEN 'feature' ELSE 'meter' END);
    IF problem IS NOT NULL THEN
        RETURN problem;
    ELSIF subject_kind = 'adjustment' THEN
        RETURN coalesce(weir.text_problem(payload, 'cancel'),
                        CASE WHEN payload ->> 'received_at' IS NOT NULL THEN (weir.read_time(payload, 'received_at')).problem END);
    ELSIF payload ->> 'cancel' IS NOT NULL THEN
        RETURN format('payload_invalid: cancel is for items of subject_kind adjustment, this one is of %s', subject_kind);
    END IF;
    problem := coalesce(weir.text_problem(payload, 'customer'), weir.value_problem(payload));
    IF problem IS NOT NULL THEN
        RETURN problem;
    END IF;
    SELECT t.problem, t.second INTO problem, second FROM weir.read_time(payload, 'timestamp') t;
    IF problem IS NOT NULL THEN
        RETURN problem;
    ELSIF payload ->> 'dimensions' IS NOT NULL THEN
        IF jsonb_typeof(payload -> 'dimensions') <> 'object'
           OR EXISTS (SELECT FROM jsonb_each(payload -> 'dimensions') d WHERE jsonb_typeof(d.value) <> 'string') THEN
            RETURN 'dimensions_invalid: dimensions is not an object of strings';
        ELSIF (SELECT count(*) FROM jsonb_object_keys(payload -> 'dimensions')) > 50 THEN
            RETURN format('dimensions_invalid: dimensions has %s keys, at most 50 fit', (SELECT count(*) FROM jsonb_object_keys(payload -> 'dimensions')));
        ELSIF EXISTS (SELECT FROM jsonb_object_keys(payload -> 'dimensions') key WHERE key COLLATE "C" !~ '^[A-Za-z0-9_.-]+$' OR length(key) > 100) THEN
            RETURN 'dimensions_invalid: dimensions has a key that isn''t 1 to 100 letters, digits, _, - or .';
        ELSIF EXISTS (SELECT FROM jsonb_each_text(payload -> 'dimensions') d WHERE NOT weir.short(d.value)) THEN
            RETURN 'dimensions_invalid: dimensions has a value that isn''t 1 to 100 printable characters';
        END IF;
    END IF;
    IF payload ->> 'original' IS NOT NULL THEN
        problem := weir.text_problem(payload, 'original');
    END IF;
    RETURN coalesce(problem, CASE
        WHEN second < floor(extract(epoch FROM now - interval '35 days')) THEN
             format('timestamp_window: the usage of %s is more than 35 days old: Stripe refuses it',
                    to_char(to_timestamp(second) AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'))
        WHEN second > extract(epoch FROM now + interval '1 day 4 minutes') THEN
             format('timestamp_window: the usage of %s lies more than a day in the future',
                    to_char(to_timestamp(second) AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')) END);
END
$function$;

-- Tells a producer, who may not read weir.deliveries, which item has an identity, and whether its payload is another.
CREATE OR REPLACE FUNCTION weir.existing_item(identity bytea, payload jsonb)
 RETURNS TABLE(id bigint, differs boolean)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN QUERY
    SELECT o.id, o.payload <> existing_item.payload FROM weir.by_identity(existing_item.identity) o LIMIT 1;
END
$function$;

-- Enqueues an item unless it exists, and returns its id. weir.stage() raises if it exists with another payload, and
-- weir.vet() if it could never be sent. payload is required, and has a default only because it follows mapping_version.
CREATE OR REPLACE FUNCTION weir.enqueue(tenant_key text, subject_ref text, mode text, mapping_version text DEFAULT '1'::text, payload jsonb DEFAULT NULL::jsonb, subject_kind text DEFAULT 'usage'::text, exporter text DEFAULT 'stripe'::text, destination_account text DEFAULT ''::text, order_key text DEFAULT NULL::text, source text DEFAULT NULL::text, traceparent text DEFAULT NULL::text, quarantine_reason text DEFAULT NULL::text)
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
          FROM weir.existing_item(weir.identity(tenant_key, subject_kind, subject_ref, exporter,
                                                destination_account, mode, mapping_version), payload) o;
        EXIT WHEN FOUND;
    END LOOP;
    IF item IS NULL THEN
        RAISE EXCEPTION 'weir.enqueue: item % is neither new nor visible', subject_ref
            USING ERRCODE = 'no_data_found', HINT = 'Check the triggers on weir.outbox. If rows came in past them, run weir mend.';
    END IF;
    unfit := set_config('weir.unfit', before, true);
    RETURN item;
END
$function$;

-- The rules for a row of weir.outbox, which raise what CHECK constraints of these names would. It runs as the caller.
-- Bounds such as {0,62} make a regular expression slow, so lengths are compared by themselves.
--
-- It runs for every row, and SET search_path would add a twelfth to a bulk's cost. So each name says its schema, or a
-- caller could replace it. BETWEEN and IN can't say one.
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

DROP FUNCTION IF EXISTS weir.unless_repeated;

CREATE OR REPLACE TRIGGER vet AFTER INSERT ON weir.outbox REFERENCING NEW TABLE AS inserted FOR EACH STATEMENT
        EXECUTE FUNCTION weir.vet();

REVOKE ALL ON FUNCTION weir.payload_problem, weir.vet FROM PUBLIC;
-- +goose StatementEnd
