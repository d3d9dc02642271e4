package daemon

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/queue"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/relay"
)

// healthWatch gives the log and the metrics the problems that weir status, weir doctor and the console show.
type healthWatch struct {
	read    func(context.Context) (*admin.Overview, error)
	changes func() int64 // rises whenever items or usage move
	log     *problemLog
	// own, unless nil, returns the relay's status. ok is false around an outage of Postgres, which has its own alert.
	own func() (s relay.Status, ok bool)
	// standstill, unless nil, learns from each look whether all relays stand by.
	standstill *standstill

	seen       int64 // changes at the latest look
	trailing   int   // how many more looks follow that change
	looked     time.Time
	failed     bool           // the latest look
	allStandBy bool           // at the latest look
	known      []problem.Case // after the latest look that has worked
	inspected  []problem.Case // those of the latest inspection that a look has found
	open       latest[[]problem.Case]
	unbilled   latest[unbilled.Usage] // nil if the latest look couldn't read it
	checked    atomic.Bool            // a look has worked; set after open
	// current is when a look last read the lanes and the queue, or when the watch began. It is zero after one that couldn't.
	current latest[time.Time]
}

// outdatedAfter is how long the looks may have to wait, as behind a long audit, before the gauge no longer relies on them.
const outdatedAfter = 2 * queue.LookIdle

// trailingLooks follow the last change. The inspection that finds its problems may come after the look that sees it.
const trailingLooks = 2

func (w *healthWatch) job(lock *sync.Mutex, ready func() bool) job.Job {
	return job.Job{
		Name:    "health",
		Problem: job.Overdue,
		Failure: "weir can't read its list of open problems; delivery isn't affected",
		First:   queue.LookBusy,
		Every:   queue.LookBusy,
		Within:  time.Minute,
		Lock:    lock,
		Ready:   ready,
		Run: func(ctx context.Context) error {
			changes := w.changes()
			if changes != w.seen {
				w.trailing = trailingLooks
			} else if w.trailing > 0 {
				w.trailing--
			} else if time.Since(w.looked) < queue.LookIdle && !w.failed && !w.allStandBy {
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
	var usage unbilled.Usage
	if err == nil {
		usage = o.Usage
		err = ctx.Err()
	}
	w.unbilled.set(usage)
	w.failed = err != nil
	if err != nil {
		w.current.set(time.Time{})
		// Whatever the cause, most alerts are blind now.
		w.open.set(append(slices.Clip(w.known), problem.Unchecked("weir's state", err).As(problem.Ticket)))
		return err
	}
	w.current.set(time.Now())
	if o.BacklogErr != nil || o.QueueErr != nil {
		w.current.set(time.Time{})
	}
	w.allStandBy = o.Flow != nil && o.AllStandBy()
	if w.standstill != nil {
		w.standstill.note(w.allStandBy)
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
	w.open.set(open)
	w.checked.Store(true)
	w.log.update(ctx, open)
	return nil
}

// withEarlier returns the found problems, and the earlier ones that have other codes.
func withEarlier(found, earlier []problem.Case) []problem.Case {
	all := slices.Clone(found)
	for _, e := range earlier {
		if !slices.ContainsFunc(found, func(p problem.Case) bool { return p.Code == e.Code }) {
			all = append(all, e)
		}
	}
	return all
}

// problems returns those of the latest look, with what the relay knows by itself. It is safe for concurrent use.
func (w *healthWatch) problems() []problem.Case {
	open := w.open.get()
	if w.own == nil {
		return open
	}
	status, ok := w.own()
	if !ok {
		return open
	}
	return admin.WithOwn(open, status, time.Since(w.current.get()) > outdatedAfter)
}

func (w *healthWatch) scrape(s metric.Scrape) {
	s.Value("problems_checked", metric.Flag(w.checked.Load()),
		"0 from a relay's start until it has first read the open problems, then 1.")
	problems := s.Series("problems", "Open problems, as weir status and weir doctor list them, by code, exporter (empty "+
		"unless it is about one lane), severity: note, warning, ticket, page, and weir doctor's level: note, warn, fail. "+
		"Take the maximum over relays.", "code", "exporter", "severity", "level")
	type labels struct{ code, lane, severity, level string }
	counts := map[labels]float64{}
	for _, p := range w.problems() {
		counts[labels{code: p.Code, lane: p.Lane, severity: string(p.Severity), level: p.Verdict()}]++
	}
	for l, n := range counts {
		problems(n, l.code, l.lane, l.severity, l.level)
	}
	scrapeUnbilled(s, w.unbilled.get())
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
