// Package metronometest is a stand-in for Metronome's ingest API, written from its reference.
//
// The reference doesn't say what becomes of a call with an invalid event. The stand-in does what is hardest for a sender:
// it stores the events before that one, drops the rest, and doesn't say which it was.
package metronometest

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"
)

const (
	// Token is the only one that is valid.
	Token = "3f9c1d7e5b2a48c6a0d4e8f1b7c3952e"
	// Refused is an event type that is invalid. It stands for the rules that Metronome doesn't publish.
	Refused = "refused"
)

// Event is a usage event.
type Event struct {
	TransactionID string            `json:"transaction_id"`
	CustomerID    string            `json:"customer_id"`
	EventType     string            `json:"event_type"`
	Timestamp     time.Time         `json:"timestamp"`
	Properties    map[string]string `json:"properties"`
}

func (e *Event) valid() bool {
	age := time.Since(e.Timestamp)
	return e.TransactionID != "" && len(e.TransactionID) <= 128 && e.CustomerID != "" && e.EventType != "" && e.EventType != Refused &&
		age <= 34*24*time.Hour && age >= -24*time.Hour
}

// API is an http.Handler that keeps the first event of each transaction_id.
type API struct {
	mu     sync.Mutex
	events map[string]Event
}

// New returns an API without events.
func New() *API { return &API{events: map[string]Event{}} }

// Events returns what is billed, by transaction_id.
func (a *API) Events() map[string]Event {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.events)
}

// Len returns how many events are billed.
func (a *API) Len() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.events)
}

func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	switch call := r.Method + " " + r.URL.Path; {
	case r.Header.Get("Authorization") != "Bearer "+Token:
		refuse(w, http.StatusUnauthorized)
	case call == "GET /v1/billable-metrics":
		fmt.Fprint(w, `{"data": [], "next_page": null}`)
	case call != "POST /v1/ingest":
		refuse(w, http.StatusNotFound)
	case !a.ingest(r):
		refuse(w, http.StatusBadRequest)
	}
}

// ingest stores the events of a call, and reports whether all of it was valid.
func (a *API) ingest(r *http.Request) bool {
	var events []Event
	body := json.NewDecoder(r.Body)
	body.DisallowUnknownFields()
	if r.Header.Get("Content-Type") != "application/json" || body.Decode(&events) != nil || len(events) < 1 || len(events) > 100 {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, e := range events {
		if !e.valid() {
			return false
		}
		if _, seen := a.events[e.TransactionID]; !seen {
			a.events[e.TransactionID] = e
		}
	}
	return true
}

func refuse(w http.ResponseWriter, status int) {
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"message": %q}`, http.StatusText(status))
}
