package console

import (
	"net/http"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// overviewPage answers what to do, whether the money is safe, and whether it flows.
type overviewPage struct {
	*admin.Overview
	Settings  *config.Config
	Timeline  *timeline
	Events    []monitor.Event
	EventsErr error
	States    []machine.State

	Latency                           relay.Histogram // since LatencySince
	LatencySince                      time.Time
	Throughput, Heat, Ages, Lag, Kept *chart
}

func (c *Console) overview(r *http.Request) (*view, error) {
	t, err := c.timeline(r, r.URL.Query().Get("span"))
	if err != nil {
		return nil, err
	}
	p := &overviewPage{Settings: c.read.Settings, Timeline: t, States: machine.States[:]}
	if p.Overview, err = c.read.Overview(r.Context()); err != nil {
		return nil, err
	}
	p.Events, p.EventsErr = monitor.ReadEvents(r.Context(), c.read, 8)
	p.Latency = t.over(t.all, t.steps-2, 2).Latency
	p.LatencySince = t.at(t.steps - 2)
	p.Throughput, p.Heat, p.Ages = t.chart(t.all, sentCurve, committedCurve), t.heat(), t.chart(t.all, oldestCurve)
	p.Lag, p.Kept = t.chart(t.of(""), lagCurve), t.chart(t.of(""), keptCurve)
	p.Throughput.Tall = true
	return &view{Data: p, Live: "main"}, nil
}

// Closes returns when the next invoice closes for which something waits, or nil.
func (p *overviewPage) Closes() (first *time.Time) {
	for _, n := range p.Needs {
		if n.By != nil && !n.Resend && n.By.After(p.Now) && (first == nil || n.By.Before(*first)) {
			first = n.By
		}
	}
	return first
}

// Confirmed returns the share of the items that Stripe took which its sums have confirmed, rounded down, or "".
func (p *overviewPage) Confirmed() string {
	var confirmed, taken int64
	for _, l := range p.Lanes {
		if p.Safety != nil && slices.Contains(p.Safety.Compared, l.Lane) || l.States[machine.Confirmed] > 0 {
			confirmed += l.States[machine.Confirmed]
			taken += l.States[machine.Confirmed] + l.States[machine.Accepted]
		}
	}
	if taken == 0 || !p.Counts() {
		return ""
	}
	return number(float64(1000*confirmed/taken)/10) + " %"
}

// Oldest returns up to three lanes that have open items, first that with the oldest.
func (p *overviewPage) Oldest() []*admin.Lane {
	open := slices.DeleteFunc(slices.Clone(p.Lanes), func(l *admin.Lane) bool { return l.Since == nil })
	slices.SortFunc(open, func(a, b *admin.Lane) int { return a.Since.Compare(*b.Since) })
	return open[:min(3, len(open))]
}

// Capped reports whether a lane without a relay has more items than were counted.
func (p *overviewPage) Capped() bool {
	return slices.ContainsFunc(p.Lanes, func(l *admin.Lane) bool { return !l.Runs() && l.Waiting == nil })
}

// gate is what a lane's breaker has let through.
type gate struct {
	Lane, Words string
	Boxes       []box
}

// Gates returns a gate for each lane.
func (p *overviewPage) Gates() (all []gate) {
	t := p.Timeline
	for _, l := range p.Lanes {
		steps := t.of(l.Lane)
		var open, shut, probes []box
		for i, u := range steps {
			switch {
			case !u.At.IsZero():
				open = joined(open, t.box("open", i, 1))
			case !l.Runs() && l.Since != nil && l.Since.Before(t.at(i+1)):
				open = joined(open, t.box("none", i, 1))
			}
			if u.PausedSeconds > 0 {
				shut = joined(shut, t.box("shut", i, 1))
			}
			if u.Probes > 0 {
				probes = append(probes, t.box("probe", i, .15))
			}
		}
		sum := t.over(steps, 0, t.steps)
		g := gate{l.Lane, "sent " + plural(sum.Sent, "item"), slices.Concat(open, shut, probes)}
		if sum.PausedSeconds > 0 {
			g.Words += "; paused about " + span(time.Duration(max(1, sum.PausedSeconds))*time.Second)
		}
		if sum.Probes > 0 {
			g.Words += ", tried " + plural(sum.Probes, "time")
		}
		if !l.Runs() {
			g.Words += "; no relay runs it"
		}
		all = append(all, g)
	}
	return all
}

// Limit returns how much log the slot may keep before the relay or the server gives it up, or 0.
func (p *overviewPage) Limit() int64 {
	limit := p.Settings.Replication.MaxRetainedWAL
	if safe := p.Slot.SafeBytes; safe != nil && (limit == 0 || p.Slot.RetainedBytes+*safe < limit) {
		return p.Slot.RetainedBytes + *safe
	}
	return limit
}
