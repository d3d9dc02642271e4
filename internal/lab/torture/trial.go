package torture

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/wait"
	"github.com/weir-relay/weir/machine"
)

// Trial is a trouble that weir has to handle in a certain way and in time. A strike or a fault of the provider would
// excuse a miss, so a trial comes before them. Its items are part of the run's final check like all others.
type Trial struct {
	Kind string // "" if the plan has none
	Busy bool   // other customers' items flow meanwhile; otherwise the lane has nothing else
}

// The kinds of trials.
const (
	failingCustomers = "failing-customers"
	refusedOutcome   = "refused-outcome"
	unseenOriginal   = "unseen-original"
	rollingDeploy    = "rolling-deploy"
	nullStandby      = "null-standby"
)

var trials = []string{failingCustomers, refusedOutcome, unseenOriginal, rollingDeploy, nullStandby}

// dealTrial deals each kind once on a quiet lane and once on a busy one in a round. If only names kinds, every seed has
// one of the trials among them.
func (p *Plan) dealTrial(only []string) {
	var all []Trial
	if len(only) == 0 {
		all = make([]Trial, round-1-2*len(trials))
	}
	for _, kind := range among(trials, only) {
		all = append(all, Trial{Kind: kind}, Trial{Kind: kind, Busy: true})
	}
	if len(all) == 0 {
		return
	}
	if p.Trial = dealt(p.Seed, all...); p.Trial.Kind == "" {
		return
	}
	p.Horizon = longHorizon
	if p.Order == machine.StopTheLine { // there one item is meant to stop all others
		p.Order = machine.PerKey
	}
	switch p.Trial.Kind {
	case failingCustomers:
		p.Stream = false // a batch contains items of all customers
	case nullStandby:
		p.Live, p.Relays = true, max(p.Relays, 2)
	case rollingDeploy:
		p.Relays = max(p.Relays, 2)
	}
}

// try plays the plan's trial. Its error is a finding.
func (w *world) try(ctx context.Context) (err error) {
	t := w.plan.Trial
	if err := w.atWork(ctx, w.relays...); err != nil {
		return err
	}
	play := map[string]func(context.Context) error{
		failingCustomers: w.failingCustomers, refusedOutcome: w.refusedOutcome, unseenOriginal: w.unseenOriginal,
		rollingDeploy: w.rollingDeploy, nullStandby: w.nullStandby,
	}[t.Kind]
	if t.Busy {
		first := w.aimAt("cus_steady", 4, 20)
		if err := w.delivers(ctx, first); err != nil {
			return err
		}
		stop := w.flow(ctx)
		defer func() { err = errors.Join(err, stop()) }()
	}
	w.journal.note("trial: %+v", t)
	defer w.journal.note("the trial is over")
	return play(ctx)
}

// flow commits items of a few customers until stop is called.
func (w *world) flow(ctx context.Context) (stop func() error) {
	var over atomic.Bool // a cancelled commit would have an unknown outcome
	var producer sync.WaitGroup
	var err error
	producer.Go(func() {
		for err == nil && !over.Load() {
			err = w.commit(ctx, &Transaction{Items: w.aimAt("cus_steady", 4, 4)})
			if err == nil {
				err = wait.For(ctx, 100*time.Millisecond)
			}
		}
	})
	return func() error {
		over.Store(true)
		producer.Wait()
		return err
	}
}

// aimAt returns n items, which go round so many customers whose names begin with prefix.
func (w *world) aimAt(prefix string, customers, n int) []Item {
	items := make([]Item, n)
	for i := range items {
		items[i] = w.aim()
		items[i].Customer = fmt.Sprintf("%s_%d", prefix, i%customers)
	}
	return items
}

// trialPatience limits the steps of a trial for which weir promises no time.
const trialPatience = 20 * time.Second

// within waits until wrong returns nil. If that takes too long, it returns the last error.
func within(ctx context.Context, d time.Duration, wrong func() error) error {
	for deadline := time.Now().Add(d); ; {
		late := time.Now().After(deadline)
		err := wrong()
		if err == nil {
			return nil
		}
		if late || wait.For(ctx, 50*time.Millisecond) != nil {
			return fmt.Errorf("after %v: %w", d, err)
		}
	}
}

// atWork waits until the current processes of relays are in weir.relays, and some relay streams.
func (w *world) atWork(ctx context.Context, relays ...*relay) error {
	return within(ctx, trialPatience, func() error {
		for _, r := range relays {
			var there bool
			err := w.db().QueryRow(ctx, `
SELECT EXISTS (SELECT FROM weir.relays WHERE owner = $1) AND seen_at IS NOT NULL FROM weir.home`, owner(r.index, r.now())).Scan(&there)
			if err != nil || !there {
				return fmt.Errorf("relay %d is not at work (%v)", r.index, err)
			}
		}
		for _, r := range w.relays {
			if r.streams(ctx) {
				return nil
			}
		}
		return errors.New("nobody streams")
	})
}

// delivers commits items, and waits until they are accepted.
func (w *world) delivers(ctx context.Context, items []Item) error {
	if err := w.commit(ctx, &Transaction{Items: items}); err != nil {
		return err
	}
	return w.become(ctx, items, machine.Accepted)
}

// become waits until all items are in a state.
func (w *world) become(ctx context.Context, items []Item, state machine.State) error {
	return within(ctx, trialPatience, func() error { return w.are(ctx, items, state) })
}

// are returns an error unless all items are in a state.
func (w *world) are(ctx context.Context, items []Item, state machine.State) error {
	var others int
	var example string
	err := w.db().QueryRow(ctx, `
SELECT count(*), coalesce(min(concat_ws(' ', 'item', id, 'is', state, quarantine_reason, last_error)), '')
  FROM weir.items
 WHERE subject_ref = ANY ($1) AND state <> $2`, refs(items), state).Scan(&others, &example)
	if err == nil && others > 0 {
		err = fmt.Errorf("%d of %d items are not %s: %s", others, len(items), state, example)
	}
	return err
}

func refs(items []Item) []string {
	all := make([]string, len(items))
	for i, it := range items {
		all[i] = it.Ref
	}
	return all
}
