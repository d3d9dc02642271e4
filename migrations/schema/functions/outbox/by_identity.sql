-- Returns the item with an identity. weir.outbox has no index on identity, so EVERY LOOK-UP BY IDENTITY MUST USE THIS
-- FUNCTION.
--
-- It searches weir.deliveries.identity_hash, which is the hash of the item's identity, or one of the next three numbers
-- if that hash was taken. It can be taken by another identity, or by a duplicate if rows were inserted while the
-- trigger was off. Such duplicates are returned after the first item. An outbox row without a row in weir.deliveries
-- isn't found.
CREATE OR REPLACE FUNCTION weir.by_identity(wanted bytea)
 RETURNS SETOF weir.outbox
 LANGUAGE sql
 STABLE ROWS 1
AS $function$
SELECT o.*
  FROM (SELECT wanted AS identity, hashtextextended(encode(wanted, 'hex'), 0) AS hash OFFSET 0) g,
       LATERAL (SELECT id FROM weir.deliveries
                 WHERE identity_hash BETWEEN g.hash AND g.hash + 3
                 ORDER BY identity_hash
                 LIMIT 4) d,
       LATERAL (SELECT * FROM weir.outbox WHERE id = d.id LIMIT 1) o
 WHERE o.identity = g.identity
OFFSET 0
$function$;
