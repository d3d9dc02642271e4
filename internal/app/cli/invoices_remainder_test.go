package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// With the README's settings, what a change makes Stripe drop is one problem for all customers, and one line answers it.
func TestDroppedUsageIsOneProblemWithOneAnswer(t *testing.T) {
	pgtest.Long(t)
	const readme = "meters: {tokens: {every: 30s, carry_forward: true, write_off_up_to: 50000}}"
	for cause, change := range map[string]func(*invoicedDay, stripeObject){
		"uninvoiced": func(d *invoicedDay, sub stripeObject) {
			d.ask(3*time.Hour, http.MethodDelete, "/v1/subscriptions/"+sub.ID, "")
		},
		"draft": func(d *invoicedDay, sub stripeObject) {
			d.ask(24*time.Hour+20*time.Minute, http.MethodDelete, "/v1/subscriptions/"+sub.ID, "")
		},
	} {
		t.Run(cause, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure("usage: {" + readme + "}")
			subs := []stripeObject{d.subscribe(0, "a", "flexible", "tokens"), d.subscribe(0, "b", "flexible", "tokens")}
			d.use(time.Hour, "a", "tokens", 45_000)
			d.use(time.Hour, "b", "tokens", 60_000)
			d.sendAt(2 * time.Hour)
			for _, sub := range subs {
				change(d, sub)
			}
			d.compareNow()
			d.invoiceProblem("invoice." + cause + "  105000")
			d.run("doctor").wants(exitFindings, "cus_a", "cus_b", "usage.unbilled."+cause)
			d.has("0", `SELECT count(*)::text FROM weir.settlements`)

			d.configure("usage: {" + readme + ", unbilled: {" + cause + ": waive}}")
			d.compareNow()
			d.invoiceProblem("")
			d.has("105000", `SELECT sum(written_off)::text FROM weir.settlements WHERE reason LIKE 'usage.unbilled.%'`)
		})
	}
}
