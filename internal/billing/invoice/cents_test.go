package invoice_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	contracts "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// These tests judge the standing policy by what the customer pays in the end.

const (
	oneCent  = "unit_amount=1"
	twoCents = "unit_amount=2"
)

// twoTiers returns a graduated price.
func twoTiers(upTo, first, then int) string {
	return fmt.Sprintf("billing_scheme=tiered&tiers_mode=graduated&tiers[0][up_to]=%d&tiers[0][unit_amount]=%d&"+
		"tiers[1][up_to]=inf&tiers[1][unit_amount]=%d", upTo, first, then)
}

func (r *rig) coupon(form string) string {
	return "discounts[0][coupon]=" + r.post(0, "/v1/coupons", form).ID
}

func (r *rig) update(sub object, at time.Duration, form string) {
	r.post(at, "/v1/subscriptions/"+sub.ID, form)
}

func (r *rig) use(value string, at time.Duration) { r.send(value, at, at) }

// late sends usage of the first period now.
func (r *rig) late(value string) { r.send(value, hour, present) }

func (r *rig) unsentCarries() []int64 {
	return ok(fetch.Values[int64](r.Context(), r.db.Pool(), "read carries", `
		SELECT id FROM weir.outbox o JOIN weir.deliveries d USING (id)
		 WHERE o.subject_kind = 'carry' AND d.state = 'pending'`))
}

// settle runs the policy with a limit of 10,000 until it has nothing more to do, and sends what it carries.
func (r *rig) settle(key stripe.Key, others ...scope.Database) {
	r.Helper()
	k := r.keeper(key, 0, r.meter)
	k.WriteOffUpTo = map[string]decimal.Decimal{r.meter: decimal.NewFromInt(10_000)}
	k.Unprorated = r.choice
	k.Uninvoiced = r.choice
	k.Databases = others
	for range 2 {
		if out, _ := r.round(k); out.Problem != "" {
			r.Error(out.Problem)
		}
		for _, id := range r.unsentCarries() {
			at := time.Since(r.zero)
			item := r.claim(id, at)
			r.deliver(item, at)
			r.accept(item, at)
		}
	}
}

// books is what has become of usage that isn't invoiced, in units.
type books struct{ Free, Waived, Waiting, Asked int64 }

func (r *rig) hasBooks(want books) {
	r.Helper()
	got := ok(fetch.Structs[books](r.Context(), r.db.Pool(), "read settlements", `
		SELECT coalesce(sum(free), 0), coalesce(sum(written_off - coalesce(free, 0)), 0), 0, 0 FROM weir.settlements`))[0]
	lines := ok(store.List(r.Context(), r.relay, store.Filter{Unsettled: true}))
	for _, l := range lines {
		if l.Settling {
			got.Waiting += l.Open().IntPart()
		} else {
			got.Asked += l.Open().IntPart()
		}
	}
	if got != want {
		r.Errorf("got %+v, want %+v: %s", got, want, ok(json.Marshal(lines)))
	}
}

// pays closes the current period, and checks the total of all invoices that are collected.
func (r *rig) pays(cents int64) {
	r.Helper()
	r.sandbox.ClosePeriod()
	asked := httptest.NewRequest(http.MethodGet, "/v1/invoices?limit=100&status=paid", nil)
	asked.SetBasicAuth("sk_test_weir", "")
	reply := httptest.NewRecorder()
	r.sandbox.Handler().ServeHTTP(reply, asked)
	var list struct{ Data []struct{ Total int64 } }
	ok(0, json.Unmarshal(reply.Body.Bytes(), &list))
	var got int64
	for _, in := range list.Data {
		got += in.Total
	}
	if got != cents || len(list.Data) == 0 {
		r.Errorf("the customer pays %d cents on %d invoices, want %d", got, len(list.Data), cents)
	}
}

func TestBillInCents(t *testing.T) {
	pgtest.Long(t)
	droppedBy := func(price, form string) func(*rig, object) {
		return func(r *rig, sub object) {
			r.use("9000", hour)
			r.reprice(sub, 2*hour, price, form)
		}
	}
	lateAfter := func(timely string) func(*rig, object) {
		return func(r *rig, _ object) {
			r.use(timely, hour)
			r.late("700")
		}
	}
	lateBefore := func(price string) func(*rig, object) {
		return func(r *rig, sub object) {
			r.reprice(sub, 2*day+hour, price, "")
			r.late("700")
		}
	}
	corrected := func(by string) func(*rig, object) {
		return func(r *rig, _ object) {
			r.use("800", hour)
			r.use("5000", today)
			r.late("700")
			r.settle("sk_test_weir")
			r.late(by)
		}
	}
	for name, tt := range map[string]struct {
		price, form, coupon string
		readings            sandbox.Readings
		story               func(*rig, object)
		cents               int64
		books               books
	}{
		"a price of 0, then a classic upgrade": {
			price: "unit_amount=0", form: classicMode, story: droppedBy(twoCents, ""), books: books{Free: 9000},
		},
		"the same with old events": {
			price: "unit_amount=0", form: classicMode, story: droppedBy(twoCents, ""), books: books{Free: 9000},
			readings: sandbox.Readings{OldEvents: true},
		},
		"included units, then more of them": {
			price: twoTiers(10_000, 0, 1), form: classicMode, books: books{Free: 9000},
			story: func(r *rig, sub object) {
				droppedBy(twoTiers(20_000, 0, 1), "")(r, sub)
				r.use("5000", 3*hour)
				r.use("18000", today)
			},
		},
		"late for a coupon of 100 %": {coupon: "percent_off=100", story: lateAfter("300"), books: books{Free: 700}},
		"waived by a change without proration": {
			cents: 1000, books: books{Asked: 900_000},
			story: func(r *rig, sub object) {
				r.use("900000", hour)
				r.reprice(sub, 2*hour, twoCents, "proration_behavior=none")
				r.use("500", 3*hour)
			},
		},
		"a pause that has ended": {
			cents: 800,
			story: func(r *rig, sub object) {
				r.use("500", hour)
				r.post(2*hour, "/v1/subscriptions/"+sub.ID+"/pause", "")
				r.use("80000", 3*hour)
				r.post(day, "/v1/subscriptions/"+sub.ID+"/resume", "")
				r.use("300", day+hour)
			},
		},
		"an invoice item is still pending": {
			cents: 9500, books: books{Waiting: 9000},
			story: func(r *rig, sub object) {
				r.use("9000", 2*day+10*hour)
				r.reprice(sub, 2*day+11*hour, oneCent, "")
				r.use("500", 2*day+12*hour)
				r.update(sub, 2*day+13*hour, "billing_cycle_anchor=now&payment_behavior=pending_if_incomplete")
			},
		},

		"dropped by a cheaper price": {price: twoCents, form: classicMode, story: droppedBy(oneCent, ""), cents: 9000},
		"dropped by a dearer price":  {form: classicMode, story: droppedBy(twoCents, ""), books: books{Asked: 9000}},
		"dropped together with its coupon": {
			form: classicMode, coupon: "percent_off=100&duration=forever", story: droppedBy(oneCent, "discounts="),
			books: books{Free: 9000},
		},
		"dropped twice, and more comes for the free price": {
			price: twoTiers(50_000, 0, 1), form: classicMode, cents: 400, books: books{Free: 9700},
			story: func(r *rig, sub object) {
				droppedBy(oneCent, "")(r, sub)
				r.use("400", 3*hour)
				r.reprice(sub, 4*hour, oneCent, "")
				r.settle("sk_test_weir")
				r.late("700")
			},
		},
		"cancelled without an invoice, back, and upgraded": {
			cents: 400, books: books{Waived: 9700},
			story: func(r *rig, sub object) {
				r.choice = "waive"
				r.use("9000", hour)
				r.cancelNow(sub, 2*hour, "")
				sub = r.post(3*hour, "/v1/subscriptions", "customer="+r.customer+"&items[0][price]="+r.price("tokens", oneCent))
				r.use("400", 4*hour)
				r.reprice(sub, 5*hour, oneCent, "")
				r.settle("sk_test_weir")
				r.late("700")
			},
		},
		"dropped, and the period has paid for its dear tier": {
			price: twoTiers(1000, 5, 1), form: classicMode, cents: 6000, books: books{Asked: 1000},
			story: func(r *rig, sub object) {
				r.use("1000", hour)
				r.reprice(sub, 2*hour, twoTiers(1000, 5, 1), "")
				r.use("2000", 3*hour)
			},
		},
		"a credit that an amount off would swallow": {
			cents: 1000, books: books{Asked: -300},
			story: func(r *rig, sub object) {
				r.use("1000", hour)
				r.update(sub, today+hour, r.coupon("amount_off=5000&currency=usd"))
				r.use("900", today+hour)
				r.late("-300")
			},
		},
		"a credit beyond an amount off": {
			coupon: "amount_off=100&currency=usd&duration=forever", cents: 600 + 800,
			story: func(r *rig, _ object) {
				r.use("1000", hour)
				r.use("900", today)
				r.late("-300")
			},
		},
		"dropped after a threshold invoice": {
			price: twoTiers(1000, 2, 1), form: classicMode + "&items[0][billing_thresholds][usage_gte]=1000",
			cents: 2000, books: books{Asked: 400},
			story: func(r *rig, sub object) {
				r.use("1000", hour)
				r.use("400", 2*hour)
				r.reprice(sub, 3*hour, twoCents, "")
			},
		},
		"dropped while another subscription is paused": {
			form: classicMode, cents: 9000,
			story: func(r *rig, sub object) {
				other := r.post(0, "/v1/subscriptions", "customer="+r.customer+"&items[0][price]="+r.price("calls", oneCent))
				r.post(time.Minute, "/v1/subscriptions/"+other.ID+"/pause", "")
				droppedBy(oneCent, "")(r, sub)
				r.post(day, "/v1/subscriptions/"+other.ID+"/resume", "")
			},
		},
		"cancelled within the included units": {
			price: twoTiers(50_000, 0, 1), form: classicMode, books: books{Free: 40_000},
			story: func(r *rig, sub object) {
				r.use("40000", hour)
				r.cancelNow(sub, 2*hour, "")
			},
		},

		"late at the same price":        {story: lateAfter("300"), cents: 1000},
		"late with the same coupon":     {coupon: "percent_off=50&duration=forever", story: lateAfter("300"), cents: 500},
		"late after a coupon":           {coupon: "percent_off=50", story: lateAfter("300"), cents: 150, books: books{Waived: 700}},
		"late for an unused amount off": {coupon: "amount_off=500&currency=usd", story: lateAfter("300"), cents: 500, books: books{Free: 200}},
		"late for a used amount off":    {coupon: "amount_off=100&currency=usd", story: lateAfter("300"), cents: 900},
		"late for another's coupon":     {coupon: "percent_off=100&applies_to[products][]=prod_x", story: lateAfter("300"), cents: 1000},
		"late before a dearer price":    {story: lateBefore(twoCents), books: books{Waived: 700}},
		"late before another currency":  {story: lateBefore(oneCent + "&currency=eur"), books: books{Waived: 700}},
		"late for an uncollected invoice": {
			books: books{Waived: 700},
			story: func(r *rig, sub object) {
				r.update(sub, hour, "pause_collection[behavior]=mark_uncollectible")
				r.update(sub, day+2*hour, "pause_collection=")
				r.late("700")
			},
		},
		"late for a cheap tier, which the open line has reached": {
			price: twoTiers(1000, 2, 1), cents: 2500 + 700 + 2000,
			story: func(r *rig, _ object) {
				r.use("1500", hour)
				r.use("1000", today)
				r.late("700")
			},
		},
		"late in part for a cheap tier": {
			price: twoTiers(1000, 2, 1), story: lateAfter("800"), cents: 2000, books: books{Waived: 500},
		},
		"partly included, and corrected": {
			price: twoTiers(1000, 0, 1), story: corrected("-100"), cents: 4400, books: books{Free: 200},
		},
		"corrected by as much as was free": {
			price: twoTiers(1000, 0, 1), story: corrected("-200"), cents: 4300, books: books{Free: 200},
		},
		"corrected by more than was paid": {
			price: twoTiers(1000, 0, 1), story: corrected("-600"), cents: 4000, books: books{Free: 100},
		},
		"a credit that included units would swallow": {
			price: twoTiers(1000, 0, 1), cents: 500, books: books{Asked: -300},
			story: func(r *rig, _ object) {
				r.use("1500", hour)
				r.use("900", today)
				r.late("-300")
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, tt.readings, present)
			if tt.coupon != "" {
				tt.form += "&" + r.coupon(tt.coupon)
			}
			tt.story(r, r.subscribe("tokens", cmp.Or(tt.price, oneCent), tt.form))
			r.settle("sk_test_weir")
			r.pays(tt.cents)
			r.hasBooks(tt.books)
		})
	}
}

func TestBillOnceTheKeyMayReadEvents(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", oneCent, classicMode)
	r.use("9000", hour)
	r.reprice(sub, 2*hour, oneCent, "")
	r.settle("rk_test_subscriptions")
	r.hasBooks(books{Asked: 9000})
	r.settle("sk_test_weir")
	r.pays(9000)
	r.hasBooks(books{})
}

func TestBillOnceCollectionResumes(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", oneCent, "")
	r.update(sub, 3*day+2*hour, "pause_collection[behavior]=keep_as_draft")
	r.late("700")
	r.settle("sk_test_weir")
	r.hasBooks(books{Waiting: 700})
	r.update(sub, present, "pause_collection=")
	r.settle("sk_test_weir")
	r.pays(700)
	r.hasBooks(books{})
}

// The policy waits for a cheaper tier, but not beyond the last day of the line for which it began to wait.
func TestBillOnceTheOpenLineIsCheaper(t *testing.T) {
	pgtest.Long(t)
	for name, reaches := range map[string]bool{"it gets there": true, "its last day comes": false} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{}, 10*day)
			r.interval = "week"
			r.subscribe("tokens", twoTiers(1000, 2, 1), "")
			r.use("1500", hour)
			r.send("700", hour, 9*day)
			r.settle("sk_test_weir")
			r.hasBooks(books{Waiting: 700})
			if reaches {
				r.use("1000", 10*day-hour)
				r.settle("sk_test_weir")
				r.pays(2500 + 700 + 2000)
				return
			}
			r.db.Exec(t, `
				UPDATE weir.reconcilers
				   SET invoices_progress = jsonb_set(invoices_progress, ARRAY['waits', l.id::text, 'last_day'], to_jsonb(now()))
				  FROM weir.invoice_lines l WHERE l.unsettled`)
			r.settle("sk_test_weir")
			r.pays(2500)
			r.hasBooks(books{Asked: 700})
		})
	}
}

// patch merges JSON into each object of a kind, anywhere in a reply.
func patch(reply any, kind, fields string) {
	switch v := reply.(type) {
	case []any:
		for _, part := range v {
			patch(part, kind, fields)
		}
	case map[string]any:
		for _, part := range v {
			patch(part, kind, fields)
		}
		if v["object"] == kind {
			ok(0, json.Unmarshal([]byte(fields), &v))
		}
	}
}

// 700 come late for a line of 300 at one cent, about which Stripe says something that the sandbox never does.
func TestBillWithOtherReplies(t *testing.T) {
	pgtest.Long(t)
	const (
		half  = `{"id": "di_1", "coupon": {"id": "c", "percent_off": 50, "duration": "forever"}}`
		grant = `[{"type": "credit_balance_transaction", "amount": %d}]`
	)
	granted := func(cents int) map[string]string {
		credits := fmt.Sprintf(grant, cents)
		return map[string]string{
			"invoice":   `{"total_pretax_credit_amounts": ` + credits + `}`,
			"line_item": `{"pretax_credit_amounts": ` + credits + `}`,
		}
	}
	type patches = map[string]string
	inherited := `{"discounts": [` + half + `]}`
	itemized := `{"total_discount_amounts": [{"amount": 150, "discount": ` + half + `}]}`
	named := `{"discounts": ["di_1"]}`
	waived := books{Waived: 700}
	for name, tt := range map[string]struct {
		patches patches
		denied  string // a part of a query
		books   books  // otherwise it is carried
	}{
		"an edited amount":           {patches: patches{"line_item": `{"amount": 30}`}, books: waived},
		"an unknown scheme":          {patches: patches{"price": `{"billing_scheme": "auction"}`}, books: waived},
		"an unknown discount":        {patches: patches{"line_item": named}, books: waived},
		"a grant with more to give":  {patches: granted(300), books: waived},
		"a grant that is used up":    {patches: granted(100)},
		"a customer's coupon":        {patches: patches{"invoice": inherited, "customer": `{"discount": ` + half + `}`}},
		"a customer's former coupon": {patches: patches{"invoice": inherited}, books: waived},
		"an item's coupon":           {patches: patches{"invoice": itemized, "line_item": named, "subscription_item": inherited}},
		"an item's former coupon":    {patches: patches{"invoice": itemized, "line_item": named}, books: waived},
		"no permission for coupons":  {patches: patches{"invoice": inherited}, denied: "coupon", books: books{Asked: 700}},
		"a price in several currencies": {patches: patches{
			"price": `{"currency": "jpy", "unit_amount_decimal": "0"}`,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			r.subscribe("tokens", oneCent, "")
			r.use("300", hour)
			r.late("700")
			r.rewrite.Store(new(func(asked *http.Request, reply map[string]any) int {
				for kind, fields := range tt.patches {
					patch(reply, kind, fields)
				}
				switch query := asked.URL.RawQuery; {
				case strings.Contains(query, "currency_options.usd"):
					ok(0, json.Unmarshal([]byte(`{"currency": "jpy", "billing_scheme": "per_unit", "product": "prod_1",
						"currency_options": {"usd": {"unit_amount_decimal": "1"}}}`), &reply))
				case tt.denied != "" && strings.Contains(query, tt.denied):
					reply["error"] = map[string]string{"type": "invalid_request_error", "message": "denied"}
					return http.StatusForbidden
				default:
					return 0
				}
				return http.StatusOK
			}))
			r.settle("sk_test_weir")
			r.pays(1000 - tt.books.Waived - tt.books.Asked)
			r.hasBooks(tt.books)
		})
	}
}

// 700 come late for a week with 300, at 3 cents unless the rates say otherwise. The open week has 2,000.
func TestBillAtMetronome(t *testing.T) {
	pgtest.Long(t)
	included := []contracts.Tier{{Size: 500}, {Price: 3}}
	type rates = map[time.Duration]contracts.Rate
	for name, tt := range map[string]struct {
		rates   rates
		prepaid float64
		cents   float64
		books   books
	}{
		"the same rate":             {cents: 9000},
		"a dearer rate":             {rates: rates{week: {Price: 4}}, cents: 8900, books: books{Waiting: 700}},
		"a cheaper rate":            {rates: rates{week: {Price: 1}}, cents: 3600},
		"free for a part of a week": {rates: rates{hour: {}, 2 * day: {Price: 3}}, cents: 6000, books: books{Free: 700}},
		"included units":            {rates: rates{0: {Tiers: included}}, cents: 6000, books: books{Free: 200}},
		"a commit that is used up":  {prepaid: 600, cents: 7800},
		"a commit that has expired": {prepaid: 3000, cents: 3000, books: books{Waiting: 700}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newContracted(t, contracts.Invoicing{})
			var changes []contracts.Rate
			for from, rate := range tt.rates {
				rate.From = r.zero.Add(from)
				rate.Entitled = true
				changes = append(changes, rate)
			}
			id := r.contract(contracts.Contract{Prepaid: tt.prepaid}, changes, contracts.Product{})
			r.send(r.customer, "300", "a", day, day)
			r.send(r.customer, "700", "a", day, 9*day)
			r.send(r.customer, "2000", "a", 9*day, 9*day)
			k := r.keeper(0, "tokens")
			k.WriteOffUpTo = map[string]decimal.Decimal{"tokens": decimal.NewFromInt(10_000)}
			for range 2 {
				if problem, _ := r.round(k); problem != "" {
					t.Error(problem)
				}
			}
			for _, item := range r.unsentCarries() {
				r.sendItem(item, time.Since(r.zero))
			}
			r.at(2*week + 2*day)
			var cents float64
			for _, in := range r.m.Invoices(id) {
				for _, it := range in.Items {
					cents += it.Total
				}
			}
			if cents != tt.cents {
				t.Errorf("the customer pays %v cents, want %v", cents, tt.cents)
			}
			r.hasBooks(tt.books)
		})
	}
}

func TestPreviewShowsBothCosts(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", twoTiers(500, 0, 1), "")
	r.reprice(sub, 2*day+hour, twoCents, "")
	r.late("700")
	r.round(r.keeper("sk_test_weir", 0))
	plan := r.planCarry(&r.unsettled("700 late")[0])
	if plan.OwnCost.String() != "200 cents (USD)" || plan.NewCost.String() != "1400 cents (USD)" || plan.Warning == "" {
		t.Errorf("%+v", plan.Decision)
	}
}

// The upgrade notes list the carries of relays that read no prices, and no others.
func TestQueryForEarlierCarries(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", oneCent, "")
	r.late("700")
	r.settle("sk_test_weir")
	r.db.Exec(t, `UPDATE weir.invoice_lines SET decisions = decisions #- '{0,free}' #- '{0,debts}'`)
	r.late("50")
	r.settle("sk_test_weir")
	r.pays(750)
	_, query, _ := strings.Cut(string(ok(os.ReadFile("../../../CHANGELOG.md"))), "```sql\n")
	query, _, _ = strings.Cut(query, ";")
	got := ok(fetch.Values[int](t.Context(), r.db.Pool(), "review", "SELECT carried FROM ("+query+") listed"))
	if len(got) != 1 || got[0] != 700 {
		t.Errorf("it lists %v", got)
	}
}

// A credit is partly free. Its other part is worth nothing once the open line falls back into its included units.
func TestCreditAmongIncludedUnitsIsARefund(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", twoTiers(100, 0, 2), "")
	r.use("104", hour)
	r.use("117", today)
	r.late("-4")
	r.settle(fullKey)
	r.late("-4")
	r.settle(fullKey)
	r.hasBooks(books{Free: -4})
	r.send("-93", today, present)
	r.post(time.Since(r.zero), "/v1/subscriptions/"+r.text(`SELECT min(result ->> 'subscription') FROM weir.invoice_lines`), "metadata[a]=b")
	r.settle(fullKey)
	r.pays(8)
	r.hasBooks(books{Asked: -8})
}
