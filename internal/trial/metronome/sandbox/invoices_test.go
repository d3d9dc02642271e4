package sandbox_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// With Metronome's own calls, a user gets an invoice that is frozen after its grace, and regenerated with the late usage.
func TestInvoiceOverHTTP(t *testing.T) {
	s := sandbox.New(sandbox.Config{Clock: func() time.Time { return time.Date(2025, 1, 31, 12, 0, 0, 0, time.UTC) }})
	post := func(path, format string, args ...any) string {
		t.Helper()
		r, w := httptest.NewRequest(http.MethodPost, path, strings.NewReader(fmt.Sprintf(format, args...))), httptest.NewRecorder()
		r.Header = http.Header{"Authorization": {"Bearer " + sandbox.Token}, "Content-Type": {"application/json"}}
		var out struct{ Data struct{ ID string } }
		if s.ServeHTTP(w, r); w.Code != http.StatusOK || w.Body.Len() > 0 && json.Unmarshal(w.Body.Bytes(), &out) != nil {
			t.Fatalf("%s: %d %s", path, w.Code, w.Body)
		}
		return out.Data.ID
	}
	customer, card := post("/v1/customers", `{"name": "Acme", "ingest_aliases": ["acme"]}`), post("/v1/contract-pricing/rate-cards/create", `{"name": "list"}`)
	product := post("/v1/contract-pricing/products/create", `{"name": "tokens", "type": "USAGE", "billable_metric_id": %q}`, s.AddMetric(sandbox.Summing("tokens")))
	post("/v1/contract-pricing/rate-cards/addRate", `{"rate_card_id": %q, "product_id": %q, "starting_at": "2025-01-01T00:00:00Z", "entitled": true, "rate_type": "FLAT", "price": 2}`, card, product)
	contract := post("/v1/contracts/create", `{"customer_id": %q, "rate_card_id": %q, "starting_at": "2025-01-15T00:00:00Z"}`, customer, card)
	post("/v1/contracts/updateEndDate", `{"customer_id": %q, "contract_id": %q, "ending_before": "2025-02-01T00:00:00Z"}`, customer, contract)
	for i, wait := range []time.Duration{0, 35 * time.Hour, 2 * time.Hour} {
		s.Advance(wait)
		post("/v1/ingest", `[{"transaction_id": "%d", "customer_id": "acme", "event_type": "tokens", "timestamp": "2025-01-31T11:00:00Z", "properties": {"value": "10"}}]`, i)
	}
	first := s.Invoices(customer)[0].ID
	post("/v1/invoices/void", `{"id": %q}`, first)
	post("/v1/invoices/regenerate", `{"id": %q}`, first)
	got := ""
	for _, in := range s.Invoices(customer) {
		got += fmt.Sprintln(in.Status, in.Items[0].Total, in.Replaces == first)
	}
	if want := "VOID 40 false\nFINALIZED 60 true\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
