package reconcile_test

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/machine"
)

// Stripe has said that it has the identifier, so a sum that shows nothing under it is late.
func TestSumWithoutTheLostEventIsNotRepaired(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Correct = func(_ context.Context, _ pgx.Tx, _ []int64, surplus decimal.Decimal) (bool, error) {
		t.Errorf("corrected by %s", surplus.Neg())
		return true, nil
	}
	r.send(tokens("7"))
	r.fromLostHistory(tokens("120"), "0")
	for range 3 {
		r.round()
	}
	wantDrift(t, r.drift(), "weir", "127", "7")
}

// The stream reports no repeats, so relays can't tell another lost identifier from a correction that is late.
func TestAdviceSaysWhoRepairsAnHour(t *testing.T) {
	const command = "--bill-shortfalls"
	w := newWindowInDoubt(t, 20)
	w.round()
	if why := w.drift().Why; strings.Contains(why, command) {
		t.Errorf("relays are about to repair the hour, but: %s", why)
	}
	w.round()
	w.emit(3)
	w.round()
	if why := w.drift().Why; !strings.Contains(why, command) {
		t.Errorf("relays won't repair the hour again, but: %s", why)
	}
}

// Only trying shows that no window can send the difference, as with a maximum.
func TestAdviceAfterRelaysHaveTriedInVain(t *testing.T) {
	w := newWindowInDoubt(t, 20)
	w.config.Correct = func(context.Context, pgx.Tx, []int64, decimal.Decimal) (bool, error) { return false, nil }
	w.round()
	w.round()
	for _, why := range []string{w.drift().Why, w.examine(reconcile.Query{}).Comparisons[0].Why} {
		if !strings.Contains(why, "max or unique") {
			t.Errorf("got: %s", why)
		}
	}
}

func TestShortfallsWaitForARateLimit(t *testing.T) {
	for name, skip := range map[string]int{"meters": 0, "sums": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, sandbox.Config{})
			r.lose(tokens("5"))
			r.round()
			server := httptest.NewServer(r.sandbox.Handler())
			defer server.Close()
			command, err := stripe.New(stripe.Config{Key: "sk_test_weir", URL: server.URL}) // it hasn't read the meters yet
			if err != nil {
				t.Fatal(err)
			}
			r.config.Records = connection.Of(command).Records
			limit := fault.Rule{
				Match:  fault.Match{PathPrefix: "/v1/billing/meters", Skip: skip, First: 1},
				Action: fault.Action{Kind: fault.RateLimit},
			}
			if _, err := r.sandbox.AddFault(limit); err != nil {
				t.Fatal(err)
			}
			found, _, err := r.reconciler().Shortfalls(t.Context(), reconcile.Query{MaxRequests: 100})
			if err != nil || len(found) != 1 {
				t.Errorf("got %d shortfalls, and %v", len(found), err)
			}
		})
	}
}

// The surplus may be the uncertain item. Without the credit, the sum would seem to prove that it never arrived.
func TestCreditIsNotMissingBesideAnUncertainItem(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	credit := r.send(tokens("10"), tokens("-3"))[1]
	r.doubt(tokens("3"), true)
	f := r.examine(reconcile.Query{}).Comparisons[0]
	if err := r.reconciler().ProveMissing(t.Context(), &f, []int64{credit}); err == nil {
		t.Error("the credit may be taken as missing")
	}
	r.states(machine.Accepted, credit)
}
