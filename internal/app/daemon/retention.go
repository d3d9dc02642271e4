package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter/stripe/reports"
	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/retention"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/usage/ingest"
)

// remover removes the rows that the settings say are old enough.
type remover struct {
	settings *config.Config
	pool     *connect.Pool
	store    *machine.Store
	lanes    []retention.Lane
	atHome   func() bool // false in a copy, which somebody may have restored for the sake of its old rows
	log      *slog.Logger

	problems atomic.Pointer[[]monitor.Problem] // of the latest round

	removed              *prometheus.CounterVec
	failing, unconfirmed *prometheus.GaugeVec
}

func newRemover(c *config.Config, pool *connect.Pool, atHome func() bool, log *slog.Logger, registry prometheus.Registerer) *remover {
	r := &remover{
		settings: c, pool: pool, store: machine.NewStore(pool, c.Policy), atHome: atHome, log: log,
		removed: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "weir", Subsystem: "retention", Name: "removed_total",
			Help: "Rows that this relay has removed because of their age."}, []string{"table"}),
		failing: prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: "weir", Subsystem: "retention", Name: "failing",
			Help: "1 if this relay's last try to remove old rows failed."}, []string{"table"}),
		unconfirmed: prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: "weir", Subsystem: "retention", Name: "unconfirmed_items",
			Help: "Items that are older than their lane keeps them, and stay because nothing has confirmed them. Counted 10,000 items at a time."}, []string{"exporter"}),
	}
	r.problems.Store(new([]monitor.Problem))
	registry.MustRegister(r.removed, r.failing, r.unconfirmed)
	for _, rule := range c.Removals() {
		r.lanes = append(r.lanes, retention.Lane{Store: r.store, Rule: rule})
	}
	return r
}

// run removes rows as soon as the relay knows its database, and then at every interval, until ctx ends.
func (r *remover) run(ctx context.Context) {
	if wait.Until(ctx, 250*time.Millisecond, func() (bool, error) { return r.atHome(), nil }) == nil {
		every(ctx, r.settings.Retention.Interval, r.round)
	}
}

// round removes what is due. A table that fails doesn't hold up the others.
func (r *remover) round(ctx context.Context) {
	var problems []monitor.Problem
	defer r.problems.Store(&problems)
	if !r.atHome() {
		r.unconfirmed.Reset()
		return
	}
	from := func(table string, remove func() (int64, error)) {
		n, err := remove()
		r.removed.WithLabelValues(table).Add(float64(n))
		if n > 0 {
			r.log.Info("removed old rows", "table", table, "rows", n)
			text := fmt.Sprintf("Retention removed old rows of `%s`: %d.", table, n)
			_ = monitor.Note(ctx, r.pool, monitor.Event{Kind: "retention", Text: text, By: r.settings.Relay.Owner}) // the log has it too
		}
		switch {
		case err == nil:
			r.failing.WithLabelValues(table).Set(0)
		case ctx.Err() == nil:
			r.failing.WithLabelValues(table).Set(1)
			problems = append(problems, monitor.Problem{Kind: "retention", Level: monitor.Warn,
				Text: fmt.Sprintf("old rows of %s aren't removed: %v", table, err), Fix: "the relay tries again by itself; weir migrate roles grants what it lacks"})
			r.log.Warn("old rows are not removed; trying again later", "table", table, "error", err, "hint", "run weir doctor")
		}
	}
	from("inbox", func() (int64, error) { return r.messages(ctx) })
	from("usage_events", func() (int64, error) { return ingest.Forget(ctx, r.pool, r.settings.Usage.DedupeWindow) })
	from("attempts", func() (int64, error) { return retention.Attempts(ctx, r.store, r.settings.Retention.History) })
	from("items", func() (int64, error) { return r.items(ctx) })
	for _, l := range r.lanes {
		if l.Unconfirmed > 0 {
			problems = append(problems, monitor.Problem{Kind: "retention", Level: monitor.Warn, Fix: "`weir retention` shows the lane's rule",
				Text: fmt.Sprintf("old items of lane %s aren't removed, since nothing has confirmed them", l.Rule.Lane)})
		}
	}
}

func (r *remover) items(ctx context.Context) (removed int64, failed error) {
	if len(r.lanes) == 0 {
		return 0, nil
	}
	_, unasked, err := r.settings.RemovalsIn(ctx, r.pool)
	if err != nil {
		return 0, err
	}
	for i := range r.lanes {
		l := &r.lanes[i]
		if slices.Contains(unasked, l.Rule.Lane) {
			continue
		}
		n, err := l.Remove(ctx)
		if removed, failed = removed+n, errors.Join(failed, err); err != nil {
			r.unconfirmed.DeleteLabelValues(l.Rule.Lane)
		} else {
			r.unconfirmed.WithLabelValues(l.Rule.Lane).Set(float64(l.Unconfirmed))
		}
	}
	return removed, failed
}

// messages removes old records of the consumers in the settings, and of weir's own.
func (r *remover) messages(ctx context.Context) (removed int64, failed error) {
	var own config.Consumer
	own.SetDefaults()
	consumers := map[string]config.Consumer{}
	for name, lane := range r.settings.Lanes {
		if lane.Type == "stripe" && lanes.Afterwards(r.settings) {
			consumers[reports.Consumer(name)] = own
		}
	}
	maps.Copy(consumers, r.settings.Inbox.Consumers)
	for name, consumer := range consumers {
		n, err := inbox.Forget(ctx, r.pool, name, consumer.Keep)
		removed, failed = removed+n, errors.Join(failed, err)
	}
	return removed, failed
}

// every calls do now and at every interval, until ctx ends.
func every(ctx context.Context, interval time.Duration, do func(context.Context)) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		do(ctx)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
