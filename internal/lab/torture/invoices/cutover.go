package invoices

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// This file has a meter that starts in shadow mode, and the old job of docs/billing/cutover.md. The job is never late, so its
// usage must be on the line.

// weirs reports whether a tenant's usage of a time is weir's to report.
func (m *meter) weirs(t *tenant, at time.Time) bool {
	weirs := m.cutovers == nil
	for _, c := range m.cutovers {
		if !at.Before(c.at) && (c.tenants == nil || slices.Contains(c.tenants, t.key)) {
			weirs = !c.back
		}
	}
	return weirs
}

// drawCutovers cuts the sum or the count over for some tenants, then for all, and then back.
func (p *plan) drawCutovers(d dice) {
	m := p.meters[d.IntN(2)]
	some := func() (keys []string) {
		for _, i := range d.Perm(tenants)[:2+d.IntN(4)] {
			keys = append(keys, p.tenants[i].key)
		}
		return keys
	}
	halves := d.Perm(len(p.moments) - 1)[:3]
	slices.Sort(halves)
	for i, c := range []cutover{{tenants: some()}, {}, {back: true, tenants: pick(d, nil, some())}} {
		from, to := p.moments[halves[i]].Add(3*time.Hour), p.moments[halves[i]+1]
		c.at = pick(d, to, to.Add(time.Hour), from.Add(d.below(to.Sub(from))), from.Add(d.below(to.Sub(from)))).Truncate(time.Hour)
		m.cutovers = append(m.cutovers, c)
	}
	for _, t := range p.tenants {
		rows := t.ledger[m]
		for _, c := range m.cutovers {
			r := p.drawRow(d, m, c.at, c.at.Add(time.Hour), false)
			r.at = c.at.Add(pick(d, 0, -time.Microsecond, d.below(time.Hour), -d.below(time.Hour)))
			r.recorded = r.at.Add(pick(d, 0, d.below(2*time.Hour)))
			if _, start, _ := t.part(m, r.at); !start.IsZero() && !r.at.Before(start) && p.admits(t, r) {
				rows = append(rows, r)
			}
		}
		t.ledger[m] = slices.DeleteFunc(rows, func(r *row) bool {
			_, start, end := t.part(m, r.at)
			r.job = !m.weirs(t, r.at)
			// The job doesn't keep its timestamps out of a bound's minute. And weir takes its usage for the latest customer's.
			return r.job && (r.at.Before(t.moved) || r.at.Before(start.Add(time.Second)) || r.recorded.Add(p.lag+time.Second).After(end.Truncate(time.Minute)))
		})
		slices.SortStableFunc(t.ledger[m], func(a, b *row) int { return a.recorded.Compare(b.recorded) })
	}
}

// cutoverSteps has an operator confirm each cutover ahead, and the old job look at each row as it is recorded.
func (w *world) cutoverSteps(m *meter) (steps []step) {
	if m.cutovers == nil {
		return nil
	}
	for _, c := range m.cutovers {
		args := []string{"usage", "cutover", m.name, "--json", "--at", stamp(c.at)}
		for _, key := range c.tenants {
			args = append(args, "--tenant", key)
		}
		if c.back {
			args = append(args, "--back")
		}
		steps = append(steps, step{c.at.Add(-30 * time.Minute), func(ctx context.Context) error { return w.act(ctx, args...) }})
	}
	for _, t := range w.tenants {
		for i, r := range t.ledger[m] {
			at := r.recorded
			if started := w.runs[0].at.Add(spread); at.Before(started) { // the job asks once a relay has started
				at = started
			}
			steps = append(steps, step{at, func(ctx context.Context) error { return w.oldJob(ctx, t, m, r, fmt.Sprint("job-", t.key, "-", i)) }})
		}
	}
	return steps
}

// oldJob reports a row unless weir says that it bills it.
func (w *world) oldJob(ctx context.Context, t *tenant, m *meter, r *row, id string) error {
	var bills bool
	if err := w.db.QueryRow(ctx, `SELECT weir.bills($1, $2, $3)`, t.key, m.name, r.at).Scan(&bills); err != nil {
		return err
	}
	if bills == r.job {
		return fmt.Errorf("%s: weir.bills is %t for %s of %s at %s", wrongReporter, bills, m.name, t.key, stamp(r.at))
	}
	if bills {
		return nil
	}
	return w.biller.report(id, t.customer(r.at), m.name, r, (&line{meter: m}).adds(r))
}

// reporters returns whether the line has usage of the old job, and of weir.
func (l *line) reporters() (job, weir bool) {
	for _, r := range l.rows() {
		job, weir = job || r.job, weir || !r.job
	}
	return job, weir
}

// weirsPart returns the line's value without the old job's usage.
func (l *line) weirsPart() quantity {
	return l.value(slices.DeleteFunc(l.rows(), func(r *row) bool { return r.job }))
}
