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
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/internal/core/metric"
)

// healthWatch gives the log and the metrics the problems that weir status, weir doctor and the console show.
type healthWatch struct {
	read    func(context.Context) (*admin.Overview, error)
	changes func() int64 // rises whenever items or usage move
	log     *slog.Logger

	seen      int64 // changes at the latest look
	looked    time.Time
	failed    bool             // the latest look
	known     []health.Problem // after the latest look that has worked
	inspected []health.Problem // those of the latest inspection that a look has found
	logged    map[problemKey]bool
	open      atomic.Pointer[[]health.Problem] // nil before the first look
	checked   atomic.Bool                      // a look has worked; set after open
}

// problemKey tells a problem from others. Its text may change, as with an age or a count.
type problemKey struct{ code, verdict, lane, meter string }

func (w *healthWatch) job(lock *sync.Mutex, ready func() bool) job.Job {
	return job.Job{
		Name:    "health",
		Code:    job.OverdueCode,
		Failure: "weir's problems can't be read; delivery doesn't need them",
		First:   monitor.LookBusy,
		Every:   monitor.LookBusy,
		Within:  time.Minute,
		Lock:    lock,
		Ready:   ready,
		Run: func(ctx context.Context) error {
			changes := w.changes()
			if changes == w.seen && time.Since(w.looked) < monitor.LookIdle && !w.failed {
				return job.ErrNotDue
			}
			w.seen = changes
			w.looked = time.Now()
			return w.look(ctx)
		},
	}
}

// look reads the problems. Only a check that works ends one: what can't be read now stays as it was.
func (w *healthWatch) look(ctx context.Context) error {
	o, err := w.read(ctx)
	if err == nil {
		err = ctx.Err()
	}
	w.failed = err != nil
	if err != nil {
		w.open.Store(new(append(slices.Clip(w.known), health.Unchecked("weir's state", err))))
		return err
	}
	open := o.Problems()
	inspected := o.Safety != nil && o.Safety.Problems != nil
	if inspected {
		w.inspected = o.Safety.Problems
	}
	switch {
	case o.Err() != nil && !pgerr.Missing(o.Err()): // a role need not have the right to read everything
		open = withEarlier(open, w.known)
	case !inspected:
		open = withEarlier(open, w.inspected)
	}
	w.known = open
	w.open.Store(&open)
	w.checked.Store(true)
	w.logNews(ctx, open)
	return nil
}

// withEarlier returns the found problems, and the earlier ones that have other codes.
func withEarlier(found, earlier []health.Problem) []health.Problem {
	all := slices.Clone(found)
	for _, e := range earlier {
		if !slices.ContainsFunc(found, func(p health.Problem) bool { return p.Code == e.Code }) {
			all = append(all, e)
		}
	}
	return all
}

// logNews logs the problems that have come or gone.
func (w *healthWatch) logNews(ctx context.Context, open []health.Problem) {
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
	gone := map[string]bool{}
	for key := range w.logged {
		gone[key.code] = true
	}
	for key := range now {
		delete(gone, key.code)
	}
	for code := range gone {
		w.log.Info("problem gone", "code", code)
	}
	w.logged = now
}

func (w *healthWatch) scrape(s metric.Scrape) {
	s.Value("problems_checked", metric.Flag(w.checked.Load()),
		"0 from a relay's start until it has first read the open problems, then 1.")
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
