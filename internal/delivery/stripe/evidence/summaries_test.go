package evidence

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

func request(hours int) lane.SummaryRequest {
	from := time.Unix(1_700_000_000-1_700_000_000%3600, 0)
	return lane.SummaryRequest{Meter: lane.Meter{ID: "mtr_1", Formula: ledger.Sum}, Customer: "cus_1", From: from, To: from.Add(time.Duration(hours) * time.Hour)}
}

func summaries(rows ...string) string {
	return `{"object": "list", "has_more": false, "data": [` + strings.Join(rows, ",") + `]}`
}

func summaryRow(hour int, value string) string {
	return fmt.Sprintf(`{"id": "mtrusg_%d", "aggregated_value": %s, "livemode": false, "start_time": %d, "end_time": %d}`,
		hour, value, request(1).From.Unix()+int64(hour)*3600, request(1).From.Unix()+int64(hour+1)*3600)
}

// Sums keep all digits; the SDK's float64 would lose some.
func TestReadKeepsDigits(t *testing.T) {
	records, last := recordsOf(t, 200, summaries(summaryRow(0, "9007199254740993"), summaryRow(2, "0.30000000000000004"), summaryRow(3, "1e3")), "")
	got, err := records.Summaries(t.Context(), request(4))
	if err != nil {
		t.Fatal(err)
	}
	for hour, want := range map[int64]string{0: "9007199254740993", 2: "0.30000000000000004", 3: "1000"} {
		if n := got[request(1).From.Unix()+hour*3600]; !n.Equal(decimal.RequireFromString(want)) {
			t.Errorf("hour %d: got %s, want %s", hour, n, want)
		}
	}
	query := last.URL.Query()
	if len(got) != 3 || last.URL.Path != "/v1/billing/meters/mtr_1/event_summaries" || query.Get("value_grouping_window") != "hour" ||
		query.Get("limit") != "100" || query.Get("customer") != "cus_1" || last.Header.Get("Stripe-Account") != "" {
		t.Errorf("got %d numbers from %s", len(got), last.URL)
	}
}

// A platform reads the summaries of its connected account.
func TestReadOfConnectedAccount(t *testing.T) {
	records, last := recordsOf(t, 200, summaries(), "acct_1")
	if _, err := records.Summaries(t.Context(), request(1)); err != nil || last.Header.Get("Stripe-Account") != "acct_1" {
		t.Errorf("Stripe-Account %q, %v", last.Header.Get("Stripe-Account"), err)
	}
}

// What can't be compared is an error, never a number.
func TestReadRefuses(t *testing.T) {
	tests := []struct {
		name    string
		status  int
		body    string
		hours   int
		unknown bool
	}{
		{"no customer", 404, `{"error": {"type": "invalid_request_error", "code": "resource_missing", "message": "No such customer"}}`, 1, true},
		{"bad request", 400, `{"error": {"type": "invalid_request_error", "message": "no"}}`, 1, true},
		{"no permission", 403, `{"error": {"type": "invalid_request_error", "message": "no"}}`, 1, false},
		{"too many requests", 429, `{"error": {"type": "invalid_request_error", "code": "rate_limit", "message": "no"}}`, 1, false},
		{"Stripe's trouble", 500, `{"error": {"type": "api_error", "message": "no"}}`, 1, false},
		{"a proxy's", 502, `<html>`, 1, false},
		{"the other mode", 200, strings.Replace(summaries(summaryRow(0, "1")), "false, \"start", "true, \"start", 1), 1, false},
		{"no number", 200, summaries(summaryRow(0, `"x"`)), 1, false},
		{"null", 200, summaries(summaryRow(0, `null`)), 1, false},
		{"twice", 200, summaries(summaryRow(0, "1"), summaryRow(0, "1")), 1, false},
		{"no hour", 200, `{"data": [{"aggregated_value": 1, "start_time": 1700000001}]}`, 1, false},
		{"more pages", 200, `{"data": [], "has_more": true}`, 1, false},
		{"too long", 200, summaries(), lane.MaxHours + 1, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			records, _ := recordsOf(t, tt.status, tt.body, "")
			got, err := records.Summaries(t.Context(), request(tt.hours))
			if err == nil || errors.Is(err, lane.ErrUnknown) != tt.unknown {
				t.Errorf("got %v, %v", got, err)
			}
		})
	}
}

// Sums that are impossible are refused before anything calculates with them.
func TestSummaryDigits(t *testing.T) {
	for _, value := range []string{strings.Repeat("9", 1_000_000), "1e1000000", "1e-1000000", "0." + strings.Repeat("0", 1_000_000) + "1"} {
		records, _ := recordsOf(t, 200, summaries(summaryRow(0, value)), "")
		if got, err := records.Summaries(t.Context(), request(1)); err == nil || len(err.Error()) > 500 {
			t.Errorf("aggregated_value %.20s: got %d sums, %.500v; want a short error", value, len(got), err)
		}
	}
}
