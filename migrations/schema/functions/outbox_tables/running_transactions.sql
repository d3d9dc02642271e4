-- Lists the transactions whose rows aren't visible yet, by the 32 bits that the WAL has of their ids. A snapshot names
-- only those below its xmax. Those that got their id after the caller's transaction first asked may be missing.
CREATE OR REPLACE FUNCTION weir.running_transactions()
 RETURNS bigint[]
 LANGUAGE plpgsql
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
DECLARE
    seen constant pg_snapshot := pg_current_snapshot();
    next constant xid := pg_snapshot_xmax(seen)::xid;
BEGIN
    RETURN ARRAY(SELECT pg_snapshot_xip(seen)::xid::text::bigint
                  UNION ALL
                 SELECT (next::text::bigint + generate_series(0, age(next) - 1)) % 4294967296);
END
$function$;
