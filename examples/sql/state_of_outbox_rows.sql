-- Shows what has become of the rows of the outbox table in docs/relay/own-outbox.md. It needs the role weir_reader.
--
-- accepted and confirmed mean that the destination has the event. Pass your items' own mode and subject_kind: no state
-- means that an argument differs, or that retention has removed the item.
SELECT e.event_id, i.state
  FROM public.event_outbox e
  LEFT JOIN weir.items_by_identity(ARRAY[weir.identity(
       tenant_key => e.aggregate_id::text, subject_kind => e.event_type,
       subject_ref => 'public.event_outbox:' || e.outbox_id,
       exporter => 'events', destination_account => '', mode => 'live', mapping_version => '1')]) i ON true
 WHERE e.sent_at > now() - interval '1 hour';
