package payers_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/fromstripe"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// While no relay runs, subscriptions begin and end in Stripe's sandbox, and a tenant that looks free uses 600. Only
// those that would have billed it are reported.
func TestShortSubscriptionsAtStripe(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	w := newWorld(t)
	box := sandbox.New(sandbox.Config{Start: w.zero.Add(-5 * day), Meters: []sandbox.Meter{{EventName: "tokens"}}})
	server := httptest.NewServer(box.Handler())
	defer server.Close()
	exporter, err := stripe.New(stripe.Config{Key: "sk_test_weir", URL: server.URL})
	w.must(err)
	w.learner.Provider = fromstripe.Of(exporter).Subscriptions()
	w.learner.Meters = w.learner.Meters[:1]

	call := func(method, path, form string) (id string) {
		t.Helper()
		request := httptest.NewRequest(method, path, strings.NewReader(form))
		request.SetBasicAuth("sk_test_weir", "")
		response := httptest.NewRecorder()
		box.Handler().ServeHTTP(response, request)
		var object struct{ ID string }
		if err := json.Unmarshal(response.Body.Bytes(), &object); err != nil || response.Code != http.StatusOK {
			t.Fatalf("%s %s: %s", method, path, response.Body)
		}
		return object.ID
	}
	const monthly = "currency=usd&unit_amount=100&product_data[name]=p&recurring[interval]=month"
	flat := "&items[0][price]=" + call("POST", "/v1/prices", monthly)
	metered := "&items[0][price]=" +
		call("POST", "/v1/prices", monthly+"&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens")
	subscribe := func(form string, from, length time.Duration) {
		t.Helper()
		box.SetTime(w.zero.Add(from))
		id := call("POST", "/v1/subscriptions", form)
		box.Advance(length)
		call("DELETE", "/v1/subscriptions/"+id, "")
	}

	w.say(-20*day, `INSERT INTO accounts VALUES ('t', NULL), ('kept', 'cus_kept')`)
	w.reports("")
	w.exec(`UPDATE weir.audits SET result = jsonb_set(result::jsonb, '{followed}', to_jsonb(now() - interval '5 days'))`)

	subscribe("customer=cus_unused"+metered, -4*day, 5*time.Second)
	const busy = -3 * day
	w.use("t", "tokens", busy+2*time.Second, 600)
	subscribe("customer=cus_short"+metered, busy, 5*time.Second)
	subscribe("customer=cus_kept"+metered, busy+time.Minute, 5*time.Second)
	subscribe("customer=cus_flat"+flat, busy+2*time.Minute, 5*time.Second)
	abandoned := "&payment_behavior=default_incomplete" + metered + strings.Replace(flat, "[0]", "[1]", 1)
	subscribe("customer=cus_abandoned"+abandoned, busy+3*time.Minute, 5*time.Second)
	subscribe("customer=cus_short_trial&trial_period_days=7"+metered, busy+4*time.Minute, 5*time.Second)
	subscribe("customer=cus_long_trial&trial_period_days=7"+metered, busy+5*time.Minute, 5*time.Hour)
	subscribe("customer=cus_converted&trial_period_days=1"+metered, -2*day, 30*time.Hour)
	box.SetTime(time.Now())

	w.bills("")
	w.reports("payers.unnamed:cus_short payers.unnamed:cus_converted")
	w.reports("payers.unnamed:cus_short payers.unnamed:cus_converted")

	w.say(-time.Hour, `UPDATE accounts SET customer = 'cus_short' WHERE tenant_key = 't'`)
	w.reports("payers.unnamed:cus_converted")
	w.bills("cus_short tokens 600")
}
