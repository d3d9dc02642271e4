-- Raises an error if a new row of weir.outbox is invalid. The first rules raise the same errors as CHECK constraints
-- with these names would. Lengths are checked separately, because bounds such as {0,62} make a regular expression slow.
CREATE OR REPLACE FUNCTION weir.check_item(item weir.outbox)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    broken text;
    flaw   record;
BEGIN
    broken := CASE
        WHEN length(item.destination_account) > 255
        THEN 'outbox_destination_account_has_up_to_255_characters'
        WHEN item.exporter !~ '^[a-z][a-z0-9_]*$' OR length(item.exporter) > 63
        THEN 'outbox_exporter_is_a_lowercase_word'
        WHEN item.id <= 0
        THEN 'outbox_id_check'
        WHEN item.inserted_at < '2000-01-01Z' OR item.inserted_at > '2999-12-31Z'
        THEN 'outbox_inserted_at_check'
        WHEN item.mapping_version = '' OR length(item.mapping_version) > 63
        THEN 'outbox_mapping_version_has_1_to_63_characters'
        WHEN item.mode <> ALL ('{live,test}')
        THEN 'outbox_mode_is_live_or_test'
        WHEN item.order_key = '' OR length(item.order_key) > 255
        THEN 'outbox_order_key_has_1_to_255_characters'
        WHEN jsonb_typeof(item.payload) <> 'object'
        THEN 'outbox_payload_is_an_object'
        WHEN item.quarantine_reason !~ '^[a-z][a-z0-9_]*$' OR length(item.quarantine_reason) > 63
        THEN 'outbox_quarantine_reason_is_a_lowercase_word'
        -- No column of the identity may contain the separator, or two identities could have the same hash.
        WHEN strpos(concat(item.tenant_key, item.subject_kind, item.subject_ref, item.destination_account, item.mapping_version),
                    E'\x1f') > 0
        THEN 'outbox_separator_check'
        WHEN item.source = '' OR length(item.source) > 255
        THEN 'outbox_source_has_1_to_255_characters'
        WHEN item.subject_kind = '' OR length(item.subject_kind) > 63
        THEN 'outbox_subject_kind_has_1_to_63_characters'
        WHEN item.subject_kind = 'window' AND NOT has_any_column_privilege(weir.caller(), 'weir.windows', 'UPDATE')
        THEN 'outbox_subject_kind_window_is_only_for_relays'
        WHEN item.subject_ref = '' OR length(item.subject_ref) > 1024
        THEN 'outbox_subject_ref_has_1_to_1024_characters'
        WHEN item.tenant_key = '' OR length(item.tenant_key) > 255
        THEN 'outbox_tenant_key_has_1_to_255_characters'
        WHEN item.traceparent !~ '^[^[:cntrl:]]*$' OR length(item.traceparent) > 255
        THEN 'outbox_traceparent_check'
    END;
    IF broken IS NOT NULL THEN
        RAISE EXCEPTION 'new row for relation "outbox" violates check constraint "%"', broken
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', CONSTRAINT = broken,
                  DETAIL = format('subject_ref is %s.', to_json(left(item.subject_ref, 100)));
    ELSIF current_setting('session_replication_role') = 'replica' THEN -- the publisher has checked the rest
        RETURN;
    END IF;

    -- The database sets id and inserted_at. Only the owner of the table may give other values, to restore rows.
    IF item.id > coalesce(pg_sequence_last_value('weir.outbox_id_seq'), 0)
       OR item.inserted_at NOT BETWEEN now() - interval '1 minute' AND clock_timestamp() + interval '1 minute' THEN
        IF NOT pg_has_role(weir.caller(), (SELECT relowner FROM pg_class WHERE oid = 'weir.outbox'::regclass), 'MEMBER')
           AND NOT EXISTS (SELECT FROM weir.removals WHERE merged_in = pg_current_xact_id()) THEN -- weir.unpack may too
            RAISE EXCEPTION 'weir.outbox: id and inserted_at are given by the database'
                USING ERRCODE = 'insufficient_privilege', HINT = 'Leave both columns out.';
        END IF;
    END IF;
    IF item.inserted_at < now() - interval '1 minute' THEN
        PERFORM nextval('weir.reopenings'); -- a restored row may have an old id: see weir.item_epoch()
    END IF;
    SELECT name, weir.flaw(value) AS why
      INTO flaw
      FROM (VALUES ('tenant_key', item.tenant_key), ('subject_kind', item.subject_kind), ('subject_ref', item.subject_ref),
                   ('destination_account', item.destination_account), ('mapping_version', item.mapping_version),
                   ('order_key', item.order_key), ('source', item.source)) t (name, value)
     WHERE value COLLATE "C" ~ '[^!-~]' AND weir.flaw(value) IS NOT NULL
     LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.outbox: % %', flaw.name, flaw.why
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = flaw.name,
                  DETAIL = format('%s is %s.', flaw.name, to_json(left(to_jsonb(item) ->> flaw.name, 100))),
                  HINT = 'weir compares these columns byte by byte to find duplicates. Clean the text in your application.';
    END IF;
    IF octet_length(item.payload::text) > 1048576 THEN
        RAISE EXCEPTION 'weir.outbox: payload has % bytes as text, at most 1048576 fit', octet_length(item.payload::text)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = format('subject_ref is %s.', to_json(left(item.subject_ref, 100))),
                  HINT = 'Put only what the destination needs into the payload.';
    END IF;
END
$function$;
