package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// With no settings, the usage of void invoices is one problem for all customers, and one answer settles it.
func TestUsageOfVoidInvoicesIsNamedWithoutAPolicy(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	customers := []string{"a", "b"}
	for _, customer := range customers {
		d.ask(0, http.MethodPost, "/v1/subscriptions",
			"collection_method=send_invoice&days_until_due=30&customer=cus_"+customer+"&items[0][price]="+d.price("tokens"))
		d.enqueueTokens(time.Hour, customer, 4500)
	}
	d.sendAt(2 * time.Hour)
	d.compareNow()
	d.asksNothing()
	for _, customer := range customers {
		var invoice string
		must(d.db.Pool().QueryRow(t.Context(),
			`SELECT invoice FROM weir.invoice_lines WHERE customer = $1 AND result ->> 'invoiced' = '4500'`, "cus_"+customer).Scan(&invoice))
		d.ask(time.Since(d.zero), http.MethodPost, "/v1/invoices/"+invoice+"/void", "")
	}
	d.compareNow()
	d.compareNow()
	d.need("invoice.void", "isn't billed, since its invoice is void", "9,000 of", "usage.unbilled.void")
	if needs := d.needs(); len(needs) != 1 || needs[0].Pages() {
		t.Errorf("want one ticket, got %+v", needs)
	}

	d.configure("usage: {meters: {tokens: {write_off_up_to: 0}}, unbilled: {void: waive}}")
	d.compareNow()
	d.asksNothing()
	d.run("invoices", "settled").wants(exitOK, "9000")
}
