package year

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/process"
)

// Options are the options of Open.
type Options struct {
	// Program is weir's executable.
	Program string
	// Dir gets a file for each seed that fails.
	Dir string
	// Keep keeps the files of seeds that pass.
	Keep bool
}

// Arena runs seeds one after the other, on a server of its own.
type Arena struct {
	*stage.Server
	options   Options
	proposals map[string][]string // of weir init, by lane
}

// Open starts the server.
func Open(ctx context.Context, o Options) (*Arena, error) {
	server, err := stage.Start(ctx, o.Program)
	if err != nil {
		return nil, err
	}
	return &Arena{Server: server, options: o, proposals: map[string][]string{}}, nil
}

// Run plays a seed. The error has all its findings.
func (a *Arena) Run(ctx context.Context, seed uint64, s Story) (Result, error) {
	if s.Days < 1 || s.Mistake != "" && codes[s.Mistake] == "" || (s.Mistake == Draft || s.Mistake == Unsubscribed) && s.Metronome {
		return Result{}, fmt.Errorf("there is no story %+v", s)
	}
	w := a.newWorld(seed, s)
	err := w.play(ctx)
	err = errors.Join(append(w.findings, err)...)
	path := filepath.Join(a.options.Dir, fmt.Sprintf("year-%s-%d%s.txt", w.lane(), seed, s.Mistake))
	if err != nil || a.options.Keep {
		err = errors.Join(err, os.MkdirAll(a.options.Dir, 0o755), os.WriteFile(path, w.journal.Bytes(), 0o644))
	}
	if err != nil {
		return w.result, fmt.Errorf("seed %d: %v\n%w\nsee %s", seed, w.result, err, path)
	}
	return w.result, nil
}

func (a *Arena) newWorld(seed uint64, s Story) *world {
	w := &world{
		plan: draw(seed, s), server: a.Server, program: a.options.Program, proposals: a.proposals,
		limits: map[meter]int64{}, found: map[string]bool{}, suspect: map[*bill]bool{},
		called: map[difference]bool{}, insisted: map[*line]bool{}, refunded: map[*line]int64{},
		result: Result{Calls: map[string]int{}},
	}
	w.bills = w.allBills()
	return w
}

func (w *world) play(ctx context.Context) (err error) {
	if err := w.server.Reset(ctx, w.start()); err != nil {
		return err
	}
	if w.db, err = pgx.Connect(ctx, w.server.URL()); err != nil {
		return err
	}
	defer w.db.Close(ctx)
	w.sessions = map[string]*stage.Sessions{}
	roles := map[string]string{"run": stage.RelayRole, "doctor": stage.RelayRole, "invoices": stage.OperatorRole}
	for command, role := range roles {
		if w.sessions[command], err = stage.KeepSessions(ctx, stage.As(role, w.server.URL())); err != nil {
			return err
		}
		defer w.sessions[command].Close()
	}
	clock := w.server.Clock
	if w.Metronome {
		w.provider = newMetronome(w.plan, clock.Now)
	} else {
		w.provider = newStripe(w.plan, clock.Now)
	}
	api := httptest.NewServer(clock.Dated(w.provider))
	defer api.Close()
	if err := w.install(ctx, api.URL); err != nil {
		return err
	}
	before := w.postgresCPU()
	for _, s := range w.steps(ctx) {
		if err := clock.Jump(s.at); err != nil {
			return err
		}
		w.note("%s", s.what)
		if err := s.do(); err != nil {
			return fmt.Errorf("%s at %s: %w", s.what, stamp(s.at), err)
		}
		if w.result.Found != "" {
			return nil
		}
	}
	w.result.PostgresCPU = w.postgresCPU() - before
	if w.Mistake != "" {
		return fmt.Errorf("weir doctor hasn't named the mistake %q, evident since %s", w.Mistake, stamp(w.evident))
	}
	return w.judge(ctx)
}

func (w *world) postgresCPU() time.Duration {
	took, _ := process.FamilyCPU(int(w.db.PgConn().PID())) // it decides nothing
	return took
}

// steps returns all that happens in a seed, in order.
func (w *world) steps(ctx context.Context) (all []step) {
	for _, a := range w.accounts {
		for _, s := range a.subscriptions {
			for _, change := range slices.Concat(w.provider.steps(s), w.webhooks(ctx, a, s)) {
				all = append(all, step{at: change.at, what: s.customer + ": " + change.what, do: func() error {
					w.server.Clock.Stop(change.at)
					return change.do()
				}})
			}
		}
	}
	for k := 2; k < w.moments(); k += 3 * anchors {
		all = append(all,
			step{at: w.moment(k), what: "a new API key", do: func() error { return w.rotateKey(ctx) }},
			step{at: w.moment(k), what: "autovacuum", do: func() error { return w.exec(ctx, "VACUUM ANALYZE") }})
	}
	for _, r := range w.runs {
		all = append(all, step{at: r.at, what: "run", do: func() error {
			if err := w.record(ctx, r.at); err != nil {
				return err
			}
			for _, tenant := range w.flushes[r.at] {
				w.note("flush %s", tenant)
				if err := stage.Flush(ctx, w.db, tenant); err != nil {
					return err
				}
			}
			w.once(ctx, r)
			if r.doctor {
				return w.doctor(ctx, r)
			}
			return nil
		}})
	}
	all = append(all, w.slipSteps(ctx)...)
	slices.SortStableFunc(all, func(a, b step) int { return a.at.Compare(b.at) })
	return slices.DeleteFunc(all, func(s step) bool { return s.at.After(w.end()) })
}
