package status

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/app/web/charts"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// overviewPage answers whether usage flows, what to do, and whether the money is safe.
type overviewPage struct {
	*admin.Overview
	Settings  *config.Config
	Timeline  *charts.Timeline
	Events    []monitor.Event
	EventsErr error
	States    []machine.State

	Latency                           relay.Histogram // since LatencySince
	LatencySince                      time.Time
	Throughput, Heat, Ages, Lag, Kept *charts.Chart
}

func (c *site) overview(r *http.Request) (*web.View, error) {
	t, err := charts.ReadTimeline(c.Site, r, r.URL.Query().Get("span"))
	if err != nil {
		return nil, err
	}
	p := &overviewPage{Settings: c.Read.Settings, Timeline: t}
	if p.Overview, err = c.Overview(r.Context(), web.GlanceOf(r)); err != nil {
		return nil, err
	}
	var lanes []map[machine.State]int64
	for _, l := range p.Lanes {
		lanes = append(lanes, p.Items(l))
	}
	p.States = shownStates(p.OnlyMessages(), lanes)
	p.Events, p.EventsErr = monitor.ReadEvents(r.Context(), c.Read, 8)
	p.Retitle(p.EventsErr, t.Err)
	p.Latency = t.Over(t.All, t.Steps-2, 2).Latency
	p.LatencySince = t.At(t.Steps - 2)
	p.Throughput, p.Heat, p.Ages = t.Chart(t.All, charts.SentCurve, charts.CommittedCurve), t.Heat(), t.Chart(t.All, charts.OldestCurve)
	p.Lag, p.Kept = t.Chart(t.Of(""), charts.LagCurve), t.Chart(t.Of(""), charts.KeptCurve)
	p.Throughput.Tall = true
	return &web.View{Data: p, Live: "main"}, nil
}

// LargestGroup returns the group of the queue that a problem is about, if one preview is all that its advice names.
// Otherwise it returns nil, and the problem leads to the queue.
func (p *overviewPage) LargestGroup(n problem.Case) *admin.Group {
	if !n.Is(delivery.Queued) || p.Queue == nil || len(p.Queue.Groups) == 0 {
		return nil
	}
	g := &p.Queue.Groups[0]
	if !slices.Equal(g.Remedies(), []admin.Remedy{{Act: g.Act}}) {
		return nil
	}
	return g
}

// Resumes reports whether resuming its lane ends a problem.
func (*overviewPage) Resumes(n problem.Case) bool {
	return slices.Contains(n.Kind().Answers, delivery.Resume)
}

// Items returns the numbers of a lane's items for the table of states.
func (p *overviewPage) Items(l *admin.Lane) map[machine.State]int64 {
	return p.Queue.Shown(l.Lane, l.States)
}

// UsageRows returns the rows of usage that were counted in a second since LatencySince, or nil if that isn't known.
func (p *overviewPage) UsageRows() *float64 {
	t := p.Timeline
	if t.Err != nil || !p.Runs() {
		return nil
	}
	return new(t.Over(t.Of(""), t.Steps-2, 2).RowsPerSecond())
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
	return web.Number(float64(1000*confirmed/taken)/10) + " %"
}

// Oldest returns the lane with the longest lag of delivery, or nil if nothing waits.
func (p *overviewPage) Oldest() *admin.Lane {
	open := slices.DeleteFunc(slices.Clone(p.Lanes), func(l *admin.Lane) bool { return l.WaitingSince() == nil })
	if len(open) == 0 {
		return nil
	}
	return slices.MinFunc(open, func(a, b *admin.Lane) int { return a.WaitingSince().Compare(*b.WaitingSince()) })
}

// FirstPaused returns the first lane that is paused or can't send, or nil.
func (p *overviewPage) FirstPaused() *admin.Lane {
	for _, l := range p.Lanes {
		if l.Paused != nil || l.PausedBy != nil {
			return l
		}
	}
	return nil
}

// ReplicationLag returns the leader's lag in seconds, or "" if it isn't known. An idle leader
// reports no lag up to a second, so the result is then that bound.
func (p *overviewPage) ReplicationLag() string {
	leader := p.Leader()
	if leader == nil || !p.Slot.Active { // a report outlasts a relay that has died
		return ""
	}
	stream := leader.Report.Stream
	if stream.LagBytes == nil {
		return "1 s"
	}
	return web.Rounded(stream.LagSeconds) + " s"
}

// LatencyAt returns a quantile of the latency, as exactly as it is known.
func (p *overviewPage) LatencyAt(q float64) string {
	estimate := p.Latency.Quantile(q)
	return cmp.Or(charts.LatencyRange(estimate), web.Span(estimate))
}

// Delivered returns how many of the stored items the destinations have taken, or nil if that isn't known.
func (p *overviewPage) Delivered() *int64 {
	if !p.Counts() {
		return nil
	}
	var n int64
	for _, l := range p.Lanes {
		n += l.States[machine.Accepted] + l.States[machine.Confirmed]
	}
	return &n
}

// Open returns how many items are still to be sent, or nil if that isn't known.
func (p *overviewPage) Open() *int64 {
	n := new(int64)
	for _, l := range p.Lanes {
		n = plus(n, l.Waiting)
	}
	return n
}

// Capped reports whether a lane without a relay has more items than were counted.
func (p *overviewPage) Capped() bool {
	return slices.ContainsFunc(p.Lanes, func(l *admin.Lane) bool { return !l.Runs() && l.Waiting == nil })
}

// gate is what a lane's breaker has let through.
type gate struct {
	Lane, Words string
	Boxes       []charts.Box
}

// Gates returns a gate for each lane.
func (p *overviewPage) Gates() (all []gate) {
	t := p.Timeline
	for _, l := range p.Lanes {
		steps := t.Of(l.Lane)
		var open, shut, probes []charts.Box
		for i, u := range steps {
			switch {
			case !u.At.IsZero():
				open = charts.Joined(open, t.Box("open", i, 1))
			case !l.Runs() && l.Since != nil && l.Since.Before(t.At(i+1)):
				open = charts.Joined(open, t.Box("none", i, 1))
			}
			if u.PausedSeconds > 0 {
				shut = charts.Joined(shut, t.Box("shut", i, 1))
			}
			if u.Probes > 0 {
				probes = append(probes, t.Box("probe", i, .15))
			}
		}
		sum := t.Over(steps, 0, t.Steps)
		g := gate{l.Lane, "sent " + web.Plural(sum.Sent, "item"), slices.Concat(open, shut, probes)}
		if sum.PausedSeconds > 0 {
			g.Words += "; stopped for about " + web.Span(time.Duration(max(1, sum.PausedSeconds))*time.Second)
		}
		if sum.Probes > 0 {
			g.Words += ", tried " + web.Plural(sum.Probes, "time")
		}
		if !l.Runs() {
			g.Words += "; " + l.Standstill()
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
