package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// move runs weir usage move until it succeeds. It kills the first runs, and others fail while a database is down.
func (w *world) move(ctx context.Context, t *tenant, m move, done *int) error {
	kills := m.kills
	args := []string{"usage", "move", t.key, "--database", w.databases[m.from].label, "--to", w.databases[m.to].label}
	err := insist(ctx, 500*time.Millisecond, func() error {
		var preview struct{ Token string }
		began := time.Now()
		a, err := w.ask(ctx, stage.OperatorRole, &preview, args...)
		if err != nil {
			return err
		} else if a.code != 0 {
			return errors.New(a.String())
		}
		life := patience
		if len(kills) > 0 {
			life, kills = time.Duration(kills[0]*float64(time.Since(began))), kills[1:]
		}
		mortal, cancel := context.WithTimeout(ctx, life)
		defer cancel()
		a, err = w.command(mortal, stage.OperatorRole, slices.Concat(args, []string{"--yes", "--token", preview.Token, "--actor", "operator", "--reason", "simulation"})...)
		if err != nil || a.code == 0 {
			return err
		}
		if a.code < 0 {
			w.tally(&w.result.Killed)
		}
		return errors.New(a.String())
	})
	if err != nil {
		return fmt.Errorf("%s: %w", stuck, err)
	}
	w.tally(done)
	return nil
}

// moveStragglers does what weir says about windows that it holds as tenant_moved: it repeats the move. Their rows came to
// the old database after the move, or weren't counted by then.
func (w *world) moveStragglers(ctx context.Context, act, database int) error {
	held, err := w.texts(ctx, database, `SELECT DISTINCT tenant_key FROM weir.windows WHERE held LIKE 'tenant_moved%'`)
	for _, t := range w.tenants {
		if to := t.lives(act); err == nil && slices.Contains(held, t.key) && !t.inTransit(act) && to != database {
			err = w.move(ctx, t, move{from: database, to: to}, &w.result.Repeated)
		}
	}
	return err
}
