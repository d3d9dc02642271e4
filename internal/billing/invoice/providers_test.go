package invoice_test

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/billing/fromstripe"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// withFee returns the parameter for a second item, with a licensed price.
func (r *rig) withFee(interval string) string {
	const form = "currency=usd&unit_amount=900&product_data[name]=fee&recurring[interval]="
	return "items[1][price]=" + r.post(0, "/v1/prices", form+interval).ID
}

// cleanRound runs a round that must be able to read everything.
func (r *rig) cleanRound(carry ...string) {
	r.Helper()
	if out, _ := r.round(r.keeper("sk_test_weir", 0, carry...)); out.Problem != "" {
		r.Error(out.Problem)
	}
}

func TestUnpaidSubscriptionExpectsNoLine(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain,
		r.withFee("day")+"&billing_mode[type]=classic&default_payment_method="+invoicing.Declined)
	r.send("100", hour, hour)
	r.cleanRound("tokens")
	r.unsettled("100 no_subscription")
	r.carried("")
}

func TestDeletedPlanStopsNothing(t *testing.T) {
	r := newKept(t)
	for _, replaced := range []bool{true, false} {
		price := r.price("tokens", plain)
		sub := r.subscribe("tokens", plain, "items[0][price]="+price)
		r.send("100", hour, hour)
		r.request("DELETE", 2*hour, "/v1/plans/"+price, "")
		if replaced {
			swap := "items[0][id]=" + sub.Items.Data[0].ID + "&items[0][price]=" + r.price("tokens", plain)
			r.post(3*hour, "/v1/subscriptions/"+sub.ID, swap)
		}
	}
	r.send("7", hour, present)
	r.cleanRound()
	r.unsettled("7 late")
}

func TestUnreadableInvoiceStopsNoOther(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	healthy := r.customer
	price := r.price("tokens", plain)
	r.subscribe("tokens", plain, "items[0][price]="+price)
	r.send("7", hour, present)
	r.customer = healthy
	r.send("7", hour, present)
	ok(r.sandbox.AddFault(fault.Rule{Match: fault.Match{PathPrefix: "/v1/prices/" + price},
		Action: fault.Action{Kind: "status"}}))
	if out, _ := r.round(r.keeper("sk_test_weir", 0)); !strings.Contains(out.Problem, price) {
		t.Errorf("the problem is %q", out.Problem)
	}
	r.unsettled("7 late")
	r.sandbox.ClearFaults()
	r.cleanRound()
	r.unsettled("7 late", "7 late")
}

func TestThresholdThatEndsItsPeriodIsCompared(t *testing.T) {
	for _, again := range []bool{false, true} {
		t.Run(fmt.Sprint("reset again ", again), func(t *testing.T) {
			r := newKept(t)
			r.subscribe("tokens", plain,
				"items[0][billing_thresholds][usage_gte]=500&billing_thresholds[reset_billing_cycle_anchor]=true")
			r.send("600", hour, hour)
			if r.send("150", hour, 2*hour); again {
				r.send("700", 3*hour, 3*hour)
			}
			r.cleanRound()
			r.unsettled("150 late")
		})
	}
}

// A later reset of the anchor doesn't make a threshold invoice the end of its period.
func TestThresholdWithinAPeriodIsSkipped(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, "items[0][billing_thresholds][usage_gte]=500")
	r.send("600", hour, hour)
	r.send("150", hour, 2*hour)
	r.post(3*hour, "/v1/subscriptions/"+sub.ID, "billing_cycle_anchor=now")
	r.wants("threshold invoice", "equal 750/750", "equal 0/0")
}

func TestPlainInvoiceItemsCostNoReads(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	for range 150 {
		r.post(hour, "/v1/invoiceitems", "amount=5&currency=usd&customer="+r.customer)
	}
	report := r.compare("sk_test_weir", feeds.Query{MaxRequests: 5})
	if r.reports(report, "equal 100/100"); report.Incomplete != "" {
		t.Error(report.Incomplete)
	}
}

func TestRemovedPriceIsComparedUnderEitherParent(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{RemovedUnderItem: true, RemovedIsProration: true}, present)
	sub := r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	r.post(2*hour, "/v1/subscriptions/"+sub.ID,
		"items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
	r.send("20", 3*hour, 3*hour)
	r.wants("equal 100/100", "equal 20/20")
}

func TestInvoicesOfADeletedCustomerAreRead(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{DeletedUnlisted: true}, present)
	r.subscribe("tokens", plain, "")
	r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	r.request("DELETE", day+3*hour, "/v1/customers/"+r.customer, "")
	r.wants("equal 100/100")
	found := ok(fromstripe.Of(r.exporter).InvoiceFeed().Subscriptions(t.Context(), r.customer, &feeds.Budget{Max: 2}))
	if len(found) != 1 || found[0].Ended.IsZero() {
		t.Errorf("got %+v", found)
	}
}

func TestUsageFiltersAreComparedTogether(t *testing.T) {
	r := newContracted(t, metronome.Invoicing{})
	only := func(model string) *metronome.UsageFilter {
		return &metronome.UsageFilter{Key: "model", Values: []string{model}}
	}
	id := r.contract(metronome.Contract{Filter: only("a")}, nil, metronome.Product{})
	weekly := metronome.Schedule{Frequency: "WEEKLY", Day: "CONTRACT_START"}
	r.m.AddContract(metronome.Contract{Customer: id, Card: r.customer, From: r.zero,
		Schedule: weekly, Filter: only("b")})
	r.send(id, "60", "a", hour, hour)
	r.send(id, "30", "b", hour, hour)
	k := r.keeper(0, "tokens")
	r.round(k)
	r.unsettled()
	r.send(id, "40", "a", hour, week+25*hour)
	r.round(k)
	r.unsettled("40 late")
	r.carried("")
}

func TestSkippedThresholdLineProvesNoLateUsage(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, "items[0][billing_thresholds][usage_gte]=500")
	r.send("600", hour, hour)
	r.send("150", hour, 2*hour)
	r.request("DELETE", 3*hour, "/v1/subscriptions/"+sub.ID, "")
	r.cleanRound()
	r.unsettled("150 no_line")
}

func TestYearlyFeeHidesNoUsage(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, r.withFee("year"))
	r.send("300", hour, hour)
	swap := "proration_behavior=none&items[0][id]=" + sub.Items.Data[0].ID +
		"&items[0][price]=" + r.price("tokens", plain)
	r.post(2*hour, "/v1/subscriptions/"+sub.ID, swap)
	r.send("5", 3*day+hour, 3*day+hour)
	r.cleanRound()
	r.unsettled("300 no_line")
}

func TestOnlyAPersonCarriesIntoAnUncollectedInvoice(t *testing.T) {
	const age = present + 21*day // until the retries of a declined payment have ended
	for _, form := range []string{"pause_collection[behavior]=void", "default_payment_method=" + invoicing.Declined} {
		t.Run(form, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{}, age)
			sub := r.subscribe("tokens", plain, r.withFee("day"))
			r.send("100", hour, hour)
			r.post(day+3*hour, "/v1/subscriptions/"+sub.ID, form)
			r.send("40", hour, 2*day)
			r.cleanRound("tokens")
			r.carried("")
			if plan := r.planCarry(&r.unsettled("40 late")[0]); plan.Warning == "" || plan.Refused != "" {
				t.Errorf("got %+v", plan.Decision)
			}
		})
	}
}

func TestLineOfAddedDoublesIsEqual(t *testing.T) {
	r := newKept(t)
	r.sandbox = sandbox.New(sandbox.Config{
		Start: r.zero, Meters: []sandbox.Meter{{EventName: "tokens"}}, Behaviour: sandbox.Behaviour{FloatSums: true},
	})
	server := httptest.NewServer(r.sandbox.Handler())
	t.Cleanup(server.Close)
	r.url = server.URL
	r.exporter = ok(stripe.New(stripe.Config{Key: "sk_test_weir", URL: r.url}))
	r.subscribe("tokens", plain, "")
	for range 10 {
		r.send("0.1", hour, hour)
	}
	r.wants("equal 0/1") // 0.9999999999999999, truncated
}

func TestNothingIsCarriedFromAnUnbillableInvoice(t *testing.T) {
	r := newContracted(t, metronome.Invoicing{})
	id := r.contract(metronome.Contract{Billable: r.zero.Add(week)}, nil, metronome.Product{})
	r.send(id, "60", "a", hour, hour)
	r.send(id, "40", "a", hour, week+25*hour)
	r.round(r.keeper(0, "tokens"))
	r.unsettled("40 late")
	r.carried("")
}
