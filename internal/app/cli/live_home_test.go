package cli

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// newLive has a live key, and a subscriber cus_c.
func newLive(t *testing.T) *subscribed {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	s := &subscribed{cli: c, db: db, zero: time.Now().Add(-time.Hour)}
	s.sandbox = sandbox.New(sandbox.Config{
		Start: s.zero, Meters: []sandbox.Meter{{EventName: "tokens"}}, Keys: []sandbox.Key{{Secret: "sk_live_weir"}},
	})
	server := httptest.NewServer(s.sandbox.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.sandbox.Close)
	c.env = append(c.env, "WEIR_STRIPE_URL="+server.URL, "WEIR_STRIPE_KEY=sk_live_weir")
	var meters struct{ Data []struct{ ID string } }
	var price struct{ ID string }
	s.callLive(http.MethodGet, "/v1/billing/meters", "", &meters)
	s.callLive(http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p"+
		"&recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]="+meters.Data[0].ID, &price)
	s.callLive(http.MethodPost, "/v1/subscriptions", "customer=cus_c&items[0][price]="+price.ID, &price)
	s.sandbox.SetTime(time.Now())
	return s
}

func (s *subscribed) callLive(method, path, form string, answer any) {
	r, w := httptest.NewRequest(method, path, strings.NewReader(form)), httptest.NewRecorder()
	r.SetBasicAuth("sk_live_weir", "")
	s.sandbox.Handler().ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), answer); err != nil || w.Code != http.StatusOK {
		s.t.Fatalf("%s: %s", path, w.Body)
	}
}

func (s *subscribed) enqueueLive(lane string, value int) {
	s.db.Exec(s.t, `INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, payload)
		VALUES ('t', gen_random_uuid(), $1, 'live',
		        jsonb_build_object('customer', 'cus_c', 'meter', 'tokens', 'value', $2::int, 'timestamp', now()))`, lane, value)
}

func (s *subscribed) chargedLive(cents int) {
	s.t.Helper()
	s.sandbox.Advance(26 * time.Hour)
	var invoices struct{ Data []struct{ Total int } }
	s.callLive(http.MethodGet, "/v1/invoices", "", &invoices)
	if got := invoices.Data[0].Total; got != cents {
		s.t.Errorf("want %d cents, got %d", cents, got)
	}
}

func TestLiveBillingBeginsWithAHome(t *testing.T) {
	s := newLive(t)
	const lanes = "lanes: {stripe: {type: stripe}, other: {type: 'null'}}\n"
	const acceptedSQL = `SELECT string_agg(exporter, ' ' ORDER BY exporter) FROM weir.deliveries WHERE accepted_at IS NOT NULL`
	configure(t, s.cli, lanes)
	s.enqueueLive("stripe", 70)
	s.enqueueLive("other", 1)
	s.run("doctor").wants(exitFindings, "home: production")
	s.run("run", "--once").wants(exitFailed, "home: production")
	s.has("other", acceptedSQL)

	configure(t, s.cli, lanes+"home: production")
	s.run("run", "--once").wants(exitOK)
	s.has("other stripe", acceptedSQL)
	if texts := s.warnings("copy.unnamed"); texts != nil {
		t.Errorf("with a home: %q", texts)
	}
	s.chargedLive(70)
}

func TestDatabaseThatHasBilledWithoutAHomeGoesOn(t *testing.T) {
	s := newLive(t)
	configure(t, s.cli, "home: production")
	s.enqueueLive("stripe", 70)
	s.run("run", "--once").wants(exitOK)
	s.db.Exec(t, `UPDATE weir.home SET name = ''`) // as an earlier release has left it

	configure(t, s.cli, "{}")
	s.enqueueLive("stripe", 30)
	s.run("run", "--once").wants(exitOK)
	if texts := s.warnings("copy.unnamed"); len(texts) != 1 {
		t.Errorf("want one question, got %q", texts)
	}
	configure(t, s.cli, "home: production")
	s.run("run", "--once").wants(exitOK)
	if texts := s.warnings("copy.unnamed"); texts != nil {
		t.Errorf("after the answer: %q", texts)
	}
	s.chargedLive(100)
}
