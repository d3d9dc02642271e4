package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter/stripe/reports"
	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/retention"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/internal/core/provider"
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

	stuck atomic.Pointer[[]health.Problem] // lanes whose old items the latest round has left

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
	r.stuck.Store(new([]health.Problem))
	registry.MustRegister(r.removed, r.failing, r.unconfirmed)
	for _, rule := range c.Removals() {
		r.lanes = append(r.lanes, retention.Lane{Store: r.store, Rule: rule})
	}
	return r
}

// jobs returns a job for each table, so that one that fails doesn't hold up the others.
func (r *remover) jobs() []job.Job {
	var lock sync.Mutex
	from := func(table string, remove func(context.Context) (int64, error)) job.Job {
		return job.Job{
			Failure: "old rows of " + table + " aren't removed",
			Code:    "retention.failing",
			Every:   r.settings.Retention.Interval,
			Ready:   r.ready,
			Lock:    &lock,
			Run: func(ctx context.Context) error {
				n, err := remove(ctx)
				r.failing.WithLabelValues(table).Set(oneIf(err != nil && ctx.Err() == nil))
				r.note(ctx, table, n)
				return err
			},
		}
	}
	return []job.Job{
		from("inbox", r.messages),
		from("usage_events", func(ctx context.Context) (int64, error) {
			return ingest.Forget(ctx, r.pool, r.settings.Usage.DedupeWindow)
		}),
		from("attempts", func(ctx context.Context) (int64, error) {
			return retention.Attempts(ctx, r.store, r.settings.Retention.History)
		}),
		from("items", r.items),
	}
}

// ready reports whether rows may be removed. In a copy, what earlier rounds have found is forgotten.
func (r *remover) ready() bool {
	if r.atHome() {
		return true
	}
	r.unconfirmed.Reset()
	r.stuck.Store(new([]health.Problem))
	return false
}

func (r *remover) note(ctx context.Context, table string, removed int64) {
	r.removed.WithLabelValues(table).Add(float64(removed))
	if removed > 0 {
		r.log.Info("removed old rows", "table", table, "rows", removed)
		text := fmt.Sprintf("Retention removed old rows of `%s`: %d.", table, removed)
		_ = monitor.Note(ctx, r.pool, monitor.Event{Kind: "retention", Text: text, By: r.settings.Relay.Owner}) // the log has it too
	}
}

func (r *remover) problems() []health.Problem { return *r.stuck.Load() }

func (r *remover) items(ctx context.Context) (removed int64, failed error) {
	if len(r.lanes) == 0 {
		return 0, nil
	}
	_, unasked, err := r.settings.RemovalsIn(ctx, r.pool)
	if err != nil {
		return 0, err
	}
	var stuck []health.Problem
	defer r.stuck.Store(&stuck)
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
		if l.Unconfirmed > 0 {
			stuck = append(stuck, health.New("retention.unconfirmed", health.Warn, "`weir retention` shows the lane's rule",
				"old items of lane %s aren't removed, since nothing has confirmed them", l.Rule.Lane))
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
		if provider.Of(lane.Type).Reports && lanes.Afterwards(r.settings) {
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
