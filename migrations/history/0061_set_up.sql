-- +goose Up

-- An enqueue sets up less, and more payloads are plain: those with dimensions, a feature, or a time with an offset. The
-- rules stay the same. The check of each row sets no search_path, which made bulks slower.

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.stage()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    drawn  bigint := coalesce(pg_sequence_last_value('weir.outbox_id_seq'), 0);
    staged bigint;
    looked bigint;
    twin   record;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.stage() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;

    INSERT INTO weir.deliveries (id, identity_hash, exporter, state, quarantine_reason, order_key, source)
    SELECT i.id, hashtextextended(encode(i.identity, 'hex'), 0), i.exporter,
           CASE WHEN i.reason IS NULL THEN 'pending' ELSE 'quarantined' END,
           i.reason, i.order_key, CASE WHEN i.order_key IS NULL THEN i.source ELSE coalesce(i.source, '') END
      -- A row that is restored may have been sent long ago, and the provider has forgotten its identifier.
      FROM (SELECT *, CASE WHEN inserted_at < statement_timestamp() - interval '23 hours'
                           THEN coalesce(quarantine_reason, 'restored') ELSE quarantine_reason END AS reason
              FROM inserted) i
     WHERE CASE WHEN octet_length(i.payload::text) > 1048576
                  OR concat(i.tenant_key, i.subject_kind, i.subject_ref, i.destination_account, i.mapping_version,
                            i.order_key, i.source) COLLATE "C" ~ '[^!-~]'
                  OR i.id > drawn
                  OR i.inserted_at < statement_timestamp() - interval '1 minute'
                  OR i.inserted_at > clock_timestamp() + interval '1 minute'
                THEN weir.fit(i.id, i.inserted_at) ELSE true END
        ON CONFLICT (identity_hash) WHERE open OR attention DO NOTHING;
    GET DIAGNOSTICS staged = ROW_COUNT;

    -- After the insert, which has waited for others: now their rows can be seen. Nearly all items are staged and unknown,
    -- and cost no more than this query. It makes one row of each item and two of a known one, since an aggregate is dearer
    -- to set up. OFFSET 0 and LIMIT 1 keep each look-up one by index.
    PERFORM generate_series(0, (EXISTS (SELECT FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id OFFSET 0)
                                OR EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)
                                OR EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = i.tenant_key COLLATE "C" OFFSET 0))::int)
       FROM inserted i;
    GET DIAGNOSTICS looked = ROW_COUNT;
    IF looked = staged THEN
        RETURN NEW;
    END IF;

    SELECT o.id, i.subject_ref
      INTO twin
      FROM inserted i
     CROSS JOIN LATERAL (SELECT o.id FROM weir.outbox o WHERE o.identity = i.identity AND o.id <> i.id LIMIT 1) o
     ORDER BY o.id
     LIMIT 1;
    IF FOUND THEN
        RAISE EXCEPTION 'weir.outbox: item % (%) is there with another payload', twin.id, twin.subject_ref
            USING ERRCODE = 'WE001',
                  HINT = 'A changed payload needs a subject_ref of its own: send the difference as a correction.';
    END IF;
    -- An item that was removed may have been billed.
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = 'removed'
     WHERE d.id = ANY (ARRAY(
           SELECT i.id
             FROM inserted i
            WHERE EXISTS (SELECT FROM weir.removed_items r WHERE r.identity = i.identity OFFSET 0)));
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = d.state,
           quarantine_reason = 'held',
           last_error = left('held: ' || h.reason, 300)
      FROM inserted i
     CROSS JOIN LATERAL (SELECT reason FROM weir.holds h
                          WHERE h.tenant_key = i.tenant_key COLLATE "C" AND h.exporter IN ('', i.exporter COLLATE "C")
                          LIMIT 1) h
     WHERE d.id = i.id
       AND d.state = 'pending';
    IF staged < (SELECT count(*) FROM inserted) THEN
        RAISE EXCEPTION 'weir.outbox: another transaction has enqueued one of these items, which this one can''t see'
            USING ERRCODE = 'serialization_failure', HINT = 'Repeat the transaction.';
    END IF;
    RETURN NEW;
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
    seen  text[];
    lane  text;
    unfit record;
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
         WHERE (i.exporter = ANY (seen)) IS NOT TRUE
           AND (i.subject_kind <> 'adjustment'
                AND NOT i.payload ?| '{cancel,original}'
                AND greatest(octet_length((i.payload ->> 'customer') || coalesce(i.payload ->> 'meter', i.payload ->> 'feature')),
                             octet_length(i.payload ->> 'dimensions')) <= 100
                AND octet_length(i.payload ->> 'value') <= 13
                -- A path needs no set-up, however much it says. It is false where a field has another type.
                AND width_bucket(CASE
                    WHEN NOT i.payload @? 'strict $ ? (@.customer like_regex "^[!-~]+$"'
                        ' && (@.meter like_regex "^[!-~]+$" || (exists(@.meter)) is unknown && @.feature like_regex "^[!-~]+$")'
                        ' && (@.value >= 0 || @.value like_regex "^(?:0|[1-9][0-9]*)(?:[.][0-9]+)?$")'
                        ' && ((exists(@.dimensions)) is unknown || !exists(@.dimensions.keyvalue() ? (@.value.type() != "string"'
                        '     || !(@.key like_regex "^[A-Za-z0-9_.-]+$" && @.value like_regex "^[!-~]+$"))))'
                        ' && (@.timestamp > 0 || @.timestamp like_regex "^2[0-9]{3}-'
                        '(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                        'T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:[.][0-9]{1,9})?(?:Z|[-+](?:0[0-9]|1[0-4]):[0-5][0-9])$"))'
                    THEN NULL
                    WHEN octet_length(i.payload ->> 'timestamp') = 10 -- a number, and a whole one if it is near now
                    THEN to_timestamp((i.payload -> 'timestamp')::float8)
                    WHEN i.payload @? 'strict $.timestamp ? (@.type() == "string")'
                    THEN (i.payload ->> 'timestamp')::timestamptz
                    END - now(), '{-34 days, 1 day}'::interval[]) = 1) IS NOT TRUE -- 1 is between the two
         LIMIT 1;
        EXIT WHEN NOT FOUND;
        IF coalesce((SELECT r.lanes -> lane ->> 'type' = 'stripe' FROM weir.relays r
                      WHERE r.lanes ? lane ORDER BY r.seen_at DESC LIMIT 1), lane = 'stripe') THEN
            SELECT i.subject_ref, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
              INTO unfit
              FROM inserted i
             WHERE i.exporter = lane
               AND i.quarantine_reason IS NULL
               AND weir.payload_problem(i.subject_kind, i.payload, now()) IS NOT NULL
             LIMIT 1;
            IF FOUND AND current_setting('weir.unfit', true) = 'refuse' THEN
                RAISE EXCEPTION 'weir.outbox: payload of %: %', left(unfit.subject_ref, 100), substr(unfit.problem, strpos(unfit.problem, ': ') + 2)
                    USING ERRCODE = 'check_violation', SCHEMA = 'weir', TABLE = 'outbox', COLUMN = 'payload',
                          DETAIL = 'The relay would quarantine it as ' || split_part(unfit.problem, ': ', 1) || '.',
                          HINT = 'Correct the payload where it is made. Nothing was enqueued.';
            ELSIF FOUND THEN -- an UPDATE is dear even if it finds nothing
                WITH unfit AS MATERIALIZED (
                    SELECT i.id, weir.payload_problem(i.subject_kind, i.payload, now()) AS problem
                      FROM inserted i
                     WHERE i.exporter = lane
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
            END IF;
        END IF;
        seen := seen || lane;
        PERFORM FROM inserted i WHERE i.exporter <> ALL (seen) LIMIT 1; -- most statements have one lane
        EXIT WHEN NOT FOUND;
    END LOOP;
    RETURN NEW;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
CREATE OR REPLACE FUNCTION weir.enqueue(tenant_key text, subject_ref text, mode text, mapping_version text, payload jsonb, subject_kind text DEFAULT 'usage'::text, exporter text DEFAULT 'stripe'::text, destination_account text DEFAULT ''::text, order_key text DEFAULT NULL::text, source text DEFAULT NULL::text, traceparent text DEFAULT NULL::text, quarantine_reason text DEFAULT NULL::text)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_variable
DECLARE
    item   bigint;
    before text := coalesce(current_setting('weir.unfit', true), '');
    unfit  text; -- an assignment, unlike PERFORM, runs no query
BEGIN
    unfit := set_config('weir.unfit', 'refuse', true); -- an error takes it back too
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                             mapping_version, payload, order_key, source, traceparent, quarantine_reason)
    VALUES (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
            mapping_version, payload, order_key, source, traceparent, quarantine_reason)
    ON CONFLICT DO NOTHING
    RETURNING id INTO item;
    unfit := set_config('weir.unfit', before, true);
    IF item IS NULL THEN
        SELECT o.id INTO STRICT item
          FROM weir.outbox o
         WHERE o.identity = weir.identity(tenant_key, subject_kind, subject_ref, exporter,
                                          destination_account, mode, mapping_version);
    END IF;
    RETURN item;
END
$function$;
-- +goose StatementEnd

-- +goose StatementBegin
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
        WHEN NEW.traceparent OPERATOR(pg_catalog.!~) '^[^[:cntrl:]]+$' OR pg_catalog.length(NEW.traceparent) OPERATOR(pg_catalog.>) 255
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
-- +goose StatementEnd
