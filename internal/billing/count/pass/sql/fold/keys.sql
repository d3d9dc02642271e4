-- A part of fold.sql, for unique meters: keeps each key, and returns the window of each one that is new.
INSERT INTO weir.seen (source, tenant_key, meter, from_at, dimensions, key, at)
SELECT :source, tenant_key, meter, from_at, dimensions, key, CASE WHEN NOT :strays THEN min(first_at) END
  FROM writable piece
 WHERE aggregate = 'unique' AND key <> ''
   -- An INSERT waits for whoever has the row that it conflicts with, so this leaves out the keys that are there.
   AND (NOT :locks
        OR (SELECT true
              FROM weir.seen
             WHERE (source, tenant_key, meter, from_at, dimensions, key)
                 = (:source, piece.tenant_key, piece.meter, piece.from_at, piece.dimensions, piece.key)) IS NULL)
 GROUP BY tenant_key, meter, from_at, dimensions, key
    ON CONFLICT DO NOTHING
RETURNING tenant_key, meter, from_at, dimensions
