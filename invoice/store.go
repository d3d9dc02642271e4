package invoice

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// facts is the column of that name: what is needed to compare a line again, and to carry its usage forward.
type facts struct {
	Line    lineFacts
	Meter   string
	Formula reconcile.Formula
	Why     string `json:",omitempty"` // it can never be compared
	Terms   *Terms `json:",omitempty"` // nil until they were needed

	// The latest comparison has set these.
	Model   int64           `json:",omitempty"` // the first accepted item of the line
	Late    decimal.Decimal // what it lacks of items that were first attempted after it was fixed
	Crossed bool            `json:",omitempty"` // a window has usage of both sides of a bound, so the difference may be another
	Divided bool            `json:",omitempty"` // the amounts are in the price's unit, not in the meter's
}

// lineFacts is a Line whose JSON has all fields.
type lineFacts struct {
	Invoice, Customer, Subscription, Price string
	Start, End                             time.Time
	Quantity                               decimal.Decimal
	Notes                                  []string
	Item, MeterID                          string
	Truncated                              bool
	DivideBy                               int64
	RoundUp                                bool
	Drafted, Fixed, InvoiceStart           time.Time
	Total                                  bool
	Skip, Doubt                            string
	Credited                               bool
}

// offer proposes an item as the model for those that carry usage forward.
func (f *facts) offer(it *item) {
	if it.accepted != nil && !it.abandoned && (f.Model == 0 || it.ID < f.Model) {
		f.Model = it.ID
	}
}

// fresh returns the line without a result.
func (f *facts) fresh() Result {
	r := Result{Line: Line(f.Line), Meter: f.Meter, Status: NotCompared, Why: f.Why}
	r.Notes = slices.Clone(r.Notes)
	r.facts = facts{Line: f.Line, Meter: f.Meter, Formula: f.Formula, Why: f.Why, Terms: f.Terms}
	return r
}

// part tells the lines of an invoice apart, or a customer's usage without a line.
func (r *Result) part() string {
	if r.Invoice == "" {
		return r.Item
	}
	return fmt.Sprintf("%s/%s/%d/%d", r.Item, r.Price, r.Start.Unix(), r.End.Unix())
}

// lacks returns how much usage a line lacks. Causes are exact where the line has lost its fraction.
func (r *Result) lacks() (sum decimal.Decimal) {
	for _, c := range r.Causes {
		if c.Possible && r.Status == Differs {
			return r.Difference.Decimal.Neg()
		}
		sum = sum.Sub(c.Quantity)
	}
	if sum.IsZero() {
		return r.Difference.Decimal.Neg()
	}
	return sum
}

// storeSQL leaves what was decided as it is. A result outlives the items that retention removes ($13).
const storeSQL = `
INSERT INTO weir.invoice_lines AS l (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10::text::jsonb, $11::text::jsonb, $12::text::numeric)
    ON CONFLICT (exporter, mode, customer, invoice, part) DO UPDATE
   SET (meter, period_start, period_end, status, result, facts, lacks, compared_at) =
       (excluded.meter, excluded.period_start, excluded.period_end, excluded.status, excluded.result, excluded.facts, excluded.lacks, now())
 WHERE (l.result, l.facts) <> (excluded.result, excluded.facts)
   AND NOT $13`

// Store keeps the results of a complete report. A line for which the lane has no usage at all is stored as not compared:
// another lane may send it, or it is from before weir did.
func Store(ctx context.Context, c Config, report *Report) error {
	if report.Incomplete != "" {
		return nil
	}
	return c.store(ctx, report.Lines)
}

func (c *Config) store(ctx context.Context, lines []Result) error {
	for _, r := range lines {
		if r.foreign && r.Status == Differs {
			r.Status, r.Why = NotCompared, "this lane has no usage for the line: another sender has reported it"
			r.Expected, r.Difference, r.Causes = decimal.NullDecimal{}, decimal.NullDecimal{}, nil
		}
		result, err := json.Marshal(r)
		if err != nil {
			return err
		}
		facts, err := json.Marshal(r.facts)
		if err != nil {
			return err
		}
		_, err = c.DB.Exec(ctx, storeSQL, c.Lane, c.Records.Mode(), r.Customer, r.Invoice, r.part(), r.Meter, r.Start, r.End,
			string(r.Status), string(result), string(facts), r.lacks().String(), r.forgotten)
		if err != nil {
			return fmt.Errorf("store an invoice line: %w", err)
		}
	}
	return nil
}

const loadSQL = `
SELECT result, facts
  FROM weir.invoice_lines
 WHERE exporter = $1 AND mode = $2
   AND (customer = ANY ($3) OR $3::text[] IS NULL)
   AND (period_end >= $4 OR unsettled)
 ORDER BY id`

// load returns the customers' stored results, or everybody's for nil: those that end at since or later, or are unsettled.
func (c *Config) load(ctx context.Context, customers []string, since time.Time) ([]Result, error) {
	rows, err := c.DB.Query(ctx, loadSQL, c.Lane, c.Records.Mode(), customers, since)
	return machine.Collect("read invoice lines", rows, err, func(row pgx.CollectableRow) (Result, error) {
		var r Result
		var f facts
		err := row.Scan(&r, &f)
		r.Line, r.facts = Line(f.Line), f
		return r, err
	})
}
