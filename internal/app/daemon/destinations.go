package daemon

import (
	"context"
	"log/slog"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/relay"
)

// destination is a provider's account or a broker, which a process checks however many databases it serves.
type destination struct {
	name  string // of the lane
	check string // for a sentence
	log   *slog.Logger
	ask   func(context.Context) ([]problem.Case, error) // nil if there is nothing to check
	tell  func([]problem.Case, error)                   // gets each result of ask

	found   latest[[]problem.Case] // by the latest check that has got an answer
	unknown atomic.Bool            // the latest check has got none
}

// firstLook limits a check before the start: the relay has to start even if the destination is unreachable.
const firstLook = 5 * time.Second

// logLevels are those of a check's results. All others are information.
var logLevels = map[problem.Severity]slog.Level{problem.Ticket: slog.LevelError, problem.Warning: slog.LevelWarn}

func (d *destination) inspect(ctx context.Context, patience time.Duration) {
	if d.ask == nil {
		return
	}
	asking, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if found, err := d.ask(asking); ctx.Err() == nil {
		d.tell(found, err)
	}
}

// note keeps the results of a check, and logs those that are new.
func (d *destination) note(found []problem.Case) {
	for _, p := range found {
		if slices.ContainsFunc(d.found.get(), func(known problem.Case) bool { return reflect.DeepEqual(known, p) }) {
			continue
		}
		log := d.log.With("code", p.Name())
		if p.Meter != "" {
			log = log.With("meter", p.Meter)
		}
		if p.Fix != "" {
			log = log.With("fix", p.Fix)
		}
		var attrs []any
		if p.Fails() {
			attrs = []any{"problem", p.Code}
		}
		log.Log(context.Background(), logLevels[p.Severity], p.Text, attrs...)
	}
	d.found.set(found)
}

// problems returns the errors of the latest check.
func (d *destination) problems() (all []problem.Case) {
	for _, found := range d.found.get() {
		if found.Fails() && !d.unknown.Load() {
			p := found.Kind().New(found.Fix+"; relays check again within an hour",
				"The %s of lane `%s` has found an error: %s", d.check, d.name, withMeter(found))
			p.Meter = found.Meter
			all = append(all, p.In(d.name))
		}
	}
	return all
}

func withMeter(p problem.Case) string {
	if p.Meter == "" {
		return p.Text
	}
	return "meter " + p.Meter + ": " + p.Text
}

// job inspects every so often, and sooner while the destination isn't known to be right.
func (d *destination) job(every, sooner time.Duration) job.Job {
	return job.Job{
		Run: job.Infallible(func(ctx context.Context) { d.inspect(ctx, time.Minute) }),
		Pause: func() time.Duration {
			if d.unknown.Load() || len(d.problems()) > 0 {
				return sooner
			}
			return every
		},
	}
}

// brokers are the lanes whose destinations can be set up to lose what they have accepted. No finding stops a lane.
type brokers []*destination

func newBrokers(sending []relay.LaneConfig, log *slog.Logger) (all brokers) {
	for _, l := range sending {
		if e, ok := l.Exporter.(exporter.Broker); ok {
			d := &destination{name: l.Name, check: "check of the broker", log: log.With("lane", l.Name)}
			d.ask = func(ctx context.Context) ([]problem.Case, error) { return lanes.Check(ctx, e, accounts.Broker), nil }
			d.tell = func(found []problem.Case, _ error) { d.note(found) }
			all = append(all, d)
		}
	}
	return all
}

// jobs check each broker now and every hour, or every minute while it has an error.
func (all brokers) jobs() (jobs []job.Job) {
	for _, b := range all {
		jobs = append(jobs, b.job(time.Hour, time.Minute))
	}
	return jobs
}

// once checks all brokers briefly.
func (all brokers) once(ctx context.Context) {
	var checking crash.Group
	for _, b := range all {
		checking.Go(func() { b.inspect(ctx, firstLook) })
	}
	checking.Wait()
}

func (all brokers) problems() (found []problem.Case) {
	for _, b := range all {
		found = append(found, b.problems()...)
	}
	return found
}
