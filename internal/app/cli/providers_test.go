package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// A subscription gives edges only once its first invoice is paid, and then from its start.
func TestDeclinedFirstPaymentGivesNoEdges(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	fee := s.ask(0, "POST", "/v1/prices",
		"currency=usd&unit_amount=900&product_data[name]=p&recurring[interval]=day").ID
	form := "customer=cus_a&billing_mode[type]=flexible&default_payment_method=" + invoicing.Declined +
		"&items[0][price]=" + s.price("seats") + "&items[1][price]=" + fee
	s.ask(-20*time.Hour, "POST", "/v1/subscriptions", form) // expires between the two uses
	s.ask(0, "POST", "/v1/subscriptions", form)
	r := httptest.NewRequest("GET", "/v1/invoices", nil)
	r.SetBasicAuth("sk_test_admin", "")
	w := httptest.NewRecorder()
	s.sandbox.Handler().ServeHTTP(w, r)
	var invoices struct{ Data []stripeObject }
	must(json.Unmarshal(w.Body.Bytes(), &invoices))
	s.use(time.Hour, "a", "seats", 10)
	s.work()
	s.edges("")
	s.ask(time.Since(s.zero), "POST", "/v1/invoices/"+invoices.Data[0].ID+"/pay", "")
	s.use(5*time.Hour, "a", "seats", 10)
	s.work()
	s.edges("a 0 period {seats}, a 1440 period {seats}")
	s.has("10", `SELECT sum((payload ->> 'value')::numeric)::text FROM weir.outbox`)
}

// One call to weir sandbox gives an invoice that weir checks, although the database's clock hasn't moved.
func TestSandboxClosesThePeriod(t *testing.T) {
	pgtest.Long(t)
	for provider, settings := range map[string]string{
		"stripe":    "key: sk_test_weir",
		"metronome": "mode: test, token: " + metronome.Token,
	} {
		t.Run(provider, func(t *testing.T) {
			t.Parallel()
			c, db := onDatabase(t)
			address := freeAddress(t)
			configure(t, c, fmt.Sprintf(`
lanes: {%s: {type: %[1]s, %[1]s: {url: "http://%s", %s}}}
usage: {meters: {tokens: {lane: %[1]s}}}
reconcile: {interval: 1ms}`, provider, address, settings))
			var background sync.WaitGroup
			t.Cleanup(background.Wait)
			background.Go(func() {
				c.runContext(t.Context(), "sandbox", "--listen", address,
					"--subscribe", "cus_a,cus_b")
			})
			post := func(path string) error {
				response, err := http.Post("http://"+address+"/_sandbox/"+path, "", nil)
				if err != nil {
					return err
				}
				return response.Body.Close()
			}
			pgtest.Eventually(t, time.Minute, func() error { return post("publish") })
			db.Exec(t,
				`INSERT INTO weir.usage (tenant_key, meter, value, at)
				 VALUES ('cus_a', 'tokens', 700, now() - interval '3 hours')`)
			c.run("run", "--once").wants(exitOK)
			db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
			c.run("run", "--once").wants(exitOK)
			must(post("close"))
			c.run("invoices", "--customer", "cus_a", "--json").wants(exitOK, `"equal"`, `"700"`)
			c.run("run", "--once").wants(exitOK)
			c.run("invoices").wants(exitOK)
		})
	}
}

func TestSubscriptionsAreListedIfEventsFail(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(0, "a", "classic", "seats")
	_, err := s.sandbox.AddFault(fault.Rule{Match: fault.Match{PathPrefix: "/v1/events"},
		Action: fault.Action{Kind: "status"}})
	must(err)
	s.use(time.Hour, "a", "seats", 10)
	s.work()
	s.edges("a 0 period {seats}, a 1440 period {seats}")
}

// Usage until a customer's deletion is written off by the policy, and later usage is free like any without a subscription.
func TestDeletedCustomerLeavesNoProblem(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{DeletedUnlisted: true})
	configure(t, s.cli, `
reconcile: {interval: 1ms, grace: 1ms, requests_per_hour: 100000000}
usage: {meters: {tokens: {carry_forward: true, write_off_up_to: 100}}, unbilled: {free: [no_subscription]}}`)
	s.subscribe(-20*time.Hour, "a", "flexible", "tokens")
	s.use(-19*time.Hour, "a", "tokens", 10)
	s.use(time.Hour, "a", "tokens", 30)
	s.ask(3*time.Hour, "DELETE", "/v1/customers/cus_a", "")
	s.use(5*time.Hour, "a", "tokens", 7)
	s.work()
	s.work()
	s.has("3", `SELECT count(*)::text FROM weir.deliveries WHERE abandoned_by = 'weir'`)
	s.has("0", `SELECT count(*)::text FROM weir.drifts WHERE resolved_at IS NULL`)
	s.run("invoices", "late").wants(exitOK)
	s.has("40", `SELECT trim_scale(sum(written_off))::text FROM weir.invoice_lines`)
	s.run("usage", "audit").wants(exitOK)
	s.run("doctor").wants(exitOK)
}
