package invoice

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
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
	// Until is when the line's meter was deactivated, if another has its event name now.
	Until time.Time `json:"Until,omitzero"`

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
	Twins     []string        `json:"Twins,omitempty"`     // the keys of the lines that have billed some of its usage, or may have

	// Question is set for a gap that is a debt only until the seller says that its kind is free.
	Question *question `json:"Question,omitempty"`
	// Misdated is the correction of a maximum that the line has billed, but that is dated before its price began.
	Misdated decimal.Decimal `json:"Misdated,omitzero"`
	// LastMinute is what a subscription's last line is owed of the minute in which the subscription has ended.
	LastMinute decimal.Decimal `json:"LastMinute,omitzero"`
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
	Forgiven     bool            `json:"Forgiven,omitempty"`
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
	r.facts.Until = f.Until
	return r
}

// countsSQL returns the settle.Count of the tenants $3 from $4 to $5. A window that is due counts with all that it may
// send. A maximum is a stack of layers, each of which is in the windows that reach it.
const countsSQL = `
WITH counted AS MATERIALIZED (
    SELECT w.*, a.address, a.mapping_version, coalesce(w.billed_at, (
           SELECT least(w.last_at, date_trunc('minute', until, 'UTC') - interval '1 second') -- as an item would be
             FROM weir.period(w.tenant_key, w.meter, w.last_at))) AS dated
      FROM weir.windows w, weir.address(w) a
     WHERE w.tenant_key = ANY ($3) AND w.aggregate IN ('max', 'unique') AND w.last_at >= $4 AND w.from_at < $5
       AND w.free IS NULL AND a.address ->> 'lane' = $1 AND a.address ->> 'mode' = $2
       AND NOT EXISTS (SELECT FROM weir.tenants t WHERE t.tenant_key = w.tenant_key AND t.state = 'moved')
)
SELECT tenant_key, address, mapping_version, dated, ARRAY[dated],
       CASE WHEN next_at IS NULL THEN emitted ELSE greatest(emitted, total) END, 0.0
  FROM counted
 UNION ALL
SELECT tenant_key, address, mapping_version, dated, array_agg(dated) OVER down, lead(total, 1, 0.0) OVER down - total, 0
  FROM counted
 WHERE aggregate = 'max'
WINDOW down AS (PARTITION BY tenant_key, meter, dimensions, address ORDER BY total DESC ROWS UNBOUNDED PRECEDING)
 UNION ALL
SELECT tenant_key, address, min(version), dates[1], dates, -count(*), 0
  FROM (SELECT tenant_key, address, min(mapping_version) AS version, array_agg(dated ORDER BY dated) AS dates
          FROM counted JOIN weir.seen USING (source, tenant_key, meter, from_at, dimensions)
         GROUP BY tenant_key, meter, dimensions, address, key) keys
 GROUP BY tenant_key, address, dates
 UNION ALL
SELECT e.tenant_key, a.address, a.mapping_version, e.at,
       CASE WHEN effect = 'dropped' THEN ARRAY[e.at] WHEN e.learnt IS NOT NULL THEN ARRAY[p.ends] END, 0,
       (SELECT coalesce(sum((SELECT sum(level) FROM weir.last_levels(o.tenant_key, m.meter, closes, closes) l
                             HAVING max((l.latest).last_at) >= p.begins)), 0)
          FROM weir.edges o -- One tenant may have sent the levels of all.
         WHERE o.at = e.at AND o.learnt IS NOT NULL AND o.learnt ->> m.meter = a.address ->> 'customer')
       - weir.billed_level(ARRAY[e.tenant_key], m.meter, a.address, e.at - interval '1 second')
  FROM weir.edges e, (SELECT DISTINCT meter FROM weir.meters) m, coalesce(e.kinds ->> m.meter, e.kind) effect,
       LATERAL (SELECT w FROM weir.windows w
                 WHERE (w.tenant_key, w.meter, w.aggregate) = (e.tenant_key, m.meter, 'last') AND w.from_at < e.at
                 ORDER BY w.from_at DESC
                 LIMIT 1) latest, weir.address(w) a, weir.period(e.tenant_key, m.meter, e.at) p,
       LATERAL (SELECT coalesce(min(n.at), p.ends) AS closes FROM weir.edges n -- p also ends with a dropped part
                 WHERE n.tenant_key = e.tenant_key AND n.at > e.at AND coalesce(n.kinds ->> m.meter, n.kind) = 'period'
                   AND (m.meter = ANY (n.meters)) IS NOT FALSE) billing
 WHERE e.tenant_key = ANY ($3) AND e.at BETWEEN $4 AND $5 AND a.address ->> 'lane' = $1
   AND effect IN ('dropped', 'price')`

// counts returns what the windows of some tenants have counted for a customer's meter in the periods of its gaps.
func (c *Config) counts(ctx context.Context, names []string, meter string, tenants []string, gaps []*settle.Gap,
) (all []settle.Count, err error) {
	var times []time.Time
	for _, g := range gaps {
		if g.OwedForPeriod() {
			times = append(times, g.Period, ledger.Later(g.Closes, g.Used.End))
		}
	}
	if times == nil || tenants == nil {
		return nil, nil
	}
	found := make([][]settle.Count, len(c.ledger()))
	err = c.ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		var count settle.Count
		windows := ledger.Windows{SQL: countsSQL, Columns: []any{&count.Windows, &count.Amount, &count.Reached}, Sent: true}
		windows.Args = []any{tenants, ledger.Earlier(times...), ledger.Later(times...)}
		return d.EachWindow(ctx, windows, func(_ string, u ledger.Usage) {
			if u.Meter == meter && slices.Contains(names, u.Customer) {
				count.Change = u.At
				found[i] = append(found[i], count)
			}
		})
	})
	return slices.Concat(found...), err
}
