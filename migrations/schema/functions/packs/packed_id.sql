-- The id under which an identity was last packed, or NULL. Retention may have removed that item since, or weir.unpack may
-- have put it back.
CREATE OR REPLACE FUNCTION weir.packed_id(identity bytea)
 RETURNS bigint
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET enable_bitmapscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
AS $function$
DECLARE
    leaf  integer := CASE length(identity) WHEN 32 THEN weir.identity_leaf(identity) END;
    start bytea := substr(identity, 1, 10);
    known bytea;
BEGIN
    SELECT entries
      INTO known
      FROM weir.packed_identities
     WHERE node = ANY (ARRAY[leaf >> 24, leaf >> 21, leaf >> 18, leaf >> 15, leaf >> 12, leaf >> 9, leaf >> 6, leaf >> 3, leaf])
       AND position(start IN entries) > 0
     ORDER BY node;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    RETURN ('x' || encode(substr(known, position(start IN known) + 10, 8), 'hex'))::bit(64)::bigint;
END
$function$;
