package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A meter is replaced, and a classic subscription moves to a price on the new one. Stripe bills 100 of 5,100.
func TestReplacedMeterAndPrice(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {meters: {tokens: {write_off_up_to: 100}}}")
	sub := d.subscribe(0, "c", "classic", "tokens")
	d.use(time.Hour, "c", "tokens", 5000)
	d.sendAt(time.Hour + time.Minute)
	d.ask(3*time.Hour, http.MethodPost, "/v1/billing/meters/mtr_test_tokens/deactivate", "")
	next := sandbox.Meter{ID: "mtr_test_next", EventName: "tokens", Mode: sandbox.TestMode}
	must(d.sandbox.Seed(sandbox.Seed{Meters: []sandbox.Meter{next}}))
	d.ask(3*time.Hour, http.MethodPost, "/v1/subscriptions/"+sub.ID,
		"items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+d.price("next"))
	d.use(4*time.Hour, "c", "tokens", 100)
	d.sendAt(5 * time.Hour)
	d.compareNow()

	d.run("reconcile", "--apply").wants(exitOK)
	d.has("0", `SELECT count(*)::text FROM weir.drifts`)
	d.invoiceProblem("invoice.dropped cus_c 5000")
	d.run("doctor").wants(exitFindings, "1 invoice line differs")
	d.carries("5000")
}
