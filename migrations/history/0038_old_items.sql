-- +goose NO TRANSACTION
-- +goose Up

-- When the provider was last known not to have the item: by its sums, or by a person who accepted the risk. It is before
-- the item's insertion if weir has made the item of older rows.
ALTER TABLE weir.deliveries ADD COLUMN IF NOT EXISTS cleared_at timestamptz;

-- The provider's sums clear an old pending item (pending>pending), or leave it to a person (pending>uncertain).
CREATE OR REPLACE TRIGGER transition AFTER UPDATE ON weir.deliveries FOR EACH ROW
    WHEN (NEW.from_state IS DISTINCT FROM OLD.state
          OR NEW.lease_token < OLD.lease_token
          OR NEW.id <> OLD.id
          OR NEW.exporter <> OLD.exporter
          OR OLD.state || '>' || NEW.state NOT IN (
             'pending>leased', 'leased>leased', 'leased>accepted', 'leased>pending', 'leased>uncertain',
             'leased>rejected', 'leased>quarantined', 'accepted>confirmed', 'uncertain>accepted',
             'uncertain>pending', 'uncertain>rejected', 'quarantined>pending', 'accepted>rejected',
             'rejected>rejected', 'quarantined>quarantined', 'pending>quarantined', 'pending>pending', 'pending>uncertain'))
    EXECUTE FUNCTION weir.refuse_transition();

ALTER TABLE weir.reconcilers
    ADD IF NOT EXISTS spent jsonb NOT NULL DEFAULT '{}', -- {day in UTC: requests}, for the last 30 days
    ADD IF NOT EXISTS clearing_until timestamptz; -- one relay at a time asks about old items

ALTER TABLE weir.home
    ADD IF NOT EXISTS absent tstzrange, -- covers the recent times in which no relay worked here
    ADD IF NOT EXISTS destinations jsonb NOT NULL DEFAULT '{}'; -- {lane: [where it has sent live items]}

-- A lane has sent live items if some of the latest ones were accepted. Its destination is that of the relay that was
-- seen last, or unknown until the next one has sent an item. Writing the row must not change whether it is a copy.
UPDATE weir.home h
   SET written_at = CASE WHEN h.copied THEN '-infinity' ELSE now() END,
       absent = (SELECT range_merge(range_agg(g)) FROM unnest(h.gaps) g WHERE NOT lower_inf(g)),
       destinations = coalesce((
           SELECT jsonb_object_agg(sent.exporter, jsonb_build_array(coalesce(seen.lane, '{}') || '{"mode": "live"}'))
             FROM (SELECT d.exporter, bool_or(d.provider_ref IS NOT NULL) AS named
                     FROM (SELECT id, exporter, state, provider_ref FROM weir.deliveries ORDER BY id DESC LIMIT 10000) d
                    WHERE d.state IN ('accepted', 'confirmed')
                      AND (SELECT o.mode FROM weir.outbox o WHERE o.id = d.id) = 'live'
                    GROUP BY d.exporter) sent
             LEFT JOIN LATERAL (
                   SELECT (r.lanes -> sent.exporter) - '{waits,sent_elsewhere,mappings,order}'::text[] AS lane
                     FROM weir.relays r
                    WHERE NOT r.lanes -> sent.exporter ? 'aside'
                      AND r.lanes -> sent.exporter ->> 'mode' IS DISTINCT FROM 'test'
                      AND r.lanes -> sent.exporter ->> 'type' IS DISTINCT FROM 'null'
                    ORDER BY r.seen_at DESC
                    LIMIT 1) seen ON true
            WHERE sent.named OR seen.lane IS NOT NULL), '{}')
 WHERE h.absent IS NULL AND h.destinations = '{}';
