package invoice

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// Lines are kept for good. So rounds note in weir.audits how many there are, and a summary reads only the later lines
// and those that wait. The note holds until one of its lines gets another result, or a round deletes some.

// counted is that note.
type counted struct {
	Top   int64                 `json:"top"` // it has the lines up to this id
	At    time.Time             `json:"at"`  // when the latest result changed
	Lanes map[string]lineCounts `json:"lanes"`
}

// lineCounts includes the lines that wait. No decision changes it.
type lineCounts struct{ Equal, Flawed, Uncompared int }

const (
	countedKind = "invoice_lines"
	// countedFrom is how many lines are worth a note.
	countedFrom = 1000
	// changedSQL is the key of invoice_lines_changed_idx. It keeps other statements from walking that index.
	changedSQL = `timezone('UTC', compared_at)`
	flawedSQL  = `(status = 'differs' OR lacks <> 0)`
)

// countedSQL returns the note if it holds. In both statements, the upper bound makes the planner take the index.
const countedSQL = `
SELECT coalesce((
       SELECT result
         FROM (SELECT result, (result ->> 'top')::bigint AS top, (result ->> 'at')::timestamptz AT TIME ZONE 'UTC' AS since
                 FROM weir.audits WHERE kind = '` + countedKind + `' OFFSET 0) note
        WHERE EXISTS (SELECT FROM weir.invoice_lines WHERE id = top)
          AND (SELECT min(id + 0) FROM weir.invoice_lines
                WHERE ` + changedSQL + ` > since AND ` + changedSQL + ` < since + interval '100 years')
              <= top IS NOT TRUE), '{}')`

const laterLinesSQL = `
SELECT exporter || '', count(*), max(id), max(compared_at), count(*) FILTER (WHERE status = 'equal'),
       count(*) FILTER (WHERE ` + flawedSQL + `), count(*) FILTER (WHERE ` + uncomparedSQL + `)
  FROM weir.invoice_lines
 WHERE id > $1 AND id <= (SELECT max(id) FROM weir.invoice_lines)
 GROUP BY 1`

// countLines counts all lines, and returns how many it had to read.
func countLines(ctx context.Context, db machine.DB, anew bool) (c counted, read int, err error) {
	if !anew {
		if c, err = fetch.Value[counted](ctx, db, "summarize invoice lines", countedSQL); err != nil {
			return c, 0, err
		}
	}
	if c.Lanes == nil {
		c.Lanes = map[string]lineCounts{}
	}
	var lane string
	var lines int
	var later counted
	var n lineCounts
	rows := fetch.Rows(ctx, db, "summarize invoice lines", laterLinesSQL, c.Top)
	err = rows.Each([]any{&lane, &lines, &later.Top, &later.At, &n.Equal, &n.Flawed, &n.Uncompared}, func() error {
		was := c.Lanes[lane]
		c.Lanes[lane] = lineCounts{Equal: was.Equal + n.Equal, Flawed: was.Flawed + n.Flawed, Uncompared: was.Uncompared + n.Uncompared}
		c.Top = max(c.Top, later.Top)
		c.At = ledger.Later(c.At, later.At)
		read += lines
		return nil
	})
	return c, read, err
}

// noteCounts renews the note, if many lines aren't in it, or if it may have some that are gone.
func noteCounts(ctx context.Context, db machine.DB, anew bool) error {
	c, read, err := countLines(ctx, db, anew)
	switch {
	case err != nil:
		return err
	case read >= countedFrom:
		return machine.NewStore(db, machine.DefaultPolicy()).Remember(ctx, countedKind, c)
	case anew:
		_, err = db.Exec(ctx, `DELETE FROM weir.audits WHERE kind = $1`, countedKind)
	}
	return machine.Wrap("count invoice lines", err)
}

// summarySQL returns a row for each lane of $1 or with rounds. Its counts are of the lines that wait.
const summarySQL = `
WITH waiting AS MATERIALIZED (
    SELECT exporter, status, lacks, ` + settlingSQL + ` AS settling FROM weir.invoice_lines WHERE ` + openSQL + `
)
SELECT exporter, l.equal, l.unsettled, l.flawed, 0, r.invoices_at, coalesce(r.invoices_problem, ''), l.settling
  FROM (SELECT unnest($1::text[]) COLLATE "C" UNION SELECT exporter FROM weir.reconcilers WHERE invoices_next_at IS NOT NULL) e (exporter)
  LEFT JOIN (SELECT * FROM weir.reconcilers WHERE invoices_next_at IS NOT NULL) r USING (exporter),
       LATERAL (SELECT count(*) FILTER (WHERE status = 'equal') AS equal, count(*) FILTER (WHERE ` + flawedSQL + `) AS flawed,
                       count(*) FILTER (WHERE NOT settling) AS unsettled, count(*) FILTER (WHERE settling) AS settling
                  FROM waiting w
                 WHERE w.exporter = e.exporter) l
 ORDER BY exporter`

// Summarize returns a summary for each lane that has stored lines, or whose invoices a relay has tried to compare.
func Summarize(ctx context.Context, db machine.DB) ([]Summary, error) {
	all, _, err := countLines(ctx, db, false)
	if err != nil {
		return nil, err
	}
	lanes, err := fetch.Structs[Summary](ctx, db, "summarize invoice lines", summarySQL, slices.Collect(maps.Keys(all.Lanes)))
	for i := range lanes {
		s := &lanes[i]
		n := all.Lanes[s.Lane]
		s.Equal = max(0, n.Equal-s.Equal)
		s.Settled = max(0, n.Flawed-s.Settled)
		s.NotCompared = n.Uncompared
	}
	return lanes, err
}
