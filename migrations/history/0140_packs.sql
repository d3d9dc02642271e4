-- +goose Up

-- +goose StatementBegin
-- The identity and id of every item that was ever packed. They outlive the pack, so that the item isn't billed again.
--
-- An index would write a page at random for each identity. This is a log-structured merge tree instead (O'Neil and others,
-- 1996). Its levels sort identities into nodes by their first 6, 9, … 30 bits. weir.pack adds to the first level, and
-- weir.sink_identities moves a full level into the next one, in the order of its nodes. A look-up reads a node of each level.
CREATE TABLE IF NOT EXISTS weir.packed_identities (
    node    integer NOT NULL,                                                -- a 1, and then those bits: see weir.identity_leaf
    entries bytea NOT NULL,                                                  -- each has 10 bytes of identity and 8 of id; the latest first

    CONSTRAINT packed_identities_pkey PRIMARY KEY (node)
) WITH (toast_tuple_target=8160);

-- Where a packed item is, by its id, at four bytes an item. weir.plan_packs writes an element before the item is packed, so
-- an item that has one may still be in weir.outbox.
CREATE TABLE IF NOT EXISTS weir.packed_ids (
    block bigint NOT NULL,                                                   -- id / 256
    steps integer[] NOT NULL,                                                -- element id % 256 + 1 is the id less weir.packs.leader

    CONSTRAINT packed_ids_pkey PRIMARY KEY (block)
);

-- Finished items of a lane that bills, which weir.pack has moved here from weir.outbox and weir.deliveries. A pack has up
-- to 500 items of one customer and meter, as an array for each column. Read them through weir.packed_items.
CREATE TABLE IF NOT EXISTS weir.packs (
    id                  bigint NOT NULL,                                     -- of its first item
    leader              bigint NOT NULL,                                     -- by which weir.packed_ids finds it; a few packs may share one
    last_id             bigint NOT NULL,
    mapping_id          bigint,

    -- Readers skip a pack by these, or take its sum.
    inserted_from       timestamptz NOT NULL,
    inserted_until      timestamptz NOT NULL,
    used_from           timestamptz NOT NULL,                                -- by weir.used_at
    used_until          timestamptz NOT NULL,
    accepted_from       timestamptz NOT NULL,
    accepted_until      timestamptz NOT NULL,
    confirmed_until     timestamptz,
    items               integer NOT NULL,
    unconfirmed         integer NOT NULL,                                    -- items that are accepted; the others are confirmed
    total               numeric,                                             -- NULL if a value is negative or no plain decimal, or after weir.unpack
    exporter            text COLLATE "C" NOT NULL,
    mode                text NOT NULL,
    tenant_key          text NOT NULL,
    subject_kind        text NOT NULL,
    destination_account text NOT NULL,
    mapping_version     text NOT NULL,
    customer            text,
    shared_payload      jsonb NOT NULL,                                      -- what all payloads have, without value and timestamp

    -- An element for each item, in the order of their ids. An array is NULL if all its elements would be.
    id_steps            integer[] NOT NULL,                                  -- from the pack's id; NULL if weir.unpack has taken the item out
    ref_starts          text[] NOT NULL,                                     -- subject_ref, up to a UUID at its end
    ref_uuids           uuid[],
    amounts             jsonb NOT NULL,                                      -- the payload's value, as it was written
    stamps              jsonb NOT NULL,                                      -- likewise its timestamp
    own_payloads        jsonb,                                               -- its other keys
    inserted            timestamptz[] NOT NULL,
    attempt_delays      bigint[] NOT NULL,                                   -- microseconds from then
    accept_delays       bigint[] NOT NULL,
    confirmed           timestamptz[],
    lease_tokens        bigint[] NOT NULL,
    provider_refs       text[],
    streamed            boolean[],
    rare_columns        jsonb,                                               -- an object of those that few items have

    CONSTRAINT packs_pkey PRIMARY KEY (id)
);

CREATE INDEX IF NOT EXISTS packs_awaiting_idx ON weir.packs (accepted_until) WHERE unconfirmed > 0;

CREATE INDEX IF NOT EXISTS packs_customer_idx ON weir.packs (hashtext(customer), inserted_until);

CREATE INDEX IF NOT EXISTS packs_leader_idx ON weir.packs (leader);

-- Tells whoever reads the WAL how this transaction changes the counts of a lane, by state: see weir.removals.
CREATE OR REPLACE FUNCTION weir.announce(lane text, counts jsonb)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    DELETE FROM weir.removals
     WHERE id = ANY (ARRAY(SELECT id FROM weir.removals WHERE merged_in IS NOT NULL FOR UPDATE SKIP LOCKED));
    INSERT INTO weir.removals (removed, merged_in) VALUES (jsonb_build_object(lane, counts), pg_current_xact_id());
END
$function$;
REVOKE ALL ON ROUTINE weir.announce(text,jsonb) FROM PUBLIC;

-- Raises what is wrong with the id, time, names or size of a new row of weir.outbox.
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
       AND NOT pg_has_role(caller, (SELECT relowner FROM pg_class WHERE oid = 'weir.outbox'::regclass), 'MEMBER')
       AND NOT EXISTS (SELECT FROM weir.removals WHERE merged_in = pg_current_xact_id()) THEN -- weir.unpack does too
        RAISE EXCEPTION 'weir.outbox: id and inserted_at are given by the database'
            USING ERRCODE = 'insufficient_privilege', HINT = 'Leave both columns out.';
    END IF;
    IF item.inserted_at < now() - interval '1 minute' THEN
        PERFORM nextval('weir.reopenings'); -- a restored row may have an old id: see weir.item_epoch()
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

-- Confirms packed items (T7), and returns their ids. The fence is that of an item which isn't packed: it is accepted, under
-- the given claim.
CREATE OR REPLACE FUNCTION weir.confirm_packed(ids bigint[], tokens bigint[])
 RETURNS SETOF bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    locked bigint[];
    at     timestamptz;
    lane   record;
BEGIN
    locked := ARRAY(SELECT id FROM weir.packs
                     WHERE leader = ANY (ARRAY(SELECT leader FROM weir.leaders(confirm_packed.ids)))
                     ORDER BY id + 0
                       FOR UPDATE);
    at := clock_timestamp();
    FOR lane IN
        WITH changed AS (
            UPDATE weir.packs k
               SET confirmed = next.confirmed,
                   confirmed_until = at,
                   unconfirmed = k.unconfirmed - cardinality(next.ids)
              FROM (SELECT * FROM weir.packs WHERE id = ANY (locked) OFFSET 0) was, LATERAL (
                   SELECT array_agg(CASE WHEN passes THEN at ELSE confirmed_at END) AS confirmed,
                          array_agg(item) FILTER (WHERE passes) AS ids
                     FROM (SELECT was.id + step AS item, confirmed_at,
                                  confirmed_at IS NULL AND (was.id + step, token) IN (
                                      SELECT * FROM unnest(confirm_packed.ids, tokens)) AS passes
                             FROM unnest(was.id_steps, was.lease_tokens, was.confirmed) i (step, token, confirmed_at)
                           OFFSET 0) items) next
             WHERE k.id = ANY (ARRAY[was.id])
               AND next.ids IS NOT NULL
         RETURNING k.exporter, next.ids
        )
        SELECT exporter, array_agg(item) AS items FROM changed, unnest(changed.ids) item GROUP BY exporter
    LOOP
        PERFORM weir.announce(lane.exporter, jsonb_build_object('packed_accepted', -cardinality(lane.items),
                                                                'packed_confirmed', cardinality(lane.items)));
        RETURN QUERY SELECT unnest(lane.items);
    END LOOP;
END
$function$;
REVOKE ALL ON ROUTINE weir.confirm_packed(bigint[],bigint[]) FROM PUBLIC;

-- An identity's node in the last level of weir.packed_identities. Each shift by three bits gives that of the level before.
CREATE OR REPLACE FUNCTION weir.identity_leaf(identity bytea)
 RETURNS integer
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
AS $function$
SELECT (((256 + get_byte(identity, 0)) * 256 + get_byte(identity, 1)) * 256 + get_byte(identity, 2)) * 64 + get_byte(identity, 3) / 4
$function$;
REVOKE ALL ON ROUTINE weir.identity_leaf(bytea) FROM PUBLIC;

-- Whoever removes one half of an item must remove the other in the same statement, as retention does.
-- After TRUNCATE, with which tests start over, no packed item is left, and outbox tables may use their keys again.
CREATE OR REPLACE FUNCTION weir.keep_together()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    torn bigint;
BEGIN
    IF TG_RELID NOT IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.keep_together() belongs to weir''s tables alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        UPDATE weir.outbox_tables SET moved_keys = '{}' WHERE moved_keys <> '{}';
        DELETE FROM weir.packs; -- not TRUNCATE, since the statement may name these tables too
        DELETE FROM weir.packed_ids;
        DELETE FROM weir.packed_identities;
        SELECT id INTO torn FROM weir.outbox LIMIT 1;
        IF NOT FOUND THEN
            SELECT id INTO torn FROM weir.deliveries LIMIT 1;
        END IF;
    ELSIF TG_RELID = 'weir.outbox'::regclass THEN
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.deliveries d WHERE d.id = r.id LIMIT 1) d LIMIT 1;
    ELSE
        SELECT r.id INTO torn FROM removed r
         CROSS JOIN LATERAL (SELECT FROM weir.outbox o WHERE o.id = r.id LIMIT 1) o
         WHERE NOT EXISTS (SELECT FROM weir.deliveries d WHERE d.id = r.id OFFSET 0) -- weir.unpack replaces rows
         LIMIT 1;
    END IF;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.%: this would leave half of item %', TG_TABLE_NAME, torn
            USING ERRCODE = 'restrict_violation',
                  HINT = 'Use weir abandon to give items up, and weir gc to remove them.';
    END IF;
    RETURN NULL;
END
$function$;

-- An id that no packed item's exceeds, and that some item has had; NULL if nothing was ever packed.
CREATE OR REPLACE FUNCTION weir.last_packed_id()
 RETURNS bigint
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN (SELECT max(block * 256 + place - 1)
              FROM (SELECT * FROM weir.packed_ids ORDER BY block DESC LIMIT 1) b, unnest(steps) WITH ORDINALITY s (step, place)
             WHERE step IS NOT NULL);
END
$function$;
REVOKE ALL ON ROUTINE weir.last_packed_id() FROM PUBLIC;

-- Groups those of some ids that may be packed by the leaders of their packs.
CREATE OR REPLACE FUNCTION weir.leaders(wanted bigint[])
 RETURNS TABLE(leader bigint, ids bigint[])
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT i.id - b.step, array_agg(i.id)
  FROM unnest(wanted) i (id),
       LATERAL (SELECT steps[i.id % 256 + 1] FROM weir.packed_ids WHERE block = i.id / 256 LIMIT 1) b (step)
 WHERE b.step IS NOT NULL
 GROUP BY 1
$function$;
REVOKE ALL ON ROUTINE weir.leaders(bigint[]) FROM PUBLIC;

-- Moves those of some items into weir.packs that weir.plan_packs has noted, that may be packed, and that nobody has locked.
-- It returns how many.
CREATE OR REPLACE FUNCTION weir.pack(lane text, ids bigint[])
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET work_mem TO '32MB'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    packed  bigint[];
    waiting integer;
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('weir.packs', 0));
    WITH chosen AS MATERIALIZED (
        SELECT o.id, l.leader, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode, o.mapping_version,
               o.inserted_at, o.identity, used_at, d.mapping_id, d.lease_token, d.first_attempt_at, d.accepted_at,
               d.confirmed_at, d.provider_ref, d.streamed, o.payload -> 'value' AS amount, o.payload -> 'timestamp' AS stamp,
               o.payload - '{value,timestamp}'::text[] AS rest, o.payload -> 'customer' AS customer,
               o.payload -> 'meter' AS meter, o.payload -> 'feature' AS feature,
               CASE WHEN right(o.subject_ref, 36) COLLATE "C" ~ '^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$'
                    THEN right(o.subject_ref, 36)::uuid END AS uuid,
               jsonb_strip_nulls(jsonb_build_object(
                   'order_key', o.order_key, 'source', o.source, 'traceparent', o.traceparent, 'row_created_at', o.row_created_at,
                   'attempts', nullif(d.attempts, 1), 'cleared_at', d.cleared_at, 'last_error', d.last_error,
                   'from_state', CASE d.state WHEN 'accepted' THEN nullif(d.from_state, 'leased') END)) AS rare
          FROM weir.leaders(pack.ids) l,
               LATERAL (SELECT * FROM weir.outbox WHERE id = ANY (l.ids) AND exporter = lane OFFSET 0) o,
               LATERAL (SELECT * FROM weir.deliveries WHERE id = o.id OFFSET 0 FOR UPDATE SKIP LOCKED) d,
               weir.may_pack(o.id, o.subject_kind, o.payload, o.inserted_at, d.state, d.accepted_at, d.provider_ref) used_at
    ), packs AS (
        INSERT INTO weir.packs (id, leader, last_id, mapping_id, inserted_from, inserted_until, used_from, used_until,
                                accepted_from, accepted_until, confirmed_until, items, unconfirmed, total, exporter, mode,
                                tenant_key, subject_kind, destination_account, mapping_version, customer, shared_payload,
                                id_steps, ref_starts, ref_uuids, amounts, stamps, own_payloads, inserted, attempt_delays,
                                accept_delays, confirmed, lease_tokens, provider_refs, streamed, rare_columns)
        SELECT min(id), leader, max(id), mapping_id, min(inserted_at), max(inserted_at), min(used_at), max(used_at),
               min(accepted_at), max(accepted_at), max(confirmed_at), count(*), count(*) - count(confirmed_at),
               CASE WHEN count(value) = count(*) THEN sum(value) END, lane, mode,
               tenant_key, subject_kind, destination_account, mapping_version, customer #>> '{}',
               CASE WHEN every(rest = first_rest) THEN first_rest
                    ELSE jsonb_strip_nulls(jsonb_build_object('customer', customer, 'meter', meter, 'feature', feature)) END,
               array_agg(id - first_id), array_agg(CASE WHEN uuid IS NULL THEN subject_ref ELSE left(subject_ref, -36) END),
               CASE WHEN count(uuid) > 0 THEN array_agg(uuid) END, jsonb_agg(amount), jsonb_agg(stamp),
               CASE WHEN NOT every(rest = first_rest) THEN jsonb_agg(rest - shared_keys) END, array_agg(inserted_at),
               array_agg((date_part('epoch', first_attempt_at - inserted_at) * 1e6)::bigint),
               array_agg((date_part('epoch', accepted_at - inserted_at) * 1e6)::bigint),
               CASE WHEN count(confirmed_at) > 0 THEN array_agg(confirmed_at) END, array_agg(lease_token),
               CASE WHEN count(provider_ref) > 0 THEN array_agg(provider_ref) END,
               CASE WHEN count(streamed) > 0 THEN array_agg(streamed) END,
               CASE WHEN bool_or(rare <> '{}') THEN jsonb_agg(rare) END
          FROM (SELECT *, first_value(id) OVER one_pack AS first_id, first_value(rest) OVER one_pack AS first_rest,
                       ARRAY[CASE jsonb_typeof(customer) WHEN 'string' THEN 'customer' END,
                             CASE jsonb_typeof(meter) WHEN 'string' THEN 'meter' END,
                             CASE jsonb_typeof(feature) WHEN 'string' THEN 'feature' END] AS shared_keys,
                       CASE WHEN amount #>> '{}' COLLATE "C" ~ '^(?:0|[1-9][0-9]{0,29})(?:[.][0-9]{1,30})?$'
                            THEN (amount #>> '{}')::numeric END AS value
                  FROM chosen
                WINDOW one_pack AS (PARTITION BY leader, mapping_id, mode, tenant_key, subject_kind, destination_account,
                                                 mapping_version, customer, meter, feature ORDER BY id)) item
         GROUP BY leader, mapping_id, mode, tenant_key, subject_kind, destination_account, mapping_version, customer, meter,
                  feature, first_rest
    ), identities AS (
        INSERT INTO weir.packed_identities AS known (node, entries)
        SELECT weir.identity_leaf(identity) >> 24, string_agg(substr(identity, 1, 10) || int8send(id), '')
          FROM chosen
         GROUP BY 1
            ON CONFLICT (node) DO UPDATE SET entries = excluded.entries || known.entries
    )
    SELECT array_agg(id ORDER BY id), count(*) - count(confirmed_at) INTO packed, waiting FROM chosen;
    IF packed IS NULL THEN
        RETURN 0;
    END IF;

    PERFORM weir.announce(lane, jsonb_build_object('accepted', waiting, 'confirmed', cardinality(packed) - waiting,
                                                   'packed_accepted', waiting, 'packed_confirmed', cardinality(packed) - waiting));
    WITH states AS (DELETE FROM weir.deliveries WHERE id = ANY (packed))
    DELETE FROM weir.outbox WHERE id = ANY (packed);
    RETURN cardinality(packed);
END
$function$;
REVOKE ALL ON ROUTINE weir.pack(text,bigint[]) FROM PUBLIC;

-- The id under which an identity was last packed, or NULL. Retention may have removed that item since, or weir.unpack may
-- have put it back.
CREATE OR REPLACE FUNCTION weir.packed_id(identity bytea)
 RETURNS bigint
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET enable_bitmapscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    leaf  integer := CASE length(identity) WHEN 32 THEN weir.identity_leaf(identity) END;
    start bytea := substr(identity, 1, 10);
    known bytea;
BEGIN
    SELECT entries
      INTO known
      FROM weir.packed_identities
     WHERE node = ANY (ARRAY[leaf >> 24, leaf >> 21, leaf >> 18, leaf >> 15, leaf >> 12, leaf >> 9, leaf >> 6, leaf >> 3, leaf])
       AND position(start IN entries) > 0
     ORDER BY node;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    RETURN ('x' || encode(substr(known, position(start IN known) + 10, 8), 'hex'))::bit(64)::bigint;
END
$function$;
REVOKE ALL ON ROUTINE weir.packed_id(bytea) FROM PUBLIC;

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
REVOKE ALL ON ROUTINE weir.packed_twin(bytea) FROM PUBLIC;

-- Notes for each of some items with which others weir.pack is to pack it. Those of one pack lie far apart, so noting them
-- when they are packed would write each row of weir.packed_ids many times.
CREATE OR REPLACE FUNCTION weir.plan_packs(ids bigint[], leaders bigint[])
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('weir.packs', 0)); -- the note of a packed item must not change
    INSERT INTO weir.packed_ids AS known (block, steps)
    SELECT block, ARRAY(SELECT steps[array_position(places, place)] FROM generate_series(0, 255) place)
      FROM (SELECT i.id / 256 AS block, array_agg((i.id % 256)::integer) AS places, array_agg((i.id - i.leader)::integer) AS steps
              FROM unnest(ids, leaders) i (id, leader)
             WHERE (SELECT true FROM weir.deliveries WHERE id = i.id)
             GROUP BY 1) b
     ORDER BY block
        ON CONFLICT (block) DO UPDATE
       SET steps = ARRAY(SELECT coalesce(planned, earlier) FROM unnest(excluded.steps, known.steps) s (planned, earlier));
END
$function$;
REVOKE ALL ON ROUTINE weir.plan_packs(bigint[],bigint[]) FROM PUBLIC;

-- Why an item must not be sent, if the packed item "earlier" has its identity: repeated, or removed if retention has removed
-- that one since. It is NULL if a person has then requeued the item.
CREATE OR REPLACE FUNCTION weir.repeat_reason(item bigint, earlier bigint)
 RETURNS text
 LANGUAGE plpgsql
 STABLE STRICT
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    RETURN CASE WHEN EXISTS (SELECT FROM weir.packed(ARRAY[earlier])) THEN 'repeated'
                WHEN NOT EXISTS (SELECT FROM weir.operations WHERE item_id = item AND action = 'requeue') THEN 'removed' END;
END
$function$;
REVOKE ALL ON ROUTINE weir.repeat_reason(bigint,bigint) FROM PUBLIC;

-- Moves some nodes of a full level of weir.packed_identities into the next level, and reports whether there were any.
--
-- Identities are hashes, so a level's nodes fill alike, and its last one stands for all. That one is moved last.
CREATE OR REPLACE FUNCTION weir.sink_identities()
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    full_level integer; -- its number of bits
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended('weir.packs', 0));
    SELECT max(bits)
      INTO full_level
      FROM generate_series(6, 27, 3) bits
     WHERE (SELECT length(entries) FROM weir.packed_identities WHERE node = (2 << bits) - 1) > 18 * 128;
    IF full_level IS NULL THEN
        RETURN false;
    END IF;
    WITH taken AS (
        DELETE FROM weir.packed_identities
         WHERE node = ANY (ARRAY(SELECT node FROM weir.packed_identities
                                  WHERE node >= 1 << full_level AND node < 2 << full_level
                                  ORDER BY node
                                  LIMIT 256))
        RETURNING entries
    )
    INSERT INTO weir.packed_identities AS known (node, entries)
    SELECT weir.identity_leaf(entry) >> (27 - full_level), string_agg(entry, '' ORDER BY place)
      FROM (SELECT entries || '' AS entries FROM taken OFFSET 0) t, -- unpacked once, if Postgres has compressed it
           LATERAL (SELECT place, substr(entries, place, 18) AS entry FROM generate_series(1, length(entries), 18) place OFFSET 0) e
     GROUP BY 1
     ORDER BY 1
        ON CONFLICT (node) DO UPDATE SET entries = excluded.entries || known.entries;
    RETURN true;
END
$function$;
REVOKE ALL ON ROUTINE weir.sink_identities() FROM PUBLIC;

-- The second of a payload's usage, or NULL if it isn't plain. A payload may contain anything, so no text is cast before it
-- has matched.
CREATE OR REPLACE FUNCTION weir.used_at(payload jsonb)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE PARALLEL SAFE
AS $function$
SELECT CASE WHEN jsonb_typeof(payload -> 'timestamp') = 'number' AND payload ->> 'timestamp' COLLATE "C" ~ '^[0-9]{1,11}$'
            THEN to_timestamp((payload ->> 'timestamp')::bigint)
            WHEN payload ->> 'timestamp' COLLATE "C"
               ~ ('^(?:20[0-9][0-9]-(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                  || '|20(?:[02468][048]|[13579][26])-02-29)T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]+)?'
                  || '(?:Z|[-+](?:0[0-9]|1[0-5]):[0-5][0-9])$')
            THEN (left(payload ->> 'timestamp', 19) || ltrim(substr(payload ->> 'timestamp', 20), '.0123456789'))::timestamptz END
$function$;
REVOKE ALL ON ROUTINE weir.used_at(jsonb) FROM PUBLIC;

-- Returns the time of an item's usage if it may be packed, or else no row. Stripe drops a repeat and takes a cancellation
-- for a day, so the item must be finished for two.
--
-- The few items that people or rules go back to stay as they are: cancellations, carries, replacements, those that the
-- provider had already and that aren't confirmed, and those that stand for merged ones.
CREATE OR REPLACE FUNCTION weir.may_pack(item_id bigint, subject_kind text, payload jsonb, inserted_at timestamp with time zone, state text, accepted_at timestamp with time zone, provider_ref text)
 RETURNS SETOF timestamp with time zone
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT used_at
  FROM (SELECT weir.used_at(payload) OFFSET 0) u (used_at)
 WHERE greatest(inserted_at, accepted_at, coalesce(used_at, 'infinity')) < now() - interval '48 hours'
   AND (state = 'confirmed' OR state = 'accepted' AND starts_with(provider_ref, 'duplicate') IS NOT TRUE)
   AND subject_kind NOT IN ('adjustment', 'carry', 'threshold')
   AND payload ? 'value'
   AND octet_length(payload::text) <= 16384
   AND NOT EXISTS (SELECT FROM weir.packs k WHERE k.id = item_id OFFSET 0) -- weir.unpack has taken it out of that pack
   AND NOT EXISTS (SELECT FROM weir.operations p WHERE p.item_id = may_pack.item_id AND p.action = 'replace' OFFSET 0)
   AND (subject_kind <> 'window' OR NOT EXISTS (SELECT FROM weir.merged_items m WHERE m.id = item_id OFFSET 0))
$function$;
REVOKE ALL ON ROUTINE weir.may_pack(bigint,text,jsonb,timestamp with time zone,text,timestamp with time zone,text) FROM PUBLIC;

-- The items in weir.packs, with the columns that they had in weir.outbox and weir.deliveries. The columns from "pack" on are
-- the pack's. A statement needs a condition on one that has an index, or it unpacks all of history.
CREATE OR REPLACE VIEW weir.packed_items AS
SELECT k.id + i.id_step AS id, k.tenant_key, k.subject_kind, concat(i.ref_start, i.ref_uuid) AS subject_ref,
       k.exporter COLLATE "default" AS exporter, k.destination_account, k.mode, k.mapping_version,
       k.shared_payload || coalesce(i.own_payload, '{}') || jsonb_build_object('value', i.amount, 'timestamp', i.stamp) AS payload,
       i.rare ->> 'order_key' AS order_key, i.rare ->> 'source' AS source, i.rare ->> 'traceparent' AS traceparent,
       i.inserted_at,
       sha256(decode(replace(concat_ws(chr(31), k.tenant_key, k.subject_kind, concat(i.ref_start, i.ref_uuid), k.exporter,
                                       k.destination_account, k.mode, k.mapping_version), chr(92), repeat(chr(92), 2)), 'escape')) AS identity,
       (i.rare ->> 'row_created_at')::timestamptz AS row_created_at,
       CASE WHEN i.confirmed_at IS NULL THEN 'accepted' ELSE 'confirmed' END AS state,
       CASE WHEN i.confirmed_at IS NULL THEN coalesce(i.rare ->> 'from_state', 'leased') ELSE 'accepted' END AS from_state,
       coalesce((i.rare ->> 'attempts')::integer, 1) AS attempts, i.lease_token, i.inserted_at AS next_attempt_at,
       i.inserted_at + i.attempt_delay * interval '1 microsecond' AS first_attempt_at,
       i.inserted_at + i.accept_delay * interval '1 microsecond' AS accepted_at, i.confirmed_at,
       (i.rare ->> 'cleared_at')::timestamptz AS cleared_at, i.provider_ref, i.rare ->> 'last_error' AS last_error,
       k.mapping_id, i.streamed, false AS open, false AS attention, NULL::text AS lease_owner,
       NULL::timestamptz AS lease_expires_at, NULL::text AS quarantine_reason, NULL::timestamptz AS abandoned_at,
       NULL::text AS abandoned_by, NULL::text AS abandon_reason,
       k.id AS pack, k.leader, k.last_id, k.customer, k.unconfirmed, k.inserted_from, k.inserted_until, k.used_from,
       k.used_until, k.accepted_from, k.accepted_until
  FROM weir.packs k, LATERAL (
       SELECT unnest(k.id_steps) AS id_step, unnest(k.ref_starts) AS ref_start, unnest(k.ref_uuids) AS ref_uuid,
              jsonb_array_elements(k.amounts) AS amount, jsonb_array_elements(k.stamps) AS stamp,
              jsonb_array_elements(k.own_payloads) AS own_payload, unnest(k.inserted) AS inserted_at,
              unnest(k.attempt_delays) AS attempt_delay, unnest(k.accept_delays) AS accept_delay,
              unnest(k.confirmed) AS confirmed_at, unnest(k.lease_tokens) AS lease_token,
              unnest(k.provider_refs) AS provider_ref, unnest(k.streamed) AS streamed,
              jsonb_array_elements(k.rare_columns) AS rare) i
 WHERE i.id_step IS NOT NULL;

-- Those of some items that are packed. Each pack is read once, so ask for many ids in one call.
CREATE OR REPLACE FUNCTION weir.packed(wanted bigint[])
 RETURNS SETOF weir.packed_items
 LANGUAGE plpgsql
 STABLE ROWS 10
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
BEGIN
    IF cardinality(wanted) > 0 THEN
        RETURN QUERY
        SELECT p.*
          FROM weir.leaders(wanted) l,
               LATERAL (SELECT * FROM weir.packed_items WHERE leader = l.leader AND id = ANY (l.ids) OFFSET 0) p;
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.packed(bigint[]) FROM PUBLIC;

-- Some items, packed or not. The pack's columns are NULL for one that isn't.
CREATE OR REPLACE FUNCTION weir.items_by_id(wanted bigint[])
 RETURNS SETOF weir.packed_items
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT o.id, o.tenant_key, o.subject_kind, o.subject_ref, o.exporter, o.destination_account, o.mode, o.mapping_version,
       o.payload, o.order_key, o.source, o.traceparent, o.inserted_at, o.identity, o.row_created_at, d.state, d.from_state,
       d.attempts, d.lease_token, d.next_attempt_at, d.first_attempt_at, d.accepted_at, d.confirmed_at, d.cleared_at,
       d.provider_ref, d.last_error, d.mapping_id, d.streamed, d.open, d.attention, d.lease_owner, d.lease_expires_at,
       d.quarantine_reason, d.abandoned_at, d.abandoned_by, d.abandon_reason,
       NULL::bigint, NULL::bigint, NULL::bigint, NULL::text, NULL::integer, NULL::timestamptz, NULL::timestamptz,
       NULL::timestamptz, NULL::timestamptz, NULL::timestamptz, NULL::timestamptz
  FROM (SELECT * FROM weir.outbox WHERE id = ANY (wanted) OFFSET 0) o,
       LATERAL (SELECT * FROM weir.deliveries WHERE id = o.id LIMIT 1) d
 UNION ALL
SELECT * FROM weir.packed(wanted)
$function$;
REVOKE ALL ON ROUTINE weir.items_by_id(bigint[]) FROM PUBLIC;

-- The items with some identities, packed or not. Only an identity that weir.outbox lacks costs reads in all of history.
CREATE OR REPLACE FUNCTION weir.items_by_identity(wanted bytea[])
 RETURNS SETOF weir.packed_items
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT i.*
  FROM (SELECT ARRAY(SELECT coalesce((SELECT id FROM weir.by_identity(one) LIMIT 1), weir.packed_id(one)) FROM unnest(wanted) one)
        OFFSET 0) found (ids),
       weir.items_by_id(found.ids) i
$function$;
REVOKE ALL ON ROUTINE weir.items_by_identity(bytea[]) FROM PUBLIC;

-- The packed items with some identities. Each identity costs reads at random in all of history.
CREATE OR REPLACE FUNCTION weir.packed_by_identity(wanted bytea[])
 RETURNS SETOF weir.packed_items
 LANGUAGE plpgsql
 STABLE ROWS 10
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    ids bigint[] := array_remove(ARRAY(SELECT weir.packed_id(i) FROM unnest(wanted) i), NULL);
BEGIN
    IF ids <> '{}' THEN
        RETURN QUERY SELECT * FROM weir.packed(ids);
    END IF;
END
$function$;
REVOKE ALL ON ROUTINE weir.packed_by_identity(bytea[]) FROM PUBLIC;

-- Puts some packed items back into weir.outbox and weir.deliveries, where every transition is possible, and returns how many.
-- A later row with an item's identity makes room for it: that could never be sent, and weir.operations keeps its payload.
CREATE OR REPLACE FUNCTION weir.unpack(identities bytea[])
 RETURNS integer
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    named   bigint[] := ARRAY(SELECT weir.packed_id(i) FROM unnest(identities) i);
    k       record;
    twin    record;
    members weir.packed_items[];
    ids     bigint[];
    waiting integer;
    staged  jsonb;
    brought integer := 0;
BEGIN
    FOR k IN SELECT id, exporter FROM weir.packs
              WHERE leader = ANY (ARRAY(SELECT leader FROM weir.leaders(named)))
              ORDER BY id + 0
                FOR UPDATE
    LOOP
        SELECT array_agg(p), array_agg(p.id), count(*) - count(p.confirmed_at)
          INTO members, ids, waiting
          FROM weir.packed_items p
         WHERE p.pack = k.id
           AND p.id IN (SELECT unnest(named)) IS TRUE;
        CONTINUE WHEN ids IS NULL;
        FOR twin IN SELECT o.id, o.payload, d.state, m.id AS original
                      FROM unnest(members) m, weir.by_identity(m.identity) o,
                           LATERAL (SELECT state FROM weir.deliveries WHERE id = o.id FOR UPDATE) d
        LOOP
            PERFORM weir.announce(k.exporter, jsonb_build_object(twin.state, 1));
            INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
            VALUES ('weir', 'abandon', twin.id, twin.state, twin.state,
                    left(format('it repeated item %s, with the payload %s', twin.original, twin.payload), 2000));
            WITH state AS (DELETE FROM weir.deliveries WHERE id = twin.id)
            DELETE FROM weir.outbox WHERE id = twin.id;
        END LOOP;
        UPDATE weir.packs
           SET id_steps = ARRAY(SELECT CASE WHEN id + step <> ALL (ids) THEN step END FROM unnest(id_steps) step),
               items = items - cardinality(ids),
               unconfirmed = unconfirmed - waiting,
               total = NULL
         WHERE id = k.id;
        DELETE FROM weir.packs WHERE id = k.id AND items = 0;
        PERFORM weir.announce(k.exporter, jsonb_build_object('packed_accepted', -waiting,
                                                             'packed_confirmed', waiting - cardinality(ids)));
        INSERT INTO weir.outbox (id, tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version,
                                 payload, order_key, source, traceparent, inserted_at, row_created_at)
        OVERRIDING SYSTEM VALUE
        SELECT id, tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version,
               payload, order_key, source, traceparent, inserted_at, row_created_at
          FROM unnest(members);
        -- The triggers have staged them like restored rows.
        WITH gone AS (
            DELETE FROM weir.deliveries WHERE id = ANY (ids)
            RETURNING id, identity_hash, state, order_key, source
        ), states AS (
            INSERT INTO weir.deliveries (id, identity_hash, exporter, order_key, source, state, from_state, attempts, lease_token,
                                         next_attempt_at, first_attempt_at, accepted_at, confirmed_at, cleared_at, provider_ref,
                                         last_error, mapping_id, streamed)
            SELECT id, g.identity_hash, exporter, g.order_key, g.source, i.state, from_state, attempts, lease_token,
                   next_attempt_at, first_attempt_at, accepted_at, confirmed_at, cleared_at, provider_ref,
                   last_error, mapping_id, streamed
              FROM gone g JOIN unnest(members) i USING (id)
        )
        SELECT jsonb_object_agg(state, n) INTO staged FROM (SELECT state, count(*) AS n FROM gone GROUP BY state) s;
        PERFORM weir.announce(k.exporter, staged);
        brought := brought + cardinality(ids);
    END LOOP;
    RETURN brought;
END
$function$;
REVOKE ALL ON ROUTINE weir.unpack(bytea[]) FROM PUBLIC;

-- Each item with its state: the rows of weir.outbox and weir.deliveries, joined, and the packed items. Those come in two
-- parts, so that a condition on the state skips them.
CREATE OR REPLACE VIEW weir.items AS
SELECT o.id, d.state, o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
       o.mapping_version, 'weir_' || encode(o.identity, 'hex') AS identifier, o.payload, o.order_key, o.source,
       o.traceparent, o.inserted_at, d.from_state, d.attempts, d.next_attempt_at, d.first_attempt_at, d.lease_owner,
       d.lease_expires_at, d.lease_token, d.provider_ref, d.accepted_at, d.confirmed_at, d.last_error,
       d.quarantine_reason, d.abandoned_at, d.abandoned_by, d.abandon_reason
  FROM weir.outbox o
  JOIN weir.deliveries d USING (id)
 UNION ALL
SELECT id, part, exporter, tenant_key, subject_kind, subject_ref, destination_account, mode,
       mapping_version, 'weir_' || encode(identity, 'hex'), payload, order_key, source,
       traceparent, inserted_at, from_state, attempts, next_attempt_at, first_attempt_at, lease_owner,
       lease_expires_at, lease_token, provider_ref, accepted_at, confirmed_at, last_error,
       quarantine_reason, abandoned_at, abandoned_by, abandon_reason
  FROM (SELECT *, 'accepted' AS part FROM weir.packed_items WHERE unconfirmed > 0 AND confirmed_at IS NULL
         UNION ALL
        SELECT *, 'confirmed' FROM weir.packed_items WHERE confirmed_at IS NOT NULL) p;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
CREATE OR REPLACE VIEW weir.items AS
SELECT o.id, d.state, o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
       o.mapping_version, 'weir_' || encode(o.identity, 'hex') AS identifier, o.payload, o.order_key, o.source,
       o.traceparent, o.inserted_at, d.from_state, d.attempts, d.next_attempt_at, d.first_attempt_at, d.lease_owner,
       d.lease_expires_at, d.lease_token, d.provider_ref, d.accepted_at, d.confirmed_at, d.last_error,
       d.quarantine_reason, d.abandoned_at, d.abandoned_by, d.abandon_reason
  FROM weir.outbox o
  JOIN weir.deliveries d USING (id);

DROP ROUTINE IF EXISTS weir.unpack(bytea[]);

DROP ROUTINE IF EXISTS weir.packed_by_identity(bytea[]);

DROP ROUTINE IF EXISTS weir.items_by_identity(bytea[]);

DROP ROUTINE IF EXISTS weir.items_by_id(bigint[]);

DROP ROUTINE IF EXISTS weir.packed(bigint[]);

DROP VIEW IF EXISTS weir.packed_items;

DROP ROUTINE IF EXISTS weir.may_pack(bigint,text,jsonb,timestamp with time zone,text,timestamp with time zone,text);

DROP ROUTINE IF EXISTS weir.used_at(jsonb);

DROP ROUTINE IF EXISTS weir.sink_identities();

DROP ROUTINE IF EXISTS weir.repeat_reason(bigint,bigint);

DROP ROUTINE IF EXISTS weir.plan_packs(bigint[],bigint[]);

DROP ROUTINE IF EXISTS weir.packed_twin(bytea);

DROP ROUTINE IF EXISTS weir.packed_id(bytea);

DROP ROUTINE IF EXISTS weir.pack(text,bigint[]);

DROP ROUTINE IF EXISTS weir.leaders(bigint[]);

DROP ROUTINE IF EXISTS weir.last_packed_id();

CREATE OR REPLACE FUNCTION weir.keep_together()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    torn bigint;
BEGIN
    IF TG_RELID NOT IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass) OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.keep_together() belongs to weir''s tables alone' USING ERRCODE = 'insufficient_privilege';
    ELSIF TG_OP = 'TRUNCATE' THEN
        UPDATE weir.outbox_tables SET moved_keys = '{}' WHERE moved_keys <> '{}';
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
$function$;

DROP ROUTINE IF EXISTS weir.identity_leaf(bytea);

DROP ROUTINE IF EXISTS weir.confirm_packed(bigint[],bigint[]);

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
    IF item.inserted_at < now() - interval '1 minute' THEN
        PERFORM nextval('weir.reopenings'); -- a restored row may have an old id: see weir.item_epoch()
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

DROP ROUTINE IF EXISTS weir.announce(text,jsonb);

DROP INDEX IF EXISTS weir.packs_leader_idx;

DROP INDEX IF EXISTS weir.packs_customer_idx;

DROP INDEX IF EXISTS weir.packs_awaiting_idx;

DROP TABLE IF EXISTS weir.packs;

DROP TABLE IF EXISTS weir.packed_ids;

DROP TABLE IF EXISTS weir.packed_identities;
-- +goose StatementEnd
