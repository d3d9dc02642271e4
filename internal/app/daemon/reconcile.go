package daemon

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/reconcile"
)

// reconcilers returns the reconcilers of the lanes that bill, by lane. Where reconciling is off, they only compare
// items that a failover leaves in doubt, and keep the gauges; without raw usage and webhooks such a lane has none.
func (s *billingLanes) reconcilers(c *config.Config, pool *connect.Pool, registry prometheus.Registerer) (map[string]*reconcile.Reconciler, error) {
	if !lanes.Afterwards(c) && !c.ConfirmsAny() {
		return nil, nil
	}
	metrics, err := reconcile.NewMetrics(registry)
	if err != nil {
		return nil, err
	}
	out := map[string]*reconcile.Reconciler{}
	for _, l := range s.lanes {
		settings := lanes.Reconciling(c, pool, l.name, l.Records, s.log)
		settings.Databases, settings.Metrics = lanes.Databases(s.all), metrics
		if !c.Confirms(l.name) {
			if !lanes.Afterwards(c) {
				continue
			}
			settings.OnlyInDoubt = true
		}
		if l.Poll != nil {
			l.Poll(&settings, pool)
		}
		made, err := reconcile.New(settings)
		if err != nil {
			return nil, fmt.Errorf("lane %s: %w", l.name, err)
		}
		out[l.name] = made
	}
	return out, nil
}

// webhooks listens for the providers' webhooks, if http.webhooks is set.
func (s *billingLanes) webhooks(c *config.Config) (*listener, error) {
	if c.HTTP.Webhooks == "" {
		return &listener{}, nil
	}
	var all []lanes.Billing
	for _, l := range s.lanes {
		all = append(all, l.Billing)
	}
	handler, hearing := lanes.Webhooks(s.all, all, s.log)
	l, err := bind(c.HTTP.Webhooks, "http.webhooks, or off", handler, s.log)
	if err == nil {
		s.log.Info("listening for webhooks", "address", l.address(), "lanes", hearing)
	}
	return l, err
}
