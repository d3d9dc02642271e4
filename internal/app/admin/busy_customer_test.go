package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/machine"
)

// The stream and raw usage are advised only if Stripe's limit for a customer and meter can be what holds a lane back.
func TestAdviceOnABusyCustomer(t *testing.T) {
	now := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		change         func(*Lane, *monitor.LaneReport)
		advised, needs bool
	}{
		"for a minute":    {change: func(*Lane, *monitor.LaneReport) {}, advised: true},
		"for an hour":     {change: func(l *Lane, _ *monitor.LaneReport) { *l.Since = now.Add(-time.Hour) }, advised: true, needs: true},
		"a short burst":   {change: func(l *Lane, _ *monitor.LaneReport) { *l.Since = now }},
		"one old retry":   {change: func(l *Lane, _ *monitor.LaneReport) { l.States[machine.Pending] = 3 }},
		"a webhook":       {change: func(l *Lane, _ *monitor.LaneReport) { l.Settings.Type = "webhook" }},
		"ordered":         {change: func(l *Lane, _ *monitor.LaneReport) { l.Settings.Order = machine.StopTheLine }},
		"with the stream": {change: func(_ *Lane, r *monitor.LaneReport) { r.Batch = 100 }},
		"at its rate":     {change: func(_ *Lane, r *monitor.LaneReport) { r.Rate = 10 }},
		"after an outage": {change: func(_ *Lane, r *monitor.LaneReport) { r.Resumed = now.Add(-5 * time.Second) }},
		"an old outage":   {change: func(_ *Lane, r *monitor.LaneReport) { r.Resumed = now.Add(-time.Hour) }, advised: true},
		"calls fail":      {change: func(_ *Lane, r *monitor.LaneReport) { r.Isolated = 1 }},
	} {
		report := &monitor.LaneReport{Sent: 10, InFlight: 4, Batch: 1, Rate: 950}
		l := &Lane{
			Lane: "eu", Since: new(now.Add(-time.Minute)),
			Settings: home.Lane{Type: "stripe"},
			States:   map[machine.State]int64{machine.Pending: 2000},
			Sent:     &report.Sent,
			Relays:   []LaneRelay{{Report: report}},
		}
		c.change(l, report)
		f := &Flow{Now: now, Checkpoint: &checkpoint.Checkpoint{}, Slot: &Slot{}}
		f.Slot.Active = true
		f.add(l)
		advised := l.Delay != nil && strings.Contains(l.Delay.Fix, "stream")
		needs := l.Color() != ""
		if advised != c.advised || needs != c.needs || advised && !l.Delay.Is(delivery.Behind) {
			t.Errorf("%s: got %+v", name, l.Delay)
		}
	}
}
