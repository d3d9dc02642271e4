package releases

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// creditsWhatWasSent lets a release that knows no subscriptions bill a maximum. The first period that today's relay
// learns must credit what was sent in it.
func creditsWhatWasSent(t *testing.T, old, now build) {
	s := newSite(t, old, old.commit)
	s.config = write(t, "weir.yaml", strings.Replace(read(t, s.config), "{tokens: {}}", "{tokens: {aggregate: max}}", 1))
	use := func(at time.Time, value int) {
		s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_c', 'tokens', $1, $2)`, value, at)
		s.weir("run", "--once")
		s.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
		s.weir("run", "--once")
	}
	s.subscribe("cus_c")

	s.weir("migrate", "up")
	s.db.Exec(t, `INSERT INTO weir.edges VALUES ('cus_c', $1)`, s.hour.Add(-2*time.Hour)) // so that no month ends in between
	use(s.hour.Add(-time.Hour), 20)
	use(s.hour.Add(time.Hour), 26)
	if n := s.count(`SELECT sum((payload ->> 'value')::numeric)::bigint FROM weir.outbox`); n != 26 {
		t.Fatalf("the release has sent %d", n)
	}
	s.build = now
	s.mustMigrate()
	use(s.hour.Add(2*time.Hour), 25)
	s.invoiced(26)
}

// price returns a new daily price of one cent.
func (s *site) price() string {
	var price struct{ ID string }
	s.ask(&price, http.MethodPost, "/v1/prices",
		"currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens")
	return price.ID
}

// subscribe gives a customer a daily subscription to the meter, from s.hour on.
func (s *site) subscribe(customer string) {
	s.stripe.SetTime(s.hour)
	s.ask(&struct{}{}, http.MethodPost, "/v1/subscriptions", "customer="+customer+"&items[0][price]="+s.price())
	s.stripe.SetTime(time.Now())
}

// invoiced ends the subscription's period, and checks the quantity of its invoice's only line.
func (s *site) invoiced(want int) {
	s.Helper()
	var invoices struct {
		Data []struct {
			Lines struct{ Data []struct{ Quantity int } }
		}
	}
	s.stripe.Advance(26 * time.Hour)
	s.ask(&invoices, http.MethodGet, "/v1/invoices?limit=1", "")
	if got := fmt.Sprint(invoices.Data); got != fmt.Sprintf("[{{[{%d}]}}]", want) {
		s.Errorf("want a line of %d, got %s", want, got)
	}
}

// ask sends a request to Stripe.
func (s *site) ask(result any, method, path, form string) {
	s.Helper()
	r, w := httptest.NewRequest(method, path, strings.NewReader(form)), httptest.NewRecorder()
	r.SetBasicAuth("sk_test_weir", "")
	s.stripe.Handler().ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), result); err != nil || w.Code != http.StatusOK {
		s.Fatalf("%s: %s", path, w.Body)
	}
}
