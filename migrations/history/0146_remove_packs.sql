-- +goose NO TRANSACTION
-- +goose Up

-- +goose StatementBegin
-- Tells a producer, who may read the payloads of weir.outbox, those of some packed items.
CREATE OR REPLACE FUNCTION weir.packed_payloads(ids bigint[])
 RETURNS TABLE(id bigint, payload jsonb)
 LANGUAGE sql
 STABLE SECURITY DEFINER ROWS 10
 SET search_path TO 'pg_catalog', 'pg_temp'
AS $function$
SELECT p.id, p.payload FROM weir.packed(ids) p
$function$;
REVOKE ALL ON ROUTINE weir.packed_payloads(bigint[]) FROM PUBLIC;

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
REVOKE ALL ON ROUTINE weir.remove_packs(bigint[],timestamp with time zone) FROM PUBLIC;

-- The hours in which the windows of some references begin, as outbox_window_idx writes them.
CREATE OR REPLACE FUNCTION weir.window_hours(refs text[])
 RETURNS text[]
 LANGUAGE sql
 IMMUTABLE PARALLEL SAFE
AS $function$
SELECT ARRAY(SELECT DISTINCT substring(ref COLLATE "C", '/[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:') FROM unnest(refs) ref)
$function$;
REVOKE ALL ON ROUTINE weir.window_hours(text[]) FROM PUBLIC;
-- +goose StatementEnd

DROP INDEX CONCURRENTLY IF EXISTS weir.packs_window_idx;

CREATE INDEX CONCURRENTLY packs_window_idx ON weir.packs USING gin (weir.window_hours(ref_starts) COLLATE "C") WHERE subject_kind = 'window'::text;

-- +goose Down

DROP INDEX CONCURRENTLY IF EXISTS weir.packs_window_idx;

-- +goose StatementBegin
DROP ROUTINE IF EXISTS weir.window_hours(text[]);

DROP ROUTINE IF EXISTS weir.remove_packs(bigint[],timestamp with time zone);

DROP ROUTINE IF EXISTS weir.packed_payloads(bigint[]);
-- +goose StatementEnd
