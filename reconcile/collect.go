package reconcile

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// collect returns the buckets of the selected items, which wait for confirmation.
func (all sites) collect(ctx context.Context, s scope, items ledger.Selection) (map[Key]*bucket, error) {
	buckets := map[Key]*bucket{}
	return buckets, all.each(func(d *site) error {
		_, err := d.group(ctx, s, buckets, items)
		return err
	})
}

// scope selects buckets. The zero value selects all.
type scope struct {
	mode     string // "" for any
	meter    string // event name; "" for any
	customer string // "" for any
	from, to time.Time
	among    map[Key]*bucket // nil for any
}

func (s scope) contains(k Key) bool {
	switch {
	case s.mode != "" && k.Mode != s.mode, s.meter != "" && k.Meter != s.meter, s.customer != "" && k.Customer != s.customer:
		return false
	case !s.from.IsZero() && k.Hour.Before(s.from), !s.to.IsZero() && !k.Hour.Before(s.to):
		return false
	}
	return s.among == nil || s.among[k] != nil
}

// group adds accepted items to their buckets. It holds ids and values, never payloads.
// unreadable are the items that the lane would not send with its current configuration.
func (r *site) group(ctx context.Context, s scope, buckets map[Key]*bucket, items ledger.Selection) (unreadable []int64, err error) {
	err = r.changes(ctx, items, func(e *ledger.Entry) {
		if e.Kind == ledger.Unreadable {
			unreadable = append(unreadable, e.ID)
		} else if k := keyOf(e); s.contains(k) {
			b := at(buckets, k)
			b.waitsSince(e.Accepted)
			b.add(r, share{Ref: e.Ref(), Event: eventOf(e), sibling: r.sibling(e), back: e.Cancels != nil, repeats: e.Void})
		}
	})
	return unreadable, err
}

func at(buckets map[Key]*bucket, k Key) *bucket {
	b := buckets[k]
	if b == nil {
		b = &bucket{Key: k}
		buckets[k] = b
	}
	return b
}

// markUnsettled marks the buckets that can't be compared yet, and adds the uncertain items. It runs after the provider
// was asked: an item that is on its way now, or was accepted after r.limit, may or may not be in the provider's sum.
//
// ORDER: the items in flight are read first, so one that lands meanwhile is among those that are read later.
func (r *site) markUnsettled(ctx context.Context, buckets map[Key]*bucket) error {
	named, err := r.reportedCodes(ctx)
	if err != nil {
		return err
	}
	for _, items := range []ledger.Selection{ledger.InFlight, ledger.Awaiting(r.limit), ledger.Uncertain} {
		err := r.changes(ctx, items, func(e *ledger.Entry) {
			switch b := buckets[keyOf(e)]; {
			case b == nil:
			case e.Kind == ledger.Cancellation, e.State.Open():
				b.inFlight = true
			case e.State == machine.Accepted:
				b.postpone(e.Accepted.Add(r.config.Grace))
			case !e.Refused:
				r.addDoubt(b, e, named)
			}
		})
		if err != nil {
			return err
		}
	}
	return r.markOvertaken(ctx, buckets)
}

// postpone notes that an item was finished just now, and may be missing in the provider's sum until a time.
func (b *bucket) postpone(until time.Time) {
	b.inFlight = true
	if until.After(b.until) {
		b.until = until.UTC()
	}
}

// uncertain returns an entry as one that the provider may or may not have counted.
func (r *site) uncertain(e *ledger.Entry) UncertainItem {
	return UncertainItem{
		ID: e.ID, Token: e.Token, Identity: e.Identity, State: e.State, Value: e.Value, At: e.At,
		Database: r.Label, sibling: r.sibling(e),
	}
}

// addDoubt adds an uncertain or rejected item to its bucket. named has the codes of the provider's error reports.
func (r *site) addDoubt(b *bucket, e *ledger.Entry, named map[[32]byte]string) {
	b.concerns(r)
	d := r.uncertain(e)
	switch code, isNamed := named[e.Identity]; {
	case e.State == machine.Rejected:
		b.refused = append(b.refused, d)
	case isNamed:
		d.Verdict = Reported
		d.Why = "the provider's error report names it: " + code
		b.reported = append(b.reported, d)
	default:
		b.doubts = append(b.doubts, d)
		if !e.Since.Before(r.limit) {
			b.postpone(e.Since.Add(r.config.Grace))
		}
	}
}

// skipInFlight adds to skip the buckets that have an item in flight: a request for them would be wasted now.
func (all sites) skipInFlight(ctx context.Context, buckets map[Key]*bucket, skip map[Key]bool) error {
	if len(buckets) == 0 {
		return nil
	}
	return all.eachUsed(ctx, ledger.InFlight, func(e *ledger.Entry) { skip[keyOf(e)] = true })
}

// over returns the end of the last hour that can be compared.
func (all sites) over() time.Time {
	end := hourOf(all[0].limit)
	for _, d := range all {
		end = min(end, hourOf(d.limit))
	}
	return time.Unix(end, 0).UTC()
}
