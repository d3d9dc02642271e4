-- Returns the new reading of an event or a counter whose tenant was set to NULL. Anonymising a row refunds nothing: it
-- stays with its tenant, and its value can only rise.
CREATE OR REPLACE FUNCTION weir.anonymised(old weir.reading, new weir.reading)
 RETURNS weir.reading
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    new.tenant_key := old.tenant_key;
    new.value := greatest(old.value, new.value);
    new.lookup := NULL;
    RETURN new;
END
$function$;
