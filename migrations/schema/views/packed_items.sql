-- The items in weir.packs, with the columns that they had in weir.outbox and weir.deliveries. The columns from "pack" on are
-- the pack's. A statement needs a condition on one that has an index, or it unpacks all of history.
CREATE VIEW weir.packed_items AS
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
