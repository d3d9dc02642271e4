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
func (w *world) move(ctx context.Context, t *tenant, m move, kills []float64) error {
	args := []string{"usage", "move", t.key, "--database", w.databases[m.from].label, "--to", w.databases[m.to].label}
	err := insist(ctx, 500*time.Millisecond, func() error {
		var preview struct{ Token string }
		began := time.Now()
		a, err := w.ask(ctx, stage.OperatorRole, &preview, args...)
		if err != nil {
			return err
		} else if a.code != 0 {
			return errors.New(a.String())
		} else if preview.Token == "" {
			return nil // nothing is left to move
		}
		life := 2 * patience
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
	w.tally(&w.result.Moves)
	return nil
}

func (w *world) finishMoves(ctx context.Context, act int) error {
	return nil
}
