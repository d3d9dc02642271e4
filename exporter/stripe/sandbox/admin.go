package sandbox

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
)

// adminRoutes serves the endpoints under /_sandbox, by which tests set the clock, faults and data, and read the ledger.
func (s *Sandbox) adminRoutes() http.Handler {
	mux := http.NewServeMux()
	for pattern, handle := range map[string]func(*http.Request) (any, error){
		"GET /_sandbox/health":         s.adminHealth,
		"GET /_sandbox/summary":        s.adminSummary,
		"GET /_sandbox/reads":          s.adminReads,
		"GET /_sandbox/clock":          s.adminClock,
		"POST /_sandbox/clock":         withBody(s.adminMoveClock),
		"POST /_sandbox/close":         s.adminClose,
		"GET /_sandbox/faults":         s.adminFaults,
		"POST /_sandbox/faults":        withBody(s.adminAddFault),
		"DELETE /_sandbox/faults":      s.adminClearFaults,
		"DELETE /_sandbox/faults/{id}": s.adminRemoveFault,
		"POST /_sandbox/down":          withBody(s.adminDown),
		"POST /_sandbox/seed":          withBody(s.adminSeed),
		"POST /_sandbox/publish":       s.adminPublish,
		"POST /_sandbox/reset":         s.adminReset,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			v, err := handle(r)
			w.Header().Set("Content-Type", "application/json")
			if err != nil {
				w.WriteHeader(http.StatusBadRequest)
				v = map[string]string{"error": err.Error()}
			}
			json.NewEncoder(w).Encode(v) //nolint:errcheck // the reader has gone
		})
	}
	mux.HandleFunc("GET /_sandbox/ledger", s.adminLedger)
	return mux
}

// withBody decodes the JSON body for an endpoint.
func withBody[T any](do func(T) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var in T
		if err := wire.Decode(io.LimitReader(r.Body, 16<<20), &in); err != nil {
			return nil, err
		}
		return do(in)
	}
}

func (s *Sandbox) adminHealth(*http.Request) (any, error) {
	return map[string]any{"status": "ok", "down": s.down.Load(), "now": s.Now().UTC()}, nil
}

func (s *Sandbox) adminReads(*http.Request) (any, error) {
	return map[string]int{"reads": s.Reads()}, nil
}

func (s *Sandbox) adminClock(*http.Request) (any, error) {
	return map[string]any{"now": s.Now().UTC(), "offset": time.Duration(s.clock.offset.Load()).String()}, nil
}

// adminMoveClock takes {"advance":"25h"} or {"set":"2026-01-02T15:04:05Z"}.
func (s *Sandbox) adminMoveClock(in struct {
	Advance string    `json:"advance"`
	Set     time.Time `json:"set"`
}) (any, error) {
	switch {
	case in.Advance != "" && in.Set.IsZero():
		d, err := time.ParseDuration(in.Advance)
		if err != nil {
			return nil, fmt.Errorf("advance: %w", err)
		}
		s.Advance(d)
	case in.Advance == "" && !in.Set.IsZero():
		s.SetTime(in.Set)
	default:
		return nil, fmt.Errorf(`clock: need either "advance" (a duration such as "25h") or "set" (a time)`)
	}
	return s.adminClock(nil)
}

func (s *Sandbox) adminClose(r *http.Request) (any, error) {
	s.ClosePeriod()
	return s.adminClock(r)
}

func (s *Sandbox) adminFaults(*http.Request) (any, error) {
	return map[string]any{"faults": s.Faults()}, nil
}

// adminAddFault takes one rule or a list of rules.
func (s *Sandbox) adminAddFault(raw json.RawMessage) (any, error) {
	if raw[0] != '[' {
		raw = slices.Concat([]byte{'['}, raw, []byte{']'})
	}
	var rules []fault.Rule
	if err := wire.Decode(bytes.NewReader(raw), &rules); err != nil {
		return nil, err
	}
	for _, rule := range rules {
		if err := rule.Validate(); err != nil {
			return nil, fmt.Errorf("fault %q: %w", rule.Name, err)
		}
	}
	ids := make([]int, len(rules))
	for i, rule := range rules {
		ids[i], _ = s.AddFault(rule) // it is valid
	}
	return map[string]any{"ids": ids}, nil
}

func (s *Sandbox) adminClearFaults(r *http.Request) (any, error) {
	s.ClearFaults()
	return s.adminFaults(r)
}

func (s *Sandbox) adminRemoveFault(r *http.Request) (any, error) {
	id, err := strconv.Atoi(r.PathValue("id"))
	if err != nil || !s.RemoveFault(id) {
		return nil, fmt.Errorf("fault %q: no rule has this id", r.PathValue("id"))
	}
	return s.adminFaults(r)
}

// adminDown takes {"down":true}.
func (s *Sandbox) adminDown(in struct {
	Down bool `json:"down"`
}) (any, error) {
	s.Down(in.Down)
	return s.adminHealth(nil)
}

func (s *Sandbox) adminPublish(r *http.Request) (any, error) {
	if err := s.Publish(r.Context()); err != nil {
		return nil, err
	}
	return map[string]string{"status": "ok"}, nil
}

func (s *Sandbox) adminReset(r *http.Request) (any, error) {
	s.Reset()
	return s.adminHealth(r)
}

func (s *Sandbox) adminSeed(seed Seed) (any, error) {
	if err := s.Seed(seed); err != nil {
		return nil, err
	}
	return map[string]int{"meters": len(seed.Meters), "customers": len(seed.Customers)}, nil
}

// adminSummary returns the totals, and the usage for each account, mode and meter.
func (s *Sandbox) adminSummary(*http.Request) (any, error) {
	return struct {
		Totals
		Meters []Usage `json:"meters"`
	}{s.Totals(), s.Usage()}, nil
}

// adminLedger streams entries as NDJSON; ?identifier= selects one, ?again=1 those that were billed twice.
func (s *Sandbox) adminLedger(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	out := json.NewEncoder(w)
	if id := r.FormValue("identifier"); id != "" {
		if e, ok := s.Entry(id); ok {
			out.Encode(e) //nolint:errcheck // the reader has gone
		}
		return
	}
	for e := range s.Entries() {
		if r.FormValue("again") != "" && e.Billed < 2 {
			continue
		}
		if out.Encode(e) != nil {
			return
		}
	}
}
