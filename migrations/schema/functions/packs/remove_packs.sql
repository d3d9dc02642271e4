-- Deletes those of some packs that nobody has locked, and in which nothing was confirmed since a time. It returns what they
-- had, which the caller announces in weir.removals.
--
-- Their identities stay in weir.packed_identities. An outbox table also needs the time by which it recognises a row.
CREATE OR REPLACE FUNCTION weir.remove_packs(ids bigint[], confirmed_before timestamp with time zone)
 RETURNS TABLE(lane text, accepted integer, accepted_at timestamp with time zone, confirmed integer, confirmed_at timestamp with time zone)
 LANGUAGE plpgsql
 SECURITY DEFINER ROWS 10
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
DECLARE
    locked bigint[];
    blocks bigint[];
BEGIN
    IF cardinality(ids) = 0 THEN
        RETURN;
    END IF;
    locked := ARRAY(SELECT id FROM weir.packs
                     WHERE id = ANY (ids) AND (confirmed_until >= confirmed_before) IS NOT TRUE
                       FOR UPDATE SKIP LOCKED);
    blocks := ARRAY(SELECT DISTINCT (id + unnest(id_steps)) / 256 FROM weir.packs WHERE id = ANY (locked));

    INSERT INTO weir.removed_items (identity, exporter, row_created_at)
    SELECT identity, exporter, row_created_at
      FROM weir.packed_items
     WHERE pack = ANY (ARRAY(SELECT id FROM weir.packs WHERE id = ANY (locked) AND rare_columns @? '$[*].row_created_at'))
       AND row_created_at IS NOT NULL
        ON CONFLICT DO NOTHING;
    RETURN QUERY
    DELETE FROM weir.packs
     WHERE id = ANY (locked)
    RETURNING exporter COLLATE "default", unconfirmed, accepted_until, items - unconfirmed, confirmed_until;

    -- A block stays for an item that is planned or being packed, and the last one for weir.last_packed_id.
    DELETE FROM weir.packed_ids b
     WHERE block = ANY (blocks)
       AND block < (SELECT block FROM weir.packed_ids ORDER BY block DESC LIMIT 1)
       AND NOT EXISTS (SELECT FROM unnest(b.steps) WITH ORDINALITY s (step, place)
                        WHERE step IS NOT NULL
                          AND EXISTS (SELECT FROM weir.packs WHERE leader = b.block * 256 + place - 1 - step OFFSET 0)
                       OFFSET 0)
       AND NOT EXISTS (SELECT FROM weir.deliveries d
                        WHERE d.id BETWEEN b.block * 256 AND b.block * 256 + 255 AND b.steps[d.id % 256 + 1] IS NOT NULL
                       OFFSET 0);
END
$function$;
