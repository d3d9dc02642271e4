package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// nothingUnsettled is how weir invoices late begins when it has nothing to list.
const nothingUnsettled = "None of the invoice lines"

// subscribe gives customers a daily subscription to tokens.
func (b *billing) subscribe(customers ...string) {
	create := func(path, form string) string {
		r, w := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form)), httptest.NewRecorder()
		r.SetBasicAuth("sk_test_weir", "")
		b.sandbox.Handler().ServeHTTP(w, r)
		var made struct{ ID string }
		if err := json.Unmarshal(w.Body.Bytes(), &made); err != nil || made.ID == "" {
			b.t.Fatalf("%s: %s", path, w.Body)
		}
		return made.ID
	}
	price := create("/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens")
	for _, customer := range customers {
		create("/v1/subscriptions", "billing_mode[type]=flexible&customer="+customer+"&items[0][price]="+price)
	}
}

// A relay sends usage, Stripe invoices it, and weir invoices finds what the invoice lacks.
func TestInvoices(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{Start: time.Now().Add(-10 * time.Hour)})
	b.subscribe("cus_1", "cus_2")
	enqueue := func(customer string, value int) {
		b.db.Exec(t, `SELECT weir.enqueue('t', $1, 'test', '1', $2::jsonb)`, fmt.Sprint(value),
			fmt.Sprintf(`{"customer": %q, "meter": "tokens", "value": "%d", "timestamp": %d}`, customer, value, b.hour.Unix()))
	}
	b.sandbox.SetTime(time.Now())
	enqueue("cus_1", 5)
	enqueue("cus_2", 30)
	b.run("run", "--once").wants(exitOK, "accepted=2")
	b.run("invoices").wants(exitOK, "0 lines read")
	b.sandbox.Advance(20 * time.Hour)
	b.run("invoices").wants(exitOK, "2 equal, 0 differ, 0 not compared")

	enqueue("cus_2", 7)
	b.run("invoices").wants(exitFindings, " 7 too little", " 7 still unsent (1 item: 3)", "1 equal, 1 differ")
	b.run("invoices", "--customer", "cus_1").wants(exitOK, "1 equal, 0 differ")
	var got struct{ Lanes []invoice.Report }
	b.run("invoices", "--customer", "cus_2", "--json").wants(exitFindings).json(&got)
	l := got.Lanes[0].Lines[0]
	if l.Status != verdict.Differs || l.Quantity.String() != "30" || l.Expected.Decimal.String() != "37" || l.Causes[0].Code != verdict.Unsent {
		t.Errorf("got %+v", l)
	}
	b.run("invoices", "--invoice", l.Invoice).wants(exitFindings, "0 equal, 1 differ")
	b.run("invoices", "--invoice", l.Invoice, "--customer", "cus_1").wants(exitFailed, "another customer")
	b.run("invoices", "--invoice", "in_none").wants(exitFailed, "No such invoice")
	b.run("invoices", "--max-requests", "2").wants(exitFailed, "2 not compared", "Raise --max-requests")
	b.run("invoices", "--lane", "other").wants(exitUsage, "no Stripe lane other")
	b.run("invoices", "--since", "yesterday").wants(exitUsage, "--since")
	b.run("invoices", "--max-requests", "0").wants(exitUsage, "--max-requests")
	b.run("sandbox", "--listen", "127.0.0.1:0", "--invoice-readings", `{"cut":1}`).wants(exitUsage, "--invoice-readings")
}

// lateBilling has a subscription of cus_1 whose first day is invoiced, and whose second is under way.
func lateBilling(t *testing.T) (b *billing, enqueue func(value int)) {
	t.Parallel()
	start := time.Now().Add(-30 * time.Hour)
	b = newBilling(t, sandbox.Config{Start: start})
	b.subscribe("cus_1")
	b.sandbox.SetTime(time.Now())
	return b, func(value int) {
		b.db.Exec(t, `SELECT weir.enqueue('t', $1, 'test', '1', $2::jsonb)`, fmt.Sprint(value),
			fmt.Sprintf(`{"customer": "cus_1", "meter": "tokens", "value": "%d", "timestamp": %d}`, value, start.Add(time.Hour).Unix()))
		b.db.Exec(t, `UPDATE weir.reconcilers SET invoices_next_at = now()`)
	}
}

// Nobody asks for a comparison: doctor fails until a person has decided.
func TestLateUsage(t *testing.T) {
	pgtest.Long(t)
	b, enqueue := lateBilling(t)
	settle := func(verb string) []string {
		var preview struct{ Token string }
		b.run("invoices", verb, "--json").wants(exitOK).json(&preview)
		return []string{"invoices", verb, "--yes", "--token", preview.Token, "--reason", "a test", "--actor", "ann"}
	}
	b.run("run", "--once").wants(exitOK)
	b.run("invoices", "late").wants(exitOK, nothingUnsettled)
	enqueue(7)
	b.run("run", "--once").wants(exitOK, "accepted=1")
	b.run("invoices", "late").wants(exitFindings, "cus_1", " 7 accepted after the invoice was closed")
	b.run("doctor").wants(exitFindings, "1 invoice line differs")

	b.run("invoices", "carry").wants(exitOK, "cost in its own period: 7 cents (USD); now at most: 7 cents (USD)")
	stale := settle("carry")
	enqueue(4)
	b.run("run", "--once").wants(exitOK, "accepted=1")
	b.run(stale...).wants(exitFailed, "changed")
	carry := settle("carry")
	b.run(carry...).wants(exitOK, "11", "This usage is carried forward")
	b.run(carry...).wants(exitFailed, "no invoice line with an unsettled difference")
	b.run("run", "--once").wants(exitOK, "accepted=1")
	b.run("invoices").wants(exitOK, " 11 too little, settled")

	enqueue(2)
	b.run("run", "--once").wants(exitOK, "accepted=1")
	b.run(settle("write-off")...).wants(exitOK, "This usage is written off")
	b.run("operations").wants(exitOK, "invoices carry", "invoices write-off")
	if out := b.run("doctor"); strings.Contains(out.stdout, "invoice line") {
		t.Error(out.stdout)
	}
	b.sandbox.Advance(24 * time.Hour)
	var got struct{ Lanes []invoice.Report }
	b.run("invoices", "--json").wants(exitOK).json(&got)
	if l := got.Lanes[0].Lines[0]; l.Status != verdict.Equal || l.Quantity.String() != "11" {
		t.Errorf("the next invoice has %+v", l)
	}
}

func TestCarryForwardSetting(t *testing.T) {
	b, enqueue := lateBilling(t)
	enqueue(7)
	file := func(aggregate string) string {
		path := filepath.Join(t.TempDir(), "weir.yaml")
		if err := os.WriteFile(path, []byte("usage: {meters: {tokens: {carry_forward: true, aggregate: "+aggregate+"}}}"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	b.run("run", "--once", "--config", file("sum")).wants(exitOK, "carried late usage forward", "accepted=2")
	b.run("invoices", "late").wants(exitOK, nothingUnsettled)
	b.run("run", "--once", "--config", file("last")).wants(exitUsage, "carry_forward")
}

// missed is usage that has missed its invoice.
func missed(s *scene) map[string]string {
	start := time.Now().Add(-30 * time.Hour)
	s.sandbox.SetTime(start)
	s.subscribe("cus_1")
	s.sandbox.SetTime(time.Now())
	s.hour = start.Add(time.Hour)
	s.accepted("cus_1", "7", true)
	s.run("invoices").wants(exitFindings)
	return map[string]string{"CUSTOMER": "cus_1"}
}
