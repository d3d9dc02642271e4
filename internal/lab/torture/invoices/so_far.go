package invoices

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

// span is a tenant's billing period of a meter, as docs/billing/caps.md means it. Unlike a line, it may be a trial or go on,
// and it has the usage of all customers and prices.
type span struct {
	tenant     *tenant
	meter      *meter
	start, end time.Time
	planned    time.Time // the end that the provider shows at its start
	known      time.Time // from when weir has its start, and the end that the provider shows then
	endKnown   time.Time // from when weir has its real end
	clear      bool      // weir counted nothing of it, or of the time around it, without knowing its bounds
}

// spans returns the periods of all meters but last, whose total depends on when its level is repeated.
func (p *plan) spans() (all []*span) {
	for _, t := range p.tenants {
		for _, s := range t.subscriptions {
			for _, m := range s.meters {
				if m.name != last {
					all = append(all, p.spansOf(t, s, m)...)
				}
			}
		}
	}
	return all
}

func (p *plan) spansOf(t *tenant, s *subscription, m *meter) (all []*span) {
	l, opens := &line{tenant: t, meter: m}, p.planned(s.periods[0].start, s.periods[0].start)
	add := func(period period, closes bound) {
		shown := p.planned(period.planned, period.start)
		next := &span{tenant: t, meter: m, start: opens.at, end: closes.at, known: slices.MaxFunc([]time.Time{p.known(opens), p.known(shown)}, time.Time.Compare)}
		next.planned = period.planned
		next.endKnown = p.known(closes)
		shown.at = opens.at
		next.clear = !p.blurred(l, opens) && !p.blurred(l, shown) && !p.blurred(l, closes) && (t.moved.IsZero() || m.adds())
		all, opens = append(all, next), closes
	}
	for _, period := range s.periods {
		if period.repriced == m && !s.flexible {
			change := p.sudden(s, period.repricedAt)
			change.needs = period.start
			add(period, change)
		}
		if period.end.Before(period.planned) {
			add(period, p.sudden(s, period.end))
		} else {
			add(period, p.planned(period.end, period.start))
		}
	}
	// A level may outlast the subscription, and a hasty tenant's row may be dated after it.
	if (m.name == weighted || s.hasty) && s.periods[len(s.periods)-1].ending.cancels() {
		all = append(all, &span{tenant: t, meter: m, start: opens.at, end: opens.at.AddDate(1, 0, 0)})
	}
	return all
}

// doubts reports whether an item may stem from a period that isn't clear. Without its start, weir assumes an earlier one.
func (s *span) doubts(c crossing) bool {
	return c.Tenant == s.tenant.key && c.Meter == s.meter.name && c.Begins.Before(s.end) && (!c.Begins.Before(s.start) || !s.follows(c.Begins))
}

// follows reports whether one of the tenant's earlier periods begins at a time.
func (s *span) follows(begins time.Time) bool {
	at, _, _ := s.tenant.part(s.meter, begins)
	return at.Equal(begins)
}

// endAt returns the period's end as it is known at a time. Until weir can know of a sudden change, a row that is dated
// after that change belongs to this period: see docs/billing/periods.md.
func (s *span) endAt(at time.Time) time.Time {
	if at.Before(s.endKnown) {
		return s.planned
	}
	return s.end
}

// soFar returns the period's total by what is recorded at one time. Levels count until another.
func (s *span) soFar(recorded, until time.Time) quantity {
	l := &line{meter: s.meter, begins: s.start, start: s.start, end: s.end, signed: true}
	if s.meter.name == weighted && until.Before(s.end) {
		l.end = until
	}
	return l.value(slices.DeleteFunc(slices.Clone(s.tenant.ledger[s.meter]), func(r *row) bool {
		return r.recorded.After(recorded) || !r.at.Before(s.endAt(recorded)) || r.at.Before(s.start) && s.meter.name != weighted
	}))
}

// checkSoFar compares weir.usage_so_far with the model, before or after a run. The tenants take turns.
func (w *world) checkSoFar(ctx context.Context, u run, ran bool) error {
	if w.turn++; w.turn == 1 { // no relay has told the database its meters yet
		return nil
	}
	var batch pgx.Batch
	from := w.arena.Clock.Now().Add(-time.Second)
	for _, s := range w.spans() {
		learnt := s.known.Before(u.at) || ran && u.fault == healthy && s.known.Equal(u.at)
		if s.tenant != w.tenants[w.turn%tenants] || !s.clear || !learnt || u.at.Before(s.start.Add(spread)) || !u.at.Before(s.end) {
			continue
		}
		batch.Queue(`SELECT round(total * 100)::bigint, begins FROM weir.usage_so_far($1, $2)`, s.tenant.key, s.meter.name).QueryRow(func(r pgx.Row) error {
			var total quantity
			var begins time.Time
			if err := r.Scan(&total, &begins); err != nil {
				return err
			}
			to := w.arena.Clock.Now().Add(2 * time.Second)
			if s.end.Sub(to) <= 2*time.Minute {
				to = s.end
			}
			if least, most := s.soFar(u.at, from), s.soFar(u.at, to); total < least || total > most || !begins.Equal(s.start) {
				return fmt.Errorf("%s: %s of %s: the model has %v to %v since %s, and weir %v since %s", wrongSoFar, s.meter.name, s.tenant.key, least, most, stamp(s.start), total, stamp(begins))
			}
			w.totals++
			return nil
		})
	}
	return w.db.SendBatch(ctx, &batch).Close()
}
