package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// This file says what the listener answers for one database, and for several.

// route passes a request to the handler of the database that its parameter names, or of the only one, or else to all.
func (served sites) route(all http.HandlerFunc, one func(*site) http.Handler) http.HandlerFunc {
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
		http.Error(w, "this relay serves no database "+sanitize.Line(label)+": /status lists those that it does", http.StatusNotFound)
	}
}

func (sites) askWhich(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "this relay serves several databases: add ?database=LABEL", http.StatusBadRequest)
}

// probe returns the handler of a check.
func (served sites) probe(check func(*site) error) http.HandlerFunc {
	return served.route(anyOf(served, check), func(s *site) http.Handler {
		return answer(func() error { return check(s) })
	})
}

// answer returns a handler that responds ok, or 503 and the error.
func answer(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	}
}

// anyOf answers ok if a check passes for any database: a restart wouldn't mend one that is down, and would disturb the others.
func anyOf(served sites, check func(*site) error) http.HandlerFunc {
	return answer(func() error {
		var errs []error
		for _, s := range served {
			err := check(s)
			if err == nil {
				return nil
			}
			errs = append(errs, s.Wrap(err))
		}
		return errors.Join(errs...)
	})
}

func (s *site) audit(ctx context.Context) (checkpoint.AuditResult, error) {
	now := s.now.Load()
	if now.relay == nil {
		return checkpoint.AuditResult{}, now.err
	}
	return now.relay.Audit(ctx)
}

func (s *site) serveStatus(w http.ResponseWriter, _ *http.Request) {
	if now := s.now.Load(); now.relay == nil {
		http.Error(w, now.err.Error(), http.StatusServiceUnavailable)
	} else {
		writeJSON(w, servedStatus(now.relay.Status()))
	}
}

func (served sites) serveStatus(w http.ResponseWriter, _ *http.Request) {
	type entry struct {
		Database string        `json:"database"`
		Error    string        `json:"error,omitempty"` // why its /healthz fails
		Status   *servedStatus `json:"status,omitempty"`
	}
	entries := make([]entry, len(served))
	for i, s := range served {
		entries[i].Database = s.Label
		if err := s.health(); err != nil {
			entries[i].Error = err.Error()
		}
		if r := s.now.Load().relay; r != nil {
			entries[i].Status = new(servedStatus(r.Status()))
		}
	}
	writeJSON(w, map[string][]entry{"databases": entries})
}

// gatherer returns the metrics of the process together with those of its databases.
func (served sites) gatherer(process prometheus.Gatherer) prometheus.Gatherer {
	if served[0].alone {
		return process
	}
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		all := prometheus.Gatherers{process}
		for _, s := range served {
			if metrics := s.now.Load().metrics; metrics != nil {
				all = append(all, metrics)
			}
		}
		return all.Gather()
	})
}
