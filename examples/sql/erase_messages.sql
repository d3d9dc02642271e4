-- Erases one tenant's finished messages from one lane. See docs/operate/retention.md.
--
-- Run it as the schema's owner, and never for a lane that carries usage. First abandon any messages that are unsent;
-- pending ones need --state pending. Relays can keep running. They then count their items again, which raises the
-- ticket counts.drift.
WITH erased AS (
    DELETE FROM weir.deliveries d USING weir.outbox o
     WHERE o.id = d.id AND o.exporter = 'events' AND o.tenant_key = 'acme'
       AND (d.state IN ('accepted', 'confirmed') OR d.abandoned_at IS NOT NULL)
    RETURNING d.id
), answers AS (
    DELETE FROM weir.attempts WHERE item_id IN (SELECT id FROM erased)
)
DELETE FROM weir.outbox WHERE id IN (SELECT id FROM erased);
