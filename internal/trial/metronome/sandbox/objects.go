package sandbox

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// Customer is who is billed. An event names the ID or one of the Aliases.
type Customer struct {
	ID         string     `json:"id"`
	Name       string     `json:"name"`
	Aliases    []string   `json:"ingest_aliases"`
	ArchivedAt *time.Time `json:"archived_at"`
}

// Has reports whether an event's customer_id means this customer.
func (c Customer) Has(name string) bool { return name == c.ID || slices.Contains(c.Aliases, name) }

// Event is a usage event.
type Event struct {
	TransactionID string            `json:"transaction_id"`
	CustomerID    string            `json:"customer_id"` // an id or an alias, as it was sent
	EventType     string            `json:"event_type"`
	Timestamp     time.Time         `json:"timestamp"`
	Properties    map[string]string `json:"properties"`

	Processed time.Time `json:"-"` // from when on it is in sums: its arrival plus Config.ProcessingDelay
	repeat    bool
}

// Metric is a billable metric. The sandbox can't run SQL, so no event matches a metric that has some.
type Metric struct {
	ID          string     `json:"id"`
	Name        string     `json:"name"`
	Aggregation string     `json:"aggregation_type,omitempty"` // SUM, COUNT, MAX, UNIQUE or LATEST
	Key         string     `json:"aggregation_key,omitempty"`
	EventTypes  Filter     `json:"event_type_filter,omitzero"`
	Properties  []Filter   `json:"property_filters,omitempty"`
	GroupKeys   [][]string `json:"group_keys,omitempty"`
	SQL         string     `json:"sql,omitempty"`
	ArchivedAt  *time.Time `json:"archived_at,omitempty"`

	missed int // the events that had arrived at its creation, and that it never counts
}

// Filter selects events by their type, or by the property Name.
type Filter struct {
	Name   string   `json:"name,omitempty"`
	Exists *bool    `json:"exists,omitempty"`
	In     []string `json:"in_values,omitempty"`
	NotIn  []string `json:"not_in_values,omitempty"`
}

// Summing returns the metric that sums the property value of one type of events.
func Summing(eventType string) Metric {
	return Metric{
		Name: eventType, Aggregation: "SUM", Key: "value",
		EventTypes: Filter{In: []string{eventType}}, Properties: []Filter{{Name: "value", Exists: new(true)}},
	}
}

func (f Filter) passes(value string, exists bool) bool {
	return (f.Exists == nil || *f.Exists == exists) &&
		(f.In == nil || exists && slices.Contains(f.In, value)) && !(exists && slices.Contains(f.NotIn, value))
}

// Matches reports whether an event passes the metric's filters.
func (m Metric) Matches(e Event) bool {
	return m.SQL == "" && m.EventTypes.passes(e.EventType, true) && !slices.ContainsFunc(m.Properties, func(f Filter) bool {
		value, exists := e.Properties[f.Name]
		return !f.passes(value, exists)
	})
}

// Aggregate returns the metric's value for events that match it. It skips a property that isn't a number.
func (m Metric) Aggregate(events []Event) (value decimal.Decimal) {
	var latest time.Time
	seen := map[string]bool{}
	for _, e := range events {
		text, exists := e.Properties[m.Key]
		v, err := decimal.NewFromString(text)
		switch {
		case m.Aggregation == "COUNT", m.Aggregation == "UNIQUE" && exists && !seen[text]:
			value = value.Add(decimal.NewFromInt(1))
		case err != nil:
			continue
		case m.Aggregation == "SUM":
			value = value.Add(v)
		case m.Aggregation == "MAX" && (len(seen) == 0 || v.GreaterThan(value)), m.Aggregation == "LATEST" && !e.Timestamp.Before(latest):
			value, latest = v, e.Timestamp
		}
		seen[text] = true
	}
	return value
}

// Empty is how sums show a window without usage. Metronome doesn't document it.
type Empty int

// The ways to show it.
const (
	EmptyNull Empty = iota
	EmptyZero
	EmptyAbsent
)
