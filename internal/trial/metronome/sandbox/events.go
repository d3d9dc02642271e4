package sandbox

import (
	"errors"
	"net/http"
	"slices"
	"time"
)

// Refused is an event type that is invalid. It stands for the rules that Metronome doesn't publish.
const Refused = "refused"

// memory is how long a transaction_id is taken, and how old an event may be.
const memory = 34 * 24 * time.Hour

func (e *Event) valid(now time.Time) bool {
	age := now.Sub(e.Timestamp)
	return e.TransactionID != "" && len(e.TransactionID) <= 128 && e.CustomerID != "" && e.EventType != "" && e.EventType != Refused &&
		age <= memory && age >= -24*time.Hour
}

func (s *Sandbox) ingest(r *http.Request) (any, error) {
	var events []Event
	if Decode(r, &events) != nil || len(events) < 1 || len(events) > 100 {
		return nil, errors.New("need between 1 and 100 events")
	}
	return nil, s.Add(events...)
}

// Add takes events, as a call of another program would bring them.
func (s *Sandbox) Add(events ...Event) error {
	now := s.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range events {
		if !e.valid(now) {
			return errors.New("an event is invalid")
		}
		e.Processed = now.Add(s.cfg.ProcessingDelay)
		first, seen := s.counted[e.TransactionID]
		if e.repeat = seen && e.Processed.Sub(s.events[first].Processed) <= memory; !e.repeat {
			s.counted[e.TransactionID] = len(s.events)
		}
		s.events = append(s.events, e)
	}
	return nil
}

// received returns all events so far. They never change.
func (s *Sandbox) received() []Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clip(s.events)
}

// Ledger returns the events that count, in the order of their arrival.
func (s *Sandbox) Ledger() []Event {
	return slices.DeleteFunc(slices.Clone(s.received()), func(e Event) bool { return e.repeat })
}

// Events returns the events that count, by transaction_id. Of an id that came again after 34 days, it has the later one.
func (s *Sandbox) Events() map[string]Event {
	events := map[string]Event{}
	for _, e := range s.Ledger() {
		events[e.TransactionID] = e
	}
	return events
}

// Len returns how many transaction ids the sandbox has taken.
func (s *Sandbox) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.counted)
}

// Matching returns a customer's events on a metric with a timestamp in [from, to), as far as they were processed at asOf.
func (s *Sandbox) Matching(c Customer, m Metric, from, to, asOf time.Time) (events []Event) {
	for _, e := range s.received()[m.missed:] {
		if !e.repeat && !e.Processed.After(asOf) && !e.Timestamp.Before(from) && e.Timestamp.Before(to) && c.Has(e.CustomerID) && m.Matches(e) {
			events = append(events, e)
		}
	}
	return events
}

// search lists repeats too, and before the event that counts.
func (s *Sandbox) search(r *http.Request) (any, error) {
	var in struct {
		IDs []string `json:"transactionIds"`
	}
	if err := Decode(r, &in); err != nil {
		return nil, err
	}
	now := s.Now()
	if !s.maySearch(now) {
		return nil, Errorf(http.StatusTooManyRequests, "Too Many Requests")
	}
	found := []map[string]any{}
	for i, e := range slices.Backward(s.received()) {
		if !slices.Contains(in.IDs, e.TransactionID) || e.Processed.After(now) || now.Sub(e.Timestamp) > memory {
			continue
		}
		result := map[string]any{
			"id": UUID("event", i), "transaction_id": e.TransactionID, "customer_id": e.CustomerID, "event_type": e.EventType,
			"timestamp": e.Timestamp, "properties": e.Properties, "processed_at": e.Processed, "is_duplicate": e.repeat,
			"matched_billable_metrics": slices.DeleteFunc(s.Metrics(), func(m Metric) bool { return i < m.missed || !m.Matches(e) }),
		}
		if c, ok := s.Customer(e.CustomerID); ok {
			result["matched_customer"] = map[string]string{"id": c.ID, "name": c.Name}
		}
		found = append(found, result)
	}
	return found, nil
}

func (s *Sandbox) maySearch(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.searches = slices.DeleteFunc(s.searches, func(t time.Time) bool { return now.Sub(t) >= time.Minute })
	if len(s.searches) >= s.cfg.SearchesPerMinute {
		return false
	}
	s.searches = append(s.searches, now)
	return true
}
