-- Leaves out a row whose item exists, whatever its payload. Package outbox asks for that, and then compares the payloads.
CREATE OR REPLACE FUNCTION weir.omit_repeat()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.omit_repeat() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    PERFORM FROM weir.by_identity(weir.identity(NEW.tenant_key, NEW.subject_kind, NEW.subject_ref, NEW.exporter,
                                                NEW.destination_account, NEW.mode, NEW.mapping_version));
    IF FOUND THEN
        RETURN NULL;
    END IF;
    RETURN NEW;
END
$function$;
