package reconcile

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// weighLosses says of the comparisons what a failover has to do with them. Where the provider can be searched, it looks
// up the items in doubt, since equal sums don't show dimensions, and no sum shows an event in another hour. It returns
// how many requests that took.
func (r *pass) weighLosses(ctx context.Context, findings []Comparison) (made int, err error) {
	var losses []loss
	var items []machine.Item
	var of []*Comparison // of each item
	err = r.each(func(d *site) error {
		if len(findings) == 0 {
			return nil
		}
		some, err := d.losses(ctx)
		losses = append(losses, some...)
		if err != nil {
			return err
		}
		if any, err := d.hasDoubts(ctx); err != nil || !any {
			return err
		}
		in := map[int64]*Comparison{}
		for i := range findings {
			if f := &findings[i]; f.Status == Agrees || f.Status == Differs {
				for _, id := range f.bucket.ids(d.Label) {
					in[id] = f
				}
			}
		}
		return d.part().Each(ctx, ledger.InDoubt.AmongMany(slices.Collect(maps.Keys(in))), func(e *ledger.Entry) {
			items = append(items, e.Item)
			of = append(of, in[e.ID])
		})
	})
	if err != nil {
		return 0, err
	}
	for i := range findings {
		f := &findings[i]
		if f.Status == Differs && len(f.Candidates) == 0 && f.Side() == "provider" &&
			slices.ContainsFunc(losses, func(l loss) bool { return !f.Hour.Before(l.From) && f.Hour.Before(l.To) }) {
			f.Why = "it may have been sent before a failover lost those commits: see docs/operate/failover.md"
		}
	}
	for _, f := range of {
		if f.Status == Differs {
			f.Why = "items are in doubt after a failover: the provider may keep another value, hour or customer under their identifiers. " +
				"See docs/operate/failover.md before you send anything again"
		}
	}
	found, made, failure := r.findAll(ctx, items, r.sites[0].now)
	otherValue := map[*Comparison]string{} // the dimensions of an item whose event has another value
	for i, f := range of {
		switch event, known := found[items[i].Identity]; {
		case !known && failure != nil && f.Status == Agrees:
			f.Status, f.Why = InFlight, "items are in doubt after a failover, and the search for their events failed: "+failure.Error()
		case !known:
			f.unsearched = f.unsearched || failure != nil
		case event.Verdict == CannotTell:
			dimensions := dimensionsOf(&items[i])
			if earlier, two := otherValue[f]; event.Elsewhere || two && earlier != dimensions {
				f.Status, f.Why = Unclear, "from before a failover, the provider keeps "+event.Kept+" under the identifier "+items[i].Identifier()+
					": correct that there, then run weir recover --as confirmed"
			}
			otherValue[f] = dimensions
		}
	}
	return made, nil
}

func dimensionsOf(it *machine.Item) string {
	var p struct{ Dimensions json.RawMessage }
	json.Unmarshal(it.Payload, &p) //nolint:errcheck // the lane has read it
	return string(p.Dimensions)
}

// findAll returns the events that the provider has under the items' identifiers. Events never change, and searches are
// scarce, so it remembers them. Without a search, or the right to use it, it finds none.
func (r *Reconciler) findAll(ctx context.Context, items []machine.Item, now time.Time) (found map[[32]byte]Found, made int, err error) {
	finder, ok := r.config.Records.(Finder)
	if !ok || len(items) == 0 {
		return nil, 0, nil
	}
	found = map[[32]byte]Found{}
	var unknown []machine.Item
	for i := range items {
		if f, ok := r.events.Load(items[i].Identifier() + string(items[i].Payload)); ok {
			found[items[i].Identity] = f.(Found)
		} else {
			unknown = append(unknown, items[i])
		}
	}
	for some := range slices.Chunk(unknown, FindMost) {
		made++
		r.metrics.requests.Inc()
		results, err := finder.Find(ctx, some, now)
		if errors.Is(err, ErrDenied) {
			break
		}
		if err != nil {
			return found, made, err
		}
		for i, f := range results {
			if found[some[i].Identity] = f; f.Verdict == Counted || f.Verdict == CannotTell {
				if r.remembered.Add(1)%int64(r.config.MaxItems) == 0 {
					r.events.Clear()
				}
				r.events.Store(some[i].Identifier()+string(some[i].Payload), f)
			}
		}
	}
	return found, made, nil
}

const hasDoubtsSQL = `
SELECT EXISTS (SELECT FROM weir.deliveries d WHERE d.exporter = $1 AND ` + machine.InDoubtSQL + `)`

func (r *site) hasDoubts(ctx context.Context) (bool, error) {
	return fetch.Value[bool](ctx, r.DB, "look for items of a lost history", hasDoubtsSQL, r.config.Exporter)
}

// loss is a time in which a lost history may have sent items.
type loss struct {
	From, To time.Time // full hours; a window is sent after its end, so they begin earlier
	Ended    time.Time
	Compared bool
	After    []string // the meter and the customer that were compared last
}

// lossesSQL leaves out the time of which providers no longer take usage.
const lossesSQL = `
SELECT date_bin('1 hour', greatest(lower(g) - interval '2 hours', now() - interval '35 days'), '2000-01-01Z'),
       date_bin('1 hour', upper(g), '2000-01-01Z') + interval '1 hour', upper(g), (upper(g) <= r.lost_until) IS TRUE, r.lost_after
  FROM weir.home h
 CROSS JOIN unnest(h.gaps) g
  LEFT JOIN weir.reconcilers r ON r.exporter = $1
 WHERE NOT lower_inf(g)
   AND upper(g) > now() - interval '35 days'
 ORDER BY g`

func (r *site) losses(ctx context.Context) ([]loss, error) {
	return fetch.Structs[loss](ctx, r.DB, "read lost times", lossesSQL, r.config.Exporter)
}
