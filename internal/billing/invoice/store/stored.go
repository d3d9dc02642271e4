package store

import (
	"context"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// settlingSQL holds for a line that the standing policy is about to settle.
const settlingSQL = `(` + openSQL + ` AND policy_until > now()) IS TRUE`

const openSQL = ledger.UndecidedSQL

// aheadSQL holds for a line that only announces the period ahead, as a new subscription's first invoice does.
const aheadSQL = `(result ->> 'invoiced')::numeric = 0 AND invoice <> '' AND period_end > (facts #>> '{Line,Fixed}')::timestamptz + interval '1 minute'`

// uncomparedSQL holds for a line that should have been compared, and wasn't.
const uncomparedSQL = `status = 'not_compared' AND lacks = 0 AND NOT result ? 'replaced_by' AND (` + aheadSQL + `) IS NOT TRUE`

// Stored is the latest result for a line, and what was decided about it. If Invoice is "", it is usage that has no line.
type Stored struct {
	ID   int64  `json:"id"`
	Lane string `json:"lane"`
	verdict.Result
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
	// Refund is what the customer has paid too much, if the policy has asked for a refund and knows the price.
	Refund Cost `json:"refund,omitzero"`

	Mode        string `json:"-"`
	Provisional bool   `json:"-"` // a decision about it may still be taken back
	Unbalanced  bool   `json:"-"` // its account is; only debts.Read sets it

	carries     int
	decisions   []decided
	reviewUntil time.Time // it is provisional until then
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
	Status                         verdict.Status
	Unsettled                      bool  // only those that wait for a person or the policy
	NoQuestions                    bool  // leave out those that Questions adds up
	Before                         int64 // only lower ids: the last one of the previous page
	Limit                          int
}

const listSQL = `
SELECT id, exporter, mode, result, facts, carries, lacks, carried, written_off, ` + openSQL + `, compared_at,
       ` + uncomparedSQL + `, ` + settlingSQL + `, decisions, free, coalesce(policy_note, ''),
       (review_until > now() AND status <> 'not_compared') IS TRUE, coalesce(review_until, 'epoch')
  FROM weir.invoice_lines `

const filterSQL = `
 WHERE $1 IN ('', exporter) AND ($2 IN ('', customer) OR result -> 'aliases' ? $2) AND $3 IN ('', invoice) AND $4 IN ('', meter) AND $5 IN ('', status)
   AND (` + openSQL + ` OR NOT $6)
   AND NOT ($9 AND ` + questionSQL + `)
   AND (id < $7::bigint OR $7 = 0)
 ORDER BY id DESC
 LIMIT nullif($8::bigint, 0)`

// List returns stored lines, the latest first.
func List(ctx context.Context, db machine.DB, f Filter) ([]Stored, error) {
	sql := filterSQL
	if f.Unsettled { // a prepared plan must be able to use their index
		sql = strings.Replace(sql, "OR NOT $6", "AND $6", 1)
	}
	return list(ctx, db, sql, f.Lane, f.Customer, f.Invoice, f.Meter, string(f.Status), f.Unsettled, f.Before, f.Limit,
		f.NoQuestions)
}

// Reload returns a line as it is stored now, or the zero value if it is gone.
func Reload(ctx context.Context, db machine.DB, id int64) (Stored, error) {
	found, err := list(ctx, db, `WHERE id = $1`, id)
	if err != nil || len(found) == 0 {
		return Stored{}, err
	}
	return found[0], nil
}

func list(ctx context.Context, db machine.DB, where string, args ...any) ([]Stored, error) {
	rows := fetch.Rows(ctx, db, "list invoice lines", listSQL+where, args...)
	return fetch.Collect(rows, func(row pgx.CollectableRow) (s Stored, err error) {
		err = row.Scan(&s.ID, &s.Lane, &s.Mode, &s.Result, &s.Facts, &s.carries, &s.Lacks, &s.Carried, &s.WrittenOff,
			&s.Unsettled, &s.ComparedAt, &s.Uncompared, &s.Settling, &s.decisions, &s.Free, &s.PolicyNote, &s.Provisional,
			&s.reviewUntil)
		s.Item = s.Facts.Line.Item
		s.Origin = string(s.Facts.Gap.Cause)
		s.Settled = s.Flawed() && !s.Unsettled
		s.Refund = s.refund()
		if s.PolicyNote == settle.InPendingItem && len(s.Causes) > 0 && s.Causes[0].Code == verdict.NoLine {
			s.Causes[0].Why = "on no invoice yet" // the comparison doesn't know of the item, and advises to bill by hand
		}
		return s, err
	})
}

const recentSQL = `
  FROM weir.invoice_lines
 WHERE exporter = $1 AND mode = $2
   AND (period_end >= $3 OR unsettled)`

// allRecentSQL is recentSQL for all customers. It finds the lines by their age, where that would walk the table's key.
const allRecentSQL = `
  FROM (SELECT exporter, mode, customer, invoice, status FROM weir.invoice_lines WHERE period_end >= $3
         UNION ALL
        SELECT exporter, mode, customer, invoice, status FROM weir.invoice_lines WHERE unsettled
        OFFSET 0) l
 WHERE exporter = $1 AND mode = $2`

// Customers returns those with a line that ends at since or later, or is unsettled.
func Customers(ctx context.Context, c *scope.Config, since time.Time) ([]string, error) {
	return fetch.Values[string](ctx, c.DB, "read invoice lines", `SELECT DISTINCT customer`+allRecentSQL,
		c.Lane, c.Records.Mode(), since)
}

// loadSQL finds each customer's lines by the table's key, also while the statistics call the table small.
const loadSQL = `
SELECT result, facts, carries > 0 OR written_off <> 0
  FROM (SELECT DISTINCT unnest($4::text[])) asked (name),
       LATERAL (SELECT *` + recentSQL + ` AND customer = name OFFSET 0) l
 ORDER BY id`

// Load returns the customers' stored results: those that end at since or later, or are unsettled.
func Load(ctx context.Context, c *scope.Config, customers []string, since time.Time) ([]verdict.Result, error) {
	rows := fetch.Rows(ctx, c.DB, "read invoice lines", loadSQL, c.Lane, c.Records.Mode(), since, customers)
	return fetch.Collect(rows, func(row pgx.CollectableRow) (verdict.Result, error) {
		var r verdict.Result
		err := row.Scan(&r, &r.Facts, &r.Decided)
		start := r.Start // that of its price: see verdict.Result.StartAt
		r.Line = feeds.Line(r.Facts.Line)
		r.Start = start
		return r, err
	})
}

// Recent is for how long after its end a settled line is compared again.
const Recent = 2 * feeds.LookBack

const restingSQL = `SELECT customer` + allRecentSQL + `
 GROUP BY 1
HAVING every(status = 'equal' AND invoice <> '') AND abs(hashtext(customer) % $4) <> $5`

// RestingCustomers returns those whose lines since a time are all equal. Each has one of so many turns, and is left
// out in it.
func RestingCustomers(ctx context.Context, db machine.DB, lane, mode string, since time.Time, turns, turn int,
) ([]string, error) {
	return fetch.Values[string](ctx, db, "read invoice lines", restingSQL, lane, mode, since, turns, turn)
}
