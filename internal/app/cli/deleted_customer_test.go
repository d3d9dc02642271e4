package cli

import (
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// deletedAt is 12 minutes ago, on a day of newFirstDay.
const deletedAt = hoursBack - 12*time.Minute

// newDayOfADeletion has the default pace of all checks. Relays have compared invoices, and searched all customers, just
// before cus_gone and cus_quiet are deleted.
func newDayOfADeletion(t *testing.T, usage string) *invoicedDay {
	d := newFirstDay(t, "")
	d.db.Exec(t, `CREATE TABLE accounts AS
		SELECT 'cus_' || n AS tenant_key, 'cus_' || n AS customer, NULL::boolean AS paying FROM unnest('{gone,quiet,stays}'::text[]) n`)
	must(os.WriteFile(d.file, []byte("usage: {"+usage+"}"), 0o600))
	for _, customer := range []string{"gone", "quiet", "stays"} {
		d.subscribe(0, customer, "flexible", "tokens")
		d.enqueueTokens(time.Hour, customer, 10)
	}
	d.workAt(deletedAt - time.Minute)
	d.db.Exec(t, `UPDATE weir.reconcilers SET invoices_next_at = now()`)
	d.workAt(deletedAt - time.Minute)
	d.asksNothing()
	d.ask(deletedAt, http.MethodDelete, "/v1/customers/cus_gone", "")
	d.ask(deletedAt, http.MethodDelete, "/v1/customers/cus_quiet", "")
	return d
}

// quarterPasses works, and again when the next reading of the subscriptions' changes is due.
func (d *invoicedDay) quarterPasses() {
	d.t.Helper()
	d.work()
	d.db.Exec(d.t, `UPDATE weir.audits SET next_at = now() WHERE kind = 'periods/stripe'`)
	d.work()
}

func TestDeletedCustomerWhoseUsageGoesOnIsNamedWithinMinutes(t *testing.T) {
	pgtest.Long(t)
	for name, record := range waysIn {
		t.Run(name, func(t *testing.T) {
			d := newDayOfADeletion(t, readmeMeters)
			record(d, deletedAt+2*time.Minute, "quiet", 30) // a request that was under way
			record(d, deletedAt+8*time.Minute, "gone", 700)
			record(d, deletedAt+8*time.Minute, "stays", 50)
			d.quarterPasses()
			if p := d.asksOnce("700 `tokens` of `cus_gone`"); p.Amount != "700" {
				t.Errorf("the question is about more: %+v", p)
			}
			d.has("0", `SELECT count(*)::text FROM weir.deliveries WHERE open`)
			d.invoiced("stays[{60}]")
		})
	}
}

func TestUnsentUsageOfADeletedCustomerIsNamedWithinMinutes(t *testing.T) {
	pgtest.Long(t)
	d := newDayOfADeletion(t, readmeMeters+", customers_from: public.accounts")
	d.db.Exec(t, `UPDATE weir.audits SET next_at = now() WHERE kind = 'periods/stripe'`)
	d.useTokens(deletedAt+2*time.Minute, "quiet", 30)
	d.useTokens(deletedAt+8*time.Minute, "gone", 700)
	d.db.Exec(t, `UPDATE weir.payers SET since = $1, noted_at = $1`, d.zero) // they signed up in the morning
	d.work()
	d.db.Exec(t, `UPDATE weir.reconcilers SET invoices_next_at = now()`) // the hour's round
	d.work()
	d.has("cus_gone 10, cus_quiet 10, cus_stays 10", sentSQL)
	d.asksOnce("700 `tokens` of `cus_gone`")
}

func TestFreeAnswerCoversADeletedCustomer(t *testing.T) {
	pgtest.Long(t)
	d := newDayOfADeletion(t, readmeMeters+", unbilled: {free: [no_subscription]}")
	d.enqueueTokens(deletedAt+8*time.Minute, "gone", 700)
	d.quarterPasses()
	d.asksNothing()
}

// Relays abandon the items that Stripe has dropped, once its sums or reports show that.
func TestAbandonedUsageOfADeletedCustomerStaysNamed(t *testing.T) {
	pgtest.Long(t)
	d := newDayOfADeletion(t, readmeMeters)
	d.enqueueTokens(deletedAt+8*time.Minute, "gone", 700)
	d.quarterPasses()
	d.configure("usage: {" + readmeMeters + "}")
	d.db.Exec(t, `UPDATE weir.reconcilers SET next_pass_at = now()`)
	d.work()
	d.has("true", `SELECT bool_or(abandoned_by = 'weir')::text FROM weir.deliveries`)
	d.compareNow()
	d.asksOnce("700 `tokens` of `cus_gone`")
}
