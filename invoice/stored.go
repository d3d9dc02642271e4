package invoice

import (
	"context"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

// Summary counts a lane's stored lines. Each line that bills usage is in one of the five counts.
type Summary struct {
	Lane        string `json:"lane"`
	Equal       int    `json:"equal"`
	Unsettled   int    `json:"unsettled"` // they differ, and wait for a person
	Settled     int    `json:"settled"`   // the difference was carried forward or written off
	NotCompared int    `json:"not_compared"`
	// ComparedAt is when a relay last compared all that was due; nil if none ever has.
	ComparedAt *time.Time `json:"compared_at"`
	// Problem is why the latest round couldn't, such as a missing permission, or "".
	Problem string `json:"problem,omitempty"`
	// Settling counts the lines that the standing policy is about to settle.
	Settling int `json:"settling,omitempty"`
}

// settlingSQL holds for a line that the standing policy is about to settle.
const settlingSQL = `(` + openSQL + ` AND policy_until > now()) IS TRUE`

const openSQL = ledger.UndecidedSQL

// aheadSQL holds for a line that only announces the period ahead, as a new subscription's first invoice does.
const aheadSQL = `(result ->> 'invoiced')::numeric = 0 AND invoice <> '' AND period_end > (facts #>> '{Line,Fixed}')::timestamptz + interval '1 minute'`

// uncomparedSQL holds for a line that should have been compared, and wasn't.
const uncomparedSQL = `status = 'not_compared' AND lacks = 0 AND NOT result ? 'replaced_by' AND (` + aheadSQL + `) IS NOT TRUE`

const versionSQL = `
SELECT concat_ws(' ', (SELECT max(id) FROM weir.invoice_lines),
       (SELECT count(*) || ' ' || sum(id) || ' ' || count(*) FILTER (WHERE ` + settlingSQL + `)
          FROM weir.invoice_lines WHERE ` + openSQL + `),
       (SELECT string_agg(concat(exporter, invoices_next_at IS NULL, invoices_problem, invoices_progress ->> 'swept_at'), ' ' ORDER BY exporter) FROM weir.reconcilers))`

// Version returns a text that changes when a line is added, settled or unsettled, and with each problem and daily sweep.
func Version(ctx context.Context, db machine.DB) (version string, err error) {
	return fetch.Value[string](ctx, db, "summarize invoice lines", versionSQL)
}

// Stored is the latest result for a line, and what was decided about it. If Invoice is "", it is usage that has no line.
type Stored struct {
	ID   int64  `json:"id"`
	Lane string `json:"lane"`
	Result
	// Lacks is the usage that the line lacks, negative if it has too much. Carried and WrittenOff are parts of it.
	Lacks      decimal.Decimal `json:"lacks"`
	Carried    decimal.Decimal `json:"carried"`
	WrittenOff decimal.Decimal `json:"written_off"`
	Unsettled  bool            `json:"unsettled"`
	ComparedAt time.Time       `json:"compared_at"` // when the result last changed
	// Uncompared reports that Summary.NotCompared counts the line. It leaves out one that bills no usage, or is replaced.
	Uncompared bool `json:"-"`
	// Free is the part of WrittenOff that would have cost nothing in its own period.
	Free decimal.Decimal `json:"free,omitzero"`
	// PolicyNote says why the standing policy hasn't carried the rest, or is "".
	PolicyNote string `json:"policy_note,omitempty"`
	// Origin says why usage has no line, as in "unprorated" or "uninvoiced". It is "" for a line.
	Origin string `json:"origin,omitempty"`

	mode        string
	carries     int
	decisions   []decided
	provisional bool // a decision about it may still be taken back
	unbalanced  bool // its account is; only round.readBooks sets it
}

// decided is an element of the column decisions.
type decided struct {
	settle.Decision
	Actor string `json:"actor"`
}

// Open returns the part of Lacks about which nobody has decided.
func (s *Stored) Open() decimal.Decimal {
	if !s.Unsettled {
		return decimal.Zero
	}
	return s.Lacks.Sub(s.Carried).Sub(s.WrittenOff)
}

// Filter selects stored lines. A zero field selects all. Customer may be an alias.
type Filter struct {
	Lane, Customer, Invoice, Meter string
	Status                         Status
	Unsettled                      bool  // only those that wait for a person or the policy
	Before                         int64 // only lower ids: the last one of the previous page
	Limit                          int
}

const listSQL = `
SELECT id, exporter, mode, result, facts, carries, lacks, carried, written_off, ` + openSQL + `, compared_at,
       ` + uncomparedSQL + `, ` + settlingSQL + `, decisions, free, coalesce(policy_note, ''),
       (review_until > now() AND status <> 'not_compared') IS TRUE
  FROM weir.invoice_lines `

const filterSQL = `
 WHERE $1 IN ('', exporter) AND ($2 IN ('', customer) OR result -> 'aliases' ? $2) AND $3 IN ('', invoice) AND $4 IN ('', meter) AND $5 IN ('', status)
   AND (` + openSQL + ` OR NOT $6)
   AND (id < $7::bigint OR $7 = 0)
 ORDER BY id DESC
 LIMIT nullif($8::bigint, 0)`

// List returns stored lines, the latest first.
func List(ctx context.Context, db machine.DB, f Filter) ([]Stored, error) {
	sql := filterSQL
	if f.Unsettled { // a prepared plan must be able to use their index
		sql = strings.Replace(sql, "OR NOT $6", "AND $6", 1)
	}
	return list(ctx, db, sql, f.Lane, f.Customer, f.Invoice, f.Meter, string(f.Status), f.Unsettled, f.Before, f.Limit)
}

// reload returns a line as it is stored now, or the zero value if it is gone.
func reload(ctx context.Context, db machine.DB, id int64) (Stored, error) {
	found, err := list(ctx, db, `WHERE id = $1`, id)
	if err != nil || len(found) == 0 {
		return Stored{}, err
	}
	return found[0], nil
}

func list(ctx context.Context, db machine.DB, where string, args ...any) ([]Stored, error) {
	rows := fetch.Rows(ctx, db, "list invoice lines", listSQL+where, args...)
	return fetch.Collect(rows, func(row pgx.CollectableRow) (s Stored, err error) {
		err = row.Scan(&s.ID, &s.Lane, &s.mode, &s.Result, &s.facts, &s.carries, &s.Lacks, &s.Carried, &s.WrittenOff,
			&s.Unsettled, &s.ComparedAt, &s.Uncompared, &s.Settling, &s.decisions, &s.Free, &s.PolicyNote, &s.provisional)
		s.Item = s.facts.Line.Item
		s.Origin = string(s.facts.Gap.Cause)
		s.Settled = s.flawed() && !s.Unsettled
		return s, err
	})
}

// Recall adds to a report what only the stored results know: which differences are settled, and which usage has no line.
func Recall(ctx context.Context, c Config, q Query, report *Report) error {
	stored, err := List(ctx, c.DB, Filter{Lane: c.Lane, Customer: q.Customer, Invoice: q.Invoice, Meter: q.Meter})
	lines := map[string]Stored{}
	for _, s := range stored {
		switch {
		case s.Invoice != "":
			lines[s.key()] = s
		case s.Unsettled:
			report.Unlined = append(report.Unlined, s)
		case s.Status == NotCompared:
			report.Excused = append(report.Excused, s)
		}
	}
	for i := range report.Lines {
		r := &report.Lines[i]
		s, known := lines[r.key()]
		r.Settling = s.Settling
		r.Settled = known && !s.Unsettled && r.flawed() && s.Lacks.Equal(r.lacks())
	}
	return err
}
