package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// investigate returns what the providers' records prove about the uncertain items of f: a search for their events, where
// there is one, and else the sums.
func (d *draft) investigate(ctx context.Context, f inspect.Filter) (map[int64]reconcile.Proven, error) {
	proven := map[int64]reconcile.Proven{}
	unproven := func(id int64, why string) { proven[id] = reconcile.Proven{Why: why} }
	lanes := map[string]map[int64]bool{}
	f.Brief, f.States = true, Recover.From
	_, err := d.db.find(ctx, f, func(r *machine.Record) {
		switch {
		case d.types.fate(r.Exporter) == Delivered:
			unproven(r.ID, "only its consumer knows whether it has arrived: --as pending sends it again")
		case !d.db.Settings.Bills(r.Exporter):
			unproven(r.ID, "its lane isn't a Stripe lane or a Metronome lane in this configuration")
		case lanes[r.Exporter] == nil:
			lanes[r.Exporter] = map[int64]bool{r.ID: true}
		default:
			lanes[r.Exporter][r.ID] = true
		}
	})
	if err != nil {
		return nil, err
	}
	for lane, items := range lanes {
		reconciler, err := d.db.Reconciler(d.db.Pool, lane)
		if err != nil {
			return nil, err
		}
		found, made, err := reconciler.Search(ctx, items, (d.request.MaxRequests+1)/2)
		var unsearched string
		if errors.Is(err, reconcile.ErrDenied) {
			unsearched = " (by the sums alone: the API token isn't allowed to search for events)"
		} else if err != nil {
			d.Broken[lane] = err
		}
		maps.Copy(proven, found)
		if maps.DeleteFunc(items, func(id int64, _ bool) bool { return found[id].Verdict != "" }); len(items) == 0 {
			continue
		}
		provider := d.db.Settings.Provider(lane)
		report, err := reconciler.Examine(ctx, reconcile.Query{Uncertain: true, Items: items, MaxRequests: d.request.MaxRequests - made})
		if report == nil {
			return nil, fmt.Errorf("lane %s: %w", lane, err)
		}
		if err != nil {
			d.Broken[lane] = err
			for id := range items {
				unproven(id, "a request to "+provider+" failed: try again when it answers")
			}
		}
		d.Skipped += report.Skipped
		for id, over := range report.Early {
			unproven(id, provider+"'s sum of its hour isn't final yet: try again after "+units.Time(over))
		}
		for _, c := range report.Comparisons {
			for _, v := range c.Verdicts() {
				if found[v.ID].Verdict == "" {
					v.Why += unsearched
					proven[v.ID] = v
				}
			}
		}
	}
	return proven, nil
}

// follow lets the evidence decide where an item goes. It holds only for the claim under which it was found.
func (result *Result) follow(r *machine.Record, p reconcile.Proven) {
	if p.To != machine.None && r.Version() != (machine.Version{Ref: p.Ref, Identity: p.Identity}) {
		p = reconcile.Proven{Why: "it has changed while weir asked the provider: try again"}
	}
	result.To, result.Verdict = p.To, cmp.Or(p.Verdict, reconcile.CannotTell)
	result.Why = cmp.Or(p.Why, "weir has no sum to check it against: its meter can't be compared, its payload is invalid, or "+
		"--max-requests was reached")
	if p.To == machine.None {
		result.Problem = result.Why
	}
}
