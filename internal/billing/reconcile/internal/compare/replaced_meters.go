package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// A meter can be deactivated, and a new one given its event name. Each event is then on the meter that was active when
// it arrived, so an hour's usage may be on both, and only their sums together show what the provider has.

var errOtherFormula = errors.New("a deactivated meter with another formula has usage in this hour, " +
	"so the sums don't show whether any is missing: send nothing again, and rely on the invoice")

// answerOfNamesakes returns what the meters of a response together say about a bucket.
func answerOfNamesakes(a *lane.Response, b *Bucket) Answer {
	hour := b.Hour.Unix()
	all := Answer{formula: a.Meter.Formula, found: a.Sums[hour], refusal: a.Err}
	switch others := a.CountedOtherwise(hour); {
	case a.Err != nil:
	case len(others) == 0 && all.formula == ledger.Last: // the sums don't show which meter has the latest event
		for _, m := range a.NamesakesRead() {
			level := m.Sums[hour]
			hasLevel := !level.IsZero() || m.Until.IsZero() // a level of 0 looks like none
			if hasLevel && proof.Shows(b.Expected(), ledger.Last, level) {
				all.found = level
			}
		}
	case len(others) == 0:
	case len(others) > 1, others[0].Formula == "":
		all.refusal = errOtherFormula
	case b.divides(others[0].Formula, others[0].Sums[hour], all):
		all.found = b.Expected().Numbers(all.formula)[0]
	case all.found.IsZero():
		return Answer{formula: others[0].Formula, found: others[0].Sums[hour]}
	default:
		all.refusal = errOtherFormula
	}
	return all
}

// divides reports whether the bucket's first items make an earlier meter's number, and the others the current one's.
func (b *Bucket) divides(f ledger.Formula, number decimal.Decimal, current Answer) bool {
	shares := slices.SortedFunc(slices.Values(b.Shares), func(x, y Share) int { return cmp.Compare(x.ID, y.ID) })
	if len(b.Expected().Numbers(current.formula)) == 0 {
		return false
	}
	rests := make([]ledger.Total, len(shares)+1)
	for i := len(shares) - 1; i >= 0; i-- {
		rests[i] = tally(rests[i+1], shares[i:i+1])
	}
	first := b.Confirmed
	for i := range shares {
		if proof.Shows(first, f, number) && proof.Shows(rests[i], current.formula, current.found) {
			return true
		}
		first = tally(first, shares[i:i+1])
	}
	return false
}

// tryNamesakes gives the buckets of a response the sums of all meters that have had its event name. A relay lists the
// meters only now and then. So if an hour differs, and has an item that came after the list, they are listed again.
func tryNamesakes(ctx context.Context, r *lane.Run, a lane.Response, covered map[lane.Key]*Bucket) error {
	keys := lane.KeysIn(covered, a.Request)
	maxAge := provider.AnyAge
	for _, k := range keys {
		b := covered[k]
		b.Answer = answerOfNamesakes(&a, b)
		if a.Err != nil || b.refusal == nil && b.is(b.found) {
			continue
		}
		age, err := b.sinceLatestItem(ctx)
		if err != nil {
			return err
		}
		if age >= r.Config.Grace { // an hour with a younger item isn't judged
			maxAge = min(maxAge, age)
		}
	}
	var all provider.Namesakes
	err := lane.Patiently(ctx, func() (err error) {
		var listed bool
		all, listed, err = provider.NamesakesOf(ctx, r.Config.Records, maxAge)
		if listed {
			r.UncountedRequests++
			r.Metrics.Requests.Inc()
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("list the meters: %w", err)
	}
	meters := lane.NamesakesFor(all, a.Request)
	if slices.EqualFunc(meters, a.NamesakesRead(), func(x, y lane.MeterSums) bool { return x.ID == y.ID }) {
		return nil
	}
	a = r.ReadPatiently(ctx, a)
	r.UncountedRequests += a.Requests
	if a.Err != nil && !errors.Is(a.Err, lane.ErrUnknown) {
		return fmt.Errorf("read the usage of %s on meter %s: %w", a.Customer, a.Series.Meter, a.Err)
	}
	for _, k := range keys {
		covered[k].Answer = answerOfNamesakes(&a, covered[k])
	}
	return nil
}

const sinceAcceptedSQL = `
SELECT coalesce(clock_timestamp() - max(accepted_at), interval '100 years') FROM weir.items_by_id($1)`

// sinceLatestItem returns how long ago the latest item was accepted that waits for confirmation.
func (b *Bucket) sinceLatestItem(ctx context.Context) (time.Duration, error) {
	least := provider.AnyAge
	for _, p := range b.Portions() {
		age, err := fetch.Value[time.Duration](ctx, p.In.DB, "read when items were accepted", sinceAcceptedSQL, p.IDs)
		if err != nil {
			return 0, p.In.Wrap(err)
		}
		least = min(least, age)
	}
	return least, nil
}
