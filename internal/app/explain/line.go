package explain

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/invoice"
	"github.com/weir-relay/weir/machine"
)

// account is where usage is billed. Its meter is the provider's.
type account struct{ lane, mode, customer, meter string }

// span is a time from From up to To.
type span struct {
	From, To time.Time
	Known    bool // it isn't only the calendar month
}

func (s span) has(at time.Time) bool { return !at.Before(s.From) && at.Before(s.To) }

// line is a row of weir.invoice_lines.
type line struct {
	invoice.Stored
	account account
	facts   struct {
		Line struct {
			Fixed      time.Time
			Estimated  bool
			Less, More decimal.Decimal
			Truncated  bool
			DivideBy   int64
			RoundUp    bool
		}
		Formula string
		Why     string // it can never be compared
		Divided bool
	}
}

func (l *line) span() span { return span{l.Start.UTC(), l.End.UTC(), true} }

// ahead reports whether the line only announces the period ahead, as a new subscription's first invoice does.
func (l *line) ahead() bool {
	fixed := l.facts.Line.Fixed
	return l.Invoice != "" && l.Quantity.IsZero() && !fixed.IsZero() && l.End.After(fixed.Add(time.Minute))
}

// bills reports whether the line is the last word on a period. That of a void or a threshold invoice isn't.
func (l *line) bills() bool {
	return l.Invoice != "" && l.facts.Why == "" && l.ReplacedBy == "" && !l.ahead()
}

// timed reports whether it is known when the line was fixed.
func (l *line) timed() bool { return !l.facts.Line.Fixed.IsZero() && !l.facts.Line.Estimated }

// linesSQL steps through the lanes, so that the table's key leads to a customer's lines.
const linesSQL = `
WITH RECURSIVE lanes (exporter) AS (
    SELECT min(exporter) FROM weir.invoice_lines
     UNION ALL
    SELECT (SELECT min(exporter) FROM weir.invoice_lines WHERE exporter > l.exporter) FROM lanes l WHERE l.exporter IS NOT NULL
)
SELECT exporter, mode, customer, meter, result, facts, lacks::text, carried::text, written_off::text, unsettled, compared_at
  FROM weir.invoice_lines
 WHERE exporter = ANY (ARRAY(TABLE lanes)) AND mode = ANY ('{live,test}')`

const (
	linesOfCustomersSQL = linesSQL + `
   AND customer = ANY ($1::text[] || ARRAY(SELECT customer::text COLLATE "default" FROM weir.invoice_lines WHERE exporter = ANY ($2) AND result -> 'aliases' ?| $1))
 ORDER BY period_end DESC, meter, id DESC`
	// linesOfNameSQL selects all lines of the customer with a name, or with an invoice of that name.
	linesOfNameSQL = linesSQL + `
   AND customer = ANY ($1::text || ARRAY(SELECT customer::text COLLATE "default" FROM weir.invoice_lines WHERE invoice = $1 OR exporter = ANY ($2) AND result -> 'aliases' ? $1))
 ORDER BY period_end DESC, meter, id DESC`
)

// readLines returns stored lines, the latest first. aliased are the lanes whose customers may have aliases.
func readLines(ctx context.Context, db machine.DB, sql string, which any, aliased []string) ([]*line, error) {
	rows, err := db.Query(ctx, sql, which, aliased)
	return machine.Collect("read invoice lines", rows, err, func(row pgx.CollectableRow) (*line, error) {
		l := &line{}
		a := &l.account
		return l, row.Scan(&a.lane, &a.mode, &a.customer, &a.meter, &l.Result, &l.facts, &l.Lacks, &l.Carried, &l.WrittenOff, &l.Unsettled, &l.ComparedAt)
	})
}

// Whether a cause accounts for all of its amount, or for any part of it: see invoice.Cause.Possible.
const (
	surely   = false
	possibly = true
)

// caused returns the sum of the comparison's causes with any of the codes.
func (l *line) caused(possible bool, codes ...invoice.Code) (sum decimal.Decimal) {
	for _, c := range l.Causes {
		if c.Possible == possible && slices.Contains(codes, c.Code) {
			sum = sum.Add(c.Quantity)
		}
	}
	return sum
}
