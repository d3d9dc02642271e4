-- Returns a tenant's windows of max, unique, last and time_weighted, as import.sql takes them to another database.
--
-- There, each has a source that is named after the window that first counted its usage, and keeps that source in later
-- moves. Its column brought lists what each window has billed for it in any database. So bringing it twice, or back, or
-- by way of a third database, adds nothing twice.
\set tenant '''acme'''
SELECT w.source, w.meter, w.aggregate, w.from_at, w.dimensions, w.rows, c.source,
       (to_jsonb(w) || jsonb_build_object(
        'source', c.source,
        'destination', CASE WHEN w.revision > 0 OR w.destination IS NOT NULL THEN a.address END,
        'billed_at', CASE WHEN w.revision > 0 THEN coalesce(w.billed_at, w.last_at) END,
        'brought', CASE w.aggregate WHEN 'last' THEN '{}' ELSE coalesce(w.brought, '{}') || jsonb_build_object(
                   d.name || '/' || w.source, jsonb_build_object(
                   'revision', w.revision,
                   'billed', w.emitted + coalesce(w.written_off, 0) - (SELECT coalesce(sum((value ->> 'billed')::numeric), 0) FROM jsonb_each(w.brought)),
                   'items', (SELECT coalesce(jsonb_agg(jsonb_build_object('value', value::text, 'timestamp', at)), '[]')
                               FROM weir.window_items(w)))) END))::text
  FROM weir.windows w, weir.address(w) a,
       (SELECT coalesce(database_name, '') AS name FROM weir.cursors WHERE source = 'usage') d,
       LATERAL (SELECT CASE WHEN w.brought IS NOT NULL THEN w.source
                            ELSE 'moved_' || left(encode(sha256(convert_to(d.name || '/' || w.source, 'UTF8')), 'hex'), 16) END AS source) c
 WHERE w.tenant_key = :tenant
   AND (w.aggregate IN ('last', 'max', 'unique') OR w.aggregate = 'time_weighted' AND w.from_at > now() - interval '841 hours') -- older ones don't accrue again
   AND (w.aggregate <> 'last' OR w.next_at IS NOT NULL -- Of a series' levels that are too old to be billed, only the latest matters.
        OR NOT EXISTS (SELECT FROM weir.windows n
                        WHERE (n.tenant_key, n.meter, n.dimensions) = (w.tenant_key, w.meter, w.dimensions) AND n.aggregate = 'last'
                          AND n.from_at > w.from_at AND n.from_at < now() - interval '70 days'))
