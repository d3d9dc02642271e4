package daemon

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/reconcile"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/usage/count"
)

// record keeps in the database what the console and weir top show of a relay, until ctx ends.
func record(ctx context.Context, c *config.Config, pool *connect.Pool, r *relay.Relay, usage worker, reconcilers map[string]*reconcile.Reconciler, problems func() []monitor.Problem, log *slog.Logger) {
	recorder := &monitor.Recorder{DB: pool, Status: r.Status, Problems: problems, Redact: c.Redact, Logger: log}
	recorder.Verifying = func(lane string) *monitor.Verifying {
		if !c.Confirms(lane) {
			return nil
		}
		return monitor.VerifyingAfter(reconcilers[lane].Failure(), c.ReconcileRequired())
	}
	if counter, counts := usage.(interface{ Status() count.Status }); counts {
		recorder.Usage = counter.Status
	}
	auditor := &monitor.Auditor{DB: pool, Changes: recorder.Changes, Events: map[string]string{}, Slot: c.Replication.Slot, Logger: log}
	for name, m := range c.Usage.Meters {
		auditor.Events[name] = cmp.Or(m.Event, name)
		if s, ok := c.Lanes[m.Lane].Settings.(*stripe.Settings); ok && m.Feature != "" {
			auditor.Events[name] = s.Mapping.Features[m.Feature].Meter
		}
	}
	var both crash.Group
	both.Go(func() { recorder.Run(ctx) })
	both.Go(func() { auditor.Run(ctx) })
	both.Wait()
}
