-- The parts of a claim that depend on the claimer's Scope.

-- part: not_for_others when others
-- Skips an item c that only another relay can send. An item that no relay can send is claimed, so that the exporter can
-- say why it can't be sent.
       AND (SELECT coalesce(bool_or(s.ours), true)
              FROM weir.outbox o, jsonb_to_recordset(:scopes::text::jsonb)
                   AS s (ours boolean, mode text, accounts text[], mappings text[], rules text)
             WHERE o.id = c.id
               AND (s.mode IS NULL OR s.mode = o.mode)
               AND (s.accounts IS NULL OR o.destination_account = ANY (s.accounts))
               AND (s.mappings IS NULL OR NOT o.payload ? 'feature' OR o.mapping_version = ANY (s.mappings))
               AND (s.rules IS NULL OR strpos(coalesce(c.last_error, ''), '#' || s.rules) = 0))

-- part: note_mapping when mapping
-- The claim for an item's first attempt stores the id of the claimer's Mapping.
       mapping_id = CASE WHEN d.first_attempt_at IS NULL THEN :mapping_id ELSE d.mapping_id END,

-- part: repeats_packed when bills
-- Finds a packed item with the same identity. Each claim has to check this, because an insert of recent usage doesn't.
(SELECT weir.repeat_reason(o.id, earlier.id) FROM weir.packed_entry(o.identity) earlier WHERE earlier.id <> o.id),
