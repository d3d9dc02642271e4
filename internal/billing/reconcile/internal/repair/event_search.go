package repair

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// WeighLosses says of the comparisons what a failover has to do with them. Where the provider can be searched, it looks
// up the items in doubt, since equal sums don't show dimensions, and no sum shows an event in another hour. It returns
// how many requests that took.
func (r *Repairer) WeighLosses(ctx context.Context, all *lane.Run, findings []compare.Comparison) (made int, err error) {
	var losses []loss
	inDoubt := map[*compare.Comparison][]*ledger.Entry{}
	err = all.Each(func(d *lane.Shard) error {
		if len(findings) == 0 {
			return nil
		}
		some, err := readLosses(ctx, d)
		losses = append(losses, some...)
		if err != nil {
			return err
		}
		if any, err := hasDoubts(ctx, d); err != nil || !any {
			return err
		}
		in := map[int64]*compare.Comparison{}
		for i := range findings {
			if f := &findings[i]; f.Status == proof.Agrees || f.Status == proof.Differs {
				for _, id := range f.Bucket.IDs(d.Label) {
					in[id] = f
				}
			}
		}
		return d.Part().Each(ctx, ledger.InDoubt.AmongMany(slices.Collect(maps.Keys(in))), func(e *ledger.Entry) {
			inDoubt[in[e.ID]] = append(inDoubt[in[e.ID]], e)
		})
	})
	if err != nil {
		return 0, err
	}
	for i := range findings {
		f := &findings[i]
		if f.Status == proof.Differs && len(f.Candidates) == 0 && f.Side() == "provider" &&
			slices.ContainsFunc(losses, func(l loss) bool { return !f.Hour.Before(l.From) && f.Hour.Before(l.To) }) {
			f.Why = "the extra usage may have been sent before a failover, which lost weir's record of it: see " +
				"docs/operate/failover.md"
		}
	}
	var queue []search
	for i := range findings {
		f := &findings[i]
		for _, w := range byWindow(inDoubt[f]) {
			queue = append(queue, searchesOf(f, w, losses)...)
		}
	}
	left, made, failure := r.findAll(ctx, queue, all.Shards[0].Now)
	for _, s := range left {
		s.hour.Unsearched = true
	}
	for f, items := range inDoubt {
		f.InDoubt = true
		if f.Unsearched && f.Status == proof.Agrees {
			f.Status = proof.InFlight
			f.Why = "items are in doubt after a failover, and the search for their events failed: " + failure.Error()
		} else {
			r.weighEvents(f, items)
		}
	}
	for i := range findings {
		if f := &findings[i]; f.Status == proof.Differs && (f.InDoubt || len(losses) > 0 && f.Side() == "provider") {
			if err := r.adviseAfterLoss(ctx, f); err != nil {
				return made, err
			}
		}
	}
	return made, nil
}

// weighEvents judges an hour by the events that the provider keeps under the identifiers of its items in doubt.
func (r *Repairer) weighEvents(f *compare.Comparison, items []*ledger.Entry) {
	windows := byWindow(items)
	var surpluses []decimal.Decimal
	if len(senders(windows)) == len(windows) {
		hour := proof.LostHour{Formula: f.Formula, Expected: f.Expected, Found: f.Found}
		for _, w := range windows {
			hour.InDoubt = append(hour.InDoubt, r.plain(w))
		}
		surpluses = hour.BySearch(hour.InDoubt)
	}
	divided := surpluses != nil
	if slices.ContainsFunc(surpluses, func(d decimal.Decimal) bool { return !d.IsZero() }) {
		f.Status = proof.Differs // even if the windows' differences cancel out
	}
	otherValues := map[string]bool{} // the dimensions of the items whose events have other values
	for _, e := range items {
		event := r.recall(e)
		if event.Verdict != proof.CannotTell {
			continue
		}
		otherValues[dimensionsOf(&e.Item)] = true
		if event.Elsewhere || len(otherValues) > 1 && !divided && !f.Unsearched {
			f.Status = proof.Unclear
			f.Why = "the provider has an event from before a failover, " + event.Kept + ", under the identifier " + e.Identifier() +
				". Correct that event at the provider, then run weir recover --as confirmed"
		}
	}
}

// search is the items that a window has made after one loss of commits, as far as they are still to be looked up. The lost
// history has used the window's identifiers in order, so only the first few can be taken.
type search struct {
	hour  *compare.Comparison
	items []*ledger.Entry
}

// searchStep is how many items of a window are looked up together. If the last of them is intact, so are all later ones.
const searchStep = 5

func (s search) step() []*ledger.Entry { return s.items[:min(searchStep, len(s.items))] }

func searchesOf(f *compare.Comparison, w *window, losses []loss) (all []search) {
	for i, e := range w.items {
		endedBetween := func(l loss) bool { return l.Ended.After(w.items[i-1].InsertedAt) && !l.Ended.After(e.InsertedAt) }
		if i == 0 || slices.ContainsFunc(losses, endedBetween) {
			all = append(all, search{hour: f})
		}
		latest := &all[len(all)-1]
		latest.items = append(latest.items, e)
	}
	return all
}

// findAll looks up the events that the provider has under the items' identifiers, for recall. If the provider fails, it
// returns the searches that are left. Without a search, or the right to use it, it finds none.
func (r *Repairer) findAll(ctx context.Context, queue []search, now time.Time) (left []search, made int, err error) {
	finder, ok := r.Config.Records.(lane.Finder)
	if !ok {
		return nil, 0, nil
	}
	if r.remembered.Load() >= int64(r.Config.MaxItems) {
		r.events.Clear()
		r.remembered.Store(0)
	}
	for len(queue) > 0 {
		unknown, taken := r.nextRequest(queue)
		if len(unknown) > 0 {
			made++
			r.Metrics.Requests.Inc()
			results, err := finder.Find(ctx, unknown, now)
			if errors.Is(err, lane.ErrDenied) {
				break
			}
			if err != nil {
				return queue, made, err
			}
			r.remember(unknown, results)
		}
		var unfinished []search
		for _, s := range queue[:taken] {
			if len(s.items) > searchStep && r.recall(s.items[searchStep-1]).Verdict == proof.CannotTell {
				unfinished = append(unfinished, search{hour: s.hour, items: s.items[searchStep:]})
			}
		}
		queue = slices.Replace(queue, 0, taken, unfinished...)
	}
	return nil, made, nil
}

// nextRequest returns the unknown items in the next steps of as many searches as fit into a request.
func (r *Repairer) nextRequest(queue []search) (unknown []machine.Item, taken int) {
	for ; taken < len(queue) && len(unknown)+len(queue[taken].step()) <= lane.FindMost; taken++ {
		for _, e := range queue[taken].step() {
			if r.recall(e).Verdict == "" {
				unknown = append(unknown, e.Item)
			}
		}
	}
	return unknown, taken
}

// remember keeps the events that were found: they never change, and searches are scarce.
func (r *Repairer) remember(items []machine.Item, results []lane.Found) {
	for i, event := range results {
		if event.Verdict == proof.Counted || event.Verdict == proof.CannotTell {
			r.remembered.Add(1)
			r.events.Store(items[i].Identifier()+string(items[i].Payload), event)
		}
	}
}

// recall returns what findAll has found under an item's identifier. That has no verdict if it has found nothing.
func (r *Repairer) recall(e *ledger.Entry) lane.Found {
	stored, _ := r.events.Load(e.Identifier() + string(e.Payload))
	event, _ := stored.(lane.Found)
	return event
}
