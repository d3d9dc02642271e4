package invoices

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// RunRecovery plays the second part of a seed, and judges its invoices. It bills at Stripe, whatever Options.Provider is.
func (a *Arena) RunRecovery(ctx context.Context, seed uint64) (RecoveryResult, error) {
	r := drawRecovery(seed, a.options)
	w := &recoveryWorld{world: a.newWorld(r.plan), recovery: r}
	result, err := w.play(ctx)
	result.Story = r.String()
	return result, w.keepJournal("recovery", result, err)
}

// recoveryWorld is the second part of a seed while it runs.
type recoveryWorld struct {
	*world
	recovery *recovery
	copy     *postgres.Cluster // replaces the arena's server; nil until it is made
}

func (w *recoveryWorld) play(ctx context.Context) (result RecoveryResult, err error) {
	if err := w.open(ctx); err != nil {
		return result, err
	}
	defer func() {
		w.close(ctx)
		if w.copy != nil {
			err = errors.Join(err, w.copy.Stop())
		}
	}()
	w.note("%v, in the hour from %s", w.recovery, stamp(w.recovery.hour))
	if err := w.take(ctx, w.story()); err != nil {
		return result, err
	}
	return w.judge(ctx)
}

// story returns all that happens, in order.
func (w *recoveryWorld) story() (steps []step) {
	for _, t := range w.tenants {
		steps = append(steps, w.customerSteps(t)...)
		steps = append(steps, w.providerSteps(t.customer(w.end()), t.subscriptions[0])...)
	}
	var recorded time.Time // the rows until then are inserted
	record := func(at time.Time) step {
		return step{at, func(ctx context.Context) error {
			from := recorded
			recorded = at
			return w.record(ctx, from, at)
		}}
	}
	for _, u := range w.runs {
		steps = append(steps, record(u.at), step{u.at, func(ctx context.Context) error { return w.once(ctx, u) }})
	}
	if hour := w.recovery.hour; w.recovery.loss != noLoss {
		steps = append(steps, step{hour.Add(copiedAt), w.makeCopy}, record(hour.Add(crashesAt)), step{hour.Add(replacedAt), w.useCopy})
	}
	slices.SortStableFunc(steps, func(a, b step) int { return a.at.Compare(b.at) })
	return steps
}

// makeCopy restores a backup to this point in time, or starts a standby that follows no further.
func (w *recoveryWorld) makeCopy(ctx context.Context) (err error) {
	w.note("later commits are lost")
	if w.recovery.loss == restore {
		w.copy, err = w.arena.Cluster.Restore(ctx, map[string]string{"recovery_target": "immediate"})
		return err
	}
	w.copy, err = w.arena.Cluster.Standby(ctx, nil)
	if err != nil {
		return err
	}
	return w.copy.Set(ctx, "primary_conninfo", "")
}

// useCopy moves the application and weir to the copy, as docs/operate/failover.md says.
func (w *recoveryWorld) useCopy(ctx context.Context) error {
	w.note("%s", w.recovery.loss)
	if w.recovery.loss == failover {
		if err := w.copy.Promote(ctx); err != nil {
			return err
		}
	}
	w.database = w.copy.URL(w.db.Config().Database)
	db, err := pgx.Connect(ctx, w.database)
	if err != nil {
		return err
	}
	_ = w.db.Close(ctx) // its database is given up
	w.db = db
	if w.recovery.loss == restore {
		return w.adopt(ctx)
	}
	return nil
}

// adopt tells weir that the copy replaces the original.
func (w *recoveryWorld) adopt(ctx context.Context) error {
	out, _, err := w.command(ctx, stage.OperatorRole, "adopt", "--json")
	var found struct{ History string }
	if err := errors.Join(err, json.Unmarshal(out, &found)); err != nil {
		return fmt.Errorf("weir adopt: %w: %s", err, out)
	}
	out, code, err := w.command(ctx, stage.OperatorRole, "adopt", found.History, "--actor", "operator", "--reason", "simulation")
	if err == nil && code != 0 {
		return fmt.Errorf("weir adopt %s ends with %d: %s", found.History, code, out)
	}
	return err
}
