package count

// This file bills a maximum, or a number of unique keys, once for each billing period.
//
// A period usually has one window for each series. It has several if an edge was deleted, if the meter has changed, or if
// its usage comes from several tables. Their totals don't add up, so they are billed together.

// periodSQL returns a query of the billing period that a tenant has at a time, by the edges that are there now: from edge
// to edge, or a month before its first one.
func periodSQL(tenant, at string) string {
	return `
           SELECT coalesce(since, month) AS begins,
                  least(until, CASE WHEN since IS NULL THEN (month AT TIME ZONE 'UTC' + interval '1 month') AT TIME ZONE 'UTC' END, 'infinity') AS ends
             FROM (SELECT (SELECT max(e.at) FROM weir.edges e WHERE e.tenant_key = ` + tenant + ` AND e.at <= ` + at + `) AS since,
                          (SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = ` + tenant + ` AND e.at > ` + at + `) AS until,
                          date_trunc('month', ` + at + `, 'UTC') AS month
                   OFFSET 0) edges`
}

// namesSQL returns SQL for the dimensions that tell a tenant's series apart at a time, at which the meter has the settings
// s. A period keeps those with which it began: new series would bill it again.
func namesSQL(tenant, at string) string {
	return `CASE WHEN s.aggregate IN ('max', 'unique') AND isfinite(s.valid_from)
                THEN (SELECT f.dimensions FROM settings f
                       WHERE f.meter = s.meter AND f.aggregate = s.aggregate AND f.valid_to > (SELECT begins FROM (` + periodSQL(tenant, at) + `) period)
                       ORDER BY f.valid_from LIMIT 1)
                ELSE s.dimensions END`
}

// sourcesSQL lists the sources that have windows, also detached ones. It reads one index entry for each.
const sourcesSQL = `
    WITH RECURSIVE found (source) AS (
        SELECT min(source) FROM weir.windows
         UNION ALL
        SELECT (SELECT min(source) FROM weir.windows WHERE source > f.source) FROM found f WHERE f.source IS NOT NULL
    )
    SELECT array_agg(source) AS names FROM found`

// owedSQL is what the period of the window d has gained beyond the items of all its windows. torn is whether a window
// from before the period has billed in it, since its edge came late. It has no row for other aggregates.
var owedSQL = `
    SELECT p.begins, w.torn,
           CASE WHEN d.aggregate = 'max' OR w.windows = 1 THEN w.highest
                ELSE (SELECT count(DISTINCT k.key) FROM weir.seen k
                       WHERE k.source = ANY (sources.names) AND k.tenant_key = d.tenant_key AND k.meter = d.meter
                         AND k.from_at >= p.begins AND k.from_at < p.ends AND k.dimensions = d.dimensions) END - w.emitted AS owed
      FROM sources, (` + periodSQL("d.tenant_key", "d.from_at") + `) p
     CROSS JOIN LATERAL (
           SELECT count(*) FILTER (WHERE w.from_at >= p.begins) AS windows,
                  max(w.total) FILTER (WHERE w.from_at >= p.begins) AS highest,
                  sum(w.emitted) FILTER (WHERE w.from_at >= p.begins) AS emitted,
                  bool_or(w.from_at < p.begins AND w.billed_at >= p.begins) AS torn
             FROM weir.windows w
            WHERE w.source = ANY (sources.names) AND w.tenant_key = d.tenant_key AND w.meter = d.meter
              AND w.from_at < p.ends AND w.dimensions = d.dimensions AND w.aggregate = d.aggregate) w
     WHERE d.aggregate IN ('max', 'unique')
    OFFSET 0`
