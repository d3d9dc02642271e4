package sandbox

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestRules(t *testing.T) {
	now := time.Date(2026, 3, 4, 12, 0, 0, 0, time.UTC)
	s := New(Config{
		Aliases: []string{"acme"}, Metrics: []Metric{Summing("tokens")}, Empty: EmptyAbsent,
		ProcessingDelay: time.Minute, SearchesPerMinute: 1, Clock: func() time.Time { return now },
	})
	post := func(path, body string, status int, says string) {
		t.Helper()
		r, w := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header = http.Header{"Authorization": {"Bearer " + Token}, "Content-Type": {"application/json"}}
		if s.ServeHTTP(w, r); w.Code != status || !strings.Contains(w.Body.String(), says) {
			t.Errorf("%s %s: got %d %s", path, body, w.Code, w.Body)
		}
	}
	send := func(value string) {
		t.Helper()
		post("/v1/ingest", `[{"transaction_id": "a", "customer_id": "acme", "event_type": "tokens", "timestamp": "`+s.Now().Format(time.RFC3339)+
			`", "properties": {"value": "`+value+`"}}]`, 200, "")
	}
	const all = `"window_size": "NONE", "starting_on": "2026-03-04T00:00:00Z", "ending_before": "2026-05-01T00:00:00Z"`
	send("80")
	send("120")
	post("/v1/usage", `{`+all+`}`, 200, `"data":[]`)
	s.Advance(time.Minute)
	post("/v1/usage", `{`+all+`}`, 200, `"value":80`)
	post("/v1/usage", `{`+all+`, "customer_ids": ["acme"]}`, 400, "UUIDs")
	post("/v1/usage", `{`+strings.Replace(all, "T00", "T01", 1)+`}`, 400, "midnight")
	post("/v1/events/search", `{"transactionIds": ["a"]}`, 200, `"is_duplicate":true`)
	post("/v1/events/search", `{"transactionIds": ["a"]}`, 429, "message")
	s.Advance(memory)
	send("1")
	s.Advance(time.Minute)
	moved := s.AddCustomer(Customer{Aliases: []string{"acme"}})
	post("/v1/usage", `{`+all+`, "customer_ids": ["`+moved+`"]}`, 200, `"value":81`)
	post("/v1/customers", `{"name": "twin", "ingest_aliases": ["acme"]}`, 409, "in use")
	post("/v1/billable-metrics/create", `{"name": "m", "aggregation_type": "SUM", "aggregation_key": "value"}`, 400, "property_filters")
}
