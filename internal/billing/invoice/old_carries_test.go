package invoice_test

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// Nobody has to tell the relays that an invoice of over 80 days ago has been regenerated.
func TestOldRegeneratedInvoiceBillsOnce(t *testing.T) {
	pgtest.Long(t)
	r := newContracted(t, sandbox.Invoicing{})
	r.zero = r.zero.Add(-13 * week)
	id := r.contract(sandbox.Contract{}, nil, sandbox.Product{})
	r.send(r.customer, "100", "a", hour, hour)
	r.send(r.customer, "5", "a", day, week+25*hour)
	r.send(r.customer, "20", "a", 14*week+hour, 14*week+hour)
	k := r.keeper(0, "tokens")
	r.round(k)
	report := ok(invoice.Compare(t.Context(), r.config(), feeds.Query{Customer: id, Since: r.zero, MaxRequests: 100}))
	ok(0, invoice.Store(t.Context(), r.config(), report))
	ok(0, r.apply(ok(invoice.PlanCarry(t.Context(), r.config(), &r.unsettled("5 late")[0], &feeds.Budget{Max: 100}))))
	r.sendItem(slices.Max(r.carried("5")), time.Since(r.zero))
	r.dayPasses()
	r.round(k)
	r.unsettled()

	first := r.m.Invoices(id)[0].ID
	ok(0, r.m.Void(first))
	ok(r.m.Regenerate(first))
	r.dayPasses()
	r.round(k)
	r.sendItem(slices.Max(r.carried("5 -5")), time.Since(r.zero))
	r.unsettled()
	var total float64
	for _, in := range r.m.Invoices(id) {
		if in.Status != "VOID" && len(in.Items) > 0 {
			total += *in.Items[0].Quantity
		}
	}
	if total != 125 {
		t.Errorf("the invoices bill %v, want 125", total)
	}
}
