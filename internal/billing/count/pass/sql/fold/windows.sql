-- A part of fold.sql: adds the pieces to their windows, and says when each window is due.
INSERT INTO weir.windows AS w (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, names,
                               first_at, last_at, since, destination, next_at, early_at, due_since, origin, xact, last)
SELECT :source, tenant_key, meter, from_at, dimensions, max(to_at), aggregate, sum(rows), sum(value),
       CASE aggregate
       WHEN 'sum' THEN sum(value)
       WHEN 'count' THEN sum(count)
       WHEN 'max' THEN max(max)
       WHEN 'last' THEN (max(last))[3]
       WHEN 'time_weighted' THEN 0
       WHEN 'unique' THEN coalesce(min(fresh.keys), 0) END AS total,
       min(names),
       CASE aggregate WHEN 'time_weighted' THEN from_at ELSE min(first_at) END AS first_at,
       CASE aggregate WHEN 'time_weighted' THEN from_at ELSE max(last_at) END AS last_at,
       min(line_begins) AS since,
       -- A correction goes where the original went, also if an edge has been learnt between the original's window and its time.
       CASE WHEN aggregate IN ('sum', 'count') AND from_at = min(line_begins) THEN
       (SELECT earlier.destination
          FROM weir.windows earlier
         WHERE (earlier.source, earlier.tenant_key, earlier.meter, earlier.dimensions) = (:source, piece.tenant_key, piece.meter, piece.dimensions)
           AND earlier.from_at > piece.from_at - interval '1 hour' AND earlier.from_at < piece.from_at AND earlier.last_at >= piece.from_at
         LIMIT 1) END AS destination,
       CASE WHEN early_every IS NULL
            THEN least(now() + every, greatest(max(to_at), now()) + grace, min(send_by),
                       -- A peak or a level that is far ahead is held at once, and so is what another database may bill too.
                       CASE WHEN aggregate IN ('max', 'unique', 'last') AND max(last_at) > now() + interval '24 hours' THEN now() END,
                       CASE WHEN aggregate NOT IN ('sum', 'count') AND current_setting('weir.label', true) <> '' THEN
                       (SELECT now() FROM weir.tenants t WHERE t.tenant_key = piece.tenant_key AND t.state IN ('shared', 'moved')) END)
            -- Usage that early items can't take gathers until the end of its window or period. Late rows have missed those.
            -- They gather for an hour, or for a minute while their period's invoice may be a draft.
            ELSE least(CASE WHEN max(to_at) + grace > now() THEN max(to_at) + grace ELSE now() + interval '1 hour' END,
                       CASE WHEN min(send_by) <= now() THEN now() + interval '1 minute' ELSE min(send_by) END) END AS next_at,
       CASE WHEN early_every IS NOT NULL THEN now() END AS early_at,
       -- A row's time stands in for that of its commit, as far as it can be that.
       least(now(), greatest(min(first_at), coalesce(:counted_at, (SELECT cut_at FROM weir.cursors WHERE source = :source))))
       + early_every AS due_since,
       (SELECT database_name FROM weir.cursors WHERE source = 'usage') AS origin, -- saves the trigger's work
       CASE WHEN NOT :strays THEN (SELECT pg_snapshot_xmin(snapshot) FROM weir.cursors WHERE source = :source) END AS xact,
       CASE aggregate WHEN 'max' THEN (max(last))[1:1] || (max(last))[3] END AS last
  FROM writable piece
  LEFT JOIN (SELECT tenant_key, meter, from_at, dimensions, count(*) AS keys FROM new_keys GROUP BY 1, 2, 3, 4) fresh
 USING (tenant_key, meter, from_at, dimensions)
 GROUP BY tenant_key, meter, from_at, dimensions, aggregate, every, early_every, grace
    ON CONFLICT (source, tenant_key, meter, from_at, dimensions) DO UPDATE
   SET rows = w.rows + excluded.rows,
       value = w.value + excluded.value,
       total = CASE w.aggregate
               WHEN 'max' THEN greatest(w.total, excluded.total)
               WHEN 'last' THEN CASE WHEN excluded.last_at >= w.last_at THEN excluded.total ELSE w.total END
               ELSE w.total + excluded.total END,
       first_at = least(coalesce(w.first_at, w.from_at), excluded.first_at),
       last_at = greatest(w.last_at, excluded.last_at),
       next_at = least(w.next_at, excluded.next_at), -- unchanged while the window is open, so the update is HOT
       early_at = CASE WHEN excluded.early_at IS NOT NULL THEN coalesce(w.early_at, excluded.early_at) END,
       due_since = CASE WHEN excluded.due_since IS NULL THEN NULL
                        WHEN w.next_at IS NOT NULL AND w.due_since IS NOT NULL THEN w.due_since
                        ELSE greatest(excluded.due_since, w.early_at) END,

       -- The rest tells torn.sql which rows it need not read, should the window be divided. A stray's may be of any age.
       last = CASE WHEN excluded.last[1] < w.last[1] THEN w.last ELSE excluded.last END,
       xact = CASE WHEN NOT :strays THEN w.xact END,
       marks = CASE WHEN :strays THEN NULL
                    WHEN date_bin('1 hour', excluded.last_at, '2000-01-01Z') <= w.last_at THEN w.marks
                    ELSE coalesce(jsonb_path_query_array(w.marks, '$[last - 1 to last]'), '[]')
                         || jsonb_build_object('xact', excluded.xact, 'last_at', w.last_at, 'total', w.total, 'level',
                                               CASE WHEN w.last[1] = extract(epoch FROM w.last_at) THEN w.last[2] END) END
RETURNING 1
