-- The trigger that enqueues an item (T0). It checks a new row of weir.outbox, computes its identity, and inserts its
-- row in weir.deliveries. It runs with the definer's rights, so a producer needs only INSERT on weir.outbox.
--
-- Postgres sets up each PL/pgSQL expression anew in every transaction that reaches it. So to be fast, a usual row
-- passes only a few conditions and one INSERT. All rare cases are in weir.check_item() and weir.stage_item().
CREATE OR REPLACE FUNCTION weir.stage()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    -- Go's package outbox sets weir.twins for each row, to have duplicates skipped. It compares their payloads itself.
    omit_repeat boolean := current_setting('weir.twins', true) <> '';
    texts       text;
    is_plain    boolean;
    may_be_old  boolean;
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.stage() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    NEW.identity := sha256(convert_to(concat_ws(E'\x1f', NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.exporter,
                                                NEW.destination_account, NEW.mode, NEW.mapping_version), 'UTF8'));
    IF omit_repeat THEN
        omit_repeat := set_config('weir.twins', '', true) = ''; -- resets the setting; PERFORM would be slower
    END IF;

    -- A quick test that most rows pass. A row that passes it is sure to meet the rules of weir.check_item().
    texts := concat(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.destination_account, NEW.mapping_version,
                    NEW.order_key, NEW.source, NEW.traceparent);
    is_plain := texts COLLATE "C" !~ '[^!-~]' AND octet_length(texts) <= 255
        AND NEW.exporter COLLATE "C" ~ '^[a-z][a-z0-9_]*$'
        AND octet_length(NEW.exporter || NEW.subject_kind || NEW.mapping_version) <= 63
        AND ('' = ANY (ARRAY[NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.mapping_version, NEW.order_key, NEW.source])) IS NOT TRUE
        AND NEW.mode = ANY ('{live,test}')
        AND NEW.quarantine_reason IS NULL
        AND jsonb_typeof(NEW.payload) = 'object' AND octet_length(NEW.payload::text) <= 1048576
        AND NEW.id BETWEEN 1 AND pg_sequence_last_value('weir.outbox_id_seq')
        AND NEW.inserted_at BETWEEN statement_timestamp() AND clock_timestamp();
    IF NEW.subject_kind = 'window' THEN
        is_plain := is_plain AND has_any_column_privilege(weir.caller(), 'weir.windows', 'UPDATE');
    END IF;
    IF is_plain IS NOT TRUE THEN
        IF num_nulls(NEW.id, NEW.exporter, NEW.payload, NEW.inserted_at) > 0 THEN
            RETURN NEW; -- the NOT NULL constraints will refuse it
        END IF;
        PERFORM weir.check_item(NEW);
        is_plain := NEW.quarantine_reason IS NULL AND NEW.inserted_at >= statement_timestamp();
    END IF;
    IF current_setting('session_replication_role') = 'replica' THEN -- logical replication copies the delivery row too
        RETURN NEW;
    ELSIF (weir.id_check_token(NEW.id) - nullif(current_setting('weir.checked_id', true), '')::bigint <@ '[1,10000]'::int8range) IS NOT TRUE THEN
        NEW.id := weir.check_id(NEW.id, is_taken => false);
    END IF;

    -- Only usage that is two days old can be a duplicate of a packed item. Comparing the timestamp as text is cheap.
    -- The limit is only 16 hours, so that it catches all such usage, whatever the time zones of the timestamp and the
    -- session. Unix seconds are compared as numbers.
    may_be_old := (CASE WHEN jsonb_typeof(NEW.payload -> 'timestamp') = 'number'
                        THEN (NEW.payload -> 'timestamp')::numeric < extract(epoch FROM now() - interval '16 hours')
                        ELSE (NEW.payload ->> 'timestamp') COLLATE "C" < to_char(now() - interval '16 hours', 'YYYY-MM-DD"T"HH24:MI:SS')
                   END) IS TRUE;
    IF is_plain AND NOT may_be_old AND current_setting('transaction_isolation') = 'read committed' THEN
        INSERT INTO weir.deliveries (id, identity_hash, exporter, state, open, attention, order_key, source)
        SELECT NEW.id, hashtextextended(encode(NEW.identity, 'hex'), 0), NEW.exporter, 'pending', true, false, NEW.order_key,
               CASE WHEN NEW.order_key IS NULL THEN NEW.source ELSE coalesce(NEW.source, '') END
         WHERE NOT EXISTS (SELECT FROM weir.holds WHERE tenant_key = NEW.tenant_key COLLATE "C")
            ON CONFLICT DO NOTHING;
        IF FOUND THEN
            RETURN NEW;
        END IF;
    END IF;
    RETURN weir.stage_item(NEW, omit_repeat, may_be_old);
END
$function$;
