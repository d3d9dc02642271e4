-- Rounds the value of a new row of weir.usage to 20 decimals. It runs after the insert, since any BEFORE trigger would
-- make COPY insert row by row.
--
-- A row that is published keeps its decimals: a subscriber would read its whole table to apply the UPDATE. SO WHATEVER
-- COUNTS OR COMPARES THE VALUES OF weir.usage ROUNDS THEM TOO.
CREATE OR REPLACE FUNCTION weir.round_usage()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
BEGIN
    IF pg_partition_root(TG_RELID) IS DISTINCT FROM 'weir.usage'::regclass THEN
        RAISE EXCEPTION 'weir.round_usage() belongs to weir.usage alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    PERFORM FROM pg_publication p
      WHERE p.pubupdate
        AND (p.puballtables
             OR p.oid IN (SELECT prpubid FROM pg_publication_rel WHERE prrelid IN (TG_RELID, 'weir.usage'::regclass))
             OR p.oid IN (SELECT pnpubid FROM pg_publication_namespace WHERE pnnspid = 'weir'::regnamespace));
    IF NOT FOUND THEN
        EXECUTE format('UPDATE %s SET value = round(value, 20) WHERE ctid = $1', TG_RELID::regclass) USING NEW.ctid;
    END IF;
    RETURN NULL;
END
$function$;
