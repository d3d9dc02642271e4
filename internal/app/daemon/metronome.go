package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe/account"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/reconcile"
)

// inspect returns the issues of the billable metrics. A token that may not read them is no error: it may still send.
func (l *metronomeLane) inspect(ctx context.Context) (issues []account.Issue, err error) {
	found, err := l.exporter.Inspect(ctx)
	if errors.Is(err, reconcile.ErrDenied) {
		return []account.Issue{{Severity: account.Warning, Code: "meters_unreadable", Detail: "the billable metrics aren't checked: " + err.Error(),
			Hint: "correct metronome.token, unless it is meant for ingesting only"}}, nil
	}
	for _, f := range found {
		severity := account.Warning
		if f.Severity == exporter.Error {
			severity = account.Error
		}
		issues = append(issues, account.Issue{Severity: severity, Code: f.Code, Meter: f.Event, Detail: f.What, Hint: f.Fix})
	}
	return issues, err
}

// job checks the metrics every so often: sooner while they aren't known to be right.
func (l *metronomeLane) job(every time.Duration) job.Job {
	pause := func() time.Duration {
		if found := l.issues.Load(); found == nil || l.unknown.Load() || len(broken(*found)) > 0 {
			return every / 12
		}
		return every
	}
	return job.Job{First: pause(), Pause: pause, Run: job.Infallible(func(ctx context.Context) {
		if found, err := l.inspect(ctx); ctx.Err() == nil {
			l.report(found, err)
		}
	})}
}
