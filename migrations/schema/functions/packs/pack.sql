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
               o.payload -> 'meter' AS meter, o.payload -> 'feature' AS feature, weir.payload_digest(o.payload) AS digest,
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
                                accept_delays, confirmed, lease_tokens, provider_refs, streamed, rare_columns, digests)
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
               CASE WHEN bool_or(rare <> '{}') THEN jsonb_agg(rare) END,
               CASE WHEN NOT every(rest = first_rest) THEN string_agg(digest, '') END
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
            ON CONFLICT (node) DO UPDATE SET entries = excluded.entries || known.entries, version = known.version + 1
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
