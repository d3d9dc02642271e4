-- +goose Up

-- +goose StatementBegin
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
                              weir.identity(
                              w.tenant_key, 'window', sent.next_ref, coalesce(sent.destination ->> 'lane', as_configured.lane),
                              either_account, either_mode, as_configured.mapping_version) wanted, LATERAL (
                              SELECT id, subject_ref, payload, exporter, destination_account, mode FROM weir.by_identity(wanted)
                               UNION ALL -- A packed item isn't replaced, so it tells only a destination that the window lacks.
                              SELECT id, subject_ref, payload, exporter, destination_account, mode
                                FROM weir.packed_by_identity(ARRAY[wanted])
                               WHERE sent.destination IS NULL) o
                        LIMIT 1) item)
            SELECT destination FROM sent WHERE depth = (SELECT max(depth) FROM sent)) END,
       w.destination,
       configured) AS address
  FROM as_configured
$function$;

-- What the earlier lines of a billing period bill for a last value. Each bills the latest item that reached it in time.
-- If that is in doubt, the higher level counts, so the period is never billed too much. A window stands for its items
-- if those are gone.
CREATE OR REPLACE FUNCTION weir.billed_level(tenants text[], meter_name text, target jsonb, moment timestamp with time zone)
 RETURNS numeric
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    during tstzrange;
    closed timestamptz;
    billed numeric := 0;
    names  jsonb[]; -- those that the destination has had on a line
BEGIN
    FOR during, closed IN SELECT * FROM weir.earlier_lines(tenants, meter_name, target ->> 'customer', moment) LOOP
        names := ARRAY(
                 SELECT name
                   FROM (SELECT destination FROM weir.windows
                          WHERE tenant_key = ANY (tenants) AND meter = meter_name AND aggregate = 'last' AND revision > 0
                            AND from_at < upper(during) AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour'
                          UNION
                         SELECT target
                         OFFSET 0) d (name)
                  WHERE weir.same_meter(name, target));
        SELECT billed + greatest((max(possible))[2], (max(certain))[2], 0) INTO billed
          FROM (SELECT i.*
                  FROM unnest(names) name, weir.windows w, LATERAL (
                       SELECT max(item) AS possible,
                              max(item) FILTER (WHERE stamp < date_trunc('minute', upper(during))
                                                  AND coalesce(merged.accepted <= upper(during), accepted_at < upper(during))) AS certain
                         FROM (SELECT) one
                         LEFT JOIN LATERAL (
                              WITH own AS MATERIALIZED (SELECT * FROM weir.window_items(w))
                              SELECT own.*, d.first_attempt_at, d.accepted_at FROM own JOIN weir.deliveries d USING (id)
                               UNION ALL
                              SELECT p.id, p.inserted_at, (p.payload ->> 'timestamp')::timestamptz,
                                     (p.payload ->> 'value')::numeric, p.first_attempt_at, p.accepted_at
                                FROM weir.packed(ARRAY(SELECT id FROM own)) p
                               WHERE w.from_at < now() - interval '1 day') sent ON true
                         LEFT JOIN LATERAL ( -- Merged levels differ in their timestamps. These times are rounded up.
                              SELECT sent.at + m.attempt_delay * interval '1 second' AS attempted,
                                     sent.at + m.accept_delay * interval '1 second' AS accepted
                                FROM weir.merged_items k,
                                     unnest(k.seconds, k.attempt_delays, k.accept_delays) m (seconds, attempt_delay, accept_delay)
                               WHERE (k.id, k.inserted_at) = (sent.id, sent.made)
                                 AND sent.at + m.seconds * interval '1 second'
                                   = (SELECT (o.payload ->> 'timestamp')::timestamptz FROM weir.outbox o WHERE o.id = sent.id)
                              OFFSET 0) merged ON true,
                              coalesce(at, billed_at) stamp,
                              LATERAL (SELECT ARRAY[extract(epoch FROM stamp), coalesce(value, emitted)]) v (item)
                        WHERE stamp <@ during
                          AND (coalesce(merged.attempted - interval '0.999999 s', first_attempt_at, made) < closed) IS NOT FALSE) i
                 WHERE hashtext(meter || destination::text) = hashtext(meter_name || name::text) AND destination = name
                   AND aggregate || '' = 'last' AND revision > 0 AND from_at < upper(during)
                   AND billed_at < upper(during) + interval '1 hour' -- one that a late edge has torn has items on both sides
                   AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour' AND possible IS NOT NULL
                 ORDER BY billed_at DESC
                 LIMIT 5) latest; -- The series of an hour take turns to send.
    END LOOP;
    RETURN billed;
END
$function$;

-- Makes the database agree with those entries of the setting subscriptions that name a table, and returns the settings
-- that it has applied. It takes no lock that the application's writes wait for.
CREATE OR REPLACE FUNCTION weir.configure_outbox_tables(settings jsonb, confirmed boolean)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
#variable_conflict use_variable
DECLARE
    former  text[];
    changes text;
    applied text[];
    given   record;
    entry   weir.outbox_tables;
BEGIN
    LOCK weir.outbox_tables IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out another such call, but no move
    IF confirmed IS NOT TRUE THEN
        changes := (SELECT string_agg(change, ' ') FROM weir.outbox_tables_to_confirm(settings));
        IF changes IS NOT NULL THEN
            RAISE EXCEPTION 'pass confirmed => true to do this: %', changes;
        END IF;
    END IF;
    former := ARRAY(SELECT t.relation FROM weir.outbox_tables t);

    FOR given IN SELECT * FROM jsonb_each(settings) LOOP
        entry := weir.resolve_outbox_table(given.key, given.value);
        CONTINUE WHEN EXISTS (SELECT FROM weir.outbox_tables t
                               WHERE (t.name, t.settings, t.relation, t.key, t.time_column, t.timed, t.key_sequence) IS NOT DISTINCT FROM
                                     (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed,
                                      entry.key_sequence));
        IF entry.key_sequence IS NOT NULL AND entry.moved_keys = '{}' THEN -- an earlier entry may have moved rows
            entry.moved_keys := weir.moved_keys(entry, ARRAY(SELECT id FROM weir.outbox ORDER BY id DESC LIMIT 100000)
                || ARRAY(SELECT generate_series(greatest(last - 99999, 1), last) FROM weir.last_packed_id() last));
        END IF;
        PERFORM pg_advisory_xact_lock(weir.move_lock(entry.name));
        INSERT INTO weir.outbox_tables (name, settings, relation, key, time_column, timed, origin, key_sequence, moved_keys, earlier_prefixes)
        VALUES (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed, entry.origin,
                entry.key_sequence, entry.moved_keys, weir.earlier_prefixes(entry))
            ON CONFLICT ON CONSTRAINT outbox_tables_pkey DO UPDATE
           SET settings = excluded.settings, relation = excluded.relation, key = excluded.key,
               time_column = excluded.time_column, timed = excluded.timed, origin = excluded.origin,
               key_sequence = excluded.key_sequence, moved_keys = excluded.moved_keys,
               earlier_prefixes = excluded.earlier_prefixes, configured_at = excluded.configured_at;
        -- The next move tries held rows with the new settings. Those of a restart may be its only remaining sign.
        DELETE FROM weir.held_rows h WHERE h.subscription = entry.name AND (entry.moved_keys = '{}' OR h.error <> weir.restart_error(entry));
        applied := applied || entry.name;
    END LOOP;

    PERFORM pg_advisory_xact_lock(weir.move_lock(t.name)) FROM weir.outbox_tables t WHERE NOT settings ? t.name;
    RETURN QUERY
    WITH removed AS (DELETE FROM weir.outbox_tables t WHERE NOT settings ? t.name RETURNING t.name)
    SELECT ('the removal of subscriptions.' || name) COLLATE "default" FROM removed ORDER BY 1;

    applied := applied || ARRAY(SELECT weir.publish_outbox_tables(former));
    PERFORM weir.create_move_functions();
    RETURN QUERY SELECT DISTINCT 'subscriptions.' || name FROM unnest(applied) name ORDER BY 1;
END
$function$;

-- Before a statement's first row: moves the sequence if it stands behind the ids that are there.
--
-- Under SERIALIZABLE, reading the highest id conflicts with every other producer. So it is read only if the sequence is
-- unused, as after a subscription. Otherwise the item that a relay sent last stands in for it, and weir.stage_item()
-- notices an id that is taken.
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
    dated   timestamptz;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'BEFORE' THEN
        RAISE EXCEPTION 'weir.follow() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF current_setting('transaction_isolation') <> 'serializable' THEN
        SELECT id, inserted_at INTO highest, dated FROM weir.outbox ORDER BY id DESC LIMIT 1;
    ELSIF pg_relation_size('weir.outbox') > 0 AND pg_sequence_last_value('weir.outbox_id_seq') IS NULL THEN
        SELECT id, inserted_at INTO highest, dated FROM weir.outbox ORDER BY id DESC LIMIT 1;
    ELSE
        SELECT id, accepted_at
          INTO highest, dated
          FROM weir.deliveries
         WHERE accepted_at IS NOT NULL AND confirmed_at IS NULL
         ORDER BY accepted_at DESC
         LIMIT 1;
    END IF;
    IF (dated > now() - interval '24 hours') IS NOT TRUE THEN -- later items may be packed
        highest := greatest(highest, weir.last_packed_id());
    END IF;
    IF highest <= pg_sequence_last_value('weir.outbox_id_seq') THEN -- needs no query, but is NULL before the first draw
        RETURN NULL;
    ELSIF highest > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq) THEN
        PERFORM weir.pass_ids();
    END IF;
    RETURN NULL;
END
$function$;

-- Returns the time of an item's usage if it may be packed, or else no row. Stripe drops a repeat and takes a cancellation
-- for a day, so the item must be finished for two.
--
-- The few items that people or rules go back to stay as they are: cancellations, carries, replacements, those that the
-- provider had already and that aren't confirmed, and those that stand for merged ones. So do a meter's events while
-- weir.two_ways asks about them, since weir.match_ways needs their transactions. And the oldest item stays if it tells
-- that the database is from a release which removed nothing.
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
   AND (NOT EXISTS (SELECT FROM weir.two_ways WHERE since IS NOT NULL) OR NOT EXISTS (
        SELECT FROM weir.two_ways t JOIN weir.meters m USING (meter)
         WHERE t.since <= may_pack.inserted_at + interval '1 minute'
           AND (m.payload ->> 'feature' = may_pack.payload ->> 'feature'
                OR coalesce(m.payload ->> 'meter', m.meter) = may_pack.payload ->> 'meter')
        OFFSET 0))
   AND item_id IS DISTINCT FROM (SELECT CASE WHEN d.inherited THEN d.id END FROM weir.deliveries d ORDER BY d.id LIMIT 1)
$function$;

-- Returns an entry's column moved_keys as it is after the items with these ids. Its fields are:
--
--   highest     the highest key among the moved rows that the sequence had given
--   at          when that row was moved
--   created_at  that row's creation time, if it has one
--   undrawn_at  when a row was last moved whose key the sequence hadn't given
--
-- A move passes only its last row's items, and not every move does. So highest may be a little behind, which hides only
-- a sequence that is set back by as little.
CREATE OR REPLACE FUNCTION weir.moved_keys(entry weir.outbox_tables, ids bigint[])
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix   constant text := weir.reference_prefix(entry);
    drawn    constant bigint := weir.last_drawn(to_regclass(entry.key_sequence));
    item     record;
BEGIN
    SELECT key, o.inserted_at, o.row_created_at
      INTO item
      FROM (SELECT subject_ref, inserted_at, row_created_at FROM weir.outbox WHERE id = ANY (ids) AND quarantine_reason IS NULL
             UNION ALL
            SELECT subject_ref, inserted_at, row_created_at FROM weir.packed(ids)) o,
           LATERAL (SELECT substring(substr(o.subject_ref, length(prefix) + 1) FROM '^[0-9]+')::numeric) k (key)
     WHERE starts_with(o.subject_ref, prefix)
     ORDER BY key > drawn, key DESC
     LIMIT 1;
    IF item.key > drawn THEN
        RETURN entry.moved_keys || jsonb_build_object('undrawn_at', item.inserted_at);
    ELSIF item.key <= drawn AND item.key > coalesce((entry.moved_keys -> 'highest')::bigint, -1) THEN
        RETURN entry.moved_keys || jsonb_build_object('highest', item.key, 'at', item.inserted_at, 'created_at', item.row_created_at);
    END IF;
    RETURN entry.moved_keys;
END
$function$;

-- Moves the outbox's sequence if it stands behind the ids that are there, as after a cutover or a restore. It goes well
-- past them, since rows may still be on their way from the old home.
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
       FROM (SELECT greatest(max(id), weir.last_packed_id()) AS last FROM weir.outbox) o
      WHERE last > (SELECT last_value - (NOT is_called)::int FROM weir.outbox_id_seq);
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
            IF NOT FOUND THEN -- If retention has removed a pack, only its identities are known.
                SELECT p.payload, p.row_created_at, NULL::timestamptz AS due_at
                  INTO known
                  FROM weir.packed_id(wanted) packed_id
                  LEFT JOIN weir.packed(ARRAY[packed_id]) p ON true
                 WHERE packed_id IS NOT NULL;
            END IF;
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
-- weir.recognise_item can judge each row by itself, unless the items are gone or packed: a move compares only the rows
-- that its INSERT leaves out. So a packed item shows a row as moved only if it has the same payload.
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
                                  OFFSET 0)
                       OR EXISTS (SELECT FROM weir.packed_by_identity(ARRAY[weir.identity(
                                              i.tenant_key, i.subject_kind, i.subject_ref, i.exporter,
                                              i.destination_account, i.mode, i.mapping_version)]) weir_packed
                                   WHERE weir_packed.payload = i.payload)))$sql$,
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
-- Packed items have no row in weir.deliveries. No window of the last day has any.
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
       SELECT p.id, p.inserted_at, (p.payload ->> 'timestamp')::timestamptz, (p.payload ->> 'value')::numeric
         FROM weir.packed_by_identity(ARRAY(
              SELECT weir.identity(w.tenant_key, 'window', ref || '/' || n, address ->> 'lane', address ->> 'account',
                                   address ->> 'mode', a.mapping_version)
                FROM generate_series(w.revision - w.revision % 1000000 + 1, w.revision) n)) p
        WHERE w.from_at < now() - interval '1 day'
        UNION ALL
       SELECT o.id, o.inserted_at, (o.payload ->> 'timestamp')::timestamptz, (o.payload ->> 'value')::numeric
         FROM generate_series(w.revision - w.revision % 1000000 + 1, w.revision) n,
              weir.by_identity(weir.identity(w.tenant_key, 'window', ref || '/' || n, address ->> 'lane', address ->> 'account',
                                             address ->> 'mode', a.mapping_version)) o
       OFFSET 0) item
OFFSET 0
$function$;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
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

CREATE OR REPLACE FUNCTION weir.moved_keys(entry weir.outbox_tables, ids bigint[])
 RETURNS jsonb
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    prefix   constant text := weir.reference_prefix(entry);
    drawn    constant bigint := weir.last_drawn(to_regclass(entry.key_sequence));
    item     record;
BEGIN
    SELECT key, o.inserted_at, o.row_created_at
      INTO item
      FROM weir.outbox o, LATERAL (SELECT substring(substr(o.subject_ref, length(prefix) + 1) FROM '^[0-9]+')::numeric) k (key)
     WHERE o.id = ANY (ids) AND starts_with(o.subject_ref, prefix) AND o.quarantine_reason IS NULL
     ORDER BY key > drawn, key DESC
     LIMIT 1;
    IF item.key > drawn THEN
        RETURN entry.moved_keys || jsonb_build_object('undrawn_at', item.inserted_at);
    ELSIF item.key <= drawn AND item.key > coalesce((entry.moved_keys -> 'highest')::bigint, -1) THEN
        RETURN entry.moved_keys || jsonb_build_object('highest', item.key, 'at', item.inserted_at, 'created_at', item.row_created_at);
    END IF;
    RETURN entry.moved_keys;
END
$function$;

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

CREATE OR REPLACE FUNCTION weir.configure_outbox_tables(settings jsonb, confirmed boolean)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET lock_timeout TO '10s'
AS $function$
#variable_conflict use_variable
DECLARE
    former  text[];
    changes text;
    applied text[];
    given   record;
    entry   weir.outbox_tables;
BEGIN
    LOCK weir.outbox_tables IN SHARE UPDATE EXCLUSIVE MODE; -- keeps out another such call, but no move
    IF confirmed IS NOT TRUE THEN
        changes := (SELECT string_agg(change, ' ') FROM weir.outbox_tables_to_confirm(settings));
        IF changes IS NOT NULL THEN
            RAISE EXCEPTION 'pass confirmed => true to do this: %', changes;
        END IF;
    END IF;
    former := ARRAY(SELECT t.relation FROM weir.outbox_tables t);

    FOR given IN SELECT * FROM jsonb_each(settings) LOOP
        entry := weir.resolve_outbox_table(given.key, given.value);
        CONTINUE WHEN EXISTS (SELECT FROM weir.outbox_tables t
                               WHERE (t.name, t.settings, t.relation, t.key, t.time_column, t.timed, t.key_sequence) IS NOT DISTINCT FROM
                                     (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed,
                                      entry.key_sequence));
        IF entry.key_sequence IS NOT NULL AND entry.moved_keys = '{}' THEN -- an earlier entry may have moved rows
            entry.moved_keys := weir.moved_keys(entry, ARRAY(SELECT id FROM weir.outbox ORDER BY id DESC LIMIT 100000));
        END IF;
        PERFORM pg_advisory_xact_lock(weir.move_lock(entry.name));
        INSERT INTO weir.outbox_tables (name, settings, relation, key, time_column, timed, origin, key_sequence, moved_keys, earlier_prefixes)
        VALUES (entry.name, entry.settings, entry.relation, entry.key, entry.time_column, entry.timed, entry.origin,
                entry.key_sequence, entry.moved_keys, weir.earlier_prefixes(entry))
            ON CONFLICT ON CONSTRAINT outbox_tables_pkey DO UPDATE
           SET settings = excluded.settings, relation = excluded.relation, key = excluded.key,
               time_column = excluded.time_column, timed = excluded.timed, origin = excluded.origin,
               key_sequence = excluded.key_sequence, moved_keys = excluded.moved_keys,
               earlier_prefixes = excluded.earlier_prefixes, configured_at = excluded.configured_at;
        -- The next move tries held rows with the new settings. Those of a restart may be its only remaining sign.
        DELETE FROM weir.held_rows h WHERE h.subscription = entry.name AND (entry.moved_keys = '{}' OR h.error <> weir.restart_error(entry));
        applied := applied || entry.name;
    END LOOP;

    PERFORM pg_advisory_xact_lock(weir.move_lock(t.name)) FROM weir.outbox_tables t WHERE NOT settings ? t.name;
    RETURN QUERY
    WITH removed AS (DELETE FROM weir.outbox_tables t WHERE NOT settings ? t.name RETURNING t.name)
    SELECT ('the removal of subscriptions.' || name) COLLATE "default" FROM removed ORDER BY 1;

    applied := applied || ARRAY(SELECT weir.publish_outbox_tables(former));
    PERFORM weir.create_move_functions();
    RETURN QUERY SELECT DISTINCT 'subscriptions.' || name FROM unnest(applied) name ORDER BY 1;
END
$function$;

CREATE OR REPLACE FUNCTION weir.billed_level(tenants text[], meter_name text, target jsonb, moment timestamp with time zone)
 RETURNS numeric
 LANGUAGE plpgsql
 STABLE
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    during tstzrange;
    closed timestamptz;
    billed numeric := 0;
    names  jsonb[]; -- those that the destination has had on a line
BEGIN
    FOR during, closed IN SELECT * FROM weir.earlier_lines(tenants, meter_name, target ->> 'customer', moment) LOOP
        names := ARRAY(
                 SELECT name
                   FROM (SELECT destination FROM weir.windows
                          WHERE tenant_key = ANY (tenants) AND meter = meter_name AND aggregate = 'last' AND revision > 0
                            AND from_at < upper(during) AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour'
                          UNION
                         SELECT target
                         OFFSET 0) d (name)
                  WHERE weir.same_meter(name, target));
        SELECT billed + greatest((max(possible))[2], (max(certain))[2], 0) INTO billed
          FROM (SELECT i.*
                  FROM unnest(names) name, weir.windows w, LATERAL (
                       SELECT max(item) AS possible,
                              max(item) FILTER (WHERE stamp < date_trunc('minute', upper(during))
                                                  AND coalesce(merged.accepted <= upper(during), accepted_at < upper(during))) AS certain
                         FROM (SELECT) one
                         LEFT JOIN (weir.window_items(w) sent JOIN weir.deliveries USING (id)) ON true
                         LEFT JOIN LATERAL ( -- Merged levels differ in their timestamps. These times are rounded up.
                              SELECT sent.at + m.attempt_delay * interval '1 second' AS attempted,
                                     sent.at + m.accept_delay * interval '1 second' AS accepted
                                FROM weir.merged_items k,
                                     unnest(k.seconds, k.attempt_delays, k.accept_delays) m (seconds, attempt_delay, accept_delay)
                               WHERE (k.id, k.inserted_at) = (sent.id, sent.made)
                                 AND sent.at + m.seconds * interval '1 second'
                                   = (SELECT (o.payload ->> 'timestamp')::timestamptz FROM weir.outbox o WHERE o.id = sent.id)
                              OFFSET 0) merged ON true,
                              coalesce(at, billed_at) stamp,
                              LATERAL (SELECT ARRAY[extract(epoch FROM stamp), coalesce(value, emitted)]) v (item)
                        WHERE stamp <@ during
                          AND (coalesce(merged.attempted - interval '0.999999 s', first_attempt_at, made) < closed) IS NOT FALSE) i
                 WHERE hashtext(meter || destination::text) = hashtext(meter_name || name::text) AND destination = name
                   AND aggregate || '' = 'last' AND revision > 0 AND from_at < upper(during)
                   AND billed_at < upper(during) + interval '1 hour' -- one that a late edge has torn has items on both sides
                   AND billed_at > coalesce(lower(during), '-infinity') - interval '1 hour' AND possible IS NOT NULL
                 ORDER BY billed_at DESC
                 LIMIT 5) latest; -- The series of an hour take turns to send.
    END LOOP;
    RETURN billed;
END
$function$;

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
-- +goose StatementEnd
