-- The item with an identity. weir.outbox has no index of identities, so EVERY LOOK-UP BY IDENTITY GOES THROUGH HERE.
--
-- An item's identity_hash is the hash of its identity, or one of the next three numbers if that was taken: by another
-- identity, or by a twin that came past the trigger. Such twins follow the first item. A row without a delivery isn't found.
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
