-- Each item with its state: the rows of weir.outbox and weir.deliveries, joined.
CREATE VIEW weir.items AS
SELECT o.id, d.state, o.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
       o.mapping_version, 'weir_' || encode(o.identity, 'hex') AS identifier, o.payload, o.order_key, o.source,
       o.traceparent, o.inserted_at, d.from_state, d.attempts, d.next_attempt_at, d.first_attempt_at, d.lease_owner,
       d.lease_expires_at, d.lease_token, d.provider_ref, d.accepted_at, d.confirmed_at, d.last_error,
       d.quarantine_reason, d.abandoned_at, d.abandoned_by, d.abandon_reason
  FROM weir.outbox o
  JOIN weir.deliveries d USING (id);
