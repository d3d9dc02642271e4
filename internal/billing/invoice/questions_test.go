package invoice_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"

	contracts "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// answering returns a keeper without a policy, to which the seller has given some answers.
func (r *rig) answering(answers ...string) *invoice.Keeper {
	k := r.keeper("sk_test_weir", 0)
	k.Answers = answers
	return k
}

// asks checks the questions about sent and unsent usage, as in "no_subscription cus_1 5".
func (r *rig) asks(want ...string) {
	r.Helper()
	var got []string
	for _, q := range ok(store.Questions(r.Context(), r.relay, ledger.NamedCustomers)) {
		got = append(got, fmt.Sprint(q.Answer, " ", q.Customer, " ", q.Amount))
	}
	for _, u := range ok(ledger.Part{DB: r.relay, Lane: "stripe"}.Unpriced(r.Context())) {
		got = append(got, fmt.Sprint(u.Answer, " ", u.Customer, " ", u.Amount))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		r.Errorf("questions: got %q, want %q", got, want)
	}
}

// flatPlan creates a product with a price that isn't metered.
func (r *rig) flatPlan() (product, price string) {
	product = r.post(0, "/v1/products", "name=flat").ID
	return product, r.post(0, "/v1/prices", "currency=usd&recurring[interval]=month&unit_amount=0&product="+product).ID
}

// join subscribes a customer, who then uses tokens.
func (r *rig) join(customer, price string, at time.Duration, form string) object {
	r.customer = customer
	r.meter = "tokens"
	return r.post(at, "/v1/subscriptions", "billing_mode[type]=flexible&customer="+customer+"&items[0][price]="+price+"&"+form)
}

func (r *rig) useAs(customer, value string, at time.Duration) {
	r.customer = customer
	r.meter = "tokens"
	r.send(value, at, at)
}

func TestOneAnswerCoversItsKindAndNoOther(t *testing.T) {
	r := newKept(t)
	starter, starterPrice := r.flatPlan()
	pro, proPrice := r.flatPlan()
	r.join("cus_a", starterPrice, 0, "")
	r.join("cus_b", starterPrice, 0, "")
	r.join("cus_c", proPrice, 0, "items[1][price]="+r.post(0, "/v1/prices", "currency=usd&recurring[interval]=month&"+
		"product_data[name]=p&recurring[usage_type]=metered&recurring[meter]=mtr_test_calls&"+plain).ID)
	for i, customer := range []string{"cus_a", "cus_b", "cus_c", "cus_none"} {
		r.useAs(customer, fmt.Sprint(100*(i+1)), 2*hour)
	}
	ofStarter := []string{starter + " cus_b 200", starter + " cus_a 100"}
	ofPro := pro + "/tokens cus_c 300"
	r.round(r.answering())
	r.asks("no_subscription cus_none 400", ofStarter[0], ofStarter[1], ofPro)

	r.round(r.answering("no_subscription", starter, pro+"/seats"))
	r.asks(ofPro)
	r.unsettled("300 no_price")

	r.round(r.answering(proPrice)) // an answer can be taken back
	r.asks("no_subscription cus_none 400", ofStarter[0], ofStarter[1])
	r.carried("")
}

func TestOrdinaryUsageRaisesNoQuestion(t *testing.T) {
	pgtest.Long(t)
	for name, story := range map[string]func(r *rig) (answers []string){
		"just before a sign-up": func(r *rig) []string {
			r.useAs("cus_a", "5", 10*time.Minute)
			r.join("cus_a", r.price("tokens", plain), hour, "")
			return nil
		},
		"just after a cancellation": func(r *rig) []string {
			r.cancelNow(r.subscribe("tokens", plain, ""), 2*hour, "invoice_now=true")
			r.use("5", 2*hour+50*time.Minute)
			return nil
		},
		"a sign-up may be under way": func(r *rig) []string {
			r.useAs("cus_a", "5", present-30*time.Minute)
			return nil
		},
		"a trial without the price": func(r *rig) []string {
			_, price := r.flatPlan()
			r.join("cus_a", price, 0, "trial_period_days=9")
			r.use("5", day)
			return nil
		},
		"the application says that the tenant is free": func(r *rig) []string {
			r.useAs("cus_a", "5", day)
			r.db.Exec(r, `INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('t', 'cus_a', false)`)
			return nil
		},
		"an upgrade from the free plan": func(r *rig) []string {
			product, price := r.flatPlan()
			metered := r.price("tokens", plain)
			sub := r.join("cus_a", price, 0, "")
			r.use("5", 3*hour)
			r.post(day, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][deleted]=true&items[1][price]="+metered)
			return []string{product}
		},
		"a downgrade to the free plan": func(r *rig) []string {
			product, price := r.flatPlan()
			sub := r.join("cus_a", r.price("tokens", plain), 0, "")
			r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][deleted]=true&items[1][price]="+price)
			r.use("5", day)
			return []string{product}
		},
		"a test clock": func(r *rig) []string {
			r.subscribe("tokens", plain, "")
			r.use("5", day)
			r.rewrite.Store(new(func(asked *http.Request, reply map[string]any) int {
				if asked.URL.Path == "/v1/subscriptions" && !asked.URL.Query().Has("customer") {
					reply["data"] = []any{}
				}
				return 0
			}))
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			r.interval = "month"
			k := r.answering(story(r)...)
			if out, _ := r.round(k); out.Problem != "" {
				t.Error(out.Problem)
			}
			r.unsettled()
		})
	}
}

// The price is added, but the usage from before stays named. What is then billed by hand is never to be refunded.
func TestOwedUsageStaysNamedUntilItIsWrittenOff(t *testing.T) {
	r := newKept(t)
	r.interval = "month"
	starter, _ := r.flatPlan()
	pro, price := r.flatPlan()
	metered := r.price("tokens", plain)
	sub := r.join("cus_a", price, 0, "")
	r.use("30", 10*time.Minute) // raises nothing by itself
	r.use("500", 3*hour)
	k := r.answering(starter)
	r.round(k)
	r.asks(pro + " cus_a 530")

	r.post(present-3*hour, "/v1/subscriptions/"+sub.ID, "items[0][price]="+metered)
	r.round(k)
	r.asks(pro + " cus_a 530")
	r.writeOff("billed_by_hand", "530 no_price")
	r.round(k)
	r.unsettled()
	r.round(r.answering(freeusage.NoPrice))
	r.unsettled()
}

func TestPayingOverrulesTheAnswers(t *testing.T) {
	r := newKept(t)
	r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('t', 'cus_a', true);
		UPDATE weir.payers SET noted_at = noted_at - interval '4 days'`)
	r.useAs("cus_a", "10", hour)
	r.round(r.answering(freeusage.NoSubscription, freeusage.NoPrice))
	r.unsettled("10 no_subscription")
	r.asks()
}

// Nobody waits a day for a sweep: neither for a new customer's question, nor for its end.
func TestRoundsBetweenSweepsFindNewCustomers(t *testing.T) {
	r := newKept(t)
	r.interval = "month"
	r.subscribe("tokens", plain, "")
	k := r.answering()
	k.Interval = hour
	r.round(k)
	for i := range 7 {
		r.useAs(fmt.Sprint("cus_new", i), fmt.Sprint(10*(i+1)), day)
	}
	r.due()
	r.round(k)
	r.asks("no_subscription cus_new6 70", "no_subscription cus_new5 60", "no_subscription cus_new4 50",
		"no_subscription cus_new3 40", "no_subscription cus_new2 30", "no_subscription  30")

	r.due()
	if _, requests := r.round(k); requests > 3 { // invoices, subscriptions and events
		t.Errorf("a round with seven questions makes %d requests", requests)
	}
	restarted := r.answering(freeusage.NoSubscription)
	restarted.Interval = hour
	r.round(restarted)
	r.unsettled()
	r.due()
	if _, requests := r.round(restarted); requests > 1 {
		t.Errorf("a round without new customers makes %d requests", requests)
	}
}

// A person sends such items to the right customer, and must not bill them by hand too.
func TestQuestionEndsWhenItsItemsAreRejected(t *testing.T) {
	r := newKept(t)
	r.customer = "cus_typo"
	r.meter = "tokens"
	item := r.send("5", hour, hour)
	k := r.answering()
	k.Interval = hour
	r.round(k)
	r.asks("no_subscription cus_typo 5")
	dropped := machine.Refusal{Identity: item.Identity, Code: reconcile.UnknownCustomer}
	ok(r.store.Report(t.Context(), machine.Destination{Exporter: "stripe", Mode: "test"}, []machine.Refusal{dropped}))
	r.due()
	r.round(k)
	r.unsettled()
}

// Raw usage isn't sent while no subscription has its meter.
func TestUnsentUsageIsNamedByItsKind(t *testing.T) {
	r := newKept(t)
	product, price := r.flatPlan()
	r.join("cus_flat", price, 0, "")
	r.join("cus_trial", price, 0, "trial_period_days=9")
	r.cancelNow(r.join("cus_left", price, 0, ""), present-day-10*time.Minute, "")
	r.db.Exec(t, `
		INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('tokens', 'sum', 'test', '0');
		INSERT INTO weir.customers (tenant_key, customer, mirrored)
		SELECT name, 'cus_' || name, true FROM unnest('{flat,trial,left,none,recent}'::text[]) name;
		INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('gift', 'gift', false), ('guest', NULL, NULL);
		UPDATE weir.payers SET subscribed = '{"tokens": "{}"}';
		INSERT INTO weir.usage (tenant_key, meter, value, at)
		SELECT tenant_key, 'tokens', 900, now() - CASE tenant_key WHEN 'recent' THEN interval '5 minutes' ELSE '1 day' END
		  FROM weir.customers`)
	ok(0, (&count.Counter{DB: r.relay}).Once(t.Context()))
	r.round(r.answering())
	r.asks(product+" cus_flat 900", "no_subscription cus_none 900")
	r.round(r.answering(freeusage.NoSubscription))
	r.asks(product + " cus_flat 900")
	r.round(r.answering(freeusage.NoSubscription, product))
	r.asks()
	if sent := ok(fetch.Value[int](t.Context(), r.relay, "count", `SELECT count(*) FROM weir.outbox`)); sent > 0 {
		t.Errorf("%d items were made", sent)
	}
}

func TestKeyThatCannotReadSubscriptionsRaisesNoQuestion(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{}, present)
	r.useAs("cus_a", "5", hour)
	if out, _ := r.round(r.keeper("rk_test_prices", 0)); !strings.Contains(out.Problem, "subscription_read") {
		t.Errorf("%+v", out)
	}
	r.unsettled()
}

func TestCustomerWithoutAContractIsNamedAtMetronome(t *testing.T) {
	r := newContracted(t, contracts.Invoicing{})
	r.contract(contracts.Contract{To: r.zero.Add(day)}, nil, contracts.Product{})
	r.send(r.customer, "7", "a", 3*day, 3*day)
	k := r.keeper(0)
	r.round(k)
	r.unsettled("7 no_subscription")
	k.Answers = freeusage.Answers{freeusage.NoSubscription}
	r.round(k)
	r.unsettled()
}
