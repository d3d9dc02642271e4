package admin

import (
	"regexp"
	"testing"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/machine"
)

// A higher concurrency is advised only if the lane's own calls are all that holds it back.
func TestAdviceOnBusyCalls(t *testing.T) {
	now := time.Unix(1e9, 0)
	advised := regexp.MustCompile(`lanes\.hooks\.webhook\.concurrency\D*(\d*)`)
	type report = monitor.LaneReport
	for name, c := range map[string]struct {
		change func(*Lane, *report)
		value  string
		needs  bool
	}{
		"for a minute":       {change: func(*Lane, *report) {}, value: "188"},
		"for an hour":        {change: func(l *Lane, _ *report) { *l.Since = now.Add(-time.Hour) }, value: "188", needs: true},
		"nothing new comes":  {change: func(l *Lane, _ *report) { *l.Committed = 0 }, value: "64"},
		"two relays":         {change: func(l *Lane, _ *report) { l.Relays, l.Sent = append(l.Relays, l.Relays[0]), new(64.0) }, value: "94"},
		"a short burst":      {change: func(l *Lane, _ *report) { *l.Since = now }},
		"one old retry":      {change: func(l *Lane, _ *report) { l.States[machine.Pending] = 40 }},
		"a few busy keys":    {change: func(_ *Lane, r *report) { r.Calls = 3 }},
		"a slowing receiver": {change: func(_ *Lane, r *report) { r.Window, r.Calls = 8, 8 }},
		"at its rate":        {change: func(_ *Lane, r *report) { r.Rate = 35 }},
		"calls fail":         {change: func(_ *Lane, r *report) { r.Isolated = 1 }},
	} {
		r := &report{Sent: 32, InFlight: 32, Calls: 31.5, Window: 32, Concurrency: 32, Batch: 1}
		l := &Lane{
			Lane: "hooks", Since: new(now.Add(-time.Minute)),
			Settings:  home.Lane{Type: "webhook"},
			States:    map[machine.State]int64{machine.Pending: 7000},
			Committed: new(150.0),
			Sent:      &r.Sent,
			Relays:    []LaneRelay{{Report: r}},
		}
		c.change(l, r)
		f := &Flow{Now: now, Checkpoint: &checkpoint.Checkpoint{}, Slot: &Slot{}}
		f.Slot.Active = true
		f.add(l)
		value := ""
		if l.Delay != nil {
			if m := advised.FindStringSubmatch(l.Delay.Fix); m != nil {
				value = m[1]
			}
		}
		if needs := l.Color() != ""; value != c.value || needs != c.needs || value != "" && !l.Delay.Is(delivery.Behind) {
			t.Errorf("%s: got %+v", name, l.Delay)
		}
	}
}
