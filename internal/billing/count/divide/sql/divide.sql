-- Divides a window as type windowSplit says. The window keeps the first piece, and each other piece joins the window
-- that begins at its edge. Items that are dated outside the first piece are taken back by the window's next revisions.
-- It returns whether a trigger has skipped a row. The caller has locked the cursor and the window.
\set split '''{"source": "usage", "tenant": "acme", "meter": "api", "from_at": "2026-03-01Z", "dimensions": "{}"}'''
WITH given AS MATERIALIZED (
    SELECT *
      FROM json_to_record(:split::text::json)
        AS g (source text, tenant text, meter text, from_at timestamptz, dimensions text, pieces json, leaving text[],
              reversals json, standing json)
), old AS MATERIALIZED (
    SELECT w.*, w.ctid AS place, a.ref, a.address, a.mapping_version
      FROM given g
      JOIN weir.windows w ON (w.source, w.tenant_key, w.meter, w.from_at, w.dimensions)
                           = (g.source, g.tenant, g.meter, g.from_at, g.dimensions), weir.address(w) a
), pieces AS MATERIALIZED (
    SELECT e.n, p.*, CASE WHEN o.shadowed = o.total THEN p.total END AS shadowed,
           CASE WHEN o.aggregate = 'max' AND p.level IS NOT NULL
                THEN ARRAY[extract(epoch FROM p.last_at), p.level] END AS last
      FROM given g, old o, json_array_elements(g.pieces) WITH ORDINALITY e (piece, n), json_to_record(e.piece)
        AS p (since timestamptz, rows bigint, value numeric, total numeric, level numeric, first_at timestamptz,
              last_at timestamptz, keys json)
), reversals AS MATERIALIZED (
    SELECT o.ref || '/' || o.revision + e.n AS subject_ref, r.value,
           jsonb_build_object('value', trim_scale(r.value)::text,
                              'timestamp', to_char(r.at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'))
           || CASE o.dimensions WHEN '{}' THEN '{}' ELSE jsonb_build_object('dimensions', o.dimensions::jsonb) END AS payload
      FROM given g, old o, json_array_elements(g.reversals) WITH ORDINALITY e (item, n),
           json_to_record(e.item) AS r (at timestamptz, value numeric)
), items AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                             mapping_version, payload)
    SELECT o.tenant_key, 'window', r.subject_ref, o.address ->> 'lane', o.address ->> 'account', o.address ->> 'mode',
           o.mapping_version, r.payload || (o.address - '{lane,account,mode}'::text[])
      FROM old o, reversals r
     UNION ALL -- for a second lane that has got the latest item too
    SELECT i.tenant_key, i.subject_kind, r.subject_ref, i.exporter, i.destination_account, i.mode,
           i.mapping_version, i.payload || r.payload
      FROM old o, reversals r, weir.cutover(o.tenant_key, o.meter, coalesce(o.first_at, o.from_at)) c, LATERAL (
           SELECT * FROM weir.items_by_identity(ARRAY[weir.identity(
                  o.tenant_key, 'window_copy', o.ref || '/' || o.revision, c.copy ->> 'lane',
                  c.copy ->> 'account', o.address ->> 'mode', c.copy ->> 'mapping_version')])
            LIMIT 1) i
 RETURNING subject_kind
), keys_left AS (
    DELETE FROM weir.seen k
     USING given g
     WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions)
         = (g.source, g.tenant, g.meter, g.from_at, g.dimensions)
       AND k.key IN (SELECT unnest(leaving) FROM given)
), keys AS (
    INSERT INTO weir.seen (source, tenant_key, meter, from_at, dimensions, key, at)
    SELECT o.source, o.tenant_key, o.meter, p.since, o.dimensions, k.key, k.at
      FROM old o, pieces p, json_to_recordset(p.keys) AS k (key text, at timestamptz)
        ON CONFLICT DO NOTHING
 RETURNING from_at
), earlier AS (
    UPDATE weir.windows w
       SET (rows, value, total, first_at, last_at) = (p.rows, p.value, p.total, p.first_at, p.last_at),
           last = CASE p.last_at WHEN w.last_at THEN w.last ELSE p.last END,
           shadowed = coalesce(p.shadowed, w.shadowed),
           revision = w.revision + (SELECT count(*) FROM reversals),
           emitted = CASE w.aggregate WHEN 'last' THEN coalesce((g.standing ->> 'value')::numeric, w.emitted)
                                      ELSE w.emitted + (SELECT coalesce(sum(value), 0) FROM reversals) END,
           billed_at = coalesce((g.standing ->> 'at')::timestamptz,
                                CASE WHEN NOT EXISTS (SELECT FROM reversals) THEN w.billed_at END),
           (marks, torn_at, undivided, next_at) = (NULL, NULL, NULL, now())
      FROM given g, old o, pieces p
     WHERE w.ctid = o.place AND p.n = 1
 RETURNING 1
), later AS (
    INSERT INTO weir.windows AS w (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total,
                                   names, first_at, last_at, last, since, destination, moved_at, shadowed, xact, next_at,
                                   billed_at)
    SELECT o.source, o.tenant_key, o.meter, p.since, o.dimensions,
           least(b.until, CASE WHEN o.moved_at > p.since THEN o.moved_at END,
                 (SELECT min(m.valid_from) FROM weir.meters m WHERE m.meter = o.meter AND m.valid_from > p.since),
                 (SELECT date_bin(m.width, p.since, '2000-01-01Z') + m.width
                    FROM weir.meters m
                   WHERE m.meter = o.meter AND m.valid_from <= p.since AND o.aggregate NOT IN ('max', 'unique')
                   ORDER BY m.valid_from DESC
                   LIMIT 1)),
           o.aggregate, p.rows, p.value,
           CASE o.aggregate WHEN 'unique' THEN (SELECT count(*) FROM keys k WHERE k.from_at = p.since) ELSE p.total END,
           o.names, p.first_at, p.last_at, p.last, p.since, CASE WHEN o.destination IS NOT NULL THEN o.address END,
           o.moved_at, p.shadowed,
           greatest(o.xact, (SELECT max(m.xact) FROM jsonb_to_recordset(o.marks) AS m (xact xid8, last_at timestamptz)
                              WHERE m.last_at < p.since)),
           now(),
           CASE WHEN o.aggregate = 'last' AND o.billed_at >= p.since AND o.billed_at < b.until
                THEN o.billed_at END -- its level must be dated after the one that is on its line
      FROM old o, pieces p, weir.period(o.tenant_key, o.meter, p.since) b
     WHERE p.n > 1
        ON CONFLICT (source, tenant_key, meter, from_at, dimensions) DO UPDATE
       SET rows = w.rows + excluded.rows,
           value = w.value + excluded.value,
           total = CASE WHEN w.aggregate = 'max' THEN greatest(w.total, excluded.total)
                        WHEN w.aggregate <> 'last' THEN w.total + excluded.total
                        WHEN excluded.last_at > w.last_at THEN excluded.total
                        ELSE w.total END,
           first_at = least(coalesce(w.first_at, w.from_at), excluded.first_at),
           last_at = greatest(w.last_at, excluded.last_at),
           last = greatest(w.last, excluded.last),
           destination = coalesce(w.destination, excluded.destination),
           xact = least(coalesce(w.xact, '0'), coalesce(excluded.xact, '0')),
           billed_at = coalesce(w.billed_at, excluded.billed_at),
           marks = NULL,
           next_at = now()
 RETURNING 1
)
SELECT (SELECT count(*) FROM earlier) + (SELECT count(*) FROM later) < (SELECT count(*) FROM pieces)
    OR (SELECT count(*) FROM items WHERE subject_kind = 'window') < (SELECT count(*) FROM reversals)
