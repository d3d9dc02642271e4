package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/relay"
)

// drain is weir run --once: it enqueues and sends what is due, and compares invoices. It also sends what that carries.
func (w *work) drain(ctx context.Context, runner *job.Runner, invoices *invoiceKeepers) error {
	slots, _ := checkpoint.Forgotten(ctx, w.Pool, "") // if the database fails, Drain says so
	for _, s := range slots {
		w.log.Warn("Postgres keeps WAL for a replication slot that weir run --once doesn't read",
			"slot", s.Name, "retained_bytes", s.RetainedBytes, "fix", s.Fix())
	}
	steps := w.enqueue
	if w.with.Flush && len(w.Settings.Usage.Meters) > 0 {
		steps = flushing(w.Pool, steps)
	}
	n, err := w.relay.Drain(ctx, steps...)
	runner.Once(ctx, invoices.jobs()...)
	if invoices.carried && err == nil {
		var more relay.PassResult
		more, err = w.relay.Drain(ctx)
		n.Accepted, n.Retried, n.Uncertain = n.Accepted+more.Accepted, n.Retried+more.Retried, n.Uncertain+more.Uncertain
		n.Rejected, n.Quarantined = n.Rejected+more.Rejected, n.Quarantined+more.Quarantined
	}
	w.log.Info("ran once", "accepted", n.Accepted, "retried", n.Retried, "uncertain", n.Uncertain, "rejected", n.Rejected, "quarantined", n.Quarantined)
	return err
}

// step enqueues what is due.
type step = func(context.Context) error

// flushing returns steps that also enqueue the usage of open windows.
func flushing(db *connect.Pool, steps []step) []step {
	request := func(ctx context.Context) error { return pass.RequestFlushes(ctx, db) }
	return slices.Concat(steps, []step{request}, steps)
}

// Enqueue makes items of all usage and subscribed rows in a test database. It sends nothing, and asks no provider.
func Enqueue(ctx context.Context, db *connect.Pool, c *config.Config, log *slog.Logger) error {
	steps := []step{newSubscriptions(c.Subscriptions, db, log).once}
	if len(c.Usage.Meters) > 0 {
		plans := []count.Plan{{Relay: "weir test", Meters: describeMeters(c, nil)}}
		counter := &count.Counter{DB: db, Plans: func() []count.Plan { return plans }, Logger: log}
		counter.Answers = c.MeterAnswers
		counter.Admit = func(ctx context.Context) ([]string, error) { // a test must not pass by other settings than its own
			questions, err := c.MeterQuestions(ctx, db)
			if len(questions) > 0 {
				err = fmt.Errorf("usage.meters could bill wrongly: %s. %s", questions[0].Text, questions[0].Fix)
			}
			return nil, err
		}
		payers := func(ctx context.Context) error {
			return readPayers(ctx, db, newMirror(c, db), slices.Collect(maps.Keys(c.Lanes)))
		}
		var counting []step
		if len(c.Usage.Tables) > 0 {
			counting = append(counting, (&follow.Upkeep{DB: db}).Once)
		}
		counting = append(counting, payers, counter.Once)
		steps = append(steps, flushing(db, counting)...)
	}
	for _, do := range steps {
		if err := do(ctx); err != nil {
			return err
		}
	}
	return nil
}
