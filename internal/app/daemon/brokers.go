package daemon

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/relay"
)

// brokers are the lanes whose destinations can be set up to lose what they have accepted. A process runs the checks of
// weir doctor on each, however many databases it serves. No finding stops a lane.
type brokers []*broker

type broker struct {
	lane     string
	exporter exporter.Broker
	log      *slog.Logger
	found    atomic.Pointer[[]exporter.Finding] // of the latest check; nil before the first
}

func newBrokers(sending []relay.LaneConfig, log *slog.Logger) (all brokers) {
	for _, l := range sending {
		if e, ok := l.Exporter.(exporter.Broker); ok {
			all = append(all, &broker{lane: l.Name, exporter: e, log: log.With("lane", l.Name)})
		}
	}
	return all
}

// jobs check each broker now and every hour, or every minute while it has an error.
func (all brokers) jobs() (jobs []job.Job) {
	for _, b := range all {
		check := func(ctx context.Context) { b.check(ctx, time.Minute) }
		jobs = append(jobs, job.Job{Pause: b.pause, Run: job.Infallible(check)})
	}
	return jobs
}

// once checks all brokers briefly.
func (all brokers) once(ctx context.Context) {
	var checking crash.Group
	for _, b := range all {
		checking.Go(func() { b.check(ctx, firstLook) })
	}
	checking.Wait()
}

func (b *broker) pause() time.Duration {
	if len(b.problems()) > 0 {
		return time.Minute
	}
	return time.Hour
}

// logLevels are those of findings.
var logLevels = map[exporter.Severity]slog.Level{
	exporter.Error: slog.LevelError, exporter.Warning: slog.LevelWarn, exporter.Unchecked: slog.LevelInfo, exporter.OK: slog.LevelInfo,
}

// check logs the findings that are new.
func (b *broker) check(ctx context.Context, patience time.Duration) {
	asking, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	found := b.exporter.Check(asking)
	if ctx.Err() != nil {
		return
	}
	before := *cmp.Or(b.found.Swap(&found), new([]exporter.Finding))
	for _, f := range found {
		switch {
		case slices.Contains(before, f):
		case f.Fix == "":
			b.log.Log(ctx, logLevels[f.Severity], f.What)
		default:
			b.log.Log(ctx, logLevels[f.Severity], f.What, "fix", f.Fix)
		}
	}
}

// problems returns the errors of the latest checks. They may be out of date, so they don't fail weir doctor.
func (all brokers) problems() (found []health.Problem) {
	for _, b := range all {
		found = append(found, b.problems()...)
	}
	return found
}

func (b *broker) problems() (found []health.Problem) {
	for _, f := range *cmp.Or(b.found.Load(), new([]exporter.Finding)) {
		if f.Severity == exporter.Error {
			found = append(found, health.Problem{Code: "account.broker", Level: health.Warn, Fix: f.Fix + "; weir doctor checks again at once",
				Text: fmt.Sprintf("The check of the broker of lane `%s` has found an error: %s", b.lane, f.What)})
		}
	}
	return found
}
