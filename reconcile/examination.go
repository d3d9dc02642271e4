package reconcile

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// Examine compares buckets with the provider's sums now, and writes nothing. With a meter, a customer and From it covers
// every hour from From to To, even those in which only others have reported usage. The result holds the items of all
// hours that were compared: for many, use Review.
//
// If the provider fails on the way, Examine returns the results so far beside the error.
func (r *Reconciler) Examine(ctx context.Context, q Query) (*Examination, error) {
	return r.examineInPortions(ctx, q, func([]Comparison) error { return nil })
}

// Review is Examine, and with apply also Apply, for any number of items. It works on a portion at a time, and keeps
// only the items of the hours that differ or are unclear, for a person's decision. So Apply can't use its result.
func (r *Reconciler) Review(ctx context.Context, q Query, apply bool) (report *Examination, confirmed int, err error) {
	var refused machine.RowErrors
	released := &bucket{}
	report, err = r.examineInPortions(ctx, q, func(findings []Comparison) error {
		if apply {
			n, err := r.record(ctx, findings)
			confirmed += n
			if refused.Keep(err) != nil {
				return err
			}
		}
		for i, f := range findings {
			if q.ReportOnly || f.Status != Differs && f.Status != Unclear {
				findings[i].bucket = released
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
	ctx, cancel := r.bound(ctx)
	defer cancel()
	all, err := r.reach(ctx)
	if err != nil {
		return nil, err
	}
	report := &Examination{Early: map[int64]time.Time{}}
	counted, err := all.takeCensus(ctx, q, report.Early)
	if err != nil {
		return nil, err
	}
	requests := r.planCensus(counted)
	report.Skipped = len(requests)
	_, incomparable, asking := r.comparable(ctx, requests)
	requests = slices.DeleteFunc(requests, func(q request) bool { return incomparable[q.meter] > 0 })
	if !q.Uncertain {
		report.Incomparable = incomparable
	}
	for budget := cmp.Or(q.Reads, q.MaxRequests); budget > 0 && len(requests) > 0 && asking == nil; {
		portion, rest := r.nextPortion(requests, budget)
		requests = rest
		buckets, err := all.loadCounted(ctx, counted, portion)
		if err != nil {
			return nil, err
		}
		responses, made, failure := r.ask(ctx, portion, budget)
		asking = failure
		budget -= made
		report.Requests += made
		report.Skipped -= len(responses)
		if asking != nil && made > 0 {
			report.Skipped-- // it has failed
		}
		findings, err := all.examinePortion(ctx, q, buckets, responses)
		if err != nil {
			return nil, err
		}
		if err := done(findings); err != nil {
			return nil, err
		}
		if report.Comparisons == nil { // JSON tells an empty list from none
			report.Comparisons = findings
		} else {
			report.Comparisons = append(report.Comparisons, findings...)
		}
	}
	report.Requests += all.further
	slices.SortFunc(report.Comparisons, byHour)
	return report.withDeprecated(), asking
}

// examinePortion returns the comparisons that a query asks for.
func (r *pass) examinePortion(ctx context.Context, q Query, buckets map[Key]*bucket, responses []response) ([]Comparison, error) {
	findings, err := r.examine(ctx, buckets, responses, q.whole())
	if err != nil {
		return nil, err
	}
	if q.Uncertain {
		return slices.DeleteFunc(findings, func(f Comparison) bool { return len(f.Doubts) == 0 }), nil
	}
	searches, err := r.weighLosses(ctx, findings)
	r.further += searches
	return findings, err
}

// takeCensus finds the buckets of a query. It adds to early the uncertain items whose hours can't be compared yet.
func (r *pass) takeCensus(ctx context.Context, q Query, early map[int64]time.Time) (census, error) {
	s := scope{meter: q.Meter, customer: q.Customer, from: q.From, to: q.To}
	if end := r.over(); s.to.IsZero() || s.to.After(end) {
		s.to = end
	}
	counted := census{}
	err := r.each(func(d *site) error {
		return d.changes(ctx, ledger.Awaiting(time.Time{}), func(e *ledger.Entry) {
			if e.Kind != ledger.Unreadable && s.contains(keyOf(e)) {
				counted.addItem(e, !q.Uncertain)
			}
		})
	})
	if err != nil {
		return nil, err
	}
	own := r.get(r.config.Label)
	asked := r.sites
	if q.Items != nil {
		asked = sites{own}
	}
	err = asked.eachUsed(ctx, ledger.Uncertain, func(e *ledger.Entry) {
		if e.State != machine.Uncertain || q.Items != nil && !q.Items[e.ID] {
			return
		}
		k := keyOf(e)
		if over := k.Hour.Add(time.Hour + r.config.Grace); e.Database == own.Label && over.After(own.now) {
			early[e.ID] = over
		}
		if s.contains(k) {
			counted.addHour(k, true)
		}
	})
	if err != nil {
		return nil, err
	}
	if q.whole() {
		of := series{mode: r.config.Records.Mode(), meter: q.Meter, customer: q.Customer}
		for hour := hourOf(q.From); hour < s.to.Unix(); hour += MaxHours * 3600 { // plan covers the hours between these
			counted.addHour(of.at(hour), !q.Uncertain)
			counted.addHour(of.at(min(hour+(MaxHours-1)*3600, hourOf(s.to.Add(-time.Second)))), !q.Uncertain)
		}
	}
	return counted, r.drifted(ctx, s, func(d drift) { counted.addHour(d.Key, !q.Uncertain) })
}
