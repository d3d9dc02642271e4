-- The row of weir.packed_id, or none. Postgres puts this text into the statement that calls it, so a claim sets the look-up
-- up once for all its items.
CREATE OR REPLACE FUNCTION weir.packed_entry(identity bytea)
 RETURNS TABLE(id bigint)
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT ('x' || encode(substr(entries, position(start IN entries) + 10, 8), 'hex'))::bit(64)::bigint
  FROM (SELECT weir.identity_leaf(identity) AS leaf, substr(identity, 1, 10) AS start OFFSET 0) wanted,
       unnest(ARRAY[leaf >> 24, leaf >> 21, leaf >> 18, leaf >> 15, leaf >> 12, leaf >> 9, leaf >> 6, leaf >> 3, leaf]) path (node),
       LATERAL (SELECT entries
                  FROM weir.packed_identities
                 WHERE node BETWEEN path.node AND path.node -- with =, Postgres could take the primary key and read all versions
                 ORDER BY node, version DESC
                 LIMIT 1) known
 WHERE path.node <= (SELECT node FROM weir.packed_identities ORDER BY node DESC LIMIT 1) -- spares the empty levels
   AND position(start IN entries) > 0
 LIMIT 1
$function$;
