package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/relay"
)

// This file says what the listener answers for one database, and for several.

// listen serves a running relay's /metrics, /healthz, /readyz, /status, and POST /audit.
func (p *process) listen(address string) (*listener, error) {
	served := p.served
	metrics := prometheus.GathererFunc(p.gather)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{MaxRequestsInFlight: 10}))
	mux.Handle("GET /healthz", served.probe((*relay.Relay).Health))
	mux.Handle("GET /readyz", served.probe((*relay.Relay).Ready))
	mux.Handle("GET /status", served.route(served.serveStatus, func(s *site) http.HandlerFunc { return s.serveStatus }))
	mux.Handle("POST /audit", served.route(askWhich, func(s *site) http.HandlerFunc { return audit(s.audit) }))
	l, err := bind(address, "http.listen, or off", p.Guard(guard(mux, names(address)...)), p.Logger)
	if err == nil {
		p.Logger.Info("listening", "address", l.address(), "paths", "/metrics /healthz /readyz /status")
	}
	return l, err
}

// route passes a request to the handler of the database that its parameter names, or of the only one, or else to all.
func (served sites) route(all http.HandlerFunc, one func(*site) http.HandlerFunc) http.HandlerFunc {
	handlers := map[string]http.Handler{"": all}
	for _, s := range served {
		if handlers[s.Label] = one(s); s.alone {
			handlers[""] = handlers[s.Label]
		}
	}
	return func(w http.ResponseWriter, r *http.Request) {
		label := r.URL.Query().Get("database")
		if h := handlers[label]; h != nil {
			h.ServeHTTP(w, r)
			return
		}
		http.Error(w, "this relay serves no database "+sanitize.Line(label)+": /status lists its databases", http.StatusNotFound)
	}
}

func askWhich(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "this relay serves several databases: add ?database=LABEL", http.StatusBadRequest)
}

// probe responds ok if a check passes for any database that is asked about, or else 503 and the errors. A restart
// wouldn't fix a database that is down, and would disturb the others.
func (served sites) probe(check func(*relay.Relay) error) http.HandlerFunc {
	anyOf := func(asked ...*site) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			var failed error
			for _, s := range asked {
				err := s.check(check)
				if err == nil {
					fmt.Fprintln(w, "ok")
					return
				}
				if len(asked) > 1 {
					err = s.Wrap(err)
				}
				failed = errors.Join(failed, err)
			}
			unavailable(w, r, failed)
		}
	}
	return served.route(anyOf(served...), func(s *site) http.HandlerFunc { return anyOf(s) })
}

// maxAudit limits an audit over HTTP.
const maxAudit = 10 * time.Minute

// audit handles POST /audit. An audit reads whole tables, so only one runs at a time, and others are refused.
func audit(look func(context.Context) (checkpoint.AuditResult, error)) http.HandlerFunc {
	var busy sync.Mutex
	return func(w http.ResponseWriter, req *http.Request) {
		if !busy.TryLock() {
			http.Error(w, "an audit is running: try again when it has finished", http.StatusTooManyRequests)
			return
		}
		defer busy.Unlock()
		// The server's deadlines would end the request's context. If they can't be moved, it ends earlier.
		connection := http.NewResponseController(w)
		_ = connection.SetReadDeadline(time.Time{})
		_ = connection.SetWriteDeadline(time.Now().Add(maxAudit + 5*time.Second))
		ctx, cancel := context.WithTimeout(req.Context(), maxAudit)
		defer cancel()
		finding, err := look(ctx)
		if err != nil {
			unavailable(w, req, err)
			return
		}
		writeJSON(w, map[string]any{
			"at": finding.LSN.String(), "drift": finding.Drift, "real": finding.Counted.Nested(), "kept": finding.Tracked.Nested(),
		})
	}
}

func (s *site) audit(ctx context.Context) (checkpoint.AuditResult, error) {
	now := s.now.Load()
	if now.relay == nil {
		return checkpoint.AuditResult{}, now.err
	}
	return now.relay.Audit(ctx)
}

func (s *site) serveStatus(w http.ResponseWriter, r *http.Request) {
	if now := s.now.Load(); now.relay == nil {
		unavailable(w, r, now.err)
	} else {
		writeStatus(w, r, now.status())
	}
}

func (served sites) serveStatus(w http.ResponseWriter, req *http.Request) {
	type entry struct {
		Database string        `json:"database"`
		Healthy  bool          `json:"healthy"`
		Error    string        `json:"error,omitempty"` // why its /healthz fails
		Status   *relay.Status `json:"status,omitempty"`
	}
	entries := make([]entry, len(served))
	for i, s := range served {
		entries[i].Database = s.Label
		err := s.check((*relay.Relay).Health)
		entries[i].Healthy = err == nil
		if err != nil {
			entries[i].Error = err.Error()
		}
		if now := s.now.Load(); now.relay != nil {
			entries[i].Status = new(now.status())
		}
	}
	writeStatus(w, req, map[string][]entry{"databases": entries})
}

// gather returns the metrics of the process together with those of its databases.
func (p *process) gather() ([]*dto.MetricFamily, error) {
	all := prometheus.Gatherers{p.registry}
	for _, s := range p.served {
		if metrics := s.now.Load().gatherer; metrics != nil {
			all = append(all, metrics)
		}
	}
	return all.Gather()
}
