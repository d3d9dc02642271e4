-- +goose Up

-- The identities of items that were deleted. An item's row is what keeps it from being billed again, so its identity
-- outlives the row. weir never deletes from this table. TRUNCATE, with which tests start over, leaves nothing here.
CREATE TABLE weir.removed_items (
    identity   bytea PRIMARY KEY,                            -- weir.outbox.identity
    removed_at timestamptz NOT NULL DEFAULT now(),
    exporter   text COLLATE "C" NOT NULL
);

-- +goose StatementBegin
-- Only the items of a message broker's lane are forgotten, unless they were abandoned: a broker bills nothing, its
-- consumers expect repeats, and such a lane may remove millions of items a day.
CREATE FUNCTION weir.note_removed() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    brokers text[];
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass THEN
        RAISE EXCEPTION 'weir.note_removed() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    brokers := ARRAY(SELECT l.key
                       FROM weir.relays r, jsonb_each(r.lanes) l
                      GROUP BY l.key
                     HAVING bool_and(coalesce(l.value ->> 'type', '') IN ('kafka', 'nats', 'rabbitmq')));
    INSERT INTO weir.removed_items (identity, exporter)
    SELECT o.identity, o.exporter
      FROM removed o
     WHERE o.exporter <> ALL (brokers)
        OR (SELECT true FROM weir.operations p WHERE p.item_id = o.id AND p.action = 'abandon' LIMIT 1)
        ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$$;
-- +goose StatementEnd

-- +goose StatementBegin
-- Quarantines new items whose identity was removed. LIMIT 1 keeps each look-up one by index.
CREATE FUNCTION weir.hold_removed() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    again bigint[];
BEGIN
    IF TG_RELID <> 'weir.outbox'::regclass OR TG_OP <> 'INSERT' OR TG_WHEN <> 'AFTER' THEN
        RAISE EXCEPTION 'weir.hold_removed() belongs to weir.outbox alone' USING ERRCODE = 'insufficient_privilege';
    END IF;
    SELECT array_agg(i.id)
      INTO again
      FROM inserted i
     CROSS JOIN LATERAL (SELECT FROM weir.removed_items r WHERE r.identity = i.identity LIMIT 1) r;
    IF again IS NOT NULL THEN
        UPDATE weir.deliveries d
           SET state = 'quarantined',
               from_state = d.state,
               quarantine_reason = 'removed'
         WHERE d.id = ANY (again);
    END IF;
    RETURN NULL;
END
$$;
-- +goose StatementEnd
REVOKE ALL ON FUNCTION weir.note_removed, weir.hold_removed FROM PUBLIC;

CREATE TRIGGER note_removed AFTER DELETE ON weir.outbox REFERENCING OLD TABLE AS removed
    FOR EACH STATEMENT EXECUTE FUNCTION weir.note_removed();
-- Triggers fire in the order of their names. This one follows stage, which inserts the rows that it updates.
CREATE TRIGGER stage_removed AFTER INSERT ON weir.outbox REFERENCING NEW TABLE AS inserted
    FOR EACH STATEMENT EXECUTE FUNCTION weir.hold_removed();
