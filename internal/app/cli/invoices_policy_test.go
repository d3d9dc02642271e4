package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// invoiceProblem checks the code, customer and amount of the problems about invoices.
func (d *invoicedDay) invoiceProblem(want string) {
	d.t.Helper()
	var status struct{ Needs []problem.Case }
	d.run("status", "--json").json(&status)
	got := ""
	for _, p := range status.Needs {
		if p.Family() == "invoice" && p.Fails() {
			got += p.Code + " " + p.Customer + " " + p.Amount
		}
	}
	if got != want {
		d.t.Errorf("got the problem %q, want %q:\n%s", got, want, d.run("invoices").stdout)
	}
}

// upgradeEdge inserts an edge at the third hour. Relays miss the event, since the sandbox's clock is behind theirs.
func (d *invoicedDay) upgradeEdge(kind string) {
	d.db.Exec(d.t, `INSERT INTO weir.edges (tenant_key, at, kind) VALUES ('cus_c', $1, $2)`, d.zero.Add(3*time.Hour), kind)
}

// A classic upgrade drops 15 seats, and the new price bills 10.
func TestPolicyWritesOffTheExcessOfAPeak(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {meters: {seats: {aggregate: max, repeat: false, write_off_up_to: 0}}}")
	sub := d.subscribe(0, "c", "classic", "seats")
	d.use(time.Hour, "c", "seats", 15)
	d.sendAt(2 * time.Hour)
	d.ask(3*time.Hour, http.MethodPost, "/v1/subscriptions/"+sub.ID,
		"items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+d.price("seats"))
	d.upgradeEdge("period")
	d.use(4*time.Hour, "c", "seats", 10)
	d.sendAt(5 * time.Hour)
	d.compareNow()
	d.invoiceProblem("invoice.dropped cus_c 5")

	d.configure("usage: {meters: {seats: {aggregate: max, repeat: false, write_off_up_to: 0}}, unbilled: {dropped: waive}}")
	d.compareNow()
	d.invoiceProblem("")
	var got struct{ Months []store.Month }
	d.run("invoices", "settled", "--json").wants(exitOK).json(&got)
	if len(got.Months) != 1 || got.Months[0].WrittenOff.String() != "5" || !got.Months[0].Carried.IsZero() {
		t.Errorf("%+v", got)
	}
}

// A cancellation stops the renewal's draft from finalizing. That needs a person.
func TestDraftThatACancellationLeaves(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {meters: {tokens: {carry_forward: true, write_off_up_to: 4000}}}")
	sub := d.subscribe(0, "c", "flexible", "tokens")
	d.use(time.Hour, "c", "tokens", 5000)
	d.sendAt(2 * time.Hour)
	d.ask(24*time.Hour+20*time.Minute, http.MethodDelete, "/v1/subscriptions/"+sub.ID, "")
	d.compareNow()
	d.invoiceProblem("invoice.draft cus_c 5000")

	var draft string
	const draftSQL = `SELECT jsonb_object_keys(invoices_progress #> '{position,drafts}') FROM weir.reconcilers`
	must(d.db.Pool().QueryRow(t.Context(), draftSQL).Scan(&draft))
	d.ask(30*time.Hour, http.MethodPost, "/v1/invoices/"+draft+"/finalize", "")
	d.run("invoices").wants(exitOK, "1 equal")
	d.invoiceProblem("")
}

// In flexible mode a maximum goes on at the new price, so no line has what an upgrade without proration drops.
// The seller has chosen to waive it.
func TestPolicyWaivesAPeakThatGoesOn(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure(`usage: {unbilled: {unprorated: waive},
  meters: {seats: {aggregate: max, repeat: false, carry_forward: true, write_off_up_to: 5}}}`)
	sub := d.subscribe(0, "c", "flexible", "seats")
	d.use(time.Hour, "c", "seats", 4)
	d.sendAt(2 * time.Hour)
	d.ask(3*time.Hour, http.MethodPost, "/v1/subscriptions/"+sub.ID,
		"proration_behavior=none&items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+d.price("seats"))
	d.upgradeEdge("price")
	d.use(4*time.Hour, "c", "seats", 10)
	d.sendAt(5 * time.Hour)
	d.compareNow()
	d.invoiceProblem("")
	d.has("0 4 weir", `SELECT string_agg(concat_ws(' ', carried, written_off, actor), ', ') FROM weir.settlements`)
}

// The new price's line makes up for the period's own 15 seats, but not for the 56 that were carried into the period.
func TestPolicyCarriesADroppedCarryOfAPeak(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {meters: {seats: {aggregate: max, repeat: false, carry_forward: true, write_off_up_to: 0}}}")
	sub := d.subscribe(0, "c", "classic", "seats")
	d.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
VALUES ('cus_c', $1, 'earlier', 'test', '1',
        jsonb_build_object('customer', 'cus_c', 'meter', 'seats', 'value', 56, 'timestamp', $2::timestamptz))`,
		ledger.Carry, d.zero.Add(time.Hour))
	d.use(time.Hour, "c", "seats", 15)
	d.sendAt(2 * time.Hour)
	d.ask(3*time.Hour, http.MethodPost, "/v1/subscriptions/"+sub.ID,
		"items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+d.price("seats"))
	d.upgradeEdge("period")
	d.use(4*time.Hour, "c", "seats", 100)
	d.sendAt(5 * time.Hour)
	d.compareNow()
	d.invoiceProblem("")
	d.has("56 0 weir", `SELECT string_agg(concat_ws(' ', carried, written_off, actor), ', ') FROM weir.settlements`)
}
