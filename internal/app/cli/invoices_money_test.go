package cli

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A classic upgrade drops 151 units at one cent. The new plan includes 113, and the subscription then ends. A later
// correction can only be refunded.
func TestSettlementsAreShownInMoney(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {meters: {tokens: {carry_forward: true, write_off_up_to: 0}}}")
	price := func(included int) string {
		return d.ask(0, http.MethodPost, "/v1/prices", "currency=usd&product_data[name]=p&recurring[interval]=day&"+
			"recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens&billing_scheme=tiered&tiers_mode=graduated&"+
			fmt.Sprintf("tiers[0][up_to]=%d&tiers[0][unit_amount]=0&tiers[1][up_to]=inf&tiers[1][unit_amount]=1", included)).ID
	}
	use := func(value int, at time.Duration) {
		payload := fmt.Sprintf(`{"customer": "cus_c", "meter": "tokens", "value": "%d", "timestamp": %d}`, value, d.zero.Add(at).Unix())
		d.db.Exec(t, `SELECT weir.enqueue('t', $1, 'test', '1', $2::jsonb)`, fmt.Sprint(value), payload)
	}
	larger := price(113)
	sub := d.ask(0, http.MethodPost, "/v1/subscriptions", "billing_mode[type]=classic&customer=cus_c&items[0][price]="+price(10))
	use(161, time.Hour)
	d.sendAt(2 * time.Hour)
	d.ask(3*time.Hour, http.MethodPost, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+larger)
	use(120, 4*time.Hour)
	d.sendAt(5 * time.Hour)
	d.compareNow()
	d.run("run", "--once").wants(exitOK)
	d.sandbox.ClosePeriod()
	d.ask(50*time.Hour, http.MethodDelete, "/v1/subscriptions/"+sub.ID, "")
	use(-20, 4*time.Hour)
	d.run("run", "--once").wants(exitOK)
	d.compareNow()
	d.run("invoices", "settled").wants(exitOK, "FORGONE", " 38 ", " 113 ")
	d.run("invoices", "late").wants(exitFindings, "refund 7 cents (USD)")
}
