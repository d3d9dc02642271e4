-- +goose Up

-- +goose StatementBegin
-- The row of weir.packed_id, or none. Postgres puts this text into the statement that calls it, so a claim sets the look-up
-- up once for all its items.
CREATE OR REPLACE FUNCTION weir.packed_entry(identity bytea)
 RETURNS TABLE(id bigint)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT ('x' || encode(substr(entries, position(start IN entries) + 10, 8), 'hex'))::bit(64)::bigint
  FROM (SELECT weir.identity_leaf(identity) AS leaf, substr(identity, 1, 10) AS start OFFSET 0) wanted,
       LATERAL (SELECT entries
                  FROM weir.packed_identities
                 WHERE node = ANY (ARRAY[leaf >> 24, leaf >> 21, leaf >> 18, leaf >> 15, leaf >> 12, leaf >> 9, leaf >> 6, leaf >> 3, leaf])
                   AND node <= (SELECT node FROM weir.packed_identities ORDER BY node DESC LIMIT 1) -- spares the empty levels
                   AND position(start IN entries) > 0
                 ORDER BY node
                 LIMIT 1) known
$function$;
REVOKE ALL ON ROUTINE weir.packed_entry(bytea) FROM PUBLIC;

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
BEGIN
    IF length(identity) <> 32 THEN
        RETURN NULL;
    END IF;
    RETURN (SELECT id FROM weir.packed_entry(identity));
END
$function$;
-- +goose StatementEnd

-- +goose Down

-- +goose StatementBegin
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

DROP ROUTINE IF EXISTS weir.packed_entry(bytea);
-- +goose StatementEnd
