package daemon

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/billing/fromstripe/reports"
	"github.com/weir-relay/weir/internal/billing/reconcile"
)

// reconcile adds the billing lanes' reconcilers, and returns them by lane. Where reconciling is off, they only compare
// items that a failover leaves in doubt, and keep the gauges; without raw usage and webhooks such a lane has none.
func (w *work) reconcile(registry prometheus.Registerer) (map[string]*reconcile.Reconciler, error) {
	c := w.Settings
	if !lanes.Afterwards(c) && !c.ConfirmsAny() {
		return nil, nil
	}
	metrics, err := reconcile.NewMetrics(registry)
	if err != nil {
		return nil, err
	}
	out := map[string]*reconcile.Reconciler{}
	for _, l := range w.accounts.lanes {
		settings := lanes.Reconciling(c, w.Pool, l.name, l.Records, w.log)
		settings.Databases, settings.Metrics = lanes.Databases(w.with.All), metrics
		if !c.Confirms(l.name) {
			if !lanes.Afterwards(c) {
				continue
			}
			settings.OnlyInDoubt = true
		}
		if l.Poll != nil {
			l.Poll(&settings, w.Pool)
		}
		made, err := reconcile.New(settings)
		if err != nil {
			return nil, fmt.Errorf("lane %s: %w", l.name, err)
		}
		out[l.name] = made
		w.loops = append(w.loops, made.Run)
		if c.Confirms(l.name) {
			w.jobs = append(w.jobs, w.newCustomersJob(l.name, made))
		}
	}
	return out, nil
}

// reconcileOnce runs the rounds of sums that are due, and looks up new customers, for weir run --once.
func (w *work) reconcileOnce(ctx context.Context, reconcilers map[string]*reconcile.Reconciler) {
	if !w.atHome() {
		return
	}
	for lane, r := range reconcilers {
		if _, err := r.RunIfDue(ctx); err != nil && ctx.Err() == nil {
			w.log.Warn("reconcile: the comparison with the provider's sums failed; results so far are saved, and a later run goes on",
				"lane", lane, "error", err)
		}
		if !w.Settings.Confirms(lane) || w.lastSent(lane).IsZero() {
			continue
		}
		if err := r.LookUpNewCustomers(ctx); err != nil && ctx.Err() == nil {
			w.log.Warn("weir can't check that the provider knows the new customers", "lane", lane, "error", err)
		}
	}
}

// listenForWebhooks takes the providers' webhooks.
func (p *process) listenForWebhooks(address string) (*listener, error) {
	var hearing []reports.Lane
	for _, l := range p.accounts.lanes {
		if l.Webhook != nil {
			hearing = append(hearing, *l.Webhook)
		}
	}
	log := p.accounts.on(p.All[0]).log
	handler := reports.HandlerOf(lanes.Databases(p.All), hearing, log)
	l, err := bind(address, "http.webhooks, or off", handler, log)
	if err == nil {
		log.Info("listening for webhooks", "address", l.address(), "lanes", len(hearing))
	}
	return l, err
}
