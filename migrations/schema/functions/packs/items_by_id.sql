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
