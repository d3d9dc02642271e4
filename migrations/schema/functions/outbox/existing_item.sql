-- Returns the id of the item with an identity, and whether its payload differs from the given one. It finds packed
-- items too. It runs with the definer's rights, because producers may not read weir.deliveries.
CREATE OR REPLACE FUNCTION weir.existing_item(identity bytea, payload jsonb)
 RETURNS TABLE(id bigint, differs boolean)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER ROWS 1
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    packed record;
BEGIN
    SELECT o.id, o.payload <> existing_item.payload INTO id, differs FROM weir.by_identity(existing_item.identity) o LIMIT 1;
    IF id IS NULL OR differs THEN
        SELECT p.id, p.payload <> existing_item.payload AS differs
          INTO packed
          FROM weir.packed_duplicate(existing_item.identity, existing_item.payload) p
         WHERE p.payload IS NOT NULL;
        IF FOUND AND (id IS NULL OR NOT packed.differs) THEN
            id := packed.id;
            differs := packed.differs;
        END IF;
    END IF;
    IF id IS NOT NULL THEN
        RETURN NEXT;
    END IF;
END
$function$;
