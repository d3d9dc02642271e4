package cli

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// newMeterComesLate returns a day on which 6,000 calls were quarantined. Their meter and its price have come just now.
func newMeterComesLate(t *testing.T, billingMode string) *invoicedDay {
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

// advisedInQueue returns the command that weir queue has for a purpose, with the present time.
func advisedInQueue(d *invoicedDay, purpose string) []string {
	queue := d.run("queue").stdout
	line := regexp.MustCompile(`(?m)^ +weir ([^#\n]+)# ` + purpose).FindStringSubmatch(queue)
	if line == nil {
		d.t.Fatal(queue)
	}
	return strings.Fields(strings.NewReplacer("…", time.Now().UTC().Format(time.RFC3339), "'", "").Replace(line[1]))
}

func TestAdviceAboutAMeterThatComesAfterItsUsage(t *testing.T) {
	pgtest.Long(t)
	for _, billingMode := range []string{"classic", "flexible"} {
		t.Run("with the present time, "+billingMode, func(t *testing.T) {
			d := newMeterComesLate(t, billingMode)
			replace := advisedInQueue(d, "for a new meter")
			d.yes(append(replace, "--reason", "as advised")...).wants(exitOK, "replaced 1 item")
			d.run(replace...).wants(exitOK, "Nothing to do")
			d.compareNow()
			d.asksNothing()
			d.invoiced("c[{0} {6000}]")
		})
	}
	t.Run("with its own time", func(t *testing.T) {
		d := newMeterComesLate(t, "flexible")
		preview := d.run(advisedInQueue(d, "or keep the timestamp")...).wants(exitOK).stdout
		token := regexp.MustCompile(`--token (\S+)`).FindStringSubmatch(preview)[1]
		d.run("requeue", "--yes", "--token", token, "--reason", "as advised").wants(exitOK)
		d.compareNow()
		d.compareNow()
		d.run("status").wants(exitOK, "the subscription had no price for it: 6,000 `calls`")
	})
}

// The usage has got a later time, and its correction has the old one, when there was no price.
func TestCorrectionOfUsageWithANewTimeIsNamed(t *testing.T) {
	pgtest.Long(t)
	for name, usage := range map[string]string{"without settings": "", "beside a free tier": "unbilled: {free: [no_price/calls]}"} {
		t.Run(name, func(t *testing.T) {
			d := newMeterComesLate(t, "flexible")
			d.configure("usage: {" + usage + "}")
			d.yes(append(advisedInQueue(d, "for a new meter"), "--reason", "as advised")...).wants(exitOK)
			d.enqueueFor(70*time.Minute, "calls", "-100", "")
			if usage != "" { // this one has an original without a price
				d.enqueueFor(70*time.Minute, "calls", "1000", "")
				d.enqueueFor(70*time.Minute, "calls", "-1000", "")
			}
			d.compareNow()
			d.compareNow()
			d.run("invoices", "late").wants(exitFindings, " -100 ", "refund it by hand")
			if needs := d.needs(); len(needs) != 1 {
				t.Errorf("want one problem, got %+v", needs)
			}
			d.yes("invoices", "write-off", "--billed-by-hand", "--customer", "cus_c", "--meter", "calls", "--reason", "refunded").wants(exitOK)
			if usage != "" {
				d.enqueueFor(70*time.Minute, "calls", "300", "") // it doesn't take the refund back
			}
			d.compareNow()
			d.compareNow()
			d.asksNothing()
		})
	}
}

func TestCorrectionOfFreeUsageIsFree(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, "unbilled: {free: [no_subscription]}")
	d.enqueueFor(time.Hour, "tokens", "500", "")
	d.enqueueFor(2*time.Hour, "tokens", "-500", "")
	d.enqueueFor(3*time.Hour, "tokens", "-100", "") // nothing was ever billed
	d.compareNow()
	d.compareNow()
	d.asksNothing()
}
