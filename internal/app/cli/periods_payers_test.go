package cli

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const sentTotalSQL = `SELECT coalesce(sum((payload ->> 'value')::int), 0)::text FROM weir.outbox`

// Neither Stripe's list nor a recent event shows these subscriptions. The second customer is named later.
func TestSubscriptionOnATestClock(t *testing.T) {
	pgtest.Long(t)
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

func TestDoctorReportsASubscriberWhoStaysFree(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	const start = -30 * time.Hour
	price := s.ask(start, http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&"+
		"recurring[interval]=month&recurring[usage_type]=metered&recurring[meter]=mtr_test_seats")
	s.ask(start, http.MethodPost, "/v1/subscriptions", "customer=cus_c&items[0][price]="+price.ID)
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('cus_t', 'cus_c', false)`)
	s.use(start+time.Hour, "t", "seats", 4321)
	s.work()
	s.run("doctor", "--json").wants(exitFindings, "payers.not_paying", "cus_c", "4,321")
	s.db.Exec(t, `UPDATE weir.customers SET paying = true`)
	s.work()
	s.has("4321", sentTotalSQL)
}

func TestSteadyLevelHasNotFallenSilent(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(-60*time.Hour, "a", "classic", "tokens")
	s.use(-50*time.Hour, "a", "tokens", 1)
	s.use(-50*time.Hour, "a", "disk", 0)
	s.work()
	said := s.run("doctor", "--json").stdout
	if !strings.Contains(said, "tokens seems to get no more usage") || strings.Contains(said, "disk seems to get no more usage") {
		t.Errorf("want only the sum to be silent, got %s", said)
	}
}
