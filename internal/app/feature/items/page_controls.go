package items

import (
	"net/http"
	"net/url"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/purpose"
)

// laneButtons are the commands that the page of controls runs, by their keys.
var laneButtons = map[string]*problem.Answer{
	"pause":  {Verb: "pause the lane", Command: "pause"},
	"resume": delivery.Resume,
}

// controlsPage lets a person pause, resume and retry a lane, and replay its messages.
type controlsPage struct {
	Lanes      []controlledLane
	Paused     int
	Replayable []string // the lanes of messages

	Query     url.Values // what the form for a replay begins with
	ReadOnly  bool
	FormToken string
}

type controlledLane struct {
	Name      string
	Pause     *control.Pause
	Uncounted bool // counting took too long, which mustn't keep anybody from pausing the lane
	monitor.OpenItems
}

// mostCounted limits the open items of a lane that the page reads.
const mostCounted = 10_000

// More reports whether the lane may have more items than were counted.
func (l controlledLane) More() bool { return l.Waiting+l.InFlight == mostCounted }

// replayFields are those of the form for a replay.
var replayFields = []string{"lane", "since", "until", "kind", "tenant"}

// replayFilter returns what a request has entered in the form for a replay.
func replayFilter(r *http.Request) url.Values {
	entered := url.Values{}
	for _, field := range replayFields {
		entered[field] = r.PostForm[field]
	}
	return entered
}

func (c *site) controls(r *http.Request) (*web.View, error) {
	ctx := r.Context()
	query := r.URL.Query()
	if _, wrong := c.filter(r, query); wrong != nil { // a refused replay leads here, to its form alone
		p := &controlsPage{Query: query, Replayable: query["lane"], FormToken: web.UserOf(r).FormToken}
		return (&web.View{Data: p}).Refuse(wrong)
	}
	lanes, err := purpose.Read(ctx, c.Read, c.Read.Settings)
	if err != nil {
		return nil, err
	}
	controls, err := control.Read(ctx, c.Read)
	if err != nil {
		return nil, err
	}
	from := monitor.ReadOpenFrom(ctx, c.Read)
	p := &controlsPage{Query: query, ReadOnly: web.GlanceOf(r).ReadOnly, FormToken: web.UserOf(r).FormToken}
	for name, asked := range controls {
		if _, listed := lanes[name]; !listed && asked.Pause != nil {
			lanes[name] = purpose.Lane{}
		}
	}
	for name, known := range sorted.Map(lanes) {
		l := controlledLane{Name: name, Pause: controls[name].Pause}
		l.OpenItems, err = monitor.ReadOpenItems(ctx, c.Read, name, from[name], mostCounted)
		const queryCanceled = "57014"
		l.Uncounted = pgerr.Is(err, queryCanceled)
		if err != nil && !l.Uncounted {
			return nil, err
		}
		p.Lanes = append(p.Lanes, l)
		if l.Pause != nil {
			p.Paused++
		}
		if known.OnlyMessages() {
			p.Replayable = append(p.Replayable, name)
		}
	}
	return &web.View{Data: p, Live: "controlled"}, nil
}
