package payers_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/periods"
)

// doubled checks which customers are said to pay twice.
func (w *world) doubled(s periods.State, want string) {
	w.t.Helper()
	warnings, err := payers.Doubled(w.t.Context(), w.pool, s)
	w.must(err)
	var got []string
	for _, p := range warnings {
		if got = append(got, p.Customer); !p.Fails() {
			w.t.Errorf("%+v doesn't fail weir doctor", p)
		}
	}
	if strings.Join(got, " ") != want {
		w.t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlySubscriptionsThatRunTogetherAreAProblem(t *testing.T) {
	w := newWorld(t)
	w.subscribe("twice", -10*day, 20*day)
	w.subscribe("twice", -day, 29*day)
	w.subscribe("follows", -10*day, -day)
	w.subscribe("follows", -day, 29*day)
	w.subscribe("will_follow", -10*day, day)
	w.subscribe("will_follow", day, 31*day)
	w.doubled(w.learn(), "twice")
}

func TestContractsOverlapOnlyOnMetersThatBothInvoice(t *testing.T) {
	w := newWorld(t)
	w.learner.Provider = nil
	w.learner.Schedules = w.provider
	w.exec(`INSERT INTO weir.customers (tenant_key, customer) VALUES ('a', 'twice'), ('b', 'assumed')`)
	for _, customer := range []string{"twice", "assumed"} {
		w.subscribe(customer, -10*day, 20*day)
		w.subscribe(customer, -day, 29*day)
	}
	w.all[0].Items[0].Invoiced = true
	w.all[1].Items[0].Invoiced = true
	w.doubled(w.learn(), "twice")
}

// changing is a provider that reports one change.
type changing struct {
	*provider
	change periods.Subscription
}

func (p changing) Changes(context.Context, time.Time, string) ([]periods.Subscription, string, error) {
	return []periods.Subscription{p.change}, "", nil
}

// With many tenants, most rounds look only at the customers whose subscriptions have changed.
func TestSecondSubscriptionIsFoundBetweenTwoSearches(t *testing.T) {
	w := newWorld(t)
	w.exec(`INSERT INTO weir.customers (tenant_key, customer) SELECT n, 'cus_' || n FROM generate_series(1, 1000) n`)
	w.subscribe("cus_1", -10*day, 20*day)
	searched := w.learn().Searched
	w.subscribe("cus_1", -time.Hour, 30*day)
	second := w.all[1]
	second.At = time.Now()
	second.Flexible = new(false)
	w.learner.Provider = changing{provider: w.provider, change: second}
	w.exec(`UPDATE weir.audits SET result = (result::jsonb || jsonb_build_object('searched', $1::timestamptz))::json
		WHERE kind = 'periods/stripe'`, searched.Add(-time.Minute))
	state := w.learn()
	if !state.Searched.Before(searched) {
		t.Error("the round has searched all customers")
	}
	w.doubled(state, "cus_1")
}

func TestPayersWithoutACustomerAreOneTicket(t *testing.T) {
	w := newWorld(t)
	w.say(-3*day, `INSERT INTO accounts VALUES ('a', NULL, true), ('b', NULL, true), ('c', 'cus', true), ('d', NULL, NULL)`)
	w.say(-2*time.Hour, `UPDATE accounts SET customer = NULL, paying = true`)
	warnings, err := payers.WithoutCustomer(t.Context(), w.pool, []string{"stripe"})
	w.must(err)
	if len(warnings) != 1 || !warnings[0].Fails() || !strings.Contains(fmt.Sprint(warnings), "2 tenants") {
		t.Errorf("got %+v", warnings)
	}
}
