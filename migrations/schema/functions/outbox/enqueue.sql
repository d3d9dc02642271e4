-- Enqueues an item unless it exists, and returns its id. weir.stage() raises an error if the item exists with another
-- payload, and weir.vet() raises one if the payload is malformed. payload is required: it has a default only because
-- Postgres demands one for every parameter after mapping_version, which has one.
CREATE OR REPLACE FUNCTION weir.enqueue(tenant_key text, subject_ref text, mode text, mapping_version text DEFAULT '1'::text, payload jsonb DEFAULT NULL::jsonb, subject_kind text DEFAULT 'usage'::text, exporter text DEFAULT 'stripe'::text, destination_account text DEFAULT ''::text, order_key text DEFAULT NULL::text, source text DEFAULT NULL::text, traceparent text DEFAULT NULL::text, quarantine_reason text DEFAULT NULL::text)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_variable
DECLARE
    item   bigint;
    vetted text; -- unused: assigning to it is faster than PERFORM, which runs a query
BEGIN
    FOR run IN 1..10 LOOP -- retention may remove the existing item between the two statements
        INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                                 mapping_version, payload, order_key, source, traceparent, quarantine_reason)
        VALUES (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                mapping_version, payload, order_key, source, traceparent, quarantine_reason)
        ON CONFLICT DO NOTHING
        RETURNING id INTO item;
        -- If the role may not run weir.vet(), skip the check, as a plain INSERT does. The relay checks the payload
        -- later.
        IF FOUND AND quarantine_reason IS NULL AND has_function_privilege('weir.vet'::regproc, 'EXECUTE') THEN
            vetted := weir.vet(exporter, subject_kind, subject_ref, payload);
        END IF;
        EXIT WHEN FOUND;
        SELECT o.id INTO item
          FROM weir.existing_item(weir.identity(tenant_key, subject_kind, subject_ref, exporter,
                                                destination_account, mode, mapping_version), payload) o;
        EXIT WHEN FOUND;
    END LOOP;
    IF item IS NULL THEN
        RAISE EXCEPTION 'weir.enqueue: item % was not inserted, and no existing item with its identity was found', subject_ref
            USING ERRCODE = 'no_data_found', HINT = 'Check the triggers on weir.outbox. If rows were inserted while they were disabled, run weir mend.';
    END IF;
    RETURN item;
END
$function$;
