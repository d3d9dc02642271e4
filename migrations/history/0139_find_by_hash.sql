-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
-- The item with an identity. weir.outbox has no index of identities, so EVERY LOOK-UP BY IDENTITY GOES THROUGH HERE.
--
-- An item's identity_hash is the hash of its identity, or one of the next three numbers if that was taken: by another
-- identity, or by a twin that came past the trigger. Such twins follow the first item. A row without a delivery isn't found.
CREATE OR REPLACE FUNCTION weir.by_identity(wanted bytea)
 RETURNS SETOF weir.outbox
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT o.*
  FROM (SELECT wanted AS identity, hashtextextended(encode(wanted, 'hex'), 0) AS hash OFFSET 0) g,
       LATERAL (SELECT id FROM weir.deliveries
                 WHERE identity_hash BETWEEN g.hash AND g.hash + 3
                 ORDER BY identity_hash
                 LIMIT 4) d,
       LATERAL (SELECT * FROM weir.outbox WHERE id = d.id LIMIT 1) o
 WHERE o.identity = g.identity
OFFSET 0
$function$;
REVOKE ALL ON FUNCTION weir.by_identity FROM PUBLIC;

-- The items with some identities, each once.
CREATE OR REPLACE FUNCTION weir.by_identities(wanted bytea[])
 RETURNS SETOF weir.outbox
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT o.* FROM (SELECT DISTINCT unnest(wanted)) g (identity), weir.by_identity(g.identity) o OFFSET 0
$function$;
REVOKE ALL ON FUNCTION weir.by_identities FROM PUBLIC;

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
REVOKE ALL ON FUNCTION weir.existing_item FROM PUBLIC;

-- Raises WE001: an item exists, and a row with its identity has another payload.
CREATE OR REPLACE FUNCTION weir.refuse_twin(item bigint, subject_ref text, stored jsonb, given jsonb)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    keys text[] := ARRAY(SELECT key
                           FROM jsonb_object_keys(stored || given) key
                          WHERE stored -> key IS DISTINCT FROM given -> key
                          ORDER BY key COLLATE "C");
BEGIN
    RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload: it differs in %',
                    item, subject_ref, left(array_to_string(keys, ', '), 200)
        USING ERRCODE = 'WE001',
              HINT = CASE WHEN 'timestamp' = ANY (keys)
                          THEN 'Send the event''s own time instead of now(), so that a repeat has the same payload. '
                               'Keep the subject_ref: with a new one, the event is billed twice.'
                          ELSE 'A changed payload needs a subject_ref of its own: send the difference as a correction.' END;
END
$function$;
REVOKE ALL ON FUNCTION weir.refuse_twin FROM PUBLIC;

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
REVOKE ALL ON FUNCTION weir.omit_repeat FROM PUBLIC;

-- Where a window's items go. A destination is an object with the lane, the account, the mode, the customer, and the
-- provider's meter or the feature. A window keeps that of its first item, unless a person has replaced its latest item.
--
--   - ref is the beginning of its items' subject_ref. Each item adds its revision.
--   - configured is the destination by the settings, cutovers and payers as they are now. NULL: it has no customer.
--   - address is the destination of its next item.
--
-- If nobody pays for the window, configured has the key free. It also has the key shadow, which readers take to mean
-- that nothing is sent.
CREATE OR REPLACE FUNCTION weir.address(w weir.windows)
 RETURNS TABLE(ref text, mapping_version text, configured jsonb, address jsonb)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
WITH settings AS ( -- of the meter when the window began, and the cutover that holds for the window
    SELECT m.*, CASE WHEN EXISTS (SELECT FROM weir.cutovers)
                     THEN weir.cutover(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)) END AS cutover
      FROM weir.meters m
     WHERE m.meter = w.meter AND m.valid_from <= w.from_at
     ORDER BY m.valid_from DESC
     LIMIT 1
), route AS ( -- A cutover may name another lane than the settings do.
    SELECT coalesce(other ->> 'lane', exporter) AS lane,
           coalesce(other ->> 'account', account) AS account,
           coalesce(other ->> 'mapping_version', mapping_version) AS mapping_version,
           coalesce(other -> 'payload', payload) AS payload,
           coalesce((other ->> 'needs_customer')::boolean, needs_customer) AS needs_customer,
           mode,
           (cutover).at IS NOT NULL AND (cutover).route IS NULL AS in_shadow
      FROM settings, LATERAL (SELECT CASE WHEN (cutover).route ->> 'lane' <> exporter THEN (cutover).route END) cutover_route (other)
), paid AS (
    SELECT route.*,
           -- A deleted tenant's level goes on accruing without rows.
           payer.standing IN ('free', 'pending') OR payer.standing = 'unknown' AND w.rows = 0 AND route.needs_customer AS is_free,
           coalesce(payer.customer, (SELECT c.customer FROM weir.customers c
                                      WHERE c.tenant_key = w.tenant_key AND c.exporter = route.lane)) AS customer
      FROM route
      LEFT JOIN LATERAL (
           -- A window that couldn't be divided at a subscription's start is billed, and the comparison reports it.
           SELECT *
             FROM weir.payer(w.tenant_key, route.lane, w.meter, CASE
                  WHEN w.undivided AND (weir.payer(w.tenant_key, route.lane, w.meter, w.first_at)).standing = 'free' THEN w.last_at
                  ELSE coalesce(w.first_at, w.from_at) END)
            WHERE EXISTS (SELECT FROM weir.payers)
           OFFSET 0) payer ON true
), as_configured AS ( -- one row, also without a meter
    SELECT concat_ws('/', w.source, w.meter, to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                     CASE WHEN isfinite(w.to_at) THEN to_char(w.to_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') END,
                     CASE WHEN w.dimensions <> '{}' THEN encode(sha256(convert_to(w.dimensions, 'UTF8')), 'hex') END,
                     '@' || nullif(w.origin, '')) AS ref,
           lane, account, mapping_version,
           CASE WHEN is_free AND NOT in_shadow
                THEN jsonb_build_object('shadow', '', 'free', lane)
                WHEN NOT needs_customer OR customer IS NOT NULL
                THEN jsonb_build_object(CASE WHEN in_shadow THEN 'shadow' ELSE 'lane' END, lane, 'account', account, 'mode', mode,
                                        'customer', coalesce(customer, w.tenant_key))
                     || CASE WHEN payload ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', w.meter) END || payload
                WHEN in_shadow
                THEN jsonb_build_object('shadow', lane) END AS configured
      FROM (SELECT) one
      LEFT JOIN paid ON true
    OFFSET 0
)
SELECT ref, mapping_version, configured, coalesce(
       CASE WHEN w.revision = 0 AND configured ? 'shadow' THEN configured END,
       CASE WHEN w.revision > 0 AND w.destination IS DISTINCT FROM configured THEN (
            WITH RECURSIVE sent (depth, next_ref, destination) AS ( -- the latest item, and those that replace it
                SELECT 0, ref || '/' || w.revision, w.destination
                 UNION ALL
                SELECT sent.depth + 1, item.subject_ref || '~' || item.id,
                       item.payload - '{value,timestamp,dimensions}'::text[]
                       || jsonb_build_object('lane', item.exporter, 'account', item.destination_account, 'mode', item.mode)
                  FROM sent, LATERAL (
                       SELECT o.*
                         FROM unnest(ARRAY[sent.destination ->> 'account', as_configured.account]) either_account,
                              unnest('{live,test}'::text[]) either_mode,
                              weir.by_identity(weir.identity(
                              w.tenant_key, 'window', sent.next_ref, coalesce(sent.destination ->> 'lane', as_configured.lane),
                              either_account, either_mode, as_configured.mapping_version)) o
                        LIMIT 1) item)
            SELECT destination FROM sent WHERE depth = (SELECT max(depth) FROM sent)) END,
       w.destination,
       configured) AS address
  FROM as_configured
$function$;

-- The provider may report an item as failed before weir has written down that it was accepted. Such a report waits in
-- weir.suspects; the transaction that accepts the item applies it (T10), whichever relay that is, and whatever else it is
-- set to do. Only an UPDATE that sets accepted_at comes here, and mostly finds nothing in an index that is empty.
CREATE OR REPLACE FUNCTION weir.apply_reports()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    named bytea[];
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.apply_reports() is for weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    named := ARRAY(SELECT s.identity FROM weir.suspects s WHERE s.identity IS NOT NULL AND s.settled_at IS NULL);
    IF named = '{}' THEN
        RETURN NULL;
    END IF;
    -- Whoever holds a row does the same with it: nobody waits here.
    -- The joins allow only look-ups by index, also in a plan that was made while the tables were empty.
    WITH late AS MATERIALIZED (
        SELECT d.id, (SELECT min(s.detail) FROM weir.suspects s WHERE s.identity = o.identity AND s.settled_at IS NULL) AS detail
          FROM (SELECT id, identity FROM weir.by_identities(named) OFFSET 0) o
          JOIN weir.deliveries d ON d.id = ANY (ARRAY[o.id])
         WHERE d.state = 'accepted'
         ORDER BY d.id + 0
           FOR UPDATE OF d SKIP LOCKED
    )
    UPDATE weir.deliveries d
       SET state = 'rejected',
           from_state = 'accepted',
           last_error = l.detail
      FROM late l
     WHERE d.id = ANY (ARRAY[l.id])
       AND d.state = 'accepted';
    WITH over AS MATERIALIZED (
        SELECT s.id
          FROM weir.suspects s
         CROSS JOIN LATERAL (SELECT id FROM weir.by_identity(s.identity) OFFSET 0) o
         CROSS JOIN LATERAL (SELECT state FROM weir.deliveries WHERE id = o.id LIMIT 1) d
         WHERE s.identity = ANY (named)
           AND s.settled_at IS NULL
           AND d.state IN ('rejected', 'confirmed')
         ORDER BY s.id + 0
           FOR UPDATE OF s SKIP LOCKED
    )
    UPDATE weir.suspects s
       SET settled_at = clock_timestamp()
      FROM over
     WHERE s.id = ANY (ARRAY[over.id]);
    RETURN NULL;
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

-- Mends what Compare of package machine finds among ids. Outbox rows without a delivery came in past the trigger: by a
-- subscription, or as a replica. They get one; those that an earlier home may have sent so long ago that the provider
-- has forgotten it are held, and so are those whose identity has a delivery. Deliveries without an outbox row have
-- nothing to send, and go.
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
    SELECT o.id, o.free_hash, o.exporter,
           CASE WHEN o.reason IS NULL THEN 'pending' ELSE 'quarantined' END, o.reason,
           o.order_key, CASE WHEN o.order_key IS NULL THEN o.source ELSE coalesce(o.source, '') END
      FROM (SELECT *, CASE WHEN free_hash <> hash OR inserted_at < clock_timestamp() - interval '23 hours'
                           THEN coalesce(quarantine_reason, 'unstaged') ELSE quarantine_reason END AS reason
              FROM weir.outbox,
                   hashtextextended(encode(identity, 'hex'), 0) hash,
                   LATERAL (SELECT coalesce(max(identity_hash) + 1, hash) AS free_hash -- see weir.by_identity()
                              FROM weir.deliveries
                             WHERE identity_hash BETWEEN hash AND hash + 1000) f
             WHERE id = ANY (ids)) o
     WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = o.id)
     ORDER BY o.id
        ON CONFLICT (id) DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;
    IF staged > 0 THEN
        PERFORM nextval('weir.reopenings'); -- see weir.item_epoch()
    END IF;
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

-- Compares an item of weir.items_sql with those that were made under its row's key before. It looks under each of
-- prefixes, and own_prefix is that of the present key_version. The verdict is:
--
--   same      one of them has its payload and its creation time. ONLY THIS LETS A ROW GO WITHOUT A NEW ITEM.
--   new       there is none, or each is of an earlier key_version and of another row: its time differs. Without two times
--             to compare, it is another row's unless the table marks its rows and the payloads are known to be equal.
--   doubtful  in every other case
--
-- A key's doubtful items have the references KEY#2, KEY#3 and so on. free_ref is the next one under own_prefix.
CREATE OR REPLACE FUNCTION weir.recognise_item(item record, own_prefix text, prefixes text[], marks boolean, OUT verdict text, OUT free_ref text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix    text;
    number    integer;
    reference text;
    wanted    bytea;
    known     record;
    same_time boolean; -- NULL unless both have one
BEGIN
    verdict := 'new';
    FOREACH prefix IN ARRAY prefixes LOOP
        number := 0;
        LOOP
            number := number + 1;
            reference := concat(prefix, substr(item.subject_ref, length(own_prefix) + 1), '#' || nullif(number, 1));
            wanted := weir.identity(item.tenant_key, item.subject_kind, reference, item.exporter, item.destination_account,
                                    item.mode, item.mapping_version);
            SELECT o.payload, o.row_created_at, o.due_at INTO known FROM weir.by_identity(wanted) o
             UNION ALL
            SELECT NULL, r.row_created_at, NULL FROM weir.removed_items r WHERE r.identity = wanted;
            IF NOT FOUND THEN
                EXIT WHEN number > 1;
                CONTINUE; -- KEY#2 may be doubtful because of another item of its row
            END IF;

            same_time := weir.precise_time(known.row_created_at) = weir.precise_time(item.row_created_at);
            IF known.row_created_at IS NULL AND known.due_at = weir.precise_time(item.row_created_at) THEN
                same_time := true; -- items of release 0.9.0 have no creation time, but many became due at that very time
            END IF;
            IF same_time AND known.payload = item.payload THEN
                verdict := 'same';
                RETURN;
            ELSIF prefix = own_prefix OR coalesce(same_time, marks AND known.payload = item.payload) THEN
                verdict := 'doubtful';
            END IF;
        END LOOP;
        IF prefix = own_prefix THEN
            free_ref := reference;
        END IF;
    END LOOP;
END
$function$;

-- Reports whether the sequence of an outbox table gives keys that weir has moved before. keys are those of a page, which
-- MUST HAVE BEEN READ BEFORE this call.
--
-- A low key proves nothing: its row may have committed late, or have been set back to pending. But after a restart,
-- either the sequence is below the highest moved key, or it has given that key to another row. In the second case,
-- weir.recognise_item can judge each row by itself, unless the items are gone.
CREATE OR REPLACE FUNCTION weir.sequence_restarted(entry weir.outbox_tables, keys text[])
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    drawn      constant bigint := weir.last_drawn(to_regclass(entry.key_sequence));
    highest    constant bigint := entry.moved_keys -> 'highest';
    unknown    boolean; -- the row with the highest key is pending, and neither an item nor its time shows it as moved
BEGIN
    -- The signs pass while the held rows keep their old keys.
    IF EXISTS (SELECT FROM weir.held_rows h WHERE h.subscription = entry.name AND h.error = (SELECT weir.restart_error(entry))) THEN
        RETURN true;
    ELSIF highest IS NULL
          OR NOT EXISTS (SELECT FROM unnest(keys) key WHERE CASE WHEN key ~ '^[0-9]+$' THEN key::numeric <= least(highest, drawn) END) THEN
        RETURN false;
    ELSIF drawn < highest THEN
        RETURN true;
    END IF;

    EXECUTE format($sql$
        SELECT EXISTS (
            SELECT FROM %s
             WHERE %s = $1 AND (%s
                   ) AND NOT EXISTS (
                   SELECT FROM (%s) i
                    WHERE weir.precise_time(i.row_created_at) = $2
                       OR EXISTS (SELECT FROM weir.by_identity(weir.identity(i.tenant_key, i.subject_kind, i.subject_ref, i.exporter,
                                                                            i.destination_account, i.mode, i.mapping_version))
                                  OFFSET 0)))$sql$,
        entry.relation, entry.key, entry.settings ->> 'pending', weir.items_sql(entry, 'now()'))
       INTO unknown USING highest, (entry.moved_keys ->> 'created_at')::timestamptz;
    RETURN unknown;
EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
    RETURN false; -- the move holds the row that the settings fail for
END
$function$;

-- The items that a window has enqueued in this database, as far as they are kept. Those from before the correction of a
-- failover are left out, since the provider may have other values for them.
--
-- Items that were merged while the window could still change have the id of the one that stayed, and were made when it was.
CREATE OR REPLACE FUNCTION weir.window_items(w weir.windows)
 RETURNS TABLE(id bigint, made timestamp with time zone, at timestamp with time zone, value numeric)
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT item.*
  FROM (SELECT * FROM weir.address(w) OFFSET 0) a, LATERAL (
       SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz - m.seconds * interval '1 second', m.value
         FROM (SELECT * FROM weir.merged_items
                WHERE first_identity = weir.identity(w.tenant_key, 'window', ref || '/1', address ->> 'lane',
                                                     address ->> 'account', address ->> 'mode', a.mapping_version)
                  AND w.revision < 1000000
               OFFSET 0) k,
              LATERAL (SELECT * FROM weir.outbox WHERE (id, inserted_at) = (k.id, k.inserted_at) OFFSET 0) o,
              unnest(k.seconds[:w.revision], k.amounts[:w.revision]) m (seconds, value)
        UNION ALL
       SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz, (o.payload ->> 'value')::numeric
         FROM generate_series(w.revision - w.revision % 1000000 + 1, w.revision) n,
              weir.by_identity(weir.identity(w.tenant_key, 'window', ref || '/' || n, address ->> 'lane', address ->> 'account',
                                             address ->> 'mode', a.mapping_version)) o
       OFFSET 0) item
OFFSET 0
$function$;

CREATE OR REPLACE TRIGGER written_before BEFORE INSERT ON weir.outbox FOR EACH ROW
        WHEN (current_setting('weir.twins', true) = 'omit') EXECUTE FUNCTION weir.omit_repeat();

-- Whoever could find an item by its identity still can.
DO $$
DECLARE
    role regrole;
BEGIN
    FOR role IN SELECT grantee FROM pg_class, aclexplode(relacl)
                 WHERE oid = 'weir.deliveries'::regclass AND privilege_type = 'SELECT' AND grantee NOT IN (0, relowner)
                   AND has_function_privilege(grantee, 'weir.identity'::regproc, 'EXECUTE') LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.by_identity, weir.by_identities TO %s', role);
    END LOOP;
    FOR role IN SELECT DISTINCT grantee
                  FROM (SELECT relacl FROM pg_class WHERE oid = 'weir.outbox'::regclass
                         UNION ALL
                        SELECT attacl FROM pg_attribute WHERE attrelid = 'weir.outbox'::regclass) a (acl), aclexplode(acl)
                 WHERE privilege_type = 'INSERT' AND CASE WHEN grantee <> 0 THEN has_column_privilege(grantee, 'weir.outbox', 'identity', 'SELECT') END LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION weir.existing_item TO %s', role);
    END LOOP;
END
$$;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_payload_key;
DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_inherited_idx;

-- +goose Down

DROP INDEX CONCURRENTLY IF EXISTS weir.deliveries_inherited_idx;
CREATE INDEX CONCURRENTLY deliveries_inherited_idx ON weir.deliveries (id) WHERE identity_hash IS NULL;
DROP INDEX CONCURRENTLY IF EXISTS weir.outbox_payload_key;
CREATE UNIQUE INDEX CONCURRENTLY outbox_payload_key ON weir.outbox (identity, sha256(decode(replace( CASE
        WHEN (payload::text COLLATE "C") ~ '\.[0-9]*0[],}]' THEN regexp_replace(payload::text COLLATE "C",
        '("(?:[^"\\]|\\.)*")|\.0+(?![0-9])|(\.[0-9]*[1-9])0+(?![0-9])', '\1\2', 'g') ELSE payload::text END, chr(92),
        repeat(chr(92), 2)), 'escape')));

-- +goose StatementBegin
DROP TRIGGER IF EXISTS written_before ON weir.outbox;

-- The items that a window has enqueued in this database, as far as they are kept. Those from before the correction of a
-- failover are left out, since the provider may have other values for them.
--
-- Items that were merged while the window could still change have the id of the one that stayed, and were made when it was.
CREATE OR REPLACE FUNCTION weir.window_items(w weir.windows)
 RETURNS TABLE(id bigint, made timestamp with time zone, at timestamp with time zone, value numeric)
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT item.*
  FROM (SELECT * FROM weir.address(w) OFFSET 0) a, LATERAL (
       SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz - m.seconds * interval '1 second', m.value
         FROM (SELECT * FROM weir.merged_items
                WHERE first_identity = weir.identity(w.tenant_key, 'window', ref || '/1', address ->> 'lane',
                                                     address ->> 'account', address ->> 'mode', a.mapping_version)
                  AND w.revision < 1000000
               OFFSET 0) k,
              LATERAL (SELECT * FROM weir.outbox WHERE (id, inserted_at) = (k.id, k.inserted_at) OFFSET 0) o,
              unnest(k.seconds[:w.revision], k.amounts[:w.revision]) m (seconds, value)
        UNION ALL
       SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz, (o.payload ->> 'value')::numeric
         FROM weir.outbox o
        WHERE o.identity = ANY (ARRAY(
              SELECT weir.identity(w.tenant_key, 'window', ref || '/' || n, address ->> 'lane', address ->> 'account',
                                   address ->> 'mode', a.mapping_version)
                FROM generate_series(w.revision - w.revision % 1000000 + 1, w.revision) n))
       OFFSET 0) item
OFFSET 0
$function$;

-- Reports whether the sequence of an outbox table gives keys that weir has moved before. keys are those of a page, which
-- MUST HAVE BEEN READ BEFORE this call.
--
-- A low key proves nothing: its row may have committed late, or have been set back to pending. But after a restart,
-- either the sequence is below the highest moved key, or it has given that key to another row. In the second case,
-- weir.recognise_item can judge each row by itself, unless the items are gone.
CREATE OR REPLACE FUNCTION weir.sequence_restarted(entry weir.outbox_tables, keys text[])
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    drawn      constant bigint := weir.last_drawn(to_regclass(entry.key_sequence));
    highest    constant bigint := entry.moved_keys -> 'highest';
    unknown    boolean; -- the row with the highest key is pending, and neither an item nor its time shows it as moved
BEGIN
    -- The signs pass while the held rows keep their old keys.
    IF EXISTS (SELECT FROM weir.held_rows h WHERE h.subscription = entry.name AND h.error = (SELECT weir.restart_error(entry))) THEN
        RETURN true;
    ELSIF highest IS NULL
          OR NOT EXISTS (SELECT FROM unnest(keys) key WHERE CASE WHEN key ~ '^[0-9]+$' THEN key::numeric <= least(highest, drawn) END) THEN
        RETURN false;
    ELSIF drawn < highest THEN
        RETURN true;
    END IF;

    EXECUTE format($sql$
        SELECT EXISTS (
            SELECT FROM %s
             WHERE %s = $1 AND (%s
                   ) AND NOT EXISTS (
                   SELECT FROM (%s) i
                    WHERE weir.precise_time(i.row_created_at) = $2
                       OR EXISTS (SELECT FROM weir.outbox o
                                   WHERE o.identity = weir.identity(i.tenant_key, i.subject_kind, i.subject_ref, i.exporter,
                                                                    i.destination_account, i.mode, i.mapping_version)
                                  OFFSET 0)))$sql$,
        entry.relation, entry.key, entry.settings ->> 'pending', weir.items_sql(entry, 'now()'))
       INTO unknown USING highest, (entry.moved_keys ->> 'created_at')::timestamptz;
    RETURN unknown;
EXCEPTION WHEN data_exception OR cardinality_violation OR plpgsql_error THEN
    RETURN false; -- the move holds the row that the settings fail for
END
$function$;

-- Compares an item of weir.items_sql with those that were made under its row's key before. It looks under each of
-- prefixes, and own_prefix is that of the present key_version. The verdict is:
--
--   same      one of them has its payload and its creation time. ONLY THIS LETS A ROW GO WITHOUT A NEW ITEM.
--   new       there is none, or each is of an earlier key_version and of another row: its time differs. Without two times
--             to compare, it is another row's unless the table marks its rows and the payloads are known to be equal.
--   doubtful  in every other case
--
-- A key's doubtful items have the references KEY#2, KEY#3 and so on. free_ref is the next one under own_prefix.
CREATE OR REPLACE FUNCTION weir.recognise_item(item record, own_prefix text, prefixes text[], marks boolean, OUT verdict text, OUT free_ref text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix    text;
    number    integer;
    reference text;
    wanted    bytea;
    known     record;
    same_time boolean; -- NULL unless both have one
BEGIN
    verdict := 'new';
    FOREACH prefix IN ARRAY prefixes LOOP
        number := 0;
        LOOP
            number := number + 1;
            reference := concat(prefix, substr(item.subject_ref, length(own_prefix) + 1), '#' || nullif(number, 1));
            wanted := weir.identity(item.tenant_key, item.subject_kind, reference, item.exporter, item.destination_account,
                                    item.mode, item.mapping_version);
            SELECT o.payload, o.row_created_at, o.due_at INTO known FROM weir.outbox o WHERE o.identity = wanted
             UNION ALL
            SELECT NULL, r.row_created_at, NULL FROM weir.removed_items r WHERE r.identity = wanted;
            IF NOT FOUND THEN
                EXIT WHEN number > 1;
                CONTINUE; -- KEY#2 may be doubtful because of another item of its row
            END IF;

            same_time := weir.precise_time(known.row_created_at) = weir.precise_time(item.row_created_at);
            IF known.row_created_at IS NULL AND known.due_at = weir.precise_time(item.row_created_at) THEN
                same_time := true; -- items of release 0.9.0 have no creation time, but many became due at that very time
            END IF;
            IF same_time AND known.payload = item.payload THEN
                verdict := 'same';
                RETURN;
            ELSIF prefix = own_prefix OR coalesce(same_time, marks AND known.payload = item.payload) THEN
                verdict := 'doubtful';
            END IF;
        END LOOP;
        IF prefix = own_prefix THEN
            free_ref := reference;
        END IF;
    END LOOP;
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
     WHERE d.id = ANY (ARRAY[i.id]) -- d.id = i.id, in a form that allows only a look-up by index
       AND d.state = 'pending';
    IF staged < (SELECT count(*) FROM inserted) THEN -- another identity has the hash, or the twin is gone by now
        PERFORM weir.stage_item(i, false)
           FROM (SELECT * FROM inserted i WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = i.id OFFSET 0) OFFSET 0) i;
    END IF;
    RETURN NEW;
END
$function$;

-- Mends what Compare of package machine finds among ids. Outbox rows without a delivery came in past the trigger: by a
-- subscription, or as a replica. They get one; those that an earlier home may have sent so long ago that the provider
-- has forgotten it are held, and so are those whose identity has a delivery. Deliveries without an outbox row have
-- nothing to send, and go.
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
    IF staged > 0 THEN
        PERFORM nextval('weir.reopenings'); -- see weir.item_epoch()
    END IF;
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

-- The provider may report an item as failed before weir has written down that it was accepted. Such a report waits in
-- weir.suspects; the transaction that accepts the item applies it (T10), whichever relay that is, and whatever else it is
-- set to do. Only an UPDATE that sets accepted_at comes here, and mostly finds nothing in an index that is empty.
CREATE OR REPLACE FUNCTION weir.apply_reports()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    named bytea[];
BEGIN
    IF TG_RELID <> 'weir.deliveries'::regclass THEN
        RAISE EXCEPTION 'weir.apply_reports() is for weir.deliveries alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    named := ARRAY(SELECT s.identity FROM weir.suspects s WHERE s.identity IS NOT NULL AND s.settled_at IS NULL);
    IF named = '{}' THEN
        RETURN NULL;
    END IF;
    -- Whoever holds a row does the same with it: nobody waits here.
    -- The joins allow only look-ups by index, also in a plan that was made while the tables were empty.
    WITH late AS MATERIALIZED (
        SELECT d.id, (SELECT min(s.detail) FROM weir.suspects s WHERE s.identity = o.identity AND s.settled_at IS NULL) AS detail
          FROM (SELECT id, identity FROM weir.outbox WHERE identity = ANY (named) OFFSET 0) o
          JOIN weir.deliveries d ON d.id = ANY (ARRAY[o.id])
         WHERE d.state = 'accepted'
         ORDER BY d.id + 0
           FOR UPDATE OF d SKIP LOCKED
    )
    UPDATE weir.deliveries d
       SET state = 'rejected',
           from_state = 'accepted',
           last_error = l.detail
      FROM late l
     WHERE d.id = ANY (ARRAY[l.id])
       AND d.state = 'accepted';
    WITH over AS MATERIALIZED (
        SELECT s.id
          FROM weir.suspects s
         CROSS JOIN LATERAL (SELECT id FROM weir.outbox WHERE identity = s.identity OFFSET 0) o
         CROSS JOIN LATERAL (SELECT state FROM weir.deliveries WHERE id = o.id LIMIT 1) d
         WHERE s.identity = ANY (named)
           AND s.settled_at IS NULL
           AND d.state IN ('rejected', 'confirmed')
         ORDER BY s.id + 0
           FOR UPDATE OF s SKIP LOCKED
    )
    UPDATE weir.suspects s
       SET settled_at = clock_timestamp()
      FROM over
     WHERE s.id = ANY (ARRAY[over.id]);
    RETURN NULL;
END
$function$;

-- Where a window's items go. A destination is an object with the lane, the account, the mode, the customer, and the
-- provider's meter or the feature. A window keeps that of its first item, unless a person has replaced its latest item.
--
--   - ref is the beginning of its items' subject_ref. Each item adds its revision.
--   - configured is the destination by the settings, cutovers and payers as they are now. NULL: it has no customer.
--   - address is the destination of its next item.
--
-- If nobody pays for the window, configured has the key free. It also has the key shadow, which readers take to mean
-- that nothing is sent.
CREATE OR REPLACE FUNCTION weir.address(w weir.windows)
 RETURNS TABLE(ref text, mapping_version text, configured jsonb, address jsonb)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
WITH settings AS ( -- of the meter when the window began, and the cutover that holds for the window
    SELECT m.*, CASE WHEN EXISTS (SELECT FROM weir.cutovers)
                     THEN weir.cutover(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)) END AS cutover
      FROM weir.meters m
     WHERE m.meter = w.meter AND m.valid_from <= w.from_at
     ORDER BY m.valid_from DESC
     LIMIT 1
), route AS ( -- A cutover may name another lane than the settings do.
    SELECT coalesce(other ->> 'lane', exporter) AS lane,
           coalesce(other ->> 'account', account) AS account,
           coalesce(other ->> 'mapping_version', mapping_version) AS mapping_version,
           coalesce(other -> 'payload', payload) AS payload,
           coalesce((other ->> 'needs_customer')::boolean, needs_customer) AS needs_customer,
           mode,
           (cutover).at IS NOT NULL AND (cutover).route IS NULL AS in_shadow
      FROM settings, LATERAL (SELECT CASE WHEN (cutover).route ->> 'lane' <> exporter THEN (cutover).route END) cutover_route (other)
), paid AS (
    SELECT route.*,
           -- A deleted tenant's level goes on accruing without rows.
           payer.standing IN ('free', 'pending') OR payer.standing = 'unknown' AND w.rows = 0 AND route.needs_customer AS is_free,
           coalesce(payer.customer, (SELECT c.customer FROM weir.customers c
                                      WHERE c.tenant_key = w.tenant_key AND c.exporter = route.lane)) AS customer
      FROM route
      LEFT JOIN LATERAL (
           -- A window that couldn't be divided at a subscription's start is billed, and the comparison reports it.
           SELECT *
             FROM weir.payer(w.tenant_key, route.lane, w.meter, CASE
                  WHEN w.undivided AND (weir.payer(w.tenant_key, route.lane, w.meter, w.first_at)).standing = 'free' THEN w.last_at
                  ELSE coalesce(w.first_at, w.from_at) END)
            WHERE EXISTS (SELECT FROM weir.payers)
           OFFSET 0) payer ON true
), as_configured AS ( -- one row, also without a meter
    SELECT concat_ws('/', w.source, w.meter, to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                     CASE WHEN isfinite(w.to_at) THEN to_char(w.to_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') END,
                     CASE WHEN w.dimensions <> '{}' THEN encode(sha256(convert_to(w.dimensions, 'UTF8')), 'hex') END,
                     '@' || nullif(w.origin, '')) AS ref,
           lane, account, mapping_version,
           CASE WHEN is_free AND NOT in_shadow
                THEN jsonb_build_object('shadow', '', 'free', lane)
                WHEN NOT needs_customer OR customer IS NOT NULL
                THEN jsonb_build_object(CASE WHEN in_shadow THEN 'shadow' ELSE 'lane' END, lane, 'account', account, 'mode', mode,
                                        'customer', coalesce(customer, w.tenant_key))
                     || CASE WHEN payload ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', w.meter) END || payload
                WHEN in_shadow
                THEN jsonb_build_object('shadow', lane) END AS configured
      FROM (SELECT) one
      LEFT JOIN paid ON true
    OFFSET 0
)
SELECT ref, mapping_version, configured, coalesce(
       CASE WHEN w.revision = 0 AND configured ? 'shadow' THEN configured END,
       CASE WHEN w.revision > 0 AND w.destination IS DISTINCT FROM configured THEN (
            WITH RECURSIVE sent (depth, next_ref, destination) AS ( -- the latest item, and those that replace it
                SELECT 0, ref || '/' || w.revision, w.destination
                 UNION ALL
                SELECT sent.depth + 1, item.subject_ref || '~' || item.id,
                       item.payload - '{value,timestamp,dimensions}'::text[]
                       || jsonb_build_object('lane', item.exporter, 'account', item.destination_account, 'mode', item.mode)
                  FROM sent, LATERAL (
                       SELECT *
                         FROM weir.outbox
                        WHERE identity = ANY (ARRAY(
                              SELECT weir.identity(w.tenant_key, 'window', sent.next_ref, coalesce(sent.destination ->> 'lane', as_configured.lane),
                                                   either_account, either_mode, as_configured.mapping_version)
                                FROM unnest(ARRAY[sent.destination ->> 'account', as_configured.account]) either_account,
                                     unnest('{live,test}'::text[]) either_mode))
                        LIMIT 1) item)
            SELECT destination FROM sent WHERE depth = (SELECT max(depth) FROM sent)) END,
       w.destination,
       configured) AS address
  FROM as_configured
$function$;

DROP FUNCTION IF EXISTS weir.omit_repeat;

DROP FUNCTION IF EXISTS weir.refuse_twin;

DROP FUNCTION IF EXISTS weir.existing_item;

DROP FUNCTION IF EXISTS weir.by_identities;

DROP FUNCTION IF EXISTS weir.by_identity;
-- +goose StatementEnd
