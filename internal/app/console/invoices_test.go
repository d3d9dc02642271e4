package console

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
)

// line stores a result as a relay does.
func (p *plant) line(id, customer string, invoiced int64, r verdict.Result) {
	r.Invoice, r.Customer, r.Meter, r.Quantity = id, customer, "tokens", decimal.NewFromInt(invoiced)
	r.End = time.Now().Truncate(time.Hour)
	r.Start = r.End.AddDate(0, -1, 0)
	p.db.Exec(p.t, `
INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks)
VALUES ('stripe', 'test', $1, $2, '', 'tokens', $3, $4, $5, $6, '{}', $7::text::numeric)`,
		customer, id, r.Start, r.End, string(r.Status), r, r.Difference.Decimal.Neg().String())
}

func TestInvoicesSayWhatDiffersAndWhy(t *testing.T) {
	p := newPlant(t)
	known := func(n int64) decimal.NullDecimal { return decimal.NewNullDecimal(decimal.NewFromInt(n)) }
	p.reports(monitor.Report{Lanes: map[string]monitor.LaneReport{"stripe": {Verifying: &reconcile.Verifying{}}}})
	p.audit()
	p.get("/invoices").has("No invoice line was compared yet")
	p.get("/").has("but invoices aren't fully verified", "no relay has compared them")

	p.db.Exec(t, `INSERT INTO weir.reconcilers (exporter, owner, next_pass_at, reads, invoices_next_at, invoices_at) VALUES ('stripe', 'relay-a', now(), 1, now(), now())`)
	p.line("in_1PqX7aKd93LmZr04TgHw2VbN", "cus_Qa81LmZr04TgHw", 12480, verdict.Result{Status: verdict.Equal, Expected: known(12480)})
	p.get("/").has("Nothing needs you. No item is lost or billed twice.").lacks("Not verified")

	p.line("in_2", "<script>alert(1)</script>", 9, verdict.Result{Status: verdict.NotCompared, Why: "its price couldn't be fetched"})
	p.get("/").has("but invoices aren't fully verified", "1 line couldn't be compared")

	p.line("in_3", "cus_3", 30, verdict.Result{Status: verdict.Differs, Expected: known(37), Difference: known(-7),
		Causes: []verdict.Cause{{Code: verdict.Late, Quantity: decimal.NewFromInt(-7), Items: 3, Examples: []int64{41, 42}, Why: "accepted after the invoice was finalized"}}})
	p.shows("/", `One thing needs you.* 1 invoice line differs from the recorded usage\.`, `\[invoice\]`, "See the lines")
	p.get("/invoices").has("1 equal, 1 different, 0 settled, 1 not compared", "differs: 7 too little invoiced", "7 accepted after the invoice was finalized (3 items:",
		"not compared", "its price couldn't be fetched", "12,480 12,480 equal", "<script>alert(1)</script>")
	p.get("/invoices?status=unsettled").has("in_3").lacks("in_2")
	p.get("/invoices?customer=cus_none").has("None matches")
	p.get("/invoices?status=paid").is(http.StatusBadRequest).has("write unsettled")
	p.looks("/invoices")

	p.db.Exec(t, `UPDATE weir.invoice_lines SET written_off = lacks`)
	p.get("/invoices").has("is settled", "7 written off")
	p.get("/").has("Nothing needs you")

	p.line("in_4", "cus_4", 30, verdict.Result{Status: verdict.Differs, Expected: known(37), Difference: known(-7),
		Causes: []verdict.Cause{{Code: verdict.Late, Quantity: decimal.NewFromInt(-7), Items: 1, Examples: []int64{43}, Databases: []string{"us"}}}})
	p.get("/invoices").has("us/43")
}

// No page asks for a decision that the policy is about to make, and each names the correction with its own sign.
func TestCorrectionThatIsLeftToThePolicyNeedsNobody(t *testing.T) {
	p := newPlant(t)
	known := func(n int64) decimal.NullDecimal { return decimal.NewNullDecimal(decimal.NewFromInt(n)) }
	late := verdict.Cause{Code: verdict.Late, Quantity: decimal.NewFromInt(30_000), Why: "accepted after the invoice was fixed"}
	p.line("in_1", "cus_1", 50_000, verdict.Result{
		Status: verdict.Differs, Expected: known(20_000), Difference: known(30_000), Causes: []verdict.Cause{late},
	})
	p.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('acme', 'cus_1')`)
	const linkToQueue = `/queue">1</a>`
	p.get("/customer?q=in_1").has("needs a decision", "30,000 waits for a decision")
	p.get("/customer").find("(" + linkToQueue + ")")

	p.db.Exec(t, `UPDATE weir.invoice_lines SET policy_until = now() + interval '1 hour'`)
	p.get("/customer?q=in_1").has("a correction of -30,000", "about to be carried over", "relays will settle it").lacks("a decision")
	p.get("/invoices").has("Relays are about to settle", "0 different, 1 that relays will settle", "-30,000 accepted").lacks("a decision")
	if page := p.get("/customer"); strings.Contains(page.HTML, linkToQueue) {
		t.Error("the list of tenants leads to a queue that doesn't have the line")
	}
}

// The count and the list agree about a line that only announces the period ahead.
func TestInvoicesCountWhatTheyList(t *testing.T) {
	p := newPlant(t)
	p.line("in_1", "cus_1", 0, verdict.Result{Status: verdict.NotCompared, Why: "its period lies ahead"})
	p.db.Exec(t, `UPDATE weir.invoice_lines SET facts = jsonb_build_object('Line', jsonb_build_object('Fixed', period_start))`)
	p.get("/invoices").has("0 not compared", "nothing to compare: its period lies ahead")
	p.line("in_2", "cus_2", 9, verdict.Result{Status: verdict.NotCompared, Why: "its price couldn't be fetched"})
	p.get("/invoices").has("1 not compared").lacks("nothing to compare: its price")
}
