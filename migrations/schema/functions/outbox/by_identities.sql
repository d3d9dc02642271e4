-- Returns the items that have one of the given identities, each once.
CREATE OR REPLACE FUNCTION weir.by_identities(wanted bytea[])
 RETURNS SETOF weir.outbox
 LANGUAGE sql
 STABLE ROWS 10
AS $function$
SELECT o.* FROM (SELECT DISTINCT unnest(wanted)) g (identity), weir.by_identity(g.identity) o OFFSET 0
$function$;
