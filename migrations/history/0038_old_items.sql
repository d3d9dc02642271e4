ALTER TABLE weir.deliveries ADD COLUMN IF NOT EXISTS cleared_at timestamptz;
COMMIT;

ALTER TABLE weir.reconcilers
    ADD IF NOT EXISTS spent jsonb NOT NULL DEFAULT '{}',
    ADD IF NOT EXISTS clearing_until timestamptz;
COMMIT;

ALTER TABLE weir.home
    ADD IF NOT EXISTS absent tstzrange,
    ADD IF NOT EXISTS destinations jsonb NOT NULL DEFAULT '{}';

-- weir:before-objects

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
