-- Locks a torn window, and returns what it has sent: see type sentItems. It returns nothing if somebody else has locked
-- the window, or if the window or its edges have changed since torn.sql read it.
\set window '''{"source": "usage", "tenant": "acme", "meter": "api", "from_at": "2026-03-01Z", "dimensions": "{}"}'''
WITH given AS MATERIALIZED (
    SELECT *
      FROM json_to_record(:window::text::json)
        AS g (source text, tenant text, meter text, from_at timestamptz, dimensions text, counted json, found json)
), locked AS MATERIALIZED (
    SELECT w.*, w AS whole, g.found, w.aggregate IN ('max', 'unique') AS periodic
      FROM given g
      JOIN weir.windows w ON (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions)
                           = (g.source, g.tenant, g.meter, g.from_at, g.dimensions)
     WHERE w.torn_at IS NOT NULL
       AND (w.rows, w.total) = ((g.counted ->> 'rows')::bigint, (g.counted ->> 'total')::numeric)
       FOR UPDATE OF w SKIP LOCKED
), parts AS MATERIALIZED (
    SELECT f.since, f.until, n.destination,
           CASE WHEN w.periodic THEN (p.begins, p.ends) = (f.since, f.until)
                ELSE (p.since, p.until) = (f.since, f.until) END AS holds
      FROM locked w
     CROSS JOIN json_to_recordset(w.found) AS f (since timestamptz, until timestamptz)
     CROSS JOIN weir.period(w.tenant_key, w.meter, f.since) p
      LEFT JOIN weir.windows n ON f.since > coalesce(w.first_at, w.from_at)
       AND (n.source, n.tenant_key, n.meter, n.from_at, n.dimensions)
         = (w.source, w.tenant_key, w.meter, f.since, w.dimensions)
), items AS MATERIALIZED (
    SELECT r, o.id, min(o.inserted_at) OVER (PARTITION BY o.payload ->> 'timestamp') AS made, -- also for its reversal
           (o.payload ->> 'timestamp')::timestamptz AS at, (o.payload ->> 'value')::numeric AS value, o.inserted_at
      FROM locked w, weir.address(w.whole) a,
           weir.items_by_identity(ARRAY(
           SELECT weir.identity(w.tenant_key, 'window', a.ref || '/' || n, a.address ->> 'lane',
                                a.address ->> 'account', a.address ->> 'mode', a.mapping_version)
             FROM generate_series(greatest(w.revision - 9999, 1), w.revision + 1) n)) o,
           LATERAL (SELECT split_part(o.subject_ref, '/', -1)::integer) revision (r)
     UNION ALL -- those that retention has merged
    SELECT m.r, o.id, o.inserted_at, stamp.at, m.value,
           least(o.inserted_at, stamp.at + (m.delay - 1) * interval '1 second') -- the second of its first attempt
      FROM locked w, weir.address(w.whole) a,
           LATERAL (SELECT * FROM weir.merged_items
                     WHERE first_identity = weir.identity(w.tenant_key, 'window', a.ref || '/1', a.address ->> 'lane',
                                                          a.address ->> 'account', a.address ->> 'mode', a.mapping_version)
                    OFFSET 0) k,
           LATERAL (SELECT * FROM weir.outbox WHERE (id, inserted_at) = (k.id, k.inserted_at) LIMIT 1) o,
           unnest(k.seconds, k.amounts, k.attempt_delays) WITH ORDINALITY m (seconds, value, delay, r),
           LATERAL (SELECT (o.payload ->> 'timestamp')::timestamptz - m.seconds * interval '1 second') stamp (at)
     WHERE m.r >= w.revision - 9999
)
SELECT json_build_object(
       'revision', w.revision,
       'billed_at', CASE WHEN w.revision > 0 THEN coalesce(w.billed_at, w.last_at) END,
       'items', (SELECT json_agg(json_build_object('at', at, 'value', value, 'made_at', inserted_at, 'open_at', greatest(at,
                        (SELECT max(e.at) + interval '1 second' -- as in peaks.sql
                           FROM weir.period(w.tenant_key, w.meter, i.at) p, weir.edges e
                          WHERE w.periodic AND e.tenant_key = w.tenant_key AND e.learnt ? w.meter
                            AND e.at > i.at AND e.at < least(p.ends, now())
                            AND i.at > (SELECT min(until) FROM parts))),
                        'missed', i.made < i.at + interval '20 minutes' AND EXISTS ( -- else only the invoice can tell
                         SELECT FROM weir.period(w.tenant_key, w.meter, i.at) p, weir.edges e
                          WHERE w.periodic AND e.tenant_key = w.tenant_key AND e.learnt ? w.meter
                            AND e.at > i.at AND e.at < i.made - interval '10 seconds' AND now() < p.ends
                            AND i.at > now() - interval '34 days')) ORDER BY r)
                   FROM items i),
       'fixed', w.written_off IS NOT NULL OR w.lowered OR w.corrected <> 0 OR w.carried = w.rows
                OR w.to_at = 'infinity' AND (SELECT assumed FROM weir.period(w.tenant_key, w.meter, w.last_at))
                OR EXISTS (SELECT FROM items WHERE r > w.revision) -- the outbox was restored
                OR EXISTS (SELECT FROM parts p WHERE p.destination <> w.destination)
                OR EXISTS (SELECT FROM items i JOIN weir.deliveries d USING (id) -- there may be nothing to take back
                            WHERE d.abandon_reason IS NOT NULL AND w.aggregate <> 'last'
                              AND i.at >= (SELECT date_trunc('minute', min(until), 'UTC') FROM parts))
                -- The provider would refuse to take it back.
                OR EXISTS (SELECT FROM items i, weir.edges e
                            WHERE (e.tenant_key, e.at) = (w.tenant_key, (SELECT min(until) FROM parts))
                              AND e.learnt IS NOT NULL AND i.at BETWEEN e.at AND now() - interval '34 days'))
  FROM locked w
 WHERE (SELECT bool_and(holds) FROM parts)
