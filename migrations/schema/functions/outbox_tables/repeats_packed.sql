-- Does for a packed item what the unique index and weir.stage() do for a live one. It reports whether an item of
-- weir.items_sql repeats a packed item exactly, and raises WE001 if the packed item has its identity and another payload.
CREATE OR REPLACE FUNCTION weir.repeats_packed(item record)
 RETURNS boolean
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    duplicate record;
BEGIN
    SELECT *
      INTO duplicate
      FROM weir.packed_duplicate(weir.identity(item.tenant_key, item.subject_kind, item.subject_ref, item.exporter,
                                          item.destination_account, item.mode, item.mapping_version), item.payload);
    IF duplicate.payload <> item.payload THEN
        PERFORM weir.refuse_changed_repeat(duplicate.id, item.subject_ref, duplicate.payload, item.payload);
    END IF;
    RETURN duplicate.payload IS NOT NULL; -- NULL if the item is removed or unpacked, which the INSERT then notices
END
$function$;
