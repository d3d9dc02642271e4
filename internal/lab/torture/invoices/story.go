package invoices

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// story returns all that happens in a seed, in order.
func (w *world) story() (steps []step) {
	for _, t := range w.tenants {
		steps = append(steps, w.customerSteps(t)...)
		steps = append(steps, w.flush(t, w.runs[len(w.runs)-1].at)) // so that weir's report has all usage
		for _, at := range t.flushes {
			steps = append(steps, w.flush(t, at))
		}
		for _, s := range t.subscriptions {
			for _, customer := range t.customers() {
				steps = append(steps, w.providerSteps(customer, s)...)
			}
			steps = append(steps, w.edgeSteps(t, s)...)
		}
		for _, m := range w.meters {
			for _, r := range t.ledger[m] {
				if r.lowers != nil {
					steps = append(steps, step{r.recorded, func(ctx context.Context) error { return w.lower(ctx, t, m, r) }})
				}
			}
		}
	}
	for _, m := range w.meters {
		steps = append(steps, w.cutoverSteps(m)...)
	}
	steps = append(steps, w.limitSteps()...)
	var before time.Time
	for _, r := range w.runs {
		from := before
		steps = append(steps, step{r.at, func(ctx context.Context) error {
			if err := w.record(ctx, from, r.at); err != nil {
				return err
			}
			return w.checkSoFar(ctx, r, false)
		}}, step{r.at, func(ctx context.Context) error {
			if err := w.once(ctx, r); err != nil {
				return err
			}
			if err := w.checkItems(ctx, r); err != nil {
				return err
			}
			return w.checkSoFar(ctx, r, true)
		}})
		before = r.at
	}
	slices.SortStableFunc(steps, func(a, b step) int { return a.at.Compare(b.at) })
	return slices.DeleteFunc(steps, func(s step) bool { return s.at.After(before) })
}

// record inserts the rows that producers have recorded since the run before.
func (w *world) record(ctx context.Context, after, until time.Time) error {
	var batch pgx.Batch
	batch.Queue(`BEGIN`)
	for _, t := range w.tenants {
		for _, m := range w.meters {
			for _, r := range t.ledger[m] {
				if r.lowers == nil && r.recorded.After(after) && !r.recorded.After(until) {
					if m.name == weighted { // two levels for one time are from two transactions
						batch.Queue(`COMMIT AND CHAIN`)
					}
					batch.Queue(`INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES ($1, $2, $3::text::numeric, $4, $5, nullif($6, ''))`,
						t.key, m.name, r.value.String()+r.digits, r.at.Add(r.ahead), map[string]string{"region": r.region}, r.key)
				}
			}
		}
	}
	batch.Queue(`COMMIT`)
	return w.db.SendBatch(ctx, &batch).Close()
}

// customerSteps names the tenant's customer, and changes it as the manual says: after a flush.
func (w *world) customerSteps(t *tenant) []step {
	name := func(at time.Time) step {
		return step{at, func(ctx context.Context) error {
			w.note("%s is %s", t.key, t.customer(at))
			return w.exec(ctx, `INSERT INTO weir.customers (tenant_key, customer, exporter) VALUES ($1, $2, $3) ON CONFLICT (tenant_key, exporter) DO UPDATE SET customer = $2`,
				t.key, t.customer(at), w.lane())
		}}
	}
	if t.moved.IsZero() {
		return []step{name(w.moments[0])}
	}
	return []step{name(w.moments[0]), w.flush(t, t.moved.Add(-spread-6*time.Second)), name(t.moved)}
}

// flush asks the next run to send all of a tenant's usage.
func (w *world) flush(t *tenant, at time.Time) step {
	return step{at, func(ctx context.Context) error {
		w.note("flush %s", t.key)
		w.flushed = append(w.flushed, t.key)
		return stage.Flush(ctx, w.db, t.key)
	}}
}

// providerSteps creates and changes a customer's subscription.
func (w *world) providerSteps(customer string, s *subscription) (steps []step) {
	for _, c := range w.biller.changes(customer, s) {
		steps = append(steps, step{c.at, func(context.Context) error {
			w.arena.Clock.Stop(c.at)
			w.note("%s: %s", customer, c.what)
			return c.do()
		}})
	}
	return steps
}

const edgeSQL = `INSERT INTO weir.edges (tenant_key, at, kind, meters) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`

// edgeSteps fills weir.edges as the manual says: both bounds when a period begins, and a change a few minutes ahead.
// Without edges, it may flush before a change.
func (w *world) edgeSteps(t *tenant, s *subscription) (steps []step) {
	var own []string // nil: all meters
	for _, m := range s.meters {
		if len(t.subscriptions) > 1 {
			own = append(own, m.name)
		}
	}
	insert := func(when, at time.Time, kind string, meters []string) {
		steps = append(steps, step{when, func(ctx context.Context) error {
			w.note("%s: edge %s %s %v", t.key, stamp(at), kind, meters)
			return w.exec(ctx, edgeSQL, t.key, at, kind, meters)
		}})
	}
	announce := func(at time.Time, kind string, meters []string) {
		if b := w.sudden(s, at); b.inserted {
			insert(b.told, at, kind, meters)
		} else if b.flushed {
			steps = append(steps, w.flush(t, at.Add(sendsAt-spread)))
		}
	}
	for _, p := range s.periods {
		if w.edges == allEdges {
			insert(p.start, p.start, "period", own)
			insert(p.start, p.planned, "period", own)
		}
		if p.repriced != nil && s.flexible {
			announce(p.repricedAt, "price", []string{p.repriced.name})
		} else if p.repriced != nil {
			announce(p.repricedAt, "period", []string{p.repriced.name})
		}
		if p.end.Before(p.planned) {
			announce(p.end, "period", own)
		}
		if p.end.Before(p.planned) && w.edges != noEdges {
			steps = append(steps, step{p.end, func(ctx context.Context) error {
				return w.exec(ctx, `DELETE FROM weir.edges WHERE tenant_key = $1 AND at = $2`, t.key, p.planned)
			}})
		}
	}
	return steps
}

// lower corrects a maximum to the highest true value that has been recorded for its series and period.
func (w *world) lower(ctx context.Context, t *tenant, m *meter, fix *row) error {
	begins, start, end := t.part(m, fix.at)
	byRegion, to := m.byRegion(begins), fix.value
	for _, r := range t.ledger[m] {
		same := series(r, byRegion) == series(fix, byRegion) && t.customer(r.at) == t.customer(fix.at)
		if same && r != fix.lowers && !r.at.Before(start) && r.at.Before(end) && r.recorded.Before(fix.recorded) {
			to = max(to, r.value)
		}
	}
	args := []string{"usage", "correct", "--json", "--tenant", t.key, "--meter", m.name, "--at", stamp(fix.at), "--to", to.String()}
	if byRegion {
		args = append(args, "--dimension", "region="+fix.region)
	}
	return w.act(ctx, args...)
}
