package api

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/payload"
)

// Number is a quantity with all the digits that Metronome gives, as a JSON number or a string. null is 0.
type Number struct{ decimal.Decimal }

// UnmarshalJSON implements json.Unmarshaler.
func (n *Number) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		return nil
	}
	if len(text) > 1 && text[0] == '"' {
		text = text[1 : len(text)-1]
	}
	value, ok := payload.ParseDecimal(string(text))
	if !ok {
		return fmt.Errorf("%s isn't a quantity", payload.Clip(text))
	}
	n.Decimal = value
	return nil
}

// Customer is who is billed. Events name the ID or one of the Aliases.
type Customer struct {
	ID         string     `json:"id"`
	Aliases    []string   `json:"ingest_aliases"`
	ArchivedAt *time.Time `json:"archived_at"`
}

var uuid = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// Customer returns the customer whom events with this customer_id are billed to, or nil if there is none. It makes one
// request for an alias or an id, and up to four for an archived or unknown customer.
func (c *Client) Customer(ctx context.Context, name string) (*Customer, error) {
	filters := []string{"ingest_alias"}
	if uuid.MatchString(name) { // an alias may look like an id too
		filters = []string{"customer_ids", "ingest_alias"}
	}
	for _, archived := range []string{"false", "true"} {
		for _, filter := range filters {
			found, err := List[Customer](ctx, c, Request{Path: "/v1/customers", Query: url.Values{filter: {name}, "only_archived": {archived}}})
			if err != nil {
				return nil, err
			}
			if i := slices.IndexFunc(found, func(c Customer) bool { return c.ID == name || slices.Contains(c.Aliases, name) }); i >= 0 {
				return &found[i], nil
			}
		}
	}
	return nil, nil
}

// Metric is a billable metric. One with SQL has no aggregation and no filters.
type Metric struct {
	ID          string     `json:"id"`
	Name        string     `json:"name"`
	Aggregation string     `json:"aggregation_type"` // SUM, COUNT, MAX, UNIQUE or LATEST, in any case
	Key         string     `json:"aggregation_key"`
	EventTypes  Filter     `json:"event_type_filter"`
	Properties  []Filter   `json:"property_filters"`
	SQL         string     `json:"sql"`
	ArchivedAt  *time.Time `json:"archived_at"` // it still meters for the products that it has
}

// Filter selects events by their type, or by the property Name.
type Filter struct {
	Name   string   `json:"name"`
	Exists *bool    `json:"exists"`
	In     []string `json:"in_values"`
	NotIn  []string `json:"not_in_values"`
}

// Passes reports whether the filter lets a value through, or its absence.
func (f Filter) Passes(value string, exists bool) bool {
	if f.Exists != nil && *f.Exists != exists {
		return false
	}
	if !exists {
		return len(f.In) == 0
	}
	return (len(f.In) == 0 || slices.Contains(f.In, value)) && !slices.Contains(f.NotIn, value)
}

// Metrics returns all billable metrics, also the archived ones.
func (c *Client) Metrics(ctx context.Context) ([]Metric, error) {
	return List[Metric](ctx, c, Request{Path: "/v1/billable-metrics", Query: url.Values{"include_archived": {"true"}, "limit": {"100"}}})
}
