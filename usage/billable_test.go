package usage

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"
)

// Billable refuses what the meter would hold, quarantine or count as nothing, and nothing that it would bill.
func TestBillable(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	stripe := func(aggregate string) *Rules { return &Rules{aggregate, []string{"model"}, true, 35 * day} }
	broker := &Rules{Aggregate: "sum", Dimensions: []string{"model"}}
	with := func(name, value string) Event { return Event{Dimensions: map[string]string{name: value}} }
	for i, tt := range []struct {
		rules *Rules
		event Event
		want  string
	}{
		{stripe("sum"), with("model", ""), `dimensions has "model"`},
		{stripe("sum"), with("model", strings.Repeat("ü", 101)), `dimensions has "model"`},
		{stripe("sum"), with("model", "large "), `dimensions has "model"`},
		{stripe("sum"), with("model", strings.Repeat("ü", 100)), "<nil>"},
		{stripe("sum"), with("note", ""), "<nil>"},
		{stripe("last"), with("model", ""), "<nil>"},
		{broker, with("model", ""), "<nil>"},
		{nil, with("note", ""), `dimensions has "note"`},
		{broker, Event{TenantKey: "acme "}, "tenant_key ends with a space"},
		{broker, Event{TenantKey: "ac\u200bme"}, "tenant_key contains U+200B"},
		{nil, Event{Meter: "api calls"}, "meter is"},
		{broker, Event{Value: "1e15"}, "value has 16 digits"},
		{broker, Event{Value: "999999999999999.99999"}, "<nil>"},
		{broker, Event{Value: "1,5"}, "value is"},
		{stripe("count"), Event{Value: "1e15"}, "<nil>"},
		{stripe("last"), Event{Value: "0.30000000000000004"}, "value has more than 15 digits or 12 decimals"},
		{stripe("time_weighted"), Event{Value: "-1"}, "value is negative"},
		{stripe("time_weighted"), Event{Value: "-0.0"}, "<nil>"},
		{stripe("last"), Event{Value: "1e-13"}, "value has more than 15 digits or 12 decimals"},
		{stripe("last"), Event{Value: "1234.123456789012"}, "value has more than 15 digits or 12 decimals"},
		{stripe("last"), Event{Value: "0123.1234567890120"}, "<nil>"},
		{stripe("unique"), Event{}, "key is missing"},
		{stripe("unique"), Event{Key: "k", At: now.Add(-36 * day)}, "<nil>"},
		{stripe("sum"), Event{At: now.Add(-36 * day)}, "the last 35 days"},
		{stripe("sum"), Event{At: now.Add(-34 * day)}, "<nil>"},
		{stripe("sum"), Event{At: now.Add(2 * day)}, "in the future"},
		{stripe("sum"), Event{At: now.Add(time.Hour)}, "<nil>"},
		{broker, Event{At: now.Add(-400 * day)}, "<nil>"},
	} {
		e := tt.event
		e.TenantKey, e.Meter = cmp.Or(e.TenantKey, "t"), cmp.Or(e.Meter, "m")
		if got := fmt.Sprint(e.Billable(tt.rules, now)); !strings.Contains(got, tt.want) {
			t.Errorf("%d: %+v: want %s, got %s", i, e, tt.want, got)
		}
	}
}
