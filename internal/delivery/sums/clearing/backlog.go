package clearing

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// backlog has the buckets of a lane that contain old items (see machine.Age).
type backlog map[lane.Key]*oldBucket

// oldBucket is what weir knows about a bucket with old items.
type oldBucket struct {
	proof.OldHour
	ids     []int64                 // of the old items
	tenant  string                  // of the first of them
	exposed time.Time               // the earliest time at which another copy may have sent one
	parts   map[string]ledger.Total // what each database has confirmed
	twin    string                  // the label of a database that has sent one of the old items too
	shared  bool                    // it also has a younger item that is unsent; only findOld sets it
	leased  bool                    // one of the old items is; likewise

	unrouted []unroutedItem // those of the old items that are young, but have lost their routes
	divided  bool           // it has accepted items that the sums have cleared or credited; only account sets it
}

// isUnrouted reports whether all its old items have only lost their routes.
func (b *oldBucket) isUnrouted() bool { return len(b.unrouted) == len(b.ids) }

// unroutedItem is an item for which machine.Age.LostRoute holds.
type unroutedItem struct {
	id    int64
	at    time.Time
	value decimal.Decimal
}

// forgottenAfter is beyond the day for which Stripe knows an identifier, so that no advice calls a repeat safe.
const forgottenAfter = 25 * time.Hour

// exposure returns since when another copy may have sent an item. It is zero unless that is open usage, and old.
//
// An item that has lost its route counts as exposed for longer than the provider remembers, since a repeat is as unsafe.
func exposure(d *lane.Shard, e *ledger.Entry, age machine.Age) (since time.Time, unrouted bool) {
	if e.Kind != ledger.Used || !e.State.Open() {
		return time.Time{}, false
	}
	used := func() time.Time { return e.At }
	if exposed := age.Exposed(&e.Item, used); age.Old(exposed, d.Now) {
		return exposed, false
	}
	if age.LostRoute(&e.Item, used) {
		return d.Now.Add(-max(age.Memory, forgottenAfter)), true
	}
	return time.Time{}, false
}

// findOld returns the old items, by bucket.
func findOld(ctx context.Context, d *lane.Shard, age machine.Age) (backlog, error) {
	found := backlog{}
	unsent := map[lane.Key]bool{}
	err := d.Part().Each(ctx, ledger.Open, func(e *ledger.Entry) {
		k := lane.KeyOf(e)
		exposed, unrouted := exposure(d, e, age)
		if exposed.IsZero() {
			unsent[k] = unsent[k] || e.Untried
			return
		}
		if found[k] == nil {
			found[k] = &oldBucket{}
		}
		found[k].add(e, exposed, unrouted)
		found[k].leased = found[k].leased || e.State == machine.Leased
	})
	for k, b := range found {
		b.shared = unsent[k]
	}
	return found, err
}

func (b *oldBucket) add(it *ledger.Entry, exposed time.Time, unrouted bool) {
	if len(b.ids) == 0 || exposed.Before(b.exposed) {
		b.tenant, b.exposed = it.TenantKey, exposed
	}
	b.ids = append(b.ids, it.ID)
	b.Old.Add(it.Value)
	if unrouted {
		b.unrouted = append(b.unrouted, unroutedItem{id: it.ID, at: it.At, value: it.Value})
	}
}

// requests covers the buckets that don't rest. Those whose usage goes on the nearest invoice come first.
func (r *Clearer) requests(ctx context.Context, old backlog, now time.Time) []lane.Request {
	waiting := map[lane.Key]time.Time{}
	for k := range old {
		if !now.Before(r.clearing.rests[k].until) {
			waiting[k] = k.Hour
		}
	}
	requests := lane.Cover(maps.All(waiting))
	if r.Config.PeriodEnds == nil {
		return requests
	}
	// An invoice that has closed is no longer urgent.
	tenants, times := make([]string, len(requests)), make([]time.Time, len(requests))
	for i, q := range requests {
		tenants[i], times[i] = old[q.At(q.From)].tenant, time.Unix(min(max(q.From, now.Add(-invoiceOpen).Unix()), q.To-1), 0)
	}
	ends, err := r.Config.PeriodEnds(ctx, tenants, times)
	if err != nil {
		r.Config.Logger.Warn("billing periods unknown; asking about the oldest usage first", "error", err)
		return requests
	}
	for i := range requests {
		if requests[i].Oldest = ends[i]; ends[i].Before(now.Add(-invoiceOpen)) {
			requests[i].Oldest = ends[i].AddDate(1, 0, 0)
		}
	}
	slices.SortStableFunc(requests, func(a, b lane.Request) int { return a.Oldest.Compare(b.Oldest) })
	return requests
}

// invoiceOpen is how long after the end of its period an invoice takes usage, at most.
const invoiceOpen = 72 * time.Hour

// account reads all that the databases have for the buckets, each in one snapshot. Call it after the provider was asked: then
// whatever may have reached the provider has left a trace. Only the items of shard count as old.
func account(ctx context.Context, shard *lane.Shard, age machine.Age, responses []lane.Response, old backlog) (backlog, error) {
	out, since := backlog{}, shard.Now
	for _, a := range responses {
		for _, k := range lane.KeysIn(old, a.Request) {
			out[k] = &oldBucket{parts: map[string]ledger.Total{}}
		}
		since = ledger.Earlier(since, time.Unix(a.From, 0))
	}
	var siblings []*ledger.Sibling
	err := shard.All.Each(func(d *lane.Shard) error {
		return d.Part().Snapshot(ctx, func(tx pgx.Tx) error {
			defer func(db lane.DB) { d.DB = db }(d.DB)
			d.DB = tx
			for _, a := range responses {
				known, err := d.Part().Confirmed(ctx, a.Mode, a.Series.Meter, a.Customer, a.From, a.To)
				if err != nil {
					return err
				}
				for _, k := range lane.KeysIn(out, a.Request) {
					out[k].Counted.Plus(known[k.Hour.Unix()])
					out[k].parts[d.Label] = known[k.Hour.Unix()]
				}
			}
			// Events are accepted after their hour has begun, but for the few minutes that clocks may differ.
			more, err := accountItems(ctx, d, age, since.Add(-time.Hour), out)
			siblings = append(siblings, more...)
			return err
		})
	})
	if err == nil {
		err = shard.All.Ledger().FindTwins(ctx, siblings, shard.Config.Local)
	}
	return out, fetch.Wrap("read the hours of old items", err)
}

// accountItems adds the open and uncertain items to their buckets, and those that were accepted since a time. It returns
// the old and the accepted ones, if they may have twins.
func accountItems(ctx context.Context, d *lane.Shard, age machine.Age, since time.Time,
	buckets backlog) (siblings []*ledger.Sibling, err error) {
	for _, items := range []ledger.Selection{ledger.Open, ledger.Awaiting(since), ledger.Uncertain} {
		err := d.Changes(ctx, items, func(e *ledger.Entry) {
			b := buckets[lane.KeyOf(e)]
			// A void cancellation that has only just arrived may have overtaken the one that counts.
			if b == nil || e.State == machine.Rejected || e.Void && e.Accepted.Before(d.Limit) {
				return
			}
			found := accountItem(d, b, e, age)
			if s := d.Sibling(e); s != nil && found != nil {
				s.Confirmed = b.parts
				s.Found = found
				siblings = append(siblings, s)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return siblings, nil
}

// accountItem adds an item to its bucket. If it is old or accepted, it returns what to do if a twin counts instead.
func accountItem(d *lane.Shard, b *oldBucket, e *ledger.Entry, age machine.Age) (found func(database string, removed bool)) {
	accepted := e.State == machine.Accepted
	counted := accepted && e.Accepted.Before(d.Limit)
	event := lane.EventOf(e)
	b.divided = b.divided || accepted && (e.Route == machine.NoRoute || e.ClearedAt.After(age.LostUntil))
	switch exposed, unrouted := exposure(d, e, age); {
	case !exposed.IsZero() && d.Label == d.Config.Label:
		b.add(e, exposed, unrouted)
		return func(database string, _ bool) { b.twin = database }
	case counted && e.Kind == ledger.Cancellation:
		b.Counted.Cancel(event)
		return func(string, bool) { b.Counted.Add(event) }
	case counted:
		b.Counted.Add(event)
		return func(string, bool) { b.Counted.Plus(ledger.Total{Events: -1, Sum: event.Value.Neg()}) }
	}
	b.Open.Add(e.Value) // another copy may have sent it, even if this one hasn't
	b.Cancels = b.Cancels || e.Kind == ledger.Cancellation
	b.Moving = b.Moving || accepted || e.State.Open() && !e.Untried
	if accepted {
		return func(string, bool) {}
	}
	return nil
}
