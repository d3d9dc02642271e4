-- The rules for a row of weir.outbox, which raise what CHECK constraints of these names would. It runs as the caller.
-- Bounds such as {0,62} make a regular expression slow, so lengths are compared by themselves.
--
-- It runs for every row, and SET search_path would add a twelfth to a bulk's cost. So each name says its schema, or a
-- caller could replace it. BETWEEN and IN can't say one.
CREATE OR REPLACE FUNCTION weir.check_outbox()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
DECLARE
    broken pg_catalog.text := CASE
        WHEN pg_catalog.length(NEW.destination_account) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_destination_account_has_up_to_255_characters'
        WHEN NEW.exporter OPERATOR(pg_catalog.!~) '^[a-z][a-z0-9_]*$' OR pg_catalog.length(NEW.exporter) OPERATOR(pg_catalog.>) 63
        THEN 'outbox_exporter_is_a_lowercase_word'
        WHEN NEW.id OPERATOR(pg_catalog.<=) 0
        THEN 'outbox_id_check'
        WHEN NEW.inserted_at OPERATOR(pg_catalog.<) '2000-01-01Z' OR NEW.inserted_at OPERATOR(pg_catalog.>) '2999-12-31Z'
        THEN 'outbox_inserted_at_check'
        WHEN NEW.mapping_version OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.mapping_version) OPERATOR(pg_catalog.>) 63
        THEN 'outbox_mapping_version_has_1_to_63_characters'
        WHEN NEW.mode OPERATOR(pg_catalog.<>) ALL ('{live,test}')
        THEN 'outbox_mode_is_live_or_test'
        WHEN pg_catalog.jsonb_typeof(NEW.payload) OPERATOR(pg_catalog.<>) 'object'
        THEN 'outbox_payload_is_an_object'
        -- Without the separator inside the columns no two identities can share one hash input.
        WHEN pg_catalog.strpos(pg_catalog.concat(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.destination_account,
                                                 NEW.mapping_version), E'\x1f') OPERATOR(pg_catalog.>) 0
        THEN 'outbox_separator_check'
        WHEN NEW.subject_kind OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.subject_kind) OPERATOR(pg_catalog.>) 63
        THEN 'outbox_subject_kind_has_1_to_63_characters'
        WHEN NEW.subject_kind OPERATOR(pg_catalog.=) 'window' AND NOT pg_catalog.has_any_column_privilege('weir.windows', 'UPDATE')
        THEN 'outbox_subject_kind_window_is_only_for_relays'
        WHEN NEW.subject_ref OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.subject_ref) OPERATOR(pg_catalog.>) 1024
        THEN 'outbox_subject_ref_has_1_to_1024_characters'
        WHEN NEW.tenant_key OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.tenant_key) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_tenant_key_has_1_to_255_characters'
    END;
BEGIN
    IF coalesce(broken, NEW.order_key, NEW.quarantine_reason, NEW.source, NEW.traceparent) IS NULL THEN
        RETURN NEW;
    END IF;
    -- Each transaction sets up the expressions that it reaches, so the optional columns have their own. Of several broken
    -- constraints, Postgres names the first.
    broken := least(broken COLLATE pg_catalog."C", CASE
        WHEN NEW.order_key OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.order_key) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_order_key_has_1_to_255_characters'
        WHEN NEW.quarantine_reason OPERATOR(pg_catalog.!~) '^[a-z][a-z0-9_]*$'
          OR pg_catalog.length(NEW.quarantine_reason) OPERATOR(pg_catalog.>) 63
        THEN 'outbox_quarantine_reason_is_a_lowercase_word'
        WHEN NEW.source OPERATOR(pg_catalog.=) '' OR pg_catalog.length(NEW.source) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_source_has_1_to_255_characters'
        WHEN NEW.traceparent OPERATOR(pg_catalog.!~) '^[^[:cntrl:]]*$' OR pg_catalog.length(NEW.traceparent) OPERATOR(pg_catalog.>) 255
        THEN 'outbox_traceparent_check'
    END);
    IF broken IS NULL THEN
        RETURN NEW;
    END IF;
    RAISE EXCEPTION 'new row for relation "outbox" violates check constraint "%"', broken
        USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', CONSTRAINT = broken,
              DETAIL = pg_catalog.format('subject_ref is %s.', pg_catalog.to_json(pg_catalog.left(NEW.subject_ref, 100)));
END
$function$;
