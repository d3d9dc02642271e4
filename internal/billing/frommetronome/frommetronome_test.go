package frommetronome

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/metronome/environment"
	"github.com/weir-relay/weir/internal/lab/loopback"
)

func TestMain(m *testing.M) {
	loopback.Only()
	m.Run()
}

func parse[T any](t *testing.T, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatal(err)
	}
	return v
}

// A schedule gives the recent periods, the current one and the next, within the contract.
func TestBounds(t *testing.T) {
	now := time.Date(2024, 2, 20, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct{ frequency, anchor, start, end, want string }{
		{"MONTHLY", "2023-05-31", "2023-05-31", "0001-01-01", "2023-12-31 2024-01-31 2024-02-29 2024-03-31"},
		{"MONTHLY", "2024-02-01", "2024-02-10", "0001-01-01", "2024-02-10 2024-03-01 2024-04-01"},
		{"MONTHLY", "2024-04-05", "2024-02-10", "0001-01-01", "2024-02-10 2024-03-05 2024-04-05"},
		{"MONTHLY", "2024-01-01", "2024-01-01", "2024-02-15", "2024-01-01 2024-02-01 2024-02-15"},
		{"WEEKLY", "2024-03-04", "2024-03-04", "2024-03-06", "2024-03-04 2024-03-06"},
		{"QUARTERLY", "2022-11-30", "2022-11-30", "0001-01-01", "2023-11-30 2024-02-29 2024-05-30"},
		{"ANNUAL", "2020-02-29", "2020-02-29", "0001-01-01", "2023-02-28 2024-02-29 2025-02-28"},
		{"HOURLY", "2024-01-01", "2024-01-01", "0001-01-01", ""},
	} {
		const text = `{"starting_at": "%sT00:00:00Z", "ending_before": "%sT00:00:00Z", "usage_statement_schedule": {"frequency": %q, "billing_anchor_date": "%sT00:00:00Z"}}`
		bounds, err := parse[contractJSON](t, fmt.Sprintf(text, c.start, c.end, c.frequency, c.anchor)).bounds(now.AddDate(0, 0, -35), now)
		var days []string
		for _, b := range bounds {
			days = append(days, b.Format(time.DateOnly))
		}
		if got := strings.Join(days, " "); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

// A line item is read in the unit that its product had then, and is skipped if that is unclear.
func TestLineItems(t *testing.T) {
	const thousands = `"quantity_conversion": {"conversion_factor": 1000, "operation": "divide"}`
	r := &reader{measures: map[string]environment.Measure{"m": {Event: "tokens", Meter: "m"}}, products: map[string]*product{
		"fee": {Type: "COMPOSITE"},
		"odd": parse[*product](t, `{"type": "USAGE", "initial": {"billable_metric_id": "m", "quantity_rounding": {"rounding_method": "ROUND_EVEN"}}}`),
		"p": parse[*product](t, `{"type": "USAGE", "initial": {"billable_metric_id": "m"}, "current": {`+thousands+`}, "updates": [
			{"starting_at": "2024-01-20T00:00:00Z", "name": "renamed", "quantity_conversion": null}, {"starting_at": "2024-01-10T00:00:00Z", `+thousands+`}]}`),
	}}
	for items, want := range map[string]string{
		`"product_id": "p", "quantity": 5, "ending_before": "2024-01-10T00:00:00Z"}, {"type": "usage", "product_id": "p", "quantity": 1.5e0, "starting_at": "2024-01-10T00:00:00Z"`: "1505 ",
		`"product_id": "p", "quantity": 2, "starting_at": "2024-01-25T00:00:00Z"`:                                                                                                   "2000 ",
		`"product_id": "p", "quantity": 5`:                                    "0 its product has changed the metric or the unit within the line's period",
		`"product_id": "p", "starting_at": "2024-01-25T00:00:00Z"`:            "0 a line item has no quantity",
		`"product_id": "odd", "quantity": 5`:                                  "0 its product converts or rounds the quantity in an unknown way",
		`"product_id": "new", "quantity": 5`:                                  "0 its product new isn't listed",
		`"product_id": "fee", "quantity": 5`:                                  "",
		`"product_id": "p", "quantity": 5, "origin": {"invoice_id": "other"}`: "",
	} {
		in := parse[*invoiceJSON](t, `{"status": "FINALIZED", "start_timestamp": "2024-01-01T00:00:00Z", "end_timestamp": "2024-02-01T00:00:00Z", "line_items": [{"type": "usage", `+items+`}]}`)
		got := ""
		for _, l := range r.merge(in) {
			got += fmt.Sprint(l.Quantity, " ", l.Skip)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", items, got, want)
		}
	}
}
