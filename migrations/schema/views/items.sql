-- Each item with its state: the rows of weir.outbox and weir.deliveries, joined, and the packed items. Those come in two
-- parts, so that a condition on the state skips them.
CREATE VIEW weir.items AS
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
