package status

import (
	"net/http"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/app/web/charts"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// lanePage answers whether a lane sends, and why not.
type lanePage struct {
	*admin.Lane
	Name          string
	Flow          *admin.Flow
	Timeline      *charts.Timeline
	Rate, Answers *charts.Chart
	Total         charts.Sample // of the timeline
	Order         string
	Blocked       []relay.Trouble
	// Report is that of the first relay that has one. The figures after it are of all that have.
	Report                           *monitor.LaneReport
	InFlight, Room, Window, Isolated int
	LastSuccess                      *time.Time
}

var orderWords = map[machine.Order]string{
	"":                  "best effort: no item waits for another",
	machine.BestEffort:  "best effort: no item waits for another",
	machine.PerKey:      "per key: an item waits for earlier ones with its order key",
	machine.PerSource:   "per source: an item waits for earlier ones of its source",
	machine.StopTheLine: "stop the line: one item at a time, and a failed item blocks the lane until you resolve it",
}

// firstLane leads to the first lane that stands still, or else to the first.
func (c *site) firstLane(r *http.Request) (*web.View, error) {
	f, err := c.Read.Flow(r.Context())
	if err != nil {
		return nil, err
	}
	if len(f.Lanes) == 0 {
		return nil, web.NotFound("There is no lane yet: configure one, and start weir run.")
	}
	i := slices.IndexFunc(f.Lanes, func(l *admin.Lane) bool { return l.Color() != "" })
	return &web.View{Redirect: c.Link(web.Below("/lanes", f.Lanes[max(0, i)].Lane))}, nil
}

func (c *site) lane(r *http.Request) (*web.View, error) {
	t, err := charts.ReadTimeline(c.Site, r, r.URL.Query().Get("span"))
	if err != nil {
		return nil, err
	}
	p := &lanePage{Name: r.PathValue("lane"), Timeline: t}
	if p.Flow, err = c.Read.Flow(r.Context()); err != nil {
		return nil, err
	}
	i := slices.IndexFunc(p.Flow.Lanes, func(l *admin.Lane) bool { return l.Lane == p.Name })
	if i < 0 {
		return nil, web.NotFound("There is no lane %q: no relay has it, and no item waits for it.", p.Name)
	}
	p.Lane = p.Flow.Lanes[i]
	p.Order = orderWords[p.Settings.Order]
	steps := t.Of(p.Name)
	p.Rate, p.Answers = t.Chart(steps, charts.SentCurve), t.Chart(steps, charts.AnswerCurve)
	p.Total = t.Over(steps, 0, t.Steps)
	for _, member := range p.Flow.Relays {
		if _, has := member.Lanes[p.Name]; has && member.Report != nil {
			p.add(member.Report)
		}
	}
	return &web.View{Title: "Lane " + p.Name, Data: p, Live: "main"}, nil
}

func (p *lanePage) add(r *monitor.Report) {
	l := r.Lanes[p.Name]
	if p.Report == nil {
		p.Report = &l
	}
	p.InFlight += l.InFlight
	p.Room += max(l.Concurrency, l.Window) * l.Batch
	p.Window += l.Window
	p.Isolated = max(p.Isolated, l.Isolated)
	if l.LastSuccess != nil && (p.LastSuccess == nil || l.LastSuccess.After(*p.LastSuccess)) {
		p.LastSuccess = l.LastSuccess
	}
	if r.Away != "" {
		p.Blocked = append(p.Blocked, relay.Trouble{Step: relay.StepHome, Error: r.Away})
	}
	for _, t := range r.Troubles {
		if t.Blocks() && (t.Lane == "" || t.Lane == p.Name) {
			p.Blocked = append(p.Blocked, t)
		}
	}
}

// callTable is a table of calls that have failed.
type callTable struct {
	Caption string
	Calls   []relay.FailedCall
}

func (*lanePage) Calls(caption string, calls []relay.FailedCall) callTable {
	return callTable{Caption: caption, Calls: calls}
}
