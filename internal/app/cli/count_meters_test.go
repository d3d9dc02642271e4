package cli

import (
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// newMeter deactivates a meter of tokens, and creates another. It returns the ids of that and of a price on it.
func (d *invoicedDay) newMeter(at time.Duration, old, formula string) (meter, price string) {
	d.ask(at, http.MethodPost, "/v1/billing/meters/"+old+"/deactivate", "")
	meter = d.ask(at, http.MethodPost, "/v1/billing/meters", "display_name=t&event_name=tokens&default_aggregation[formula]="+formula).ID
	price = d.ask(at, http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&"+
		"recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]="+meter).ID
	return meter, price
}

// countingDay is a day on which cus_c has a price on a meter of tokens with the formula count.
type countingDay struct {
	*invoicedDay
	meter        string
	subscription stripeObject
}

func newCountingDay(t *testing.T, billingMode string) countingDay {
	return withCountingMeter(newFirstDay(t, ""), billingMode)
}

func withCountingMeter(day *invoicedDay, billingMode string) countingDay {
	d := countingDay{invoicedDay: day}
	var price string
	d.meter, price = d.newMeter(0, "mtr_test_tokens", "count")
	d.subscription = d.ask(0, http.MethodPost, "/v1/subscriptions",
		"billing_mode[type]="+billingMode+"&customer=cus_c&items[0][price]="+price)
	return d
}

// enqueueFive commits five rows of together 6,000 tokens.
func (d countingDay) enqueueFive() {
	for i := range 5 {
		d.enqueueTokens(time.Hour, "c", 1000+100*i)
	}
}

// replaceBySum does what weir advises about a meter that should have summed.
func (d countingDay) replaceBySum(at time.Duration) {
	_, price := d.newMeter(at, d.meter, "sum")
	d.ask(at, http.MethodPost, "/v1/subscription_items", "subscription="+d.subscription.ID+"&price="+price)
}

const (
	countingIsMeant = "lanes: {stripe: {stripe: {count_meters: [tokens]}}}"
	itemStatesSQL   = `SELECT string_agg(DISTINCT concat_ws(' ', state, quarantine_reason), ', ') FROM weir.items`
	unsentSQL       = `SELECT count(*)::text FROM weir.deliveries WHERE accepted_at IS NULL`
)

var requeueCounted = []string{"requeue", "--state", "quarantined", "--reason-code", "meter_counts"}

// requeue requeues the held rows. Its preview must find their cause gone.
func (d countingDay) requeue() {
	d.t.Helper()
	shown := d.run(requeueCounted...).wants(exitOK)
	preview := shown.stdout
	shown.inOneLine().wants(exitOK, "Is the cause gone? Yes")
	token := regexp.MustCompile(`--token (\S+)`).FindStringSubmatch(preview)[1]
	d.run("requeue", "--yes", "--token", token, "--reason", "as advised").wants(exitOK)
}

// holdsFive checks that the rows wait, and that one problem has both answers.
func (d countingDay) holdsFive() {
	d.t.Helper()
	d.enqueueFive()
	d.sandbox.SetTime(time.Now().Add(-5 * time.Minute))
	d.run("run", "--once")
	d.has("quarantined meter_counts", itemStatesSQL)
	needs := d.needs()
	if len(needs) != 1 || needs[0].Pages() {
		d.t.Fatalf("want one ticket, got %+v", needs)
	}
	d.run("status").wants(exitOK, "formula count", "formula sum", "count_meters")
	d.run("doctor").wants(exitFindings, "formula count")
	d.run(requeueCounted...).wants(exitOK, "would be quarantined again")
}

func TestMeterThatCountsByMistakeEndsInARightBill(t *testing.T) {
	pgtest.Long(t)
	for _, billingMode := range []string{"classic", "flexible"} {
		t.Run(billingMode, func(t *testing.T) {
			d := newCountingDay(t, billingMode)
			d.holdsFive()
			d.replaceBySum(time.Since(d.zero) - 3*time.Minute)
			d.run("queue").wants(exitOK, `--reason-code meter_counts --payload '{"timestamp":"…"}'`)
			present := `{"timestamp":"` + time.Now().UTC().Format(time.RFC3339) + `"}`
			replace := []string{"replace", "--state", "quarantined", "--reason-code", "meter_counts", "--payload", present}
			d.yes(append(replace, "--reason", "as advised")...).wants(exitOK, "replaced 5 items")
			d.run(replace...).wants(exitOK, "Nothing to do")
			d.compareNow()
			d.asksNothing()
			d.invoiced("c[{0} {6000}]")
		})
	}
}

func TestMeterThatIsMeantToCountAsksOnce(t *testing.T) {
	pgtest.Long(t)
	d := newCountingDay(t, "flexible")
	d.holdsFive()
	d.configure(countingIsMeant)
	d.requeue()
	d.enqueueTokens(2*time.Hour, "c", 700)
	d.compareNow()
	d.asksNothing()
	d.invoiced("c[{6}]")
}

func TestEventsOfOneOnAMeterThatCountsRaiseNothing(t *testing.T) {
	pgtest.Long(t)
	d := newCountingDay(t, "flexible")
	d.enqueueTokens(time.Hour, "c", 1)
	d.enqueueTokens(time.Hour, "c", 1)
	d.compareNow()
	d.asksNothing()

	d.enqueueTokens(2*time.Hour, "c", 700) // those are no precedent
	d.run("run", "--once")
	d.has("1", unsentSQL)
	d.invoiced("c[{2}]")
}

// A company has sent such rows before weir asked about them. The setting stands in for the earlier release.
func TestMeterThatHasCountedValuesBeforeIsOnlyNamed(t *testing.T) {
	pgtest.Long(t)
	for state, reconciles := range map[string]string{"accepted": "false", "confirmed": "true"} {
		t.Run(state, func(t *testing.T) {
			d := newCountingDay(t, "flexible")
			d.env = append(d.env, "WEIR_RECONCILE_ENABLED="+reconciles)
			d.configure(countingIsMeant)
			d.enqueueFive()
			d.sendAt(2 * time.Hour)
			d.compareNow()
			d.has(state, itemStatesSQL)

			d.configure("")
			d.env = append(d.env, "WEIR_RECONCILE_ENABLED=false", "WEIR_RECONCILE_INTERVAL=1m")
			d.relay()
			d.enqueueTokens(3*time.Hour, "c", 700)
			d.comesToSay("status", "bills each event as 1", "count_meters: [tokens]")
			if needs := d.needs(); len(needs) != 1 || needs[0].Code != "account.meter_counts" || needs[0].Pages() {
				t.Errorf("want only a ticket, got %+v", needs)
			}
			pgtest.Eventually(t, time.Minute, func() bool {
				var unsent string
				must(d.db.Pool().QueryRow(t.Context(), unsentSQL).Scan(&unsent))
				return unsent == "0"
			})
			d.invoiced("c[{6}]")
		})
	}
}

// The usage waits. That from before the new price is named with its amount, and later usage is billed.
func TestAdviceForRawUsageOnAMeterThatCounts(t *testing.T) {
	pgtest.Long(t)
	for _, billingMode := range []string{"classic", "flexible"} {
		t.Run(billingMode, func(t *testing.T) {
			d := withCountingMeter(newInvoicedDay(t, sandbox.Readings{}), billingMode)
			d.configure("usage: {" + readmeMeters + "}")
			d.useTokens(time.Hour, "c", 6000)
			d.run("run", "--once").wants(exitOK, "needs the formula sum", "use a meter with the formula sum")

			_, price := d.newMeter(3*time.Hour, d.meter, "sum")
			d.ask(3*time.Hour, http.MethodPost, "/v1/subscriptions/"+d.subscription.ID,
				"proration_behavior=none&items[0][id]="+d.subscription.Items.Data[0].ID+"&items[0][price]="+price)
			d.useTokens(4*time.Hour, "c", 700)
			d.sendAt(6 * time.Hour)
			d.compareNow()
			d.compareNow()
			d.run("status").wants(exitOK, "Not billed until somebody acts: 6,000")
			d.invoiced("c[{700}] c[{0}]")
		})
	}
}
