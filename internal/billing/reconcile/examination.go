package reconcile

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/customers"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/reporters"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/rounds"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Query selects the buckets that Examine compares. The zero value selects all whose items wait for confirmation or
// recovery.
type Query struct {
	Meter    string // event name; "" for any
	Customer string // "" for any
	From, To time.Time
	// Uncertain selects only buckets with uncertain items.
	Uncertain bool
	// Items, with Uncertain, selects only the buckets of these items of Config.DB; nil selects all.
	Items map[int64]bool
	// MaxRequests limits the requests to the provider.
	MaxRequests int
	// ReportOnly tells Review that no decision follows, so it needn't keep the items of the hours that differ.
	ReportOnly bool `json:"-"`
}

// Examination is the result of Examine.
type Examination struct {
	Comparisons []Comparison `json:"buckets"`
	Requests    int          `json:"requests"` // that were made
	Skipped     int          `json:"skipped"`  // requests that were not made: MaxRequests was reached, or the meter can't be compared
	// Incomparable says how many of Skipped are of meters that can't be compared, by meter.
	Incomparable map[string]int `json:"incomparable,omitempty"`
	// Dropped is how many items Review has rejected because the provider has never had their customer, by customer.
	Dropped map[string]int `json:"dropped,omitempty"`
	// Early says when the hours of uncertain items can be compared, if it is too early now.
	Early map[int64]time.Time `json:"-"`
}

// Examine compares buckets with the provider's sums now, and writes nothing. With a meter, a customer and From it covers
// every hour from From to To, even those in which only others have reported usage. The result holds the items of all
// hours that were compared: for many, use Review.
//
// If the provider fails on the way, Examine returns the results so far beside the error.
func (r *Reconciler) Examine(ctx context.Context, q Query) (*Examination, error) {
	return r.examineInPortions(ctx, q, func([]Comparison) error { return nil })
}

// Review is Examine for any number of items. It works on a portion at a time, and keeps only the items of the hours
// that differ or are unclear, for a person's decision. With apply, it confirms the buckets that agree, records the drifts
// of those that differ, and rejects the items of unknown customers.
func (r *Reconciler) Review(ctx context.Context, q Query, apply bool) (report *Examination, confirmed int, err error) {
	var refused stuckrows.RowErrors
	released := &compare.Bucket{}
	report, err = r.examineInPortions(ctx, q, func(findings []Comparison) error {
		if apply {
			n, err := r.repairs.CorrectAndRecord(ctx, findings)
			confirmed += n
			if refused.Keep(err) != nil {
				return err
			}
		}
		for i, f := range findings {
			if q.ReportOnly || f.Status != Differs && f.Status != Unclear {
				findings[i].Bucket = released
			}
		}
		return nil
	})
	if err := refused.Or(err); err != nil || !apply {
		return report, confirmed, err
	}
	return report, confirmed, r.finishApplying(ctx, report)
}

// whole reports whether a query asks for every hour of one series.
func (q Query) whole() bool { return q.Meter != "" && q.Customer != "" && !q.From.IsZero() }

// examineInPortions calls done with the comparisons of each portion, before it adds them to the result.
func (r *Reconciler) examineInPortions(ctx context.Context, q Query, done func([]Comparison) error) (*Examination, error) {
	ctx, cancel := r.lane.Bound(ctx)
	defer cancel()
	all, err := r.lane.Reach(ctx)
	if err != nil {
		return nil, err
	}
	report := &Examination{Early: map[int64]time.Time{}}
	counted, err := takeCensus(ctx, all, q, report.Early)
	if err != nil {
		return nil, err
	}
	requests := compare.PlanCensus(r.lane, counted)
	report.Skipped = len(requests)
	_, incomparable, asking := r.lane.Comparable(ctx, requests)
	requests = slices.DeleteFunc(requests, func(q lane.Request) bool { return incomparable[q.Meter] > 0 })
	if !q.Uncertain {
		report.Incomparable = incomparable
	}
	for budget := q.MaxRequests; budget > 0 && len(requests) > 0 && asking == nil; {
		portion, rest := r.lane.NextPortion(requests, budget)
		requests = rest
		buckets, err := compare.LoadCounted(ctx, all.Shards, counted, portion)
		if err != nil {
			return nil, err
		}
		responses, made, failure := r.lane.Ask(ctx, portion, budget)
		asking = failure
		budget -= made
		report.Requests += made
		report.Skipped -= len(responses)
		if asking != nil && made > 0 {
			report.Skipped-- // it has failed
		}
		findings, err := r.examinePortion(ctx, all, q, buckets, responses)
		if err != nil {
			return nil, err
		}
		if err := done(findings); err != nil {
			return nil, err
		}
		if report.Comparisons == nil && findings != nil { // JSON tells an empty list from none
			report.Comparisons = []Comparison{}
		}
		report.Comparisons = append(report.Comparisons, findings...)
	}
	report.Requests += all.UncountedRequests
	slices.SortFunc(report.Comparisons, compare.ByHour)
	return report, asking
}

// examinePortion returns the comparisons that a query asks for.
func (r *Reconciler) examinePortion(ctx context.Context, all *lane.Run, q Query, buckets map[Key]*compare.Bucket,
	responses []lane.Response) ([]Comparison, error) {
	findings, err := compare.Examine(ctx, all, buckets, responses, q.whole())
	if err != nil {
		return nil, err
	}
	if q.Uncertain {
		return slices.DeleteFunc(findings, func(f Comparison) bool { return len(f.Doubts) == 0 }), nil
	}
	searches, err := r.repairs.WeighLosses(ctx, all, findings)
	all.UncountedRequests += searches
	return findings, err
}

// takeCensus finds the buckets of a query. It adds to early the uncertain items whose hours can't be compared yet.
func takeCensus(ctx context.Context, r *lane.Run, q Query, early map[int64]time.Time) (compare.Census, error) {
	s := q.scope()
	if end := r.Over(); s.To.IsZero() || s.To.After(end) {
		s.To = end
	}
	counted := compare.Census{}
	err := r.Each(func(d *lane.Shard) error {
		return d.Changes(ctx, ledger.Awaiting(time.Time{}), func(e *ledger.Entry) {
			if e.Kind != ledger.Unreadable && s.Contains(lane.KeyOf(e)) {
				counted.AddItem(e, !q.Uncertain)
			}
		})
	})
	if err != nil {
		return nil, err
	}
	own := r.Get(r.Config.Label)
	asked := r.Shards
	if q.Items != nil {
		asked = lane.Shards{own}
	}
	err = asked.EachUsed(ctx, ledger.Uncertain, func(e *ledger.Entry) {
		if e.State != machine.Uncertain || q.Items != nil && !q.Items[e.ID] {
			return
		}
		k := lane.KeyOf(e)
		if over := k.Hour.Add(time.Hour + r.Config.Grace); e.Database == own.Label && over.After(own.Now) {
			early[e.ID] = over
		}
		if s.Contains(k) {
			counted.AddHour(k, true)
		}
	})
	if err != nil {
		return nil, err
	}
	if q.whole() {
		of := lane.Series{Mode: r.Config.Records.Mode(), Meter: q.Meter, Customer: q.Customer}
		for hour := lane.HourOf(q.From); hour < s.To.Unix(); hour += MaxHours * 3600 { // a request covers the hours between these
			counted.AddHour(of.At(hour), !q.Uncertain)
			counted.AddHour(of.At(min(hour+(MaxHours-1)*3600, lane.HourOf(s.To.Add(-time.Second)))), !q.Uncertain)
		}
	}
	return counted, compare.EachDrift(ctx, r.Shards, s, func(d compare.Drift) { counted.AddHour(d.Key, !q.Uncertain) })
}

// finishApplying rejects the items of unknown customers, and settles the error reports whose hours are compared.
func (r *Reconciler) finishApplying(ctx context.Context, report *Examination) error {
	all, err := r.lane.Reach(ctx)
	if err != nil {
		return err
	}
	free := func() error { return nil } // commands don't count towards the allowance
	if report.Dropped, err = customers.RejectUnknown(ctx, all, report.refusedCustomers(), free); err != nil {
		return err
	}
	return all.Each(func(d *lane.Shard) error { return rounds.ResolveReported(ctx, d) })
}

// refusedCustomers returns those whose sums the provider has refused to tell.
func (e *Examination) refusedCustomers() []string {
	var customers []string
	for i := range e.Comparisons {
		if f := &e.Comparisons[i]; f.Refused {
			customers = append(customers, f.Customer)
		}
	}
	return ledger.Names(customers)
}

// scope returns the buckets that a query selects by name and time.
func (q Query) scope() compare.Scope {
	return compare.Scope{Meter: q.Meter, Customer: q.Customer, From: q.From, To: q.To}
}

// Shortfalls compares the recorded drifts that q selects again, and returns those in which the provider has less.
// complete is false if q.MaxRequests didn't suffice. It changes nothing.
func (r *Reconciler) Shortfalls(ctx context.Context, q Query) (all []Shortfall, complete bool, err error) {
	ctx, cancel := r.lane.Bound(ctx)
	defer cancel()
	p, err := r.lane.Reach(ctx)
	if err != nil {
		return nil, false, err
	}
	return r.repairs.Shortfalls(ctx, p, q.scope(), q.MaxRequests)
}

// CompareReporters compares the series of meters that have cutovers, the busiest first, and writes nothing. Without
// q.From, it covers the last MaxHours hours, as far as weir was counting then.
func (r *Reconciler) CompareReporters(ctx context.Context, q Query) (*Reporters, error) {
	return reporters.CompareReporters(ctx, r.lane, q.scope(), q.MaxRequests)
}
