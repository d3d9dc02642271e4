package invoice

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// facts is the column of that name: what is needed to compare a line again, and to carry its usage forward.
type facts struct {
	Line    lineFacts         `json:"Line"`
	Meter   string            `json:"Meter"`
	Formula reconcile.Formula `json:"Formula"`
	Why     string            `json:"Why,omitempty"`   // it can never be compared
	Terms   *Terms            `json:"Terms,omitempty"` // nil until they were needed
	// Follows is the line before it in its invoice's period. That ages sooner, so it isn't in every comparison.
	Follows earlierLine `json:"Follows,omitzero"`

	// The latest comparison has set these.
	Model     int64           `json:"Model,omitempty"`   // the first accepted item of the line
	ModelIn   string          `json:"ModelIn,omitempty"` // the label of its database
	Shared    *shared         `json:"Shared,omitempty"`
	Late      decimal.Decimal `json:"Late"`                // what it lacks of items that came after it was fixed
	Crossed   bool            `json:"Crossed,omitempty"`   // a window has usage of both sides of a bound, so the difference may be another
	CarryOpen bool            `json:"CarryOpen,omitempty"` // the line is replaced, and what was carried from it may not be billed
	Divided   bool            `json:"Divided,omitempty"`   // the amounts are in the price's unit, or rounded
	Guessed   bool            `json:"Guessed,omitempty"`   // an item of the line may have been sent to another meter
	Repriced  bool            `json:"Repriced,omitempty"`  // a price has ended within it
	Pricing   int             `json:"Pricing,omitempty"`   // unproven, or less if its usage may be carried
	Unowed    decimal.Decimal `json:"Unowed,omitzero"`     // what an earlier release has found without a price
	Withdrawn decimal.Decimal `json:"Withdrawn,omitzero"`  // see settle.Debt
	Swallowed decimal.Decimal `json:"Swallowed,omitzero"`  // see settle.Invoiced
	Dividing  bool            `json:"Dividing,omitempty"`  // a window across a bound is about to be divided
	Rounded   bool            `json:"Rounded,omitempty"`   // the line may have a fraction that it doesn't show
	Shares    []share         `json:"Shares,omitempty"`    // see Result.uncarried
	Gap       settle.Gap      `json:"Gap,omitzero"`        // of a line, only CarriedIn, and Peak if it lacks timely usage
	Missed    Span            `json:"Missed,omitzero"`     // when the usage was that a line may have missed
	Twins     []string        `json:"Twins,omitempty"`     // the keys of the lines that have billed some of its usage too
}

// earlierLine is what a line must know of the one before it.
type earlierLine struct {
	End   time.Time `json:"End"`
	Price string    `json:"Price"`
	Void  bool      `json:"Void"`
}

// unproven is the least facts.Pricing at which nobody carries usage, also with an earlier release.
const unproven = 2

// lineFacts is a Line whose JSON has all fields.
type lineFacts struct {
	Invoice      string          `json:"Invoice"`
	Customer     string          `json:"Customer"`
	Subscription string          `json:"Subscription"`
	Price        string          `json:"Price"`
	Start        time.Time       `json:"Start"`
	End          time.Time       `json:"End"`
	Quantity     decimal.Decimal `json:"Quantity"`
	Notes        []string        `json:"Notes"`
	Aliases      []string        `json:"Aliases,omitempty"`
	ReplacedBy   string          `json:"ReplacedBy,omitempty"`
	Item         string          `json:"Item"`
	MeterID      string          `json:"MeterID"`
	Truncated    bool            `json:"Truncated"`
	DivideBy     int64           `json:"DivideBy"`
	RoundUp      bool            `json:"RoundUp"`
	Less         decimal.Decimal `json:"Less,omitzero"`
	More         decimal.Decimal `json:"More,omitzero"`
	Roundings    int             `json:"Roundings,omitempty"`
	Drafted      time.Time       `json:"Drafted"`
	Fixed        time.Time       `json:"Fixed"`
	Estimated    bool            `json:"Estimated,omitempty"`
	InvoiceStart time.Time       `json:"InvoiceStart"`
	Sharp        bool            `json:"Sharp,omitempty"`
	Total        bool            `json:"Total"`
	Skip         string          `json:"Skip"`
	Doubt        string          `json:"Doubt"`
	Credited     bool            `json:"Credited"`
	NoCarry      string          `json:"NoCarry,omitempty"`
	Unbillable   bool            `json:"Unbillable,omitempty"`
	Interim      bool            `json:"Interim,omitempty"`
	Bare         bool            `json:"Bare,omitempty"`
	Void         bool            `json:"Void,omitempty"`
}

// offer notes where an item of the line is, and proposes it as the model for those that carry usage forward.
func (r *Result) offer(it *ledger.Entry) {
	r.facts.Guessed = r.facts.Guessed || it.Guessed
	if it.Lacking == "" {
		r.source = cmp.Or(r.source, it.Database)
		r.spread = r.spread || it.Copied || r.source != it.Database
	}
	if (!it.Accepted.IsZero() || expired(it)) && !it.Abandoned && (r.model == nil || it.Rank() < r.model.Rank()) {
		r.model = it
		r.facts.Model = it.ID
		r.facts.ModelIn = it.Database
	}
}

// noteWithdrawn adds up the items that a person has abandoned, less those that have replaced them.
func (r *Result) noteWithdrawn(it *ledger.Entry) {
	if it.Abandoned {
		r.facts.Withdrawn = r.facts.Withdrawn.Add(unitsOf(it, r.facts.Formula))
	}
	if strings.Contains(it.SubjectRef, "~") {
		r.facts.Withdrawn = r.facts.Withdrawn.Sub(unitsOf(it, r.facts.Formula))
	}
}

// complete returns a copy of some results with the facts that only settling needs. The provider's events are known for
// some time. A report shows another sender's line as different, but it is no debt of this lane.
func (c *Config) complete(ctx context.Context, lines []Result, known settle.Span) ([]Result, error) {
	lines = slices.Clone(lines)
	for i := range lines {
		r := &lines[i]
		r.facts.Shares = r.uncarried()
		if r.Status != Differs || r.lacksTimely() {
			r.facts.Missed = Span{}
		}
		if r.foreign && r.Status == Differs {
			r.excuse("this lane has no usage for the line: another sender has reported it")
		}
		if err := c.notePricing(ctx, r, known); err != nil {
			return nil, err
		}
	}
	return lines, nil
}

// notePricing notes whether a line that differs shows some time in which its meter had another price, or none.
// Where events are missing, timely usage may lack for that reason.
func (c *Config) notePricing(ctx context.Context, r *Result, known settle.Span) error {
	if _, lists := c.Provider.(updateFeed); !lists || r.Status != Differs || r.Invoice == "" {
		return nil
	}
	terms, err := c.endedTerms(ctx, r.Subscription)
	for _, t := range terms[r.Subscription] {
		switch {
		case t.Meter != r.MeterID, !(Span{r.Start.Add(time.Minute), r.End}).has(t.End), t.Price == r.Price:
		case t.Price == "":
			r.facts.Pricing = unproven
		default:
			r.facts.Repriced = true
		}
	}
	if err != nil || !r.lacksTimely() {
		return err
	}
	if !known.Has(r.Start) || !known.Has(r.End.Add(-lag)) {
		r.facts.Pricing = unproven
	}
	if r.model == nil {
		return nil
	}
	whole := &settle.Gap{Place: settle.Place{Cause: settle.Late, Period: r.Start, Closes: r.End}}
	counts, err := c.counts(ctx, r.names(), r.Meter, []string{r.model.TenantKey}, []*settle.Gap{whole})
	r.facts.Gap.Peak = counts != nil
	return err
}

// fresh returns the line without a result.
func (f *facts) fresh() Result {
	r := Result{Line: Line(f.Line), Meter: f.Meter, Status: NotCompared, Why: f.Why}
	r.Notes = slices.Clone(r.Notes)
	r.facts = facts{Line: f.Line, Meter: f.Meter, Formula: f.Formula, Why: f.Why, Terms: f.Terms, Follows: f.Follows}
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
		return machine.Wrap("read how far invoices are compared", err)
	}
	if err := c.keepResults(ctx, report.Lines, &p.Events); err != nil {
		return err
	}
	_, err := c.DB.Exec(ctx, coveredGapsSQL, c.Lane)
	return machine.Wrap("note usage that has got its line", err)
}

const progressSQL = `SELECT now(), coalesce((SELECT invoices_progress FROM weir.reconcilers WHERE exporter = $1), '{}')`

// keepResults completes the results of a comparison, and stores them.
func (c *Config) keepResults(ctx context.Context, lines []Result, read *events) error {
	completed, err := c.complete(ctx, lines, read.known())
	if err != nil {
		return err
	}
	return c.store(ctx, completed)
}

// store writes results as they are, with what other databases have written off.
func (c *Config) store(ctx context.Context, lines []Result) (err error) {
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
		var own *string
		var more decimal.Decimal
		if waivers != nil {
			before, total := r.waive(waivers)
			own = new(before.String())
			more = total.Sub(before)
		}
		result, err := json.Marshal(r)
		if err != nil {
			return err
		}
		facts, err := json.Marshal(r.facts)
		if err != nil {
			return err
		}
		leftToPolicy := c.hasPolicy(r.Meter) && !r.hasFault()
		resolvesItself := r.facts.Dividing && r.hasCause(AcrossBound)
		_, err = c.DB.Exec(ctx, storeSQL, c.Lane, c.Records.Mode(), r.Customer, r.Invoice, r.part(), r.Meter, r.Start, r.End,
			string(r.Status), string(result), string(facts), r.lacks(), r.forgotten, r.carried, r.carryCount, more, own,
			leftToPolicy || resolvesItself, keys[r.Customer])
		if err != nil {
			return fmt.Errorf("store an invoice line: %w", err)
		}
	}
	return nil
}

const recentSQL = `
  FROM weir.invoice_lines
 WHERE exporter = $1 AND mode = $2
   AND (period_end >= $3 OR unsettled)`

// customers returns those with a line that ends at since or later, or is unsettled.
func (c *Config) customers(ctx context.Context, since time.Time) ([]string, error) {
	return fetch.Values[string](ctx, c.DB, "read invoice lines", `SELECT DISTINCT customer`+allRecentSQL,
		c.Lane, c.Records.Mode(), since)
}

// loadSQL has an expression that keeps the planner from walking the primary key.
const loadSQL = `SELECT result, facts, carries > 0 OR written_off <> 0` + recentSQL + `
   AND customer = ANY ($4)
 ORDER BY id + 0`

// load returns the customers' stored results: those that end at since or later, or are unsettled.
func (c *Config) load(ctx context.Context, customers []string, since time.Time) ([]Result, error) {
	rows := fetch.Rows(ctx, c.DB, "read invoice lines", loadSQL, c.Lane, c.Records.Mode(), since, customers)
	return fetch.Collect(rows, func(row pgx.CollectableRow) (Result, error) {
		var r Result
		err := row.Scan(&r, &r.facts, &r.decided)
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
 WHERE unsettled AND exporter = $1 AND invoice = '' AND status <> 'equal' AND NOT ` + standsAloneSQL + `
   AND EXISTS (SELECT FROM weir.invoice_lines l
                WHERE (l.exporter, l.mode, l.customer, l.meter) = (g.exporter, g.mode, g.customer, g.meter)
                  AND l.invoice <> '' AND l.status <> 'not_compared' AND NOT l.result ? 'replaced_by'
                  AND l.period_start <= g.period_start AND l.period_end >= g.period_end)`

// uncarried returns what each series lacks on the line and hasn't had carried, the latest first.
func (r *Result) uncarried() []share {
	var all shares
	all.plus(r.carriedShares)
	for _, c := range r.Causes {
		if slices.Contains(missed, c.Code) {
			all.plus(c.shares)
		}
	}
	maps.DeleteFunc(all, func(_ series, s share) bool { return s.Amount.IsZero() })
	return slices.SortedFunc(maps.Values(all), latestFirst)
}
