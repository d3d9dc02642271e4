package daemon

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/internal/core/metric"
)

// healthWatch gives the log and the metrics the problems that weir status, weir doctor and the console show.
type healthWatch struct {
	read    func(context.Context) (*admin.Overview, error)
	changes func() int64 // rises whenever items or usage move
	log     *slog.Logger

	seen   int64 // changes at the latest look
	looked time.Time
	logged map[problemKey]bool
	open   atomic.Pointer[[]health.Problem] // nil while they aren't known
}

// problemKey tells a problem from others. Its text may change, as with an age or a count.
type problemKey struct{ code, verdict, lane, meter string }

func (w *healthWatch) job(lock *sync.Mutex) job.Job {
	return job.Job{
		Name:    "health",
		Code:    job.OverdueCode,
		Failure: "weir's problems can't be read; delivery doesn't need them",
		First:   monitor.LookBusy,
		Every:   monitor.LookBusy,
		Within:  time.Minute,
		Lock:    lock,
		Run: func(ctx context.Context) error {
			changes := w.changes()
			if changes == w.seen && time.Since(w.looked) < monitor.LookIdle && w.open.Load() != nil {
				return job.ErrNotDue
			}
			w.seen = changes
			w.looked = time.Now()
			return w.look(ctx)
		},
	}
}

// look reads the problems, and logs those that have come or gone.
func (w *healthWatch) look(ctx context.Context) error {
	o, err := w.read(ctx)
	if err != nil || ctx.Err() != nil {
		w.open.Store(nil)
		return cmp.Or(err, ctx.Err())
	}
	open := o.Problems()
	w.open.Store(&open)
	now := map[problemKey]bool{}
	for _, p := range open {
		key := problemKey{code: p.Code, verdict: p.Verdict(), lane: p.Lane, meter: p.Meter}
		now[key] = true
		if w.logged[key] {
			continue
		}
		level := slog.LevelWarn
		if p.Level == health.Info {
			level = slog.LevelInfo
		}
		w.log.Log(ctx, level, "problem found", "code", p.Code, "doctor", key.verdict, "what", p.Text, "fix", p.More())
	}
	for key := range w.logged {
		if !slices.ContainsFunc(open, func(p health.Problem) bool { return p.Code == key.code }) {
			w.log.Info("problem gone", "code", key.code)
		}
	}
	w.logged = now
	return nil
}

func (w *healthWatch) scrape(s metric.Scrape) {
	problems := s.Series("problems", "Open problems, as weir status and weir doctor list them, by code and level: "+
		"fail, warn, note. Take the maximum over relays.", "code", "level")
	counts := map[problemKey]float64{}
	for _, p := range *cmp.Or(w.open.Load(), new([]health.Problem)) {
		counts[problemKey{code: p.Code, verdict: p.Verdict()}]++
	}
	for key, n := range counts {
		problems(n, key.code, key.verdict)
	}
}

func jobMetrics(runner *job.Runner) metric.Scraped {
	return func(s metric.Scrape) {
		took := s.Series("job_seconds_total", "Time that a background job has run in this relay.", "name")
		succeeded := s.Series("job_last_success_timestamp_seconds",
			"When a background job last succeeded. Take the maximum over relays.", "name")
		for _, r := range runner.Records() {
			took(r.Took.Seconds(), r.Name)
			if !r.Succeeded.IsZero() {
				succeeded(float64(r.Succeeded.Unix()), r.Name)
			}
		}
	}
}
