package pass

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Round is the cuts of all sources that a Counter makes in a row.
type Round struct {
	Began time.Time
	// CountedAt is when the relay last knew all usage to be counted, so no new row has committed before. Zero: never.
	CountedAt time.Time
	// Withholds is set while no window may emit.
	Withholds bool
	// Sources are those of store.SourcesSQL, if the caller has just read them.
	Sources []string
	// Wire gets the round trips since Began. Nil: nobody needs them.
	Wire *store.Wire
}

func (r Round) wire() *store.Wire { return cmp.Or(r.Wire, &store.Wire{}) }

// Rounds makes the rounds of a Counter. It is all that a Counter may do with its cutters.
type Rounds struct {
	Own *Cutter // of weir.usage

	attached map[string]*Cutter
}

// Delegate has the cuts leave slow work to the caller, until stop is called: transactions of more than largeRows,
// which NextSum returns; windows to divide, for which torn gets a value; and Judge, for which doubts does.
func (r *Rounds) Delegate(largeRows int) (torn, doubts <-chan struct{}, stop func()) {
	c := r.Own
	c.large.rows = largeRows
	c.torn = make(chan struct{}, 1)
	c.doubts = make(chan struct{}, 1)
	return c.torn, c.doubts, func() {
		c.large = large{}
		c.torn = nil
		c.doubts = nil
	}
}

// NextSum returns the large transactions that the caller has to add up beside the cuts, and the function that does so.
// That is nil if there are none.
func (r *Rounds) NextSum() (ids []uint64, run func(context.Context, store.DB) error) {
	s := r.Own.large.next()
	if s == nil {
		return nil, nil
	}
	return s.ids, s.run
}

// Summing reports whether such a function is running.
func (r *Rounds) Summing() bool { return r.Own.large.busy() }

// EarlyMeters reports whether the latest round has found meters that make early items.
func (r *Rounds) EarlyMeters() bool { return r.Own.earlyMeters }

// WroteAt returns a moment after the latest round began its cut of weir.usage, or zero if that has written nothing.
func (r *Rounds) WroteAt() time.Time {
	if r.Own.passedAt.After(r.Own.round.Began) {
		return r.Own.passedAt
	}
	return time.Time{}
}

// Cut cuts each source. If one can't be counted, the others are all the same.
func (r *Rounds) Cut(ctx context.Context, this Round) (Cut, error) {
	sources, err := r.sources(ctx, this)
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
			failed = append(failed, fmt.Errorf("%s: %w", store.Relation(cmp.Or(cutter.Source, store.Own)), err))
		}
	}
	return all, errors.Join(failed...)
}

// sources returns the cutters of the attached tables, and then that of weir.usage.
func (r *Rounds) sources(ctx context.Context, this Round) (all []*Cutter, err error) {
	c := r.Own
	names := this.Sources
	if names == nil {
		began := time.Now()
		err = store.Querying(ctx, c.DB, func(db store.Queryer) error {
			names, err = store.ReadSources(ctx, db)
			return err
		})
		if err != nil {
			return nil, err
		}
		this.wire().AddSince(began)
	}
	was := r.attached
	r.attached = map[string]*Cutter{}
	for _, name := range names {
		if name == store.Own {
			all = append(all, c)
			continue
		}
		cutter := was[name]
		if cutter == nil {
			cutter = &Cutter{DB: c.DB, Source: name, Pace: c.Pace, Label: c.Label, Answers: c.Answers}
		}
		r.attached[name] = cutter
		all = append(all, cutter)
	}
	return all, nil
}
