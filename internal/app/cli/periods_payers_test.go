package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

const sentTotalSQL = `SELECT coalesce(sum((payload ->> 'value')::int), 0)::text FROM weir.outbox`

// Neither Stripe's list nor a recent event shows these subscriptions. The second customer is named later.
func TestSubscriptionOnATestClock(t *testing.T) {
	s := newSubscribed(t, sandbox.Readings{})
	var customers []string
	for range 2 {
		customer := s.ask(0, http.MethodPost, "/v1/customers", "test_clock=clock_1").ID[len("cus_"):]
		s.subscribe(0, customer, "classic", "tokens")
		customers = append(customers, customer)
	}
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key) VALUES ('cus_free')`)
	for i, want := range []string{"4000", "8000"} {
		s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ($1, $1)`, "cus_"+customers[i])
		s.use(time.Hour, customers[i], "tokens", 4000)
		s.work()
		s.has(want, sentTotalSQL)
	}
}
