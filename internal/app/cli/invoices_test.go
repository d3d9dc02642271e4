package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/invoice"
)

// A relay sends usage, Stripe invoices it, and weir invoices finds what the invoice lacks.
func TestInvoices(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{Start: time.Now().Add(-10 * time.Hour)})
	create := func(path, form string) string {
		r, w := httptest.NewRequest(http.MethodPost, path, strings.NewReader(form)), httptest.NewRecorder()
		r.SetBasicAuth("sk_test_weir", "")
		b.sandbox.Handler().ServeHTTP(w, r)
		var made struct{ ID string }
		if err := json.Unmarshal(w.Body.Bytes(), &made); err != nil || made.ID == "" {
			t.Fatalf("%s: %s", path, w.Body)
		}
		return made.ID
	}
	price := create("/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens")
	for _, customer := range []string{"cus_1", "cus_2"} {
		create("/v1/subscriptions", "billing_mode[type]=flexible&customer="+customer+"&items[0][price]="+price)
	}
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
	b.run("invoices").wants(exitFindings, "differs by -7", "-7 still unsent (1 item: 3)", "1 equal, 1 differ")
	b.run("invoices", "--customer", "cus_1").wants(exitOK, "1 equal, 0 differ")
	var got struct{ Lanes []invoice.Report }
	b.run("invoices", "--customer", "cus_2", "--json").wants(exitFindings).json(&got)
	l := got.Lanes[0].Lines[0]
	if l.Status != invoice.Differs || l.Quantity.String() != "30" || l.Expected.Decimal.String() != "37" || l.Causes[0].Code != invoice.Unsent {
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
