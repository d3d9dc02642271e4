package invoices

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5"
)

// Run plays a seed, and judges its invoices.
func (a *Arena) Run(ctx context.Context, seed uint64) (Result, error) {
	w := a.newWorld(draw(seed, a.options))
	result, err := w.play(ctx)
	return result, w.keepJournal("invoices", result, err)
}

// keepJournal writes the journal to a file if the seed has failed, or if all are kept. Its error names the seed and the file.
func (w *world) keepJournal(kind string, result fmt.Stringer, failure error) error {
	o := w.arena.options
	if failure == nil && !o.Keep {
		return nil
	}
	path := filepath.Join(o.Dir, fmt.Sprintf("%s-%s-%d.txt", kind, w.provider, w.seed))
	err := errors.Join(failure, os.MkdirAll(o.Dir, 0o755), os.WriteFile(path, w.journal.Bytes(), 0o644))
	if err != nil {
		return fmt.Errorf("seed %d: %v\n%w\nsee %s", w.seed, result, err, path)
	}
	return nil
}

func (a *Arena) newWorld(p *plan) *world {
	return &world{
		plan: p, arena: a,
		receiver: receiver{messages: map[string]crossing{}}, bills: map[string][]bill{},
	}
}

func (w *world) play(ctx context.Context) (result Result, err error) {
	if err := w.open(ctx); err != nil {
		return result, err
	}
	defer w.close(ctx)
	if err := w.take(ctx, w.story()); err != nil {
		return result, err
	}
	return w.judge(ctx)
}

// open gives the world an unused database, a sandbox and a receiver. If it succeeds, call close in the end.
func (w *world) open(ctx context.Context) (err error) {
	a := w.arena
	if err := a.Reset(ctx, w.moments[0]); err != nil {
		return err
	}
	w.database = a.URL()
	if w.db, err = pgx.Connect(ctx, w.database); err != nil {
		return err
	}
	if w.provider == Metronome {
		w.biller = newMetronome(w.plan, a.Clock.Now)
	} else {
		w.biller = newStripe(w.plan, a.Clock.Now)
	}
	w.gate = newGate(w.biller, a.Clock.Now)
	w.hooks = httptest.NewServer(&w.receiver)
	w.note("periods of a %s, %s, learnt every %v, a lag of %v, %+v\n%s", w.interval, w.edges, w.learnEvery, w.lag, w.rules, w.config(w.moments[0], "", "", ""))
	return nil
}

func (w *world) close(ctx context.Context) {
	w.hooks.Close()
	w.gate.Close()
	_ = w.db.Close(ctx) // the seed is judged
}

// take takes each step at its time.
func (w *world) take(ctx context.Context, steps []step) error {
	for _, s := range steps {
		if err := w.arena.Clock.JumpFor(s.at, spread); err != nil {
			return err
		}
		if err := s.do(ctx); err != nil {
			return fmt.Errorf("at %s: %w", stamp(s.at), err)
		}
	}
	return nil
}
