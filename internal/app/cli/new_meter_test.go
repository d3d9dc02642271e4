package cli

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The application reports 6,000 calls before Stripe has their meter. The meter and its price come an hour and a half later.
func TestAdviceAboutAMeterThatComesAfterItsUsage(t *testing.T) {
	pgtest.Long(t)
	begin := func(t *testing.T, billingMode string) *invoicedDay {
		d := newFirstDay(t, "")
		subscription := d.subscribe(0, "c", billingMode, "tokens")
		d.enqueueFor(70*time.Minute, "calls", "6000", "")
		d.sandbox.SetTime(d.zero.Add(70 * time.Minute))
		d.run("run", "--once")
		d.has("quarantined meter_unknown", itemStatesSQL)

		at := time.Since(d.zero) - 3*time.Minute
		meter := d.ask(at, http.MethodPost, "/v1/billing/meters", "display_name=c&event_name=calls&default_aggregation[formula]=sum").ID
		price := d.ask(at, http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&"+
			"recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]="+meter).ID
		d.ask(at, http.MethodPost, "/v1/subscription_items", "subscription="+subscription.ID+"&price="+price)
		return d
	}
	advised := func(d *invoicedDay, purpose string) []string {
		queue := d.run("queue").stdout
		line := regexp.MustCompile(`(?m)^ +weir ([^#\n]+)# ` + purpose).FindStringSubmatch(queue)
		if line == nil {
			d.t.Fatal(queue)
		}
		return strings.Fields(strings.NewReplacer("…", time.Now().UTC().Format(time.RFC3339), "'", "").Replace(line[1]))
	}
	for _, billingMode := range []string{"classic", "flexible"} {
		t.Run("with the present time, "+billingMode, func(t *testing.T) {
			d := begin(t, billingMode)
			replace := advised(d, "for a new meter")
			d.yes(append(replace, "--reason", "as advised")...).wants(exitOK, "replaced 1 item")
			d.run(replace...).wants(exitOK, "Nothing to do")
			d.compareNow()
			d.asksNothing()
			d.invoiced("c[{0} {6000}]")
		})
	}
	t.Run("with its own time", func(t *testing.T) {
		d := begin(t, "flexible")
		preview := d.run(advised(d, "or send it with its own time")...).wants(exitOK).stdout
		token := regexp.MustCompile(`--token (\S+)`).FindStringSubmatch(preview)[1]
		d.run("requeue", "--yes", "--token", token, "--reason", "as advised").wants(exitOK)
		d.compareNow()
		d.compareNow()
		d.run("status").wants(exitOK, "the subscription had no price for it: 6000 `calls`")
	})
}
