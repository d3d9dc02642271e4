package environment

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

const searchPath = "/v1/events/search"

// result is an event that a search has found. Its properties are whatever its sender wrote.
type result struct {
	TransactionID string                     `json:"transaction_id"`
	CustomerID    string                     `json:"customer_id"`
	EventType     string                     `json:"event_type"`
	Timestamp     time.Time                  `json:"timestamp"`
	Properties    map[string]json.RawMessage `json:"properties"`
	Duplicate     bool                       `json:"is_duplicate"`
}

// Find implements lane.Finder. Metronome searches the last 34 days, and may list an id's repeats too.
func (r Records) Find(ctx context.Context, items []machine.Item, now time.Time) ([]lane.Found, error) {
	var ids []string
	for i := range items {
		ids = append(ids, items[i].Identifier())
	}
	var results []result
	if err := r.e.api.Do(ctx, api.Request{Path: searchPath, Body: map[string]any{"transactionIds": ids}}, &results); err != nil {
		return nil, denied(err)
	}
	if results == nil {
		return nil, api.Unexpected(searchPath, "the result is no list")
	}
	counted, listed := map[string][]result{}, map[string]bool{}
	for _, found := range results {
		if listed[found.TransactionID] = true; !found.Duplicate {
			counted[found.TransactionID] = append(counted[found.TransactionID], found)
		}
	}
	found := make([]lane.Found, len(items))
	for i, id := range ids {
		switch ev, p := r.e.read(&items[i]); {
		case p != nil:
		case len(counted[id]) == 1:
			found[i] = counted[id][0].compare(ev)
		case !listed[id] && now.Sub(ev.Timestamp) < past && now.Sub(items[i].InsertedAt) < past:
			found[i] = lane.Found{Verdict: proof.NotCounted, Why: "Metronome's search finds no event with its identifier"}
		}
	}
	return found, nil
}

// compare returns what the event proves about the item whose event is ev.
func (found result) compare(ev Event) lane.Found {
	there := found.CustomerID == ev.CustomerID && found.EventType == ev.EventType && found.Timestamp.Truncate(time.Hour).Equal(ev.Timestamp.Truncate(time.Hour))
	same := found.Timestamp.Equal(ev.Timestamp)
	var value api.Number
	var dimensions strings.Builder
	if found.Properties != nil { // the field is optional
		ours, err := decimal.NewFromString(ev.Properties["value"])
		same = json.Unmarshal(found.Properties["value"], &value) == nil && same && err == nil && value.Equal(ours)
		there = there && len(found.Properties) == len(ev.Properties)
		for name, property := range sorted.Map(found.Properties) {
			if ours, has := ev.Properties[name]; name != "value" {
				var theirs string
				there = json.Unmarshal(property, &theirs) == nil && there && has && theirs == ours
				dimensions.WriteString(" " + name + "=" + theirs)
			}
		}
	}
	switch {
	case !same || !there:
		kept := fmt.Sprintf("%s for %s on %s at %s", value, payload.Clip([]byte(found.CustomerID)), payload.Clip([]byte(found.EventType)),
			units.Time(found.Timestamp))
		if dimensions.String() != "" {
			kept += " with " + payload.Clip([]byte(dimensions.String()[1:]))
		}
		return lane.Found{Verdict: proof.CannotTell, Kept: kept, Elsewhere: !there,
			Value: decimal.NullDecimal{Decimal: value.Decimal, Valid: found.Properties != nil},
			Why: "Metronome already has a different event with this identifier: " + kept +
				". Recover the item as accepted, then see weir reconcile for what is left to correct"}
	case found.Properties == nil:
		return lane.Found{}
	}
	return lane.Found{Verdict: proof.Counted, Why: "Metronome's search finds its event, with the same content"}
}
