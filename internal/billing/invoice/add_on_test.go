package invoice_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

var plainReadings sandbox.Readings

// meant records the answer that all prices of some subscriptions are meant to bill the usage.
func (r *rig) meant(subscriptions ...object) {
	o := periods.Overlap{Customer: r.customer, Meters: []string{r.meter}}
	for _, s := range subscriptions {
		o.Subscriptions = append(o.Subscriptions, s.ID)
	}
	r.db.Exec(r, `INSERT INTO weir.acts (action, selection, looked_by, actor, reason, from_states, asked)
		VALUES ('usage settle', $1, 'a', 'a', 'an add-on', '{}', 1)`, o.Dismissal("stripe"))
}

// sendHeld sends usage that weir has had since its time.
func (r *rig) sendHeld(value string, used, released time.Duration) {
	id := r.enqueue(value, used)
	r.db.Exec(r, `ALTER TABLE weir.outbox DISABLE TRIGGER immutable`)
	r.db.Exec(r, `UPDATE weir.outbox SET inserted_at = $2 WHERE id = $1`, id, r.zero.Add(used))
	item := r.claim(id, released)
	r.deliver(item, released)
	r.accept(item, released)
}

func (r *rig) addPrice(sub object, at time.Duration, amounts string) object {
	return r.post(at, "/v1/subscription_items", "subscription="+sub.ID+"&price="+r.price(r.meter, amounts))
}

func TestAddOnIsRepaidAfterARenewal(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		plan, addOn string
		byPerson    bool
		correction  string
		cents       int64
		books       books
	}{
		"by the policy":  {plan: oneCent, addOn: twoCents, cents: 1000 + 3*3000},
		"by a person":    {plan: oneCent, addOn: twoCents, byPerson: true, cents: 1000 + 3*3000},
		"then corrected": {plan: oneCent, addOn: twoCents, correction: "-500", cents: 1000 + 3*2500},
		"the plan includes some, which only a person can bill at the add-on's price": {
			plan: twoTiers(1600, 0, 1), addOn: oneCent, cents: 800 + 2400, books: books{Free: 600, Asked: 600},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", tt.plan, "")
			r.use("1000", hour)
			r.addPrice(sub, 22*hour, tt.addOn)
			r.meant(sub)
			r.sendHeld("3000", 23*hour, 2*day)
			if tt.byPerson {
				r.cleanRound()
				plan := r.planCarry(&r.unsettled("3000 late", "3000 late")[0])
				ok(0, r.apply(plan))
				r.sendCarries()
			}
			r.settle(fullKey)
			if tt.correction != "" {
				r.send(tt.correction, 23*hour, present)
			}
			r.settle(fullKey)
			r.hasBooks(tt.books)
			r.pays(tt.cents)
		})
	}
}

func TestSecondPriceThatIsRemovedAfterARenewalIsBilledOnce(t *testing.T) {
	pgtest.Long(t)
	r := newKept(t)
	sub := r.subscribe("tokens", oneCent, "")
	r.use("1000", hour)
	item := r.addPrice(sub, 22*hour, twoCents)
	r.request("DELETE", day+3*hour, "/v1/subscription_items/"+item.ID+"?proration_behavior=none", "")
	r.sendHeld("30000", 23*hour, day+4*hour)
	r.settle(fullKey)
	r.carried("30000")
	r.hasBooks(books{Waived: 30000})
	r.pays(31000)
}

// The add-on is a subscription of its own. Only the plan has renewed when the usage is released.
func TestAddOnWithOtherPeriodsIsRepaid(t *testing.T) {
	pgtest.Long(t)
	t.Run("the add-on has renewed last", func(t *testing.T) {
		r := newRigAt(t, plainReadings, day+8*hour)
		plan := r.subscribe("tokens", oneCent, "")
		r.use("1000", hour)
		r.meant(plan, r.join(r.customer, r.price("tokens", twoCents), 5*hour, ""))
		r.sendHeld("3000", 6*hour, day+3*hour)
		r.settle(fullKey)
		r.settle(fullKey)
		r.hasBooks(books{})
		r.pays(1000 + 3*3000)
	})
	t.Run("the plan has renewed last", func(t *testing.T) {
		r := newRigAt(t, plainReadings, day+4*hour)
		plan := r.subscribe("tokens", oneCent, "")
		r.meant(plan, r.join(r.customer, r.price("tokens", twoCents), 9*hour, ""))
		r.sendHeld("3000", 10*hour, day+3*hour)
		r.settle(fullKey)
		r.hasBooks(books{Waiting: 3000})
		r.pays(2 * 3000)
	})
}

func TestOldPlanThatRunsOutOwesNothingOfTheNewOnesTime(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		age      time.Duration
		noPolicy bool
		books    books
		cents    int64
	}{
		"the new plan isn't invoiced yet": {age: day + 4*hour, books: books{Waiting: 20300}, cents: 21000},
		"the same without a policy":       {age: day + 4*hour, noPolicy: true, books: books{Waiting: 20300}, cents: 21000},
		"it is":                           {age: day + 14*hour, books: books{Waived: 20000}, cents: 21300},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, plainReadings, tt.age)
			old := r.subscribe("tokens", oneCent, "")
			r.use("1000", hour)
			r.update(old, 10*hour, "cancel_at_period_end=true")
			r.subscribeAgain(10*hour, "")
			r.sendHeld("20000", 11*hour, day+2*hour)
			r.send("300", 9*hour, day+2*hour)
			if tt.noPolicy {
				r.cleanRound()
			} else {
				r.settle(fullKey)
			}
			r.hasBooks(tt.books)
			if refused := r.carryAll(); tt.books.Waiting > 0 && !strings.Contains(refused, "don't bill it by hand") {
				t.Errorf("got %q", refused)
			}
			r.pays(tt.cents)
		})
	}
}

func TestSubscriptionThatCollectsNothingIsNoRival(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct{ price, update string }{
		"a price of 0":        {price: "unit_amount=0"},
		"a voided collection": {price: oneCent, update: "pause_collection[behavior]=void"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			old := r.subscribe("tokens", tt.price, "")
			r.update(old, time.Minute, tt.update)
			r.subscribeAgain(hour/2, "")
			r.use("730", hour)
			r.late("70")
			r.settle(fullKey)
			r.carried("70")
			r.unsettled()
			r.pays(800)
		})
	}
}

// The customer has left, so no line can take the usage of its last evening.
func TestPolicyWritesOffNothingThatWasHeld(t *testing.T) {
	pgtest.Long(t)
	const waiting = `INSERT INTO weir.waiting_usage (source, meter, reason, usage) VALUES ('s', 'tokens', 'loaded', '{"tenant_key": "%s"}');
		DELETE FROM weir.waiting_usage`
	for name, tt := range map[string]struct {
		release string
		books   books
	}{
		"it was simply late":            {books: books{Waived: 700}},
		"another tenant's usage waited": {release: fmt.Sprintf(waiting, "other"), books: books{Waived: 700}},
		"it waited as an item":          {books: books{Asked: 700}},
		"it waited as a table's row":    {release: fmt.Sprintf(waiting, "t"), books: books{Asked: 700}},
		"it waited for its meter's name": {
			release: `INSERT INTO weir.strays VALUES ('s', 't', 'tokens', now(), '{}', '', now(), 1, 1, 1, 1, 1, now()); DELETE FROM weir.strays`,
			books:   books{Asked: 700},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", oneCent, "")
			r.use("1000", hour)
			r.cancelNow(sub, 5*hour, "invoice_now=true")
			if tt.release != "" {
				r.db.Exec(t, tt.release)
			}
			if name == "it waited as an item" {
				r.sendHeld("700", 4*hour, day)
			} else {
				r.send("700", 4*hour, day)
			}
			k := r.withPolicy()
			k.Late = "waive"
			r.round(k)
			r.hasBooks(tt.books)
			r.pays(1000)
		})
	}
}

// The price is 1 cent until the renewal, and 2 cents from then on.
func TestHeldUsageIsRepaidAtItsOwnPrice(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		held       bool
		correction string
		books      books
		cents      int64
	}{
		"it was held":        {held: true, books: books{Free: 15000}, cents: 31000},
		"and then corrected": {held: true, correction: "-10000", books: books{Free: 10000}, cents: 21000},
		"it was simply late": {books: books{Asked: 30000}, cents: 1000},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", oneCent, "")
			r.use("1000", hour)
			r.reprice(sub, day+2*hour, twoCents, "")
			if tt.held {
				r.sendHeld("30000", 23*hour, day+4*hour)
			} else {
				r.send("30000", 23*hour, day+4*hour)
			}
			r.settle(fullKey)
			if tt.correction != "" {
				r.send(tt.correction, 23*hour, present)
			}
			r.settle(fullKey)
			r.hasBooks(tt.books)
			r.pays(tt.cents)
		})
	}
}

func TestHeldUsageThatNoLineCanTakeIsNamedInCents(t *testing.T) {
	pgtest.Long(t)
	for meter, want := range map[string]string{"tokens": "owes 3400 cents (USD)", "seats": "owes 1400 cents (USD)"} {
		t.Run(meter, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe(meter, twoCents, "")
			r.use("1000", hour)
			if meter == "tokens" { // seats is a last value
				r.cancelNow(sub, 5*hour, "invoice_now=true")
			}
			r.sendHeld("1700", 4*hour, day+4*hour)
			r.settle(fullKey)
			if lines := r.differences(); len(lines) != 1 || !strings.Contains(lines[0].PolicyNote, want) {
				t.Errorf("want one line that says %q, got %+v", want, lines)
			}
			r.writeOff("billed_by_hand", map[string]string{"tokens": "1700 late", "seats": "700 late"}[meter])
			r.settle(fullKey)
			r.unsettled()
		})
	}
}
