package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	metronome "github.com/weir-relay/weir/exporter/metronome/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A subscription gives edges only once its first invoice is paid, and then from its start.
func TestDeclinedFirstPaymentGivesNoEdges(t *testing.T) {
	s := newSubscribed(t, sandbox.Readings{})
	fee := s.ask(0, "POST", "/v1/prices", "currency=usd&unit_amount=900&product_data[name]=p&recurring[interval]=day").ID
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
			background.Go(func() { c.runContext(t.Context(), "sandbox", "--listen", address, "--subscribe", "cus_a,cus_b") })
			post := func(path string) error {
				response, err := http.Post("http://"+address+"/_sandbox/"+path, "", nil)
				if err != nil {
					return err
				}
				return response.Body.Close()
			}
			pgtest.Eventually(t, time.Minute, func() error { return post("publish") })
			db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_a', 'tokens', 700, now() - interval '3 hours')`)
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
