-- Saves the identities of deleted items in weir.removed_items, so that a later duplicate is recognised. It skips the
-- items of a message broker's lane, since its consumers expect duplicates, and all items if the deleting session has
-- set weir.forget_identities. Those exceptions never apply to an abandoned item, or to a lane that bills or has a
-- meter.
--
-- It does nothing for items that are being packed, whose identities go into weir.packed_identities.
CREATE OR REPLACE FUNCTION weir.note_removed()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO 'pg_catalog', 'pg_temp'
 SET jit TO 'off'
AS $function$
DECLARE
    brokers text[];
    forgets boolean := current_setting('weir.forget_identities', true) IS NOT DISTINCT FROM 'true';
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.note_removed() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF EXISTS (SELECT FROM weir.removals WHERE merged_in = pg_current_xact_id()) THEN
        RETURN NULL;
    END IF;
    DELETE FROM weir.merged_items WHERE id = ANY (ARRAY(SELECT id FROM removed WHERE subject_kind = 'window'));
    brokers := ARRAY(SELECT l.key
                       FROM weir.relays r, jsonb_each(r.lanes) l
                      GROUP BY l.key
                     HAVING bool_and(coalesce(l.value ->> 'type', '') IN ('kafka', 'nats', 'rabbitmq')));
    INSERT INTO weir.removed_items (identity, exporter, row_created_at)
    SELECT o.identity, o.exporter, o.row_created_at
      FROM removed o
     WHERE o.exporter <> ALL (brokers) AND NOT forgets
        OR o.exporter = ANY (ARRAY(SELECT DISTINCT exporter FROM weir.meters))
        OR o.exporter = ANY (ARRAY(SELECT exporter FROM weir.lane_controls WHERE bills))
        OR (SELECT true FROM weir.operations p WHERE p.item_id = o.id AND p.action = 'abandon' LIMIT 1)
        ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$function$;
