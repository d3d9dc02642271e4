-- Locks the windows that are due, and returns what each has gained, where it is billed, and in which billing period. It
-- takes :limit windows at most, and none that somebody else has locked. Those that must send come before those that may.
-- emit_window.go explains the columns.
--
-- For a sum or a count, gained is what the next item bills. The other files of this folder are for other kinds of meter.
\set modes '''{"stripe": "test"}'''
\set limit 10000
\set aside false
\set early_windows `cat sql/early.sql`
WITH due AS (
    SELECT ctid
      FROM weir.windows
     WHERE next_at <= now()
       AND NOT :aside
       AND meter NOT IN (SELECT m.meter FROM weir.meters m WHERE :modes::text::jsonb ->> m.exporter <> m.mode)
     ORDER BY next_at
     LIMIT :limit
       FOR UPDATE SKIP LOCKED
), early AS (
    :early_windows
     LIMIT :limit - (SELECT count(*) FROM due)
       FOR UPDATE SKIP LOCKED
)
SELECT w.ctid::text AS place, w.source, w.tenant_key, w.meter, w.dimensions, w.aggregate,

       w.total - w.emitted - coalesce(w.written_off, 0) AS gained,
       w.total, w.emitted, w.written_off, w.shadowed, w.rows, w.revision,

       w.from_at, CASE WHEN isfinite(w.to_at) THEN w.to_at END AS to_at, coalesce(w.first_at, w.from_at) AS first_at, w.last_at,
       w.billed_at, w.moved_at, w.next_at, w.held IS NOT NULL AS was_held,

       w.tenant_key IN (SELECT tenant_key FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL) AS is_flushed,
       CASE WHEN scale(w.total) > 0 AND isfinite(w.to_at)
            THEN least(period.send_by, w.to_at + (SELECT grace FROM weir.meters m
                                                   WHERE m.meter = w.meter AND m.valid_from <= w.from_at
                                                   ORDER BY m.valid_from DESC LIMIT 1)) END AS closes_at,

       CASE WHEN w.early_at IS NOT NULL THEN now() + (SELECT early_every FROM weir.meters m
                                                       WHERE m.meter = w.meter AND m.valid_from <= w.from_at
                                                       ORDER BY m.valid_from DESC LIMIT 1) END AS next_turn,
       CASE WHEN w.due_since < now() AND w.held IS NULL -- A wait for a person is no lag.
             AND (SELECT attention FROM weir.deliveries WHERE id = w.latest_item) IS NOT TRUE THEN w.due_since END AS due_since,

       route.subject_ref, route.mapping_version, route.address ->> 'lane' AS lane,
       route.address::text, route.configured::text, w.destination::text,
       (route.address ? 'shadow') IS TRUE AS in_shadow, (route.configured ? 'free') IS TRUE AS is_free,

       period.begins, period.ends, period.since, period.until,

       -- What may keep it from making an item.
       w.torn_at IS NULL AND w.undivided IS NULL AS may_divide,
       (w.tenant_key, w.meter) IN (SELECT tenant_key, meter FROM weir.windows
                                    WHERE torn_at > now() - interval '10 minutes') AS awaits_division,
       CASE WHEN period.edge > coalesce(w.first_at, w.from_at)
            THEN (SELECT learnt IS NULL FROM weir.edges e WHERE e.tenant_key = w.tenant_key AND e.at = period.edge)
       END IS TRUE AS spans_inserted_edge,
       w.tenant_key ~ '[^!-~]' AND weir.flaw(w.tenant_key) IS NOT NULL AS tenant_key_invalid,
       (SELECT true
          FROM weir.by_identity(weir.identity(
               w.tenant_key, 'window', route.subject_ref, route.address ->> 'lane',
               route.address ->> 'account', route.address ->> 'mode', route.mapping_version)) o
         LIMIT 1) IS TRUE
       OR w.from_at < now() - interval '1 day' AND ( -- No younger window is merged.
          SELECT w.revision < cardinality(k.seconds)
            FROM weir.merged_items k
           WHERE k.first_identity = weir.identity(w.tenant_key, 'window', route.ref || '/1', route.address ->> 'lane',
                                                  route.address ->> 'account', route.address ->> 'mode', route.mapping_version)
           LIMIT 1) IS TRUE
       OR greatest(w.from_at, w.billed_at) < now() - interval '1 day' AND ( -- Else its next item is too young to be packed.
          SELECT true
            FROM weir.packed_by_identity(ARRAY[weir.identity(
                 w.tenant_key, 'window', route.subject_ref, route.address ->> 'lane',
                 route.address ->> 'account', route.address ->> 'mode', route.mapping_version)])
           LIMIT 1) IS TRUE AS item_exists,
       w.aggregate IN ('sum', 'count')
   AND (w.meter = ANY (ARRAY(SELECT meter FROM weir.two_ways WHERE since IS NOT NULL AND tenants IS NULL))
        OR (w.meter, w.tenant_key) IN (SELECT meter, unnest(tenants) FROM weir.two_ways WHERE since IS NOT NULL)) AS two_ways
  FROM weir.windows w,
       LATERAL (SELECT *, ref || '/' || (w.revision + 1) AS subject_ref FROM weir.address(w) OFFSET 0) route,
       weir.period(w.tenant_key, w.meter, w.last_at) period
 WHERE w.ctid = ANY (ARRAY(TABLE due UNION ALL TABLE early))
