package invoices

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// Run plays a seed, and judges its invoices.
func (a *Arena) Run(ctx context.Context, seed uint64) (Result, error) {
	w := a.newWorld(seed)
	result, err := w.play(ctx)
	if err == nil && a.options.Merging == stage.MergeAndCompare {
		err = w.compareUnmerged(ctx, result)
	}
	if err != nil || a.options.Keep {
		path := filepath.Join(a.options.Dir, fmt.Sprintf("invoices-%s-%d.txt", w.provider, seed))
		kept := errors.Join(os.MkdirAll(a.options.Dir, 0o755), os.WriteFile(path, w.journal.Bytes(), 0o644))
		if err = errors.Join(err, kept); err != nil {
			return result, fmt.Errorf("seed %d: %v\n%w\nsee %s", seed, result, err, path)
		}
	}
	return result, nil
}

func (a *Arena) newWorld(seed uint64) *world {
	return &world{
		plan: draw(seed, a.options), arena: a,
		receiver: receiver{messages: map[string]crossing{}}, bills: map[string][]bill{},
	}
}

// compareUnmerged plays the seed again without merging.
func (w *world) compareUnmerged(ctx context.Context, merged Result) error {
	twin := w.arena.newWorld(w.seed)
	twin.mergeAfter = 0
	unmerged, err := twin.play(ctx)
	w.note("the same without merging\n%s", &twin.journal)
	if err != nil {
		return fmt.Errorf("without merging: %w", err)
	}
	return merged.Outcome.Compare(unmerged.Outcome)
}

func (w *world) play(ctx context.Context) (result Result, err error) {
	a := w.arena
	w.merges.After = w.mergeAfter
	if err := a.Reset(ctx, w.moments[0]); err != nil {
		return result, err
	}
	if w.db, err = pgx.Connect(ctx, a.URL()); err != nil {
		return result, err
	}
	defer w.db.Close(ctx)
	if w.provider == Metronome {
		w.biller = newMetronome(w.plan, a.Clock.Now)
	} else {
		w.biller = newStripe(w.plan, a.Clock.Now)
	}
	w.gate = newGate(w.biller, a.Clock.Now)
	defer w.gate.Close()
	hooks := httptest.NewServer(&w.receiver)
	defer hooks.Close()
	w.hooks = hooks.URL
	w.note("periods of a %s, %s, learnt every %v, a lag of %v, %+v\n%s", w.interval, w.edges, w.learnEvery, w.lag, w.rules, w.config(w.moments[0], "", "", ""))
	for _, s := range w.story() {
		if err := a.Clock.Jump(s.at); err != nil {
			return result, err
		}
		if err := s.do(ctx); err != nil {
			return result, fmt.Errorf("at %s: %w", stamp(s.at), err)
		}
	}
	return w.judge(ctx)
}
