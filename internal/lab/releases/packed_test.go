package releases

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/process"
)

// packsWhatWasSent has today's relay pack the items that a release has sent in the open period. Late usage and a
// correction follow, and the audit, the invoice and its explanations have it all.
func packsWhatWasSent(t *testing.T, old, now build) {
	s := newSite(t, old, old.commit)
	s.weir("migrate", "up")
	s.hour = s.hour.Add(-72 * time.Hour)
	s.subscribeForMonth("cus_c", s.hour.Add(-2*time.Hour))
	use := func(value, minute int) {
		s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_c', 'tokens', $1, $2)`,
			value, s.hour.Add(time.Duration(minute)*time.Minute))
	}
	const sent = 4
	for n := 1; n <= sent; n++ {
		use(10*n, 10*n)
		s.weir("run", "--once")
	}
	s.weir("reconcile", "--apply")
	s.db.Exec(t, sentAtOnceSQL)

	s.build = now
	s.mustMigrate()
	relay := s.startRelay(read(t, s.config))
	confirms := func(later int) {
		t.Helper()
		pgtest.Eventually(t, 2*time.Minute, func() bool {
			s.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at > now()`)
			gauge, err := relay.Metric(t.Context(), "weir_items", `state="confirmed"`)
			return err == nil && int(gauge) == sent+later && s.count(`SELECT count(*) FROM weir.outbox`) == later
		})
	}
	confirms(0)
	use(700, 15)
	confirms(1)
	use(-20, 20)
	confirms(2)
	must(t, relay.Stop())

	s.stripe.ClosePeriod()
	s.invoiced(780)
	if r := s.weir("usage", "audit"); r.code != 0 {
		t.Errorf("usage audit: %+v", r)
	}
	for _, command := range [][]string{{"invoices"}, {"explain", "cus_c"}} {
		if r := s.weir(command...); r.code != 0 || !strings.Contains(r.stdout, " 780") {
			t.Errorf("%s: %+v", command, r)
		}
	}
}

// sentAtOnceSQL makes the items as old as their usage.
const sentAtOnceSQL = `
SET LOCAL session_replication_role = replica;
UPDATE weir.outbox SET inserted_at = (payload ->> 'timestamp')::timestamptz;
UPDATE weir.deliveries d SET first_attempt_at = o.inserted_at, accepted_at = o.inserted_at, confirmed_at = o.inserted_at
  FROM weir.outbox o WHERE o.id = d.id`

func (s *site) subscribeForMonth(customer string, from time.Time) {
	var price struct{ ID string }
	s.stripe.SetTime(from)
	s.ask(&price, http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=month"+
		"&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens")
	s.ask(&struct{}{}, http.MethodPost, "/v1/subscriptions", fmt.Sprintf("customer=%s&items[0][price]=%s", customer, price.ID))
	s.stripe.SetTime(time.Now())
}

// startRelay starts the site's program with some settings, on an address of its own.
func (s *site) startRelay(settings string) *process.Relay {
	listen, err := process.FreeAddress()
	must(s.T, err)
	file := write(s.T, "weir.yaml", strings.Replace(settings, s.listen, listen, 1))
	r, err := process.Start(process.Options{Program: s.program, Config: file, Home: s.TempDir(), Listen: listen, Log: s.Output()})
	must(s.T, err)
	s.Cleanup(func() { _ = r.Kill() }) // it has ended, unless the test has failed
	return r
}
