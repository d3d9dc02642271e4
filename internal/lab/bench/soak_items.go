package bench

import (
	"context"
	"time"
)

// soakItems is the way from weir.outbox to Stripe.
type soakItems struct {
	rig     *rig
	options SoakOptions
	stripe  *provider
}

func (w *soakItems) settings() relay { return relay{lane: w.options.lane(w.stripe.address)} }

func (w *soakItems) close() { w.stripe.close() }

func (w *soakItems) commit(ctx context.Context, from, to int64, due time.Time) error {
	_, err := w.rig.pool.Exec(ctx, insertSome, w.rig.run+"soak", weirLane, from, to, due.Unix(), customers)
	return err
}

func (w *soakItems) finish(ctx context.Context, _ int) error {
	return awaitOrGiveUp(ctx, func() (bool, error) {
		open, err := w.rig.openItems(ctx, weirLane)
		return open == 0, err
	})
}

func (w *soakItems) judge(ctx context.Context, s *Soak, timed func(timedEvent)) error {
	arrivals, err := w.rig.arrivals(ctx, w.stripe, "soak")
	accepted := newHistogram()
	s.Lost = s.Items
	for _, a := range arrivals {
		if a.billed == 0 {
			continue
		}
		if a.billed > 1 {
			s.Twice++
		}
		s.Lost--
		timed(timedEvent{at: a.commit, took: a.arrived})
		if a.accepted > 0 {
			accepted.add(a.accepted)
		}
	}
	s.Accepted = accepted.summary()
	return err
}
