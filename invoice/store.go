package invoice

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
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
	Model     int64           `json:",omitempty"` // the first accepted item of the line
	ModelIn   string          `json:",omitempty"` // the label of its database
	Shared    *shared         `json:",omitempty"`
	Late      decimal.Decimal // what it lacks of items that came after it was fixed
	Crossed   bool            `json:",omitempty"` // a window has usage of both sides of a bound, so the difference may be another
	CarryOpen bool            `json:",omitempty"` // the line is replaced, and what was carried from it may not be billed
	Divided   bool            `json:",omitempty"` // the amounts are in the price's unit, or rounded
	Guessed   bool            `json:",omitempty"` // an item of the line may have been sent to another meter
	Peak      bool            `json:",omitempty"` // it differs, and has items of a maximum or of unique keys
	Ahead     bool            `json:",omitempty"` // it has too much of a time-weighted level, and only in its last hour
	Pricing   pricing         `json:",omitempty"` // of the usage that can be carried, or why none can
	Unowed    decimal.Decimal `json:",omitzero"`  // the part of the dropped usage that had no price, or may have had none
	CarriedIn decimal.Decimal `json:",omitzero"`  // the part of its usage that was carried from earlier lines
	Dividing  bool            `json:",omitempty"` // a window across a bound is about to be divided
	Itemized  bool            `json:",omitempty"` // a Bare or Interim line may have billed some of its usage
	Rounded   bool            `json:",omitempty"` // the line may have a fraction that it doesn't show
	Proven    bool            `json:",omitempty"` // it is usage without a line, which no coming invoice will bill
	Shares    []share         `json:",omitempty"` // see Result.uncarried
	Debts     []debt          `json:",omitempty"` // of usage without a line
	Missed    Span            `json:",omitzero"`  // when the usage was that a line may have missed
	Twins     []string        `json:",omitempty"` // the keys of the lines that have billed some of its usage too
}

// lineFacts is a Line whose JSON has all fields.
type lineFacts struct {
	Invoice, Customer, Subscription, Price string
	Start, End                             time.Time
	Quantity                               decimal.Decimal
	Notes                                  []string
	Aliases                                []string `json:",omitempty"`
	ReplacedBy                             string   `json:",omitempty"`
	Item, MeterID                          string
	Truncated                              bool
	DivideBy                               int64
	RoundUp                                bool
	Less, More                             decimal.Decimal `json:",omitzero"`
	Roundings                              int             `json:",omitempty"`
	Drafted, Fixed                         time.Time
	Estimated                              bool `json:",omitempty"`
	InvoiceStart                           time.Time
	Sharp                                  bool `json:",omitempty"`
	Total                                  bool
	Skip, Doubt                            string
	Credited                               bool
	NoCarry                                string `json:",omitempty"`
	Unbillable, Interim, Bare              bool   `json:",omitempty"`
}

// offer notes where an item of the line is, and proposes it as the model for those that carry usage forward.
func (r *Result) offer(it *ledger.Entry) {
	r.facts.Guessed = r.facts.Guessed || it.Guessed
	if r.window == nil && it.SubjectKind == ledger.Window {
		r.window = it
	}
	if it.Lacking == "" {
		r.source = cmp.Or(r.source, it.Database)
		r.spread = r.spread || it.Copied || r.source != it.Database
	}
	if !it.Accepted.IsZero() && !it.Abandoned && (r.model == nil || it.Rank() < r.model.Rank()) {
		r.model, r.facts.Model, r.facts.ModelIn = it, it.ID, it.Database
	}
}

// fresh returns the line without a result.
func (f *facts) fresh() Result {
	r := Result{Line: Line(f.Line), Meter: f.Meter, Status: NotCompared, Why: f.Why}
	r.Notes = slices.Clone(r.Notes)
	r.facts = facts{Line: f.Line, Meter: f.Meter, Formula: f.Formula, Why: f.Why, Terms: f.Terms}
	return r
}

// storeSQL leaves what was decided as it is, and adds what other databases have decided. The items' $15 carries of $14
// count unless the line knows of a later one. $16 is added to the write-off, unless that is no longer $17. A result outlives the
// items that retention removes ($13), and a comparison whose lines ($19) lack its twins. A difference that the
// policy governs ($18) needs no person for a day.
const storeSQL = `
INSERT INTO weir.invoice_lines AS l (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks, carried, carries, written_off,
                                     policy_until)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10::text::jsonb, $11::text::jsonb, $12::numeric, $14::numeric, $15, $16::numeric,
        CASE WHEN $18 THEN now() + interval '1 day' END)
    ON CONFLICT (exporter, mode, customer, invoice, part) DO UPDATE
   SET (meter, period_start, period_end, status, result, facts, lacks, compared_at) =
       (excluded.meter, excluded.period_start, excluded.period_end, excluded.status, excluded.result, excluded.facts, excluded.lacks, now()),
       carried = CASE WHEN excluded.carries >= l.carries THEN excluded.carried ELSE l.carried END,
       carries = greatest(l.carries, excluded.carries),
       written_off = l.written_off + excluded.written_off,
       prove_at = now(),
       policy_until = CASE WHEN l.unsettled AND $18 THEN l.policy_until ELSE excluded.policy_until END
 WHERE ((l.result, l.facts) <> (excluded.result, excluded.facts) OR excluded.carries >= l.carries AND (l.carried, l.carries) <> (excluded.carried, excluded.carries))
   AND l.written_off = coalesce($17::numeric, l.written_off)
   AND (excluded.facts ? 'Why' OR (l.facts -> 'Twins' <@ to_jsonb($19::text[])) IS NOT FALSE)
   AND NOT $13`

// Store keeps the results of a complete report. A line for which the lane has no usage at all is stored as not compared:
// another lane may send it, or it is from before weir did.
func Store(ctx context.Context, c Config, report *Report) error {
	if report.Incomplete != "" {
		return nil
	}
	var p progress
	if err := c.DB.QueryRow(ctx, progressSQL, c.Lane).Scan(nil, &p); err != nil {
		return machine.Wrap("read the history of prices", err)
	}
	if err := c.store(ctx, report.Lines, &p.Prices); err != nil {
		return err
	}
	_, err := c.DB.Exec(ctx, coveredGapsSQL, c.Lane)
	return machine.Wrap("note usage that has got its line", err)
}

const progressSQL = `SELECT now(), coalesce((SELECT invoices_progress FROM weir.reconcilers WHERE exporter = $1), '{}')`

// store keeps results. prices may be nil if all of them are gaps.
func (c *Config) store(ctx context.Context, lines []Result, prices *priceHistory) (err error) {
	if err := c.notePeaks(ctx, lines); err != nil {
		return err
	}
	var waivers []map[[3]string]waiver
	if c.several() {
		if waivers, err = c.waivers(ctx, customersOf(lines)); err != nil {
			return err
		}
	}
	keys := map[string][]string{} // by customer
	for i := range lines {
		keys[lines[i].Customer] = append(keys[lines[i].Customer], lines[i].key())
	}
	for _, r := range lines {
		r.facts.Shares = r.uncarried()
		if r.Status != Differs || r.lacksTimely() {
			r.facts.Missed = Span{}
		}
		if r.foreign && r.Status == Differs {
			r.excuse("this lane has no usage for the line: another sender has reported it")
		}
		if _, lists := c.Provider.(updateFeed); lists && r.Status == Differs && r.Invoice != "" {
			r.notePricing(prices)
		}
		var own *string
		var more decimal.Decimal
		if waivers != nil {
			before, total := r.waive(waivers)
			own, more = new(before.String()), total.Sub(before)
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
			string(r.Status), string(result), string(facts), r.lacks(), r.forgotten, r.carried, r.carryCount, more, own,
			c.governs(&r) || r.facts.Dividing && r.hasCause(AcrossBound), keys[r.Customer])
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
   AND (period_end >= $3 OR unsettled)`

// load returns the customers' stored results, or everybody's for nil: those that end at since or later, or are unsettled.
func (c *Config) load(ctx context.Context, customers []string, since time.Time) ([]Result, error) {
	sql, args := loadSQL, []any{c.Lane, c.Records.Mode(), since}
	if customers != nil {
		sql, args = sql+` AND customer = ANY ($4)`, append(args, customers)
	}
	// The expression keeps the planner from walking the primary key.
	rows := fetch.Rows(ctx, c.DB, "read invoice lines", sql+` ORDER BY id + 0`, args...)
	return fetch.Collect(rows, func(row pgx.CollectableRow) (Result, error) {
		var r Result
		err := row.Scan(&r, &r.facts)
		start := r.Start // see startAtPrices
		r.Line = Line(r.facts.Line)
		r.Start = start
		return r, err
	})
}

const emptySQL = `
UPDATE weir.invoice_lines g
   SET status = 'equal', lacks = 0, compared_at = now(),
       result = result - '{causes,why}'::text[] || '{"status": "equal", "expected": "0", "difference": null}'`

// coveredGapsSQL empties the unsettled gaps that one line covers, as when a draft was finalized.
const coveredGapsSQL = emptySQL + `
 WHERE unsettled AND exporter = $1 AND invoice = '' AND status <> 'equal'
   AND EXISTS (SELECT FROM weir.invoice_lines l
                WHERE (l.exporter, l.mode, l.customer, l.meter) = (g.exporter, g.mode, g.customer, g.meter)
                  AND l.invoice <> '' AND l.status <> 'not_compared' AND NOT l.result ? 'replaced_by'
                  AND l.period_start <= g.period_start AND l.period_end >= g.period_end)`

// uncarried returns what each series lacks on the line and hasn't had carried, the latest first.
func (r *Result) uncarried() (list []share) {
	var all shares
	all.plus(r.carriedShares)
	for _, c := range r.Causes {
		if slices.Contains(missed, c.Code) {
			all.plus(c.shares)
		}
	}
	for _, s := range all {
		if !s.Amount.IsZero() {
			list = append(list, s)
		}
	}
	slices.SortFunc(list, latestFirst)
	return list
}
