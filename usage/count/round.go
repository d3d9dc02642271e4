package count

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/usage/count/internal/cadence"
)

// round is the cuts of all sources that a Counter makes in a row.
type round struct {
	began time.Time
	// countedAt is when the relay last knew all usage to be counted, so no new row has committed before. Zero: never.
	countedAt time.Time
	// withholds is set while no window may emit.
	withholds bool
}

// rest returns for how long no relay shall begin a pass after this one.
func (p *pass) rest() time.Duration {
	if !p.work.earlyMeters || p.leavesRows() || p.cutter.round.began.IsZero() {
		return 0
	}
	return cadence.Rest(time.Since(p.cutter.round.began))
}

// rounds makes the rounds of a Counter. It is all that a Counter may do with its cutters.
type rounds struct {
	own *Cutter // of weir.usage

	attached map[string]*Cutter
}

// delegate has the cuts leave slow work to the caller, until stop is called: large transactions, which nextSum returns,
// and windows to divide, for which torn gets a value.
func (r *rounds) delegate() (torn <-chan struct{}, stop func()) {
	c := r.own
	c.large.rows = cmp.Or(c.large.rows, largeRows)
	c.torn = make(chan struct{}, 1)
	return c.torn, func() {
		c.large = large{}
		c.torn = nil
	}
}

// nextSum returns the large transactions that the caller has to add up beside the cuts, and the function that does so.
// That is nil if there are none.
func (r *rounds) nextSum() (ids []uint64, run func(context.Context, DB) error) {
	s := r.own.large.next()
	if s == nil {
		return nil, nil
	}
	return s.ids, s.run
}

// summing reports whether such a function is running.
func (r *rounds) summing() bool { return r.own.large.busy() }

// earlyMeters reports whether the latest round has found meters that make early items.
func (r *rounds) earlyMeters() bool { return r.own.earlyMeters }

// wroteAt returns a moment after the latest round began its cut of weir.usage, or zero if that has written nothing.
func (r *rounds) wroteAt() time.Time {
	if r.own.passedAt.After(r.own.round.began) {
		return r.own.passedAt
	}
	return time.Time{}
}

// cut cuts each source. If one can't be counted, the others are all the same.
func (r *rounds) cut(ctx context.Context, this round) (Cut, error) {
	sources, err := r.sources(ctx)
	if err != nil {
		return Cut{}, err
	}
	var all Cut
	var failed []error
	for _, cutter := range sources {
		cutter.round = this
		done, err := cutter.Cut(ctx)
		all.Rows += done.Rows
		all.Items += done.Items
		all.Held += done.Held
		all.More = all.More || done.More
		all.Running = all.Running || done.Running
		all.Large = all.Large || done.Large
		all.Locked = cmp.Or(all.Locked, done.Locked)
		if !done.Next.IsZero() {
			all.Next = done.Next // that of weir.usage, which comes last, knows of the windows of all
		}
		if done.Failure != "" {
			err = errors.New(done.Failure)
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", relation(cmp.Or(cutter.Source, Own)), err))
		}
	}
	return all, errors.Join(failed...)
}

// sources returns the cutters of the attached tables, and then that of weir.usage.
func (r *rounds) sources(ctx context.Context) (all []*Cutter, err error) {
	c := r.own
	var names []string
	err = reading(ctx, c.DB, func(tx pgx.Tx) error {
		names, err = ReadSources(ctx, tx)
		return err
	})
	if err != nil {
		return nil, err
	}
	was := r.attached
	r.attached = map[string]*Cutter{}
	for _, name := range names {
		if name == Own {
			all = append(all, c)
			continue
		}
		cutter := was[name]
		if cutter == nil {
			cutter = &Cutter{DB: c.DB, Source: name, Pace: c.Pace, Label: c.Label}
		}
		r.attached[name] = cutter
		all = append(all, cutter)
	}
	return all, nil
}
