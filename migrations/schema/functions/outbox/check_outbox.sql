-- The rules for a row of weir.outbox, which raise what CHECK constraints of these names would. Then it leaves out the repeats
-- that no index would. Bounds such as {0,62} make a regular expression slow, so lengths are compared by themselves.
CREATE OR REPLACE FUNCTION weir.check_outbox()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    broken text;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.check_outbox() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    broken := CASE
        WHEN length(NEW.destination_account) > 255
        THEN 'outbox_destination_account_has_up_to_255_characters'
        WHEN NEW.exporter !~ '^[a-z][a-z0-9_]*$' OR length(NEW.exporter) > 63
        THEN 'outbox_exporter_is_a_lowercase_word'
        WHEN NEW.id <= 0
        THEN 'outbox_id_check'
        WHEN NEW.inserted_at < '2000-01-01Z' OR NEW.inserted_at > '2999-12-31Z'
        THEN 'outbox_inserted_at_check'
        WHEN NEW.mapping_version = '' OR length(NEW.mapping_version) > 63
        THEN 'outbox_mapping_version_has_1_to_63_characters'
        WHEN NEW.mode <> ALL ('{live,test}')
        THEN 'outbox_mode_is_live_or_test'
        WHEN jsonb_typeof(NEW.payload) <> 'object'
        THEN 'outbox_payload_is_an_object'
        -- Without the separator inside the columns no two identities can share one hash input.
        WHEN strpos(concat(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.destination_account, NEW.mapping_version),
                    E'\x1f') > 0
        THEN 'outbox_separator_check'
        WHEN NEW.subject_kind = '' OR length(NEW.subject_kind) > 63
        THEN 'outbox_subject_kind_has_1_to_63_characters'
        WHEN NEW.subject_kind = 'window'
         AND NOT has_any_column_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user), 'weir.windows', 'UPDATE')
        THEN 'outbox_subject_kind_window_is_only_for_relays'
        WHEN NEW.subject_ref = '' OR length(NEW.subject_ref) > 1024
        THEN 'outbox_subject_ref_has_1_to_1024_characters'
        WHEN NEW.tenant_key = '' OR length(NEW.tenant_key) > 255
        THEN 'outbox_tenant_key_has_1_to_255_characters'
    END;
    -- Each transaction sets up the expressions that it reaches, so the optional columns have their own.
    IF coalesce(broken, NEW.order_key, NEW.quarantine_reason, NEW.source, NEW.traceparent) IS NOT NULL THEN
        -- Of several broken constraints, Postgres names the first.
        broken := least(broken COLLATE "C", CASE
            WHEN NEW.order_key = '' OR length(NEW.order_key) > 255
            THEN 'outbox_order_key_has_1_to_255_characters'
            WHEN NEW.quarantine_reason !~ '^[a-z][a-z0-9_]*$'
              OR length(NEW.quarantine_reason) > 63
            THEN 'outbox_quarantine_reason_is_a_lowercase_word'
            WHEN NEW.source = '' OR length(NEW.source) > 255
            THEN 'outbox_source_has_1_to_255_characters'
            WHEN NEW.traceparent !~ '^[^[:cntrl:]]*$' OR length(NEW.traceparent) > 255
            THEN 'outbox_traceparent_check'
        END);
        IF broken IS NOT NULL THEN
            RAISE EXCEPTION 'new row for relation "outbox" violates check constraint "%"', broken
                USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', CONSTRAINT = broken,
                      DETAIL = format('subject_ref is %s.', to_json(left(NEW.subject_ref, 100)));
        END IF;
    END IF;
    -- Comparing texts is cheap, and finds every time that is two days old, whatever its zone and the session's.
    -- Unix seconds are compared as numbers.
    IF current_setting('weir.twins', true) = 'omit' OR NEW.quarantine_reason IS NOT NULL
       OR (CASE WHEN jsonb_typeof(NEW.payload -> 'timestamp') = 'number'
                THEN (NEW.payload -> 'timestamp')::numeric < extract(epoch FROM now() - interval '16 hours')
                ELSE (NEW.payload ->> 'timestamp') COLLATE "C" < to_char(now() - interval '16 hours', 'YYYY-MM-DD"T"HH24:MI:SS')
           END) THEN
        RETURN CASE TG_OP WHEN 'INSERT' THEN weir.unless_repeated(NEW) ELSE NEW END;
    END IF;
    RETURN NEW;
END
$function$;
