-- +goose Up

-- An ordinary item sets up fewer of the checks. The rules stay the same.

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.check_outbox()
 RETURNS trigger
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    broken text := CASE
        WHEN length(NEW.destination_account) > 255
        THEN 'outbox_destination_account_has_up_to_255_characters'
        WHEN NEW.exporter !~ '^[a-z][a-z0-9_]*$' OR length(NEW.exporter) > 63
        THEN 'outbox_exporter_is_a_lowercase_word'
        WHEN NEW.id <= 0
        THEN 'outbox_id_check'
        WHEN NEW.inserted_at NOT BETWEEN '2000-01-01Z' AND '2999-12-31Z'
        THEN 'outbox_inserted_at_check'
        WHEN NEW.mapping_version = '' OR length(NEW.mapping_version) > 63
        THEN 'outbox_mapping_version_has_1_to_63_characters'
        WHEN NEW.mode <> ALL ('{live,test}')
        THEN 'outbox_mode_is_live_or_test'
        WHEN jsonb_typeof(NEW.payload) <> 'object'
        THEN 'outbox_payload_is_an_object'
        -- Without the separator inside the columns no two identities can share one hash input.
        WHEN strpos(concat(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.destination_account, NEW.mapping_version), E'\x1f') > 0
        THEN 'outbox_separator_check'
        WHEN NEW.subject_kind = '' OR length(NEW.subject_kind) > 63
        THEN 'outbox_subject_kind_has_1_to_63_characters'
        WHEN NEW.subject_kind = 'window' AND NOT has_any_column_privilege('weir.windows', 'UPDATE')
        THEN 'outbox_subject_kind_window_is_only_for_relays'
        WHEN NEW.subject_ref = '' OR length(NEW.subject_ref) > 1024
        THEN 'outbox_subject_ref_has_1_to_1024_characters'
        WHEN NEW.tenant_key = '' OR length(NEW.tenant_key) > 255
        THEN 'outbox_tenant_key_has_1_to_255_characters'
    END;
BEGIN
    IF coalesce(broken, NEW.order_key, NEW.quarantine_reason, NEW.source, NEW.traceparent) IS NULL THEN
        RETURN NEW;
    END IF;
    -- Each transaction sets up the expressions that it reaches, so the optional columns have their own. Of several broken
    -- constraints, Postgres names the first.
    broken := least(broken COLLATE "C", CASE
        WHEN NEW.order_key = '' OR length(NEW.order_key) > 255
        THEN 'outbox_order_key_has_1_to_255_characters'
        WHEN NEW.quarantine_reason !~ '^[a-z][a-z0-9_]*$' OR length(NEW.quarantine_reason) > 63
        THEN 'outbox_quarantine_reason_is_a_lowercase_word'
        WHEN NEW.source = '' OR length(NEW.source) > 255
        THEN 'outbox_source_has_1_to_255_characters'
        WHEN NEW.traceparent !~ '^[^[:cntrl:]]+$' OR length(NEW.traceparent) > 255
        THEN 'outbox_traceparent_check'
    END);
    IF broken IS NULL THEN
        RETURN NEW;
    END IF;
    RAISE EXCEPTION 'new row for relation "outbox" violates check constraint "%"', broken
        USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', CONSTRAINT = broken,
              DETAIL = format('subject_ref is %s.', to_json(left(NEW.subject_ref, 100)));
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.vet()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    seen   text[] := '{}';
    lanes  text[]; -- those of them that send to Stripe
    lane   text;
    unfit  record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.vet() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    -- Nearly all payloads are plain, and cost no more than one run of this query. Each run finds a lane with another one,
    -- whose items are read by the rule. An aggregate would find all lanes at once, but is dearer to set up.
    LOOP
        SELECT i.exporter
          INTO lane
          FROM inserted i
         WHERE i.exporter <> ALL (seen)
           AND (i.subject_kind = 'adjustment'
                OR (i.payload @? 'strict $ ? (@.customer > "" && @.meter > "")' -- both are strings
                    AND NOT i.payload ?| '{dimensions,cancel,original}'
                    AND length(i.payload ->> 'customer') <= 100
                    AND length(i.payload ->> 'meter') <= 100
                    AND length(i.payload ->> 'value') <= 13
                    AND (i.payload ->> 'customer') || (i.payload ->> 'meter') COLLATE "C" !~ '[^!-~]'
                    AND (i.payload ->> 'value') COLLATE "C" ~ '^(?:0|[1-9][0-9]*)(?:\.[0-9]+)?$'
                    AND CASE WHEN jsonb_typeof(i.payload -> 'timestamp') = 'number' AND length(i.payload ->> 'timestamp') = 10 -- so it is whole
                             THEN to_timestamp((i.payload -> 'timestamp')::float8)
                             WHEN (i.payload ->> 'timestamp') COLLATE "C" ~ '^2[0-9]{3}-'
                                  '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                                  'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]+)?(?:Z|\+00:00)$'
                             THEN (left(i.payload ->> 'timestamp', 19) || 'Z')::timestamptz
                        END <@ tstzrange(now() - interval '34 days', now() + interval '24 hours')) IS NOT TRUE)
         LIMIT 1;
        EXIT WHEN NOT FOUND;
        seen := seen || lane;
        IF coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                      WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
            lanes := lanes || lane;
        END IF;
    END LOOP;
    IF lanes IS NULL THEN
        RETURN NULL;
    END IF;
    SELECT i.subject_ref, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
      INTO unfit
      FROM inserted i
     WHERE i.exporter = ANY (lanes)
       AND i.quarantine_reason IS NULL
       AND weir.payload_problem(i.subject_kind, i.payload, now()) IS NOT NULL
     LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL; -- an UPDATE is dear even if it finds nothing
    ELSIF current_setting('weir.unfit', true) = 'refuse' THEN
        RAISE EXCEPTION 'weir.outbox: payload of %: %', left(unfit.subject_ref, 100), substr(unfit.problem, strpos(unfit.problem, ': ') + 2)
            USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                  DETAIL = 'The relay would quarantine it as ' || split_part(unfit.problem, ': ', 1) || '.',
                  HINT = 'Correct the payload where it is made. Nothing was enqueued.';
    END IF;
    WITH unfit AS MATERIALIZED (
        SELECT i.id, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
          FROM inserted i
         WHERE i.exporter = ANY (lanes)
           AND i.quarantine_reason IS NULL
    )
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = 'pending',
           quarantine_reason = split_part(u.problem, ': ', 1),
           last_error = left(u.problem, 300)
      FROM unfit u
     WHERE d.id = u.id
       AND d.state = 'pending'
       AND u.problem IS NOT NULL;
    RETURN NULL;
END
$function$;
-- +goose StatementEnd
