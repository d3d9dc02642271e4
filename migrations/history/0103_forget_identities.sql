-- +goose Up

-- +goose StatementBegin
-- Keeps the identities of deleted items. Those of a message broker's lane are forgotten, since its consumers expect
-- repeats, and so are those whose removal asks for it. Abandoned items and those of a meter's lane are never forgotten.
--
-- Merged items need no identity either:
-- their window never repeats a revision, and outlasts the time in which a provider takes their usage.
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
    INSERT INTO weir.removed_items (identity, exporter)
    SELECT o.identity, o.exporter
      FROM removed o
     WHERE o.exporter <> ALL (brokers) AND NOT forgets
        OR o.exporter = ANY (ARRAY(SELECT DISTINCT exporter FROM weir.meters))
        OR (SELECT true FROM weir.operations p WHERE p.item_id = o.id AND p.action = 'abandon' LIMIT 1)
        ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$function$;
-- +goose StatementEnd
