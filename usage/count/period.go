package count

// This file bills a maximum, or a number of unique keys, once for each billing period.
//
// A period usually has one window for each series. It has several if an edge was deleted, if the meter has changed, or if
// its usage comes from several tables. Their totals don't add up, so they are billed together. A window belongs
// to the period of its usage, whatever its own bounds are. If that lies in two periods, nobody can tell what each owes.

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

// owedSQL is what the period of the window d has gained beyond the items of all its windows. torn is whether one of them
// reaches beyond the period, or one from before has billed in it. It has no row for other aggregates.
var owedSQL = `
    SELECT p.begins, p.ends, o.torn, o.owed
      FROM (` + periodSQL("d.tenant_key", "coalesce(d.first_at, d.from_at)") + `) p
     CROSS JOIN LATERAL (
           WITH met AS MATERIALIZED (
               SELECT w.*, coalesce(w.first_at, w.from_at) >= p.begins AS own
                 FROM weir.windows w
                WHERE ` + metSQL + ` AND w.dimensions = d.dimensions
           )
           SELECT bool_or(CASE WHEN own THEN last_at >= p.ends ELSE billed_at >= p.begins END) AS torn,
                  CASE WHEN d.aggregate = 'max' OR count(*) FILTER (WHERE own) = 1 THEN max(total) FILTER (WHERE own)
                       ELSE (SELECT count(DISTINCT k.key) FROM met JOIN weir.seen k USING (source, tenant_key, meter, from_at, dimensions) WHERE own)
                  END - sum(emitted) FILTER (WHERE own) AS owed
             FROM met) o
     WHERE d.aggregate IN ('max', 'unique')
    OFFSET 0`

// metSQL is whether the window w is of the tenant and meter of d, and has usage in the period p.
const metSQL = `w.source = ANY ((SELECT names FROM sources)::text[]) AND w.tenant_key = d.tenant_key AND w.meter = d.meter
                  AND w.aggregate = d.aggregate AND w.last_at >= p.begins AND coalesce(w.first_at, w.from_at) < p.ends`

// mixedSQL lists the periods whose series were told apart by different dimensions: their usage may overlap.
const mixedSQL = `
    SELECT d.tenant_key, d.meter, d.begins
      FROM (SELECT DISTINCT tenant_key, meter, aggregate, begins, ends FROM gained WHERE begins IS NOT NULL) d,
           LATERAL (SELECT d.begins, d.ends) p
     WHERE (SELECT count(DISTINCT w.names) FROM weir.windows w WHERE ` + metSQL + `) > 1`

// reopenSQL takes the requests that changed edges have left, and has the windows of the periods around those judged again.
// That happens after a minute, since somebody may be about to insert the right edge. A request stays while somebody has
// locked one of its windows.
var reopenSQL = `
WITH sources AS MATERIALIZED (` + sourcesSQL + `
), changed AS MATERIALIZED (
    SELECT id, tenant_key, edge FROM weir.flushes WHERE done_at IS NULL AND edge IS NOT NULL FOR UPDATE SKIP LOCKED
), around AS MATERIALIZED (
    SELECT c.id, w.place
      FROM changed c
     CROSS JOIN LATERAL (` + periodSQL("c.tenant_key", "c.edge - interval '1 second'") + `) p
     CROSS JOIN LATERAL (
           SELECT ctid AS place
             FROM weir.windows w
            WHERE w.source = ANY ((SELECT names FROM sources)::text[]) AND w.tenant_key = c.tenant_key
              AND w.meter = ANY (ARRAY(SELECT meter FROM weir.meters WHERE aggregate IN ('max', 'unique')))
              AND w.next_at IS NULL AND w.last_at >= p.begins
              AND NOT EXISTS (SELECT FROM weir.edges e WHERE e.tenant_key = c.tenant_key AND e.at > c.edge AND e.at <= w.first_at)
           OFFSET 0) w
), free AS MATERIALIZED (
    SELECT ctid AS place FROM weir.windows WHERE ctid = ANY (ARRAY(SELECT place FROM around)) FOR UPDATE SKIP LOCKED
), taken AS (
    DELETE FROM weir.flushes
     WHERE id = ANY (ARRAY(SELECT id FROM changed EXCEPT SELECT id FROM around WHERE place NOT IN (SELECT place FROM free)))
)
UPDATE weir.windows SET next_at = now() + interval '1 minute' WHERE ctid = ANY (ARRAY(SELECT place FROM free))`
