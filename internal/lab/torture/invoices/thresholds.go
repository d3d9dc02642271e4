package invoices

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file draws thresholds, and judges their messages by docs/billing/caps.md.

// drawLimits gives some meters a limit for all, and changes that and some tenants' own.
func (p *plan) drawLimits(d dice) {
	usual := map[string]quantity{sum: 50 * unit, count: 2 * unit, maximum: 50 * unit, unique: 2 * unit, weighted: 10_000 * unit}
	for _, m := range slices.Concat([]*meter{p.meters[d.IntN(2)], p.meters[3+d.IntN(2)]}, p.meters[5:]) {
		steps := pick(d, []int{100}, []int{80, 100}, []int{50, 100, 150})
		p.limits = append(p.limits, limit{p.moments[0], "", m, usual[m.name], steps})
		for range 5 {
			l := limit{pick(d, p.runs[1:]...).at.Add(-10*time.Minute - d.below(time.Hour)), "", m, usual[m.name] * quantity(1+d.IntN(4)) / 2, steps}
			if !d.oneIn(3) {
				l.tenant, l.quantity = pick(d, p.tenants[:3]...).key, pick(d, l.quantity, l.quantity, l.quantity, 0)
			}
			if !slices.ContainsFunc(p.limits, func(o limit) bool {
				return o.meter == m && o.tenant == l.tenant && o.quantity == l.quantity && l.tenant != ""
			}) {
				p.limits = append(p.limits, l)
			}
		}
	}
	slices.SortStableFunc(p.limits, func(a, b limit) int { return a.set.Compare(b.set) })
	latest := map[*meter]quantity{}
	p.limits = slices.DeleteFunc(p.limits, func(l limit) bool { // each must be a change
		if l.tenant != "" {
			return false
		}
		same := latest[l.meter] == l.quantity
		latest[l.meter] = l.quantity
		return same
	})
}

const limitSQL = `
INSERT INTO weir.thresholds (tenant_key, meter, exporter, quantity, steps) VALUES ($1, $2, 'hooks', nullif($3::text::numeric, 0), $4::int[])
    ON CONFLICT (tenant_key, meter, exporter) DO UPDATE SET quantity = excluded.quantity, steps = excluded.steps`

func (w *world) limitSteps() (steps []step) {
	for _, l := range w.limits {
		steps = append(steps, step{l.set, func(ctx context.Context) error {
			w.note("limit of %q for %s: %v %v", l.tenant, l.meter.name, l.quantity, l.steps)
			return w.exec(ctx, limitSQL, l.tenant, l.meter.name, l.quantity.String(), l.steps)
		}})
	}
	return steps
}

// limitAt returns the limit that a tenant has at a time.
func (p *plan) limitAt(t *tenant, m *meter, at time.Time) (found limit) {
	for _, l := range p.limits {
		if l.meter == m && l.set.Before(at) && (l.tenant == t.key || l.tenant == "" && found.tenant == "") {
			found = l
		}
	}
	return found
}

// crossings returns the steps that a period may have reached, and for each whether it must have. A run with a fault may
// not count. A level is compared at some time between the end of its last window and that of the run. A limit
// from after a sudden end may apply until weir can know of that end.
func (p *plan) crossings(s *span) map[crossing]bool {
	all := map[crossing]bool{}
	for _, u := range p.runs {
		l := p.limitAt(s.tenant, s.meter, u.at)
		applies := l.set.Before(s.end)
		if u.fault == absent || l.quantity == 0 || !applies && !u.at.Before(s.endKnown) {
			continue
		}
		least, most := s.soFar(u.at, u.at.Truncate(time.Hour)), s.soFar(u.at, u.at.Add(spread+2*time.Minute))
		for _, step := range l.steps {
			if c, needs := (crossing{s.tenant.key, s.meter.name, l.quantity, quantity(step) * unit, s.start}), l.quantity*quantity(step); most*100 >= needs {
				all[c] = all[c] || applies && u.fault == healthy && least*100 >= needs
			}
		}
	}
	return all
}

// judgeThresholds compares the messages with the model, in the periods whose bounds weir knew in time.
func (w *world) judgeThresholds(result *Result) (wrong []error) {
	w.receiver.mu.Lock()
	defer w.receiver.mu.Unlock()
	items := map[crossing]int{}
	for _, c := range w.receiver.messages {
		items[c]++
	}
	problem := func(c crossing, want string) {
		wrong = append(wrong, fmt.Errorf("%s: %s of %s from %s has %d items for %v %% of %v, and %s", wrongThreshold, c.Meter, c.Tenant, stamp(c.Begins), items[c], c.Step, c.Limit, want))
	}
	for c, n := range items {
		if n > 1 {
			problem(c, "may have only one")
		}
	}
	for _, s := range w.spans() {
		if !s.clear {
			maps.DeleteFunc(items, func(c crossing, _ int) bool { return s.doubts(c) })
			continue
		}
		for c, must := range w.crossings(s) {
			if must {
				if result.Crossings++; items[c] == 0 {
					problem(c, "has reached that")
				}
			}
			delete(items, c)
		}
	}
	for c := range items {
		problem(c, "hasn't reached that")
	}
	return wrong
}
