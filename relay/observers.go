package relay

import "log/slog"

// observers are the consumers of a lane's events.
type observers struct {
	metrics  *laneMetrics
	hooks    *hookCaller // nil without hooks
	notices  notices
	pace     pace
	activity activity
}

func newObservers(c LaneConfig, m *metrics, h Hooks, log *slog.Logger) *observers {
	labels := newCodeLabels(c.Exporter)
	return &observers{metrics: m.lane(c.Name, labels), hooks: newHookCaller(h), notices: notices{log: log.With("lane", c.Name), labels: labels}}
}

// emit passes an event to each observer, and returns when all have seen it. Any goroutine of the lane may call it.
//
// It calls each observer directly, since a call through an interface would make the event escape to the heap.
func (o *observers) emit(e event) {
	o.metrics.on(e)
	if o.hooks != nil {
		o.hooks.on(e)
	}
	o.notices.on(e)
	o.pace.on(e)
	o.activity.on(e)
}
