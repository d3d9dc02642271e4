package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// warnings returns what weir doctor says under a code. It must be a warning.
func (c *cli) warnings(code string) []string {
	c.t.Helper()
	return c.findingsOf(code, doctor.Warn)
}

// findingsOf is warnings for any level.
func (c *cli) findingsOf(code string, level doctor.Level) (texts []string) {
	c.t.Helper()
	var found []struct{ Code, Level, What, Fix string }
	c.run("doctor", "--json").json(&found)
	for _, f := range found {
		if f.Code != code {
			continue
		}
		if f.Level != string(level) {
			c.t.Errorf("want the level %s, got %+v", level, f)
		}
		texts = append(texts, f.What+" → "+f.Fix)
	}
	return texts
}

// warnsOfTwoSubscriptions checks which customers weir doctor names, and returns its texts.
func (s *subscribed) warnsOfTwoSubscriptions(customers ...string) []string {
	s.t.Helper()
	texts := s.warnings("payers.two_subscriptions")
	if len(texts) != len(customers) {
		s.t.Fatalf("want warnings for %v, got %q", customers, texts)
	}
	for i, customer := range customers {
		if !strings.Contains(texts[i], "cus_"+customer+" ") {
			s.t.Errorf("want %s in %q", customer, texts[i])
		}
	}
	return texts
}

func TestSecondSubscriptionWithoutUsageIsAWarning(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	meters := []string{"disk", "seats", "tokens", "users"}
	second := map[string]string{}
	for _, meter := range meters {
		s.subscribe(0, meter, "classic", meter)
	}
	for _, meter := range meters {
		second[meter] = s.subscribe(30*time.Second, meter, "classic", meter).ID
	}
	s.work()
	text := s.warnsOfTwoSubscriptions(meters...)[2]
	s.run("doctor").wants(exitOK, second["tokens"])
	s.run("status").wants(exitOK, "cus_tokens")

	_, advice, _ := strings.Cut(text, "weir usage settle ")
	advice, _, _ = strings.Cut(advice, "`")
	dismiss := append([]string{"usage", "settle"}, strings.Fields(advice)...)
	s.run(dismiss...).wants(exitOK, "Nothing was changed")
	s.warnsOfTwoSubscriptions(meters...)
	s.yes(append(dismiss, "--reason", "two contracts")...).wants(exitOK, "dismissed")
	s.warnsOfTwoSubscriptions("disk", "seats", "users")
	s.run(dismiss...).wants(exitUsage, "there is no warning")

	s.ask(recently, http.MethodDelete, "/v1/subscriptions/"+second["disk"], "")
	s.work()
	s.warnsOfTwoSubscriptions("seats", "users")

	s.subscribe(recently, "tokens", "classic", "tokens") // the dismissal doesn't cover a third
	s.work()
	s.warnsOfTwoSubscriptions("seats", "tokens", "users")
}

func TestTwoPricesOfAPlanAreDismissedForAllCustomers(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	plan := "&items[0][price]=" + s.price("tokens") + "&items[1][price]=" + s.price("tokens")
	for i := range 25 {
		s.ask(0, http.MethodPost, "/v1/subscriptions", fmt.Sprint("customer=cus_", i, plan))
	}
	s.subscribe(0, "z", "classic", "tokens")
	s.subscribe(0, "z", "classic", "tokens")
	s.use(time.Hour, "0", "tokens", 7)
	s.work()
	s.has("cus_0 7", sentSQL)
	s.run("doctor").wants(exitOK, "cus_0 has two prices", "cus_z has the subscriptions")
	s.yes("usage", "settle", "--why", "two_subscriptions", "--customer", "cus_0", "--dismiss", "--all-customers",
		"--reason", "a surcharge").wants(exitOK, "dismissed")
	s.warnsOfTwoSubscriptions("z")
	s.work()
	s.warnsOfTwoSubscriptions("z")
}

func TestSubscriptionsThatBillNothingTwiceRaiseNoWarning(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	old := map[string]stripeObject{}
	for _, customer := range []string{"follows", "repriced", "swapped", "ending", "trial", "changing", "two_meters"} {
		old[customer] = s.subscribe(0, customer, "flexible", "tokens")
	}
	s.subscribe(0, "two_meters", "flexible", "seats")
	s.work()
	change := func(customer, form string) {
		s.ask(recently, http.MethodPost, "/v1/subscriptions/"+old[customer].ID, form)
	}
	s.subscribe(recently, "follows", "flexible", "tokens")
	s.subscribe(recently, "ending", "flexible", "tokens")
	change("ending", fmt.Sprint("cancel_at=", s.zero.Add(recently+30*time.Minute).Unix()))
	change("repriced", "items[0][id]="+old["repriced"].Items.Data[0].ID+"&items[0][price]="+s.price("tokens"))
	change("swapped", "items[0][id]="+old["swapped"].Items.Data[0].ID+"&items[0][deleted]=true&items[1][price]="+
		s.price("tokens"))
	change("trial", "cancel_at_period_end=true")
	s.ask(recently, http.MethodPost, "/v1/subscriptions", fmt.Sprint("customer=cus_trial&items[0][price]=",
		s.price("tokens"), "&trial_end=", s.zero.Add(24*time.Hour).Unix()))
	s.ask(recently+time.Minute, http.MethodDelete, "/v1/subscriptions/"+old["follows"].ID, "")
	s.subscribe(time.Since(s.zero), "changing", "flexible", "tokens") // the old one is about to be cancelled
	s.work()
	s.warnsOfTwoSubscriptions()
}

func TestPayingTenantWithoutACustomerIsReportedAfterADay(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	const code = "payers.no_customer"
	age := func(by string) {
		s.db.Exec(t, `UPDATE weir.payers SET noted_at = noted_at - $1::interval, since = since - $1::interval`, by)
	}
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, paying)
		VALUES ('acme', true), ('free', NULL), ('flat', false), ('upgraded', false)`)
	s.work()
	age("23 hours")
	if texts := s.findingsOf(code, doctor.Fail); texts != nil {
		t.Errorf("within a day: %q", texts)
	}
	s.db.Exec(t, `UPDATE weir.customers SET paying = true WHERE tenant_key = 'upgraded'`)
	s.db.Exec(t, `UPDATE weir.customers SET meters = '{tokens}' WHERE tenant_key = 'acme'`)
	age("2 hours")
	if texts := s.findingsOf(code, doctor.Fail); len(texts) != 1 || !strings.HasPrefix(texts[0], `tenant "acme" has had`) {
		t.Errorf("after a day: %q", texts)
	}
	s.run("doctor").wants(exitFindings, "acme")
	s.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_acme' WHERE tenant_key = 'acme'`)
	if texts := s.findingsOf(code, doctor.Fail); texts != nil {
		t.Errorf("with a customer: %q", texts)
	}
}
