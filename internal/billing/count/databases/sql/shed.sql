-- Takes out of a clone what its original bills: all windows, and the items from before the copy. Their rows go into
-- weir.past_windows, so the audit adds up. The caller has locked the cursor, and counts the clone's own rows again.
--
-- The buckets go as well, since the comparison adds up those of all databases.
\set copied '''2026-03-01T00:00:00Z'''
WITH windows AS (
    DELETE FROM weir.windows RETURNING source, meter, rows, value
), strays AS (
    DELETE FROM weir.strays RETURNING source, meter, rows, value
), noted AS (
    INSERT INTO weir.past_windows AS p (source, meter, windows, rows, value, total, emitted, corrected)
    SELECT source, meter, 0, sum(rows), sum(value), 0, 0, 0 FROM (TABLE windows UNION ALL TABLE strays) w GROUP BY source, meter
        ON CONFLICT (source, meter) DO UPDATE SET rows = p.rows + excluded.rows, value = p.value + excluded.value, total = 0, emitted = 0, corrected = 0
), written_off AS (
    DELETE FROM weir.written_off_strays
), large_events AS ( -- weir.past_windows has those that aren't billed already
    DELETE FROM weir.waiting_usage WHERE id IN (SELECT id FROM weir.large_events)
), keys AS (
    DELETE FROM weir.seen
), levels AS (
    DELETE FROM weir.levels
), accruals AS (
    DELETE FROM weir.accruals
), tenants AS (
    DELETE FROM weir.tenants
), buckets AS (
    DELETE FROM weir.buckets
), drifts AS (
    DELETE FROM weir.drifts
), acknowledgements AS (
    DELETE FROM weir.acknowledgements
), lines AS (
    DELETE FROM weir.invoice_lines
), items AS (
    DELETE FROM weir.outbox WHERE inserted_at < :copied OR subject_kind = 'window' RETURNING id
), deliveries AS (
    DELETE FROM weir.deliveries d USING items WHERE d.id = items.id RETURNING d.exporter, d.state
), packs AS (
    DELETE FROM weir.packs WHERE inserted_until < :copied OR subject_kind = 'window' RETURNING exporter, items, unconfirmed
), parts AS MATERIALIZED ( -- of the packs that have the clone's own items too
    SELECT pack, exporter, array_agg(id) AS ids, count(*) AS items, count(*) - count(confirmed_at) AS unconfirmed
      FROM weir.packed_items
     WHERE inserted_from < :copied AND inserted_until >= :copied AND subject_kind <> 'window' AND inserted_at < :copied
     GROUP BY 1, 2
), thinned AS (
    UPDATE weir.packs k
       SET id_steps = ARRAY(SELECT CASE WHEN k.id + step <> ALL (p.ids) THEN step END FROM unnest(k.id_steps) step),
           items = k.items - p.items, unconfirmed = k.unconfirmed - p.unconfirmed, total = NULL
      FROM parts p
     WHERE k.id = p.pack
), counts AS (
    SELECT exporter, state, count(*) AS n FROM deliveries GROUP BY 1, 2
     UNION ALL
    SELECT exporter, unnest('{packed_accepted,packed_confirmed}'::text[]),
           unnest(ARRAY[-sum(unconfirmed), -sum(items - unconfirmed)])
      FROM (TABLE packs UNION ALL SELECT exporter, items, unconfirmed FROM parts) p
     GROUP BY 1
)
INSERT INTO weir.removals (removed)
SELECT jsonb_object_agg(exporter, states)
  FROM (SELECT exporter, jsonb_object_agg(state, n) AS states FROM counts GROUP BY 1) e
HAVING count(*) > 0
