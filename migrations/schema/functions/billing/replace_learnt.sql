-- Lets a person's edge take the place of a learnt one in the same second, so that inserting it never fails.
CREATE OR REPLACE FUNCTION weir.replace_learnt()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    learnt weir.edges;
BEGIN
    IF TG_RELID <> 'weir.edges'::regclass THEN
        RAISE EXCEPTION 'weir.replace_learnt() belongs to weir.edges alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    DELETE FROM weir.edges e WHERE (e.tenant_key, e.at) = (NEW.tenant_key, NEW.at) AND e.learnt IS NOT NULL RETURNING e.* INTO learnt;
    IF learnt.kind = NEW.kind AND NEW.meters IS NOT NULL THEN
        NEW.meters := ARRAY(SELECT DISTINCT unnest(NEW.meters || learnt.meters) ORDER BY 1);
    END IF;
    RETURN NEW;
END
$function$;
