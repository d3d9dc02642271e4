package invoice

import (
	"context"
	"encoding/json"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Lines are kept for good. So rounds note in weir.audits how many there are, and a summary reads only the later lines
// and those that wait. The note has the highest id that it counts, the time of the latest result, and the counts by
// lane. No decision changes those. It holds until one of its lines gets another result, or lines are deleted.

const (
	countedKind = "invoice_lines"
	// countedFrom is how many lines are worth a note.
	countedFrom = 1000
	// changedSQL is the key of invoice_lines_changed_idx. It keeps other statements from walking that index.
	changedSQL = `timezone('UTC', compared_at)`
	flawedSQL  = `(status = 'differs' OR lacks <> 0)`
)

// lineCountsSQL counts all lines of each lane: by the note if it holds, unless $1 says to count anew. The upper bounds make
// the planner take the indexes.
const lineCountsSQL = `
WITH note AS MATERIALIZED (
    SELECT *
      FROM (SELECT result -> 'lanes' AS lanes, (result ->> 'top')::bigint AS top, (result ->> 'at')::timestamptz AS at
              FROM weir.audits WHERE kind = '` + countedKind + `' AND NOT $1 OFFSET 0) n, timezone('UTC', at) since
     WHERE EXISTS (SELECT FROM weir.invoice_lines WHERE id = top)
       AND (SELECT min(id + 0) FROM weir.invoice_lines
             WHERE ` + changedSQL + ` > since AND ` + changedSQL + ` < since + interval '100 years') <= top IS NOT TRUE
), counts AS (
    SELECT exporter COLLATE "C" AS exporter, sum(lines) AS unnoted, max(top) AS top, max(at) AS at,
           sum(equal) AS equal, sum(flawed) AS flawed, sum(uncompared) AS uncompared
      FROM (SELECT exporter || '' AS exporter, count(*) AS lines, max(id) AS top, max(compared_at) AS at,
                   count(*) FILTER (WHERE status = 'equal') AS equal, count(*) FILTER (WHERE ` + flawedSQL + `) AS flawed,
                   count(*) FILTER (WHERE ` + uncomparedSQL + `) AS uncompared
              FROM weir.invoice_lines
             WHERE id > coalesce((SELECT top FROM note), 0) AND id <= (SELECT max(id) FROM weir.invoice_lines)
             GROUP BY 1
             UNION ALL
            SELECT key COLLATE "C", 0, top, at, (value ->> 0)::bigint, (value ->> 1)::bigint, (value ->> 2)::bigint
              FROM note, json_each(lanes)) parts
     GROUP BY 1
)`

// noteSQL returns a new note, if $2 or more lines aren't in the present one.
const noteSQL = lineCountsSQL + `
SELECT json_build_object('top', max(top), 'at', max(at),
                         'lanes', json_object_agg(exporter, ARRAY[equal, flawed, uncompared]))
  FROM counts
HAVING sum(unnoted) >= $2::bigint`

// noteCounts renews the note, if many lines aren't in it, or if it may have some that are gone.
func noteCounts(ctx context.Context, db machine.DB, anew bool) error {
	notes, err := fetch.Values[json.RawMessage](ctx, db, "count invoice lines", noteSQL, anew, countedFrom)
	switch {
	case err != nil:
		return err
	case len(notes) > 0:
		return machine.NewStore(db, machine.DefaultPolicy()).Remember(ctx, countedKind, notes[0])
	case anew:
		_, err = db.Exec(ctx, `DELETE FROM weir.audits WHERE kind = $1`, countedKind)
	}
	return machine.Wrap("count invoice lines", err)
}

// summarySQL takes the lines that wait out of the counts.
const summarySQL = lineCountsSQL + `, waiting AS MATERIALIZED (
    SELECT exporter, status, lacks, ` + settlingSQL + ` AS settling FROM weir.invoice_lines WHERE ` + openSQL + `
)
SELECT exporter, greatest(c.equal - l.equal, 0), l.unsettled, greatest(c.flawed - l.flawed, 0), coalesce(c.uncompared, 0),
       r.invoices_at, coalesce(r.invoices_problem, ''), l.settling
  FROM (SELECT exporter FROM counts UNION SELECT exporter FROM weir.reconcilers WHERE invoices_next_at IS NOT NULL) e
  LEFT JOIN counts c USING (exporter)
  LEFT JOIN (SELECT * FROM weir.reconcilers WHERE invoices_next_at IS NOT NULL) r USING (exporter),
       LATERAL (SELECT count(*) FILTER (WHERE status = 'equal') AS equal, count(*) FILTER (WHERE ` + flawedSQL + `) AS flawed,
                       count(*) FILTER (WHERE NOT settling) AS unsettled, count(*) FILTER (WHERE settling) AS settling
                  FROM waiting w
                 WHERE w.exporter = e.exporter) l
 ORDER BY exporter`

// Summarize returns a summary for each lane that has stored lines, or whose invoices a relay has tried to compare.
func Summarize(ctx context.Context, db machine.DB) ([]Summary, error) {
	return fetch.Structs[Summary](ctx, db, "summarize invoice lines", summarySQL, false)
}
