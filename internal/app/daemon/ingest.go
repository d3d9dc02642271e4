package daemon

import (
	"context"
	"net/http"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/ingest"
)

// maxProducers limits the connections that bring usage: each client keeps some.
const maxProducers = 1000

// labelledPath is where usage goes if there are several databases.
const labelledPath = "/databases/LABEL/v1/events"

// listenForEvents takes usage over HTTP. It records the events until ctx ends, which must be after the listener is
// closed.
func (p *process) listenForEvents(ctx context.Context, address string) (*listener, error) {
	c := p.Settings
	log := p.Logger
	tokens, err := c.IngestTokens()
	if err != nil {
		return nil, err
	}
	tokens.Changed = lanes.Reread(log, "the token of usage.ingest")
	meters := map[string]*ingest.Meter{}
	var routes []ingest.Route
	for name, rules := range sorted.Map(lanes.Rules(c)) {
		m := c.Usage.Meters[name]
		meters[name] = &ingest.Meter{Rules: *rules, ValueField: m.ValueField}
		routes = append(routes, ingest.Route{Meter: name, Type: m.FromType, Filter: m.Filter})
	}
	mux := http.NewServeMux()
	path := labelledPath
	mux.HandleFunc("/", unrouted)
	var handler http.Handler = mux
	for i, s := range p.served {
		server := ingest.New(c.Usage.Ingest.Config, s.Pool, func() []string { return tokens.Current().Lines() }, s.log)
		server.Meters = meters
		server.Routes = routes
		s.labelled(p.registry).MustRegister(intakeMetrics(server.Status))
		p.beside.Go(func() { server.Run(ctx) })
		if !c.Several() {
			handler, path = server, "/v1/events"
		} else {
			mux.Handle("/databases/"+s.Label+"/", http.StripPrefix("/databases/"+s.Label, server))
			for _, d := range p.All {
				server.All = append(server.All, ingest.Database{Label: d.Label, DB: d.Pool})
			}
			if i == 0 {
				mux.Handle(ingest.SoFarPath, server)
				mux.Handle(ingest.DescriptionPath, server)
			}
		}
	}
	l, err := bind(address, "usage.ingest.listen, or off", p.Guard(handler), log)
	if err == nil {
		l.server.ConnState = limitConnections(maxProducers)
		log.Info("accepting usage over HTTP", "address", l.address(), "path", path)
	}
	return l, err
}

// unrouted answers a request that names no database of this relay. weir can't know where a tenant lives.
func unrouted(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusNotFound)
	writeJSON(w, map[string]string{"error": "name the tenant's database in the path, as in " + labelledPath +
		", and send the request to a relay that serves that database"})
}

func intakeMetrics(status func() ingest.Status) metric.Scraped {
	return func(m metric.Scrape) {
		s := status()
		events := m.Series("ingest_events_total",
			"Events that came over HTTP, by result: recorded, existing (recorded before), refused.", "result")
		events(float64(s.Recorded), "recorded")
		events(float64(s.Existing), "existing")
		events(float64(s.Refused), "refused")
		refused := m.Series("ingest_refused_requests_total",
			"Requests that weren't taken, by result: busy (429), unauthorized (401).", "result")
		refused(float64(s.TurnedAway), "busy")
		refused(float64(s.Unauthorized), "unauthorized")
		m.Value("ingest_commits_total", float64(s.Commits),
			"Transactions that recorded events from HTTP. Requests that come at the same time share one.")
		m.Value("ingest_held_bytes", float64(s.Held),
			"Size of the requests whose events are being recorded. usage.ingest.max_held limits it.")
	}
}
