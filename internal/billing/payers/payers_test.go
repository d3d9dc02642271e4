package payers_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// However the application says it, and whenever weir learns it, exactly the usage within the subscriptions is sent.
func TestSignUpCancellationAndReturn(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		free, pays, cancels string
		byCustomer          bool
	}{
		"the subscription decides": {
			free: `INSERT INTO accounts VALUES ('t')`, pays: `UPDATE accounts SET customer = 'cus'`, cancels: `SELECT`,
		},
		"the customer is removed": {
			free: `INSERT INTO accounts VALUES ('t', '')`, pays: `UPDATE accounts SET customer = 'cus'`,
			cancels: `UPDATE accounts SET customer = NULL`, byCustomer: true,
		},
		"the application vouches": {
			free: `INSERT INTO weir.customers VALUES ('t', 'stripe', 'cus', false)`,
			pays: `UPDATE weir.customers SET paying = true`, cancels: `UPDATE weir.customers SET paying = false`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			if c.byCustomer {
				w.learner.Schedules = w.provider
			}
			learn := func() { // the last visit was before the application's change
				w.exec(`UPDATE weir.periods SET seen_at = seen_at - interval '6 days'`)
				w.learn()
			}
			use := func(at time.Duration, value int) {
				w.use("t", "tokens", at, value)
				w.use("t", "seats", at, value)
			}
			const start = -5*day + 30*time.Minute
			w.say(-55*day, c.free)
			use(-55*day, 7000)
			use(start-10*time.Minute, 900)
			use(start+10*time.Minute, 40)
			use(start+time.Hour, 2)
			w.bills("")

			w.subscribe("cus", start, 25*day)
			w.say(-4*day, c.pays)
			w.bills("")
			learn()
			w.bills("cus seats 40, cus tokens 42")

			use(-3*day+10*time.Minute, 50)
			use(-3*day+25*time.Minute, 3000)
			use(-2*day, 5000)
			w.subscribe("cus", start, -3*day+20*time.Minute)
			w.say(-3*day+30*time.Minute, c.cancels)
			learn()
			w.bills("cus seats 50, cus tokens 92")

			use(-day+5*time.Minute, 1)
			w.subscribe("cus", -day, 29*day)
			w.say(-day+10*time.Minute, c.pays)
			learn()
			w.bills("cus seats 51, cus tokens 93")
			w.reports("")
		})
	}
}

func TestWhatRowsSay(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, tenant := range []string{"some", "gift", "gone", "late", "bare"} {
		w.use(tenant, "tokens", -50*day, 1000)
		w.use(tenant, "tokens", -3*day+10*time.Minute, 1)
		w.use(tenant, "tokens", -3*day+40*time.Minute, 10)
		w.use(tenant, "tokens", -day, 100)
		if tenant != "bare" {
			w.subscribe(tenant, -5*day, 25*day)
		}
	}
	w.use("some", "seats", -day, 3)
	w.say(-5*day, `INSERT INTO accounts VALUES ('some', 'some', true, '{seats}');
		INSERT INTO accounts VALUES ('gift', 'gift'), ('gone', 'gone'), ('bare', NULL)`)
	w.say(-3*day+30*time.Minute, `DELETE FROM accounts WHERE tenant_key = 'gone';
		UPDATE accounts SET paying = false WHERE tenant_key = 'gift';
		UPDATE accounts SET customer = 'bare', paying = true WHERE tenant_key = 'bare'`)
	w.say(-2*day, `UPDATE accounts SET paying = NULL WHERE tenant_key = 'gift'`)
	w.reports("payers.unnamed:late")
	w.bills("bare tokens 110, gift tokens 101, gone tokens 1, no_customer gone 110, no_customer late 1111, some seats 3")

	w.say(-time.Hour, `INSERT INTO accounts VALUES ('late', 'late', true), ('gone', 'gone', NULL)`)
	w.bills("bare tokens 110, gift tokens 101, gone tokens 1, some seats 3")
	w.reports("")
	w.bills("bare tokens 110, gift tokens 101, gone tokens 111, late tokens 111, some seats 3")
}

// Nothing changes before a row says more than a customer, and that row's earlier usage stays owed.
func TestOptingIn(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.subscribe("a", -5*day, 25*day)
	w.subscribe("stranger", -5*day, 25*day)
	w.say(-5*day, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('a', 'a'), ('b', 'b')`)
	w.use("b", "tokens", -4*day, 1)
	w.reports("")
	w.bills("b tokens 1")

	w.use("a", "tokens", -3*day, 2)
	w.use("a", "tokens", -day, 20)
	w.use("b", "tokens", -day, 10)
	w.say(-2*day, `UPDATE weir.customers SET customer = NULL WHERE tenant_key = 'a'`)
	w.reports("payers.unnamed:a payers.unnamed:stranger")
	w.learn()
	w.bills("a tokens 2, b tokens 1")
}

func TestRowsDecideWithoutSubscriptions(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-5*day, `INSERT INTO accounts VALUES ('a'), ('b')`)
	for _, tenant := range []string{"a", "b"} {
		w.use(tenant, "tokens", -4*day, 10)
		w.use(tenant, "tokens", -day, 1)
	}
	w.say(-3*day, `UPDATE accounts SET customer = 'a' WHERE tenant_key = 'a'`)
	w.must(periods.DoWithout(t.Context(), w.pool, "stripe"))
	w.bills("a tokens 1")

	w.say(-2*day, `UPDATE accounts SET customer = 'b' WHERE tenant_key = 'b'`)
	w.denied = periods.ErrDenied
	w.learn()
	w.bills("a tokens 1, b tokens 1")
}

// A subscription goes on until its end is known, and a sign-up doesn't wait for the next round.
func TestUsageWaitsForNoRound(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.learn()
	if w.learner.Hurry(t.Context()) {
		t.Error("a round is due without news")
	}
	w.subscribe("a", -day, 2*time.Hour)
	w.exec(`INSERT INTO accounts VALUES ('a', 'a')`)
	w.mirror.Prepare(t.Context())
	if !w.learner.Hurry(t.Context()) {
		t.Error("no round is due after a sign-up")
	}
	w.learn()
	w.exec(`BEGIN; DELETE FROM weir.customers; INSERT INTO weir.customers VALUES ('a', 'stripe', 'a'); COMMIT`)
	w.use("a", "seats", 3*time.Hour, 1) // a sum would wait for its window to begin
	w.bills("a seats 1")
}

func TestBrokenViewLosesNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.exec(`INSERT INTO weir.customers VALUES ('2', 'stripe', 'by_hand', true)`)
	w.mirror.View = `public."Who; pays"`
	w.reports("payers.view:")
	w.say(-day, `INSERT INTO accounts VALUES ('1', 'a', true), ('1', 'a', true), ('2', NULL, NULL);
		CREATE VIEW "Who; pays" AS
		SELECT tenant_key::bigint, customer, paying, meters, 'stripe' AS exporter FROM accounts`)
	w.exec(`INSERT INTO accounts VALUES ('x', 'c', true)`)
	if w.mirror.Copy(t.Context()) == nil {
		t.Error("the view hasn't failed")
	}
	for _, tenant := range []string{"1", "2", "3"} {
		w.use(tenant, "tokens", -2*time.Hour, 1)
	}
	w.reports("payers.view:")
	w.bills("a tokens 1, by_hand tokens 1, no_customer 3 1")

	w.say(-time.Hour, `INSERT INTO accounts VALUES ('1', 'other');
		UPDATE accounts SET tenant_key = '3', meters = '{tokens,saets}' WHERE tenant_key = 'x'`)
	w.use("1", "tokens", 0, 1)
	w.reports("payers.row:1 payers.unknown_meter:3")
	w.bills("a tokens 2, by_hand tokens 1, c tokens 1")
}

func TestForgottenPayersOfSeveralDatabases(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	other := newWorld(t)
	there := func(context.Context) error { return nil }
	w.learner.Databases = []periods.Database{
		{Label: "eu", DB: w.pool, Check: there}, {Label: "us", DB: other.pool, Check: there},
	}
	w.subscribe("elsewhere", -day, 29*day)
	w.subscribe("forgotten", -day, 29*day)
	w.subscribe("new", time.Since(w.zero).Truncate(time.Second)-5*time.Minute, 30*day)
	other.say(-day, `INSERT INTO accounts VALUES ('t', 'elsewhere')`)
	other.use("t", "tokens", -2*day, 10)
	other.use("t", "tokens", -time.Hour, 1)
	w.reports("payers.unnamed:forgotten")
	other.bills("elsewhere tokens 1")
}

func TestForgottenPayersOfADirectory(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.learner.Schedules = w.provider
	w.subscribe("known", -day, 29*day)
	w.subscribe("forgotten", -day, 29*day)
	w.say(-day, `INSERT INTO accounts VALUES ('a', 'known')`)
	w.reports("")
	w.exec(`UPDATE weir.audits SET result = jsonb_set(result::jsonb, '{unnamed,0,since}', '"2020-01-01T00:00:00Z"')`)
	w.reports("payers.unnamed:id_forgotten")
	w.say(-time.Hour, `INSERT INTO accounts VALUES ('b', 'forgotten')`)
	w.reports("")
}

func TestSerializableSignUpsDontConflict(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var open []pgx.Tx
	for _, tenant := range []string{"a", "b"} {
		tx, err := w.pool.BeginTx(t.Context(), pgx.TxOptions{IsoLevel: pgx.Serializable})
		w.must(err)
		defer tx.Rollback(t.Context()) //nolint:errcheck // it has committed
		_, err = tx.Exec(t.Context(), `INSERT INTO weir.customers (tenant_key) VALUES ($1)`, tenant)
		w.must(err)
		open = append(open, tx)
		w.use(tenant, "tokens", -day, 1)
	}
	for _, tx := range open {
		w.must(tx.Commit(t.Context()))
	}
	w.bills("")
}

// If the rows are gone when the payer is named, the window at the subscription's start doesn't pass for free.
func TestAWindowThatCantBeDividedIsBilled(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-20*day, `INSERT INTO accounts VALUES ('t')`)
	w.use("t", "seats", -10*day, 1)
	w.use("t", "seats", -10*day+40*time.Minute, 8)
	w.bills("")
	w.exec(`UPDATE weir.windows SET lowered = true`) // its rows are never read again
	w.subscribe("cus", -10*day+30*time.Minute, 20*day)
	w.say(-day, `UPDATE accounts SET customer = 'cus'`)
	w.learn()
	w.bills("cus seats 8")
}

func TestATenantsHistoryMovesWithIt(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	other := newWorld(t)
	w.say(-5*day, `INSERT INTO weir.customers VALUES ('t', 'stripe', 'cus', true)`)
	w.say(-2*day, `UPDATE weir.customers SET customer = NULL`)
	w.must(periods.DoWithout(t.Context(), w.pool, "stripe"))
	other.say(-day, `INSERT INTO weir.customers VALUES ('t')`)
	other.use("t", "tokens", -3*day, 1)
	other.use("t", "tokens", -day, 10)
	other.bills("")
	all := []databases.Listed{{Label: "a", DB: w.pool}, {Label: "b", DB: other.pool}}
	move, err := databases.Move{Tenant: "t", From: all[0], To: all[1], All: all}.Plan(t.Context())
	w.must(err)
	w.must(pgx.BeginFunc(t.Context(), w.pool, func(tx pgx.Tx) error { return move.Leave(t.Context(), tx) }))
	w.must(move.Carry(t.Context()))
	other.bills("cus tokens 1")
}

// Vouched usage is sent from the subscription's start, so that the comparison finds a missing price.
func TestVouchingReachesBackWithoutAPrice(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-5*day, `INSERT INTO accounts VALUES ('t')`)
	w.use("t", "tokens", -4*day, 900)
	w.use("t", "tokens", -2*day, 40)
	w.subscribe("cus", -3*day, 27*day)
	w.all[0].Items = w.all[0].Items[1:]
	w.say(-day, `UPDATE accounts SET customer = 'cus', paying = true`)
	w.learn()
	w.bills("cus tokens 40")
}

// Windows end at an announced edge instead of the subscription's own bound.
func TestAnAnnouncedStartHolds(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-2*day, `INSERT INTO accounts VALUES ('t', 'cus')`)
	w.exec(`INSERT INTO weir.edges (tenant_key, at) VALUES ('t', $1)`, w.zero.Add(-day))
	w.subscribe("cus", -day+2*time.Second, 29*day)
	w.use("t", "seats", -day-time.Second, 50)
	w.use("t", "seats", -day, 8)
	w.learn()
	w.bills("cus seats 8")
}

// A flush waits for a new payer's subscriptions, and ends with its usage enqueued.
func TestFlushWaitsForANewPayer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-day, `INSERT INTO accounts VALUES ('t', 'cus')`)
	w.subscribe("cus", -day, 29*day)
	w.use("t", "tokens", -time.Hour, 5)
	w.exec(`INSERT INTO weir.flushes (tenant_key, asked_at) VALUES ('t', now() + interval '1 hour')`)
	w.bills("")
	w.learn()
	w.bills("cus tokens 5")
	held, err := fetch.Value[int](t.Context(), w.pool, "flush", `SELECT held FROM weir.flushes WHERE edge IS NULL`)
	if err != nil || held != 0 {
		t.Errorf("the flush reports %d windows: %v", held, err)
	}
}

// A flush that has waited long counts a new payer's window. That is sent once its subscription is known.
func TestPendingUsageIsNotForgotten(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-day, `INSERT INTO accounts VALUES ('t', 'cus')`)
	w.subscribe("cus", -day, 29*day)
	w.use("t", "tokens", -time.Hour, 5)
	w.exec(`INSERT INTO weir.flushes (tenant_key, asked_at) VALUES ('t', now() - interval '50 seconds')`)
	w.bills("")
	held, err := fetch.Value[int](t.Context(), w.pool, "flush", `SELECT held FROM weir.flushes WHERE edge IS NULL`)
	if held != 1 {
		t.Errorf("the flush reports %d windows: %v", held, err)
	}
	w.learn()
	w.bills("cus tokens 5")
}

// The new customer's subscription begins before the application names it. The old one pays for no second period.
func TestRepeatedLevelFollowsItsTenant(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.subscribe("old", -5*day, 25*day)
	w.say(-5*day, `INSERT INTO accounts VALUES ('t', 'old')`)
	w.use("t", "seats", -4*day, 50)
	w.learn()
	w.bills("old seats 50")
	w.subscribe("new", -day, 29*day)
	w.say(-day+time.Minute, `UPDATE accounts SET customer = 'new'`)
	w.learn()
	for range 2 {
		w.must(count.RepeatLevels(t.Context(), w.pool, "seats"))
		w.bills("new seats 50, old seats 50")
	}
}

// Each fix of a missing price ends its problem at once.
func TestPaidSubscriptionWithoutThePrice(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-5*day, `INSERT INTO accounts VALUES ('a', 'a'), ('b', 'b'), ('c', 'c'), ('unpaid', 'unpaid')`)
	for _, tenant := range []string{"a", "b", "c", "unpaid"} {
		w.use(tenant, "tokens", -4*day, 7)
		w.use(tenant, "tokens", -day, 90)
	}
	w.learn()
	w.bills("")
	since := w.zero.Add(-2 * day)
	planOf := func(customer string) (ledger.Plan, bool) {
		return ledger.Plan{Customer: customer, Since: since, Plan: []string{"prod_" + customer}}, true
	}
	part := ledger.Part{DB: w.pool, Lane: "stripe"}
	w.must(part.NoteUnpriced(t.Context(), []string{"a", "b", "c", "unpaid"}, true, planOf, freeusage.Answers{"prod_unpaid"}))
	w.reports("payers.no_price:a payers.no_price:b payers.no_price:c")
	w.subscribe("c", -time.Hour, 29*day)
	w.reports("payers.no_price:a payers.no_price:b")
	got, err := payers.Unpriced(t.Context(), w.pool, "stripe")
	if err != nil || got[0].Amount != "90" || !got[0].Fails() {
		t.Errorf("got %+v, %v", got, err)
	}
	w.say(-time.Hour, `UPDATE accounts SET meters = '{seats}' WHERE tenant_key = 'a';
		UPDATE accounts SET paying = false WHERE tenant_key = 'b'`)
	w.reports("")
}

// Held usage that a person gives to a mistyped customer is sent, so that its refusal is reported.
func TestMistypedCustomerMakesNothingFree(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.say(-5*day, `INSERT INTO accounts VALUES ('free')`)
	w.use("t", "tokens", -day, 5)
	w.bills("no_customer t 5")
	w.must(pgx.BeginFunc(t.Context(), w.pool, func(tx pgx.Tx) error {
		_, err := unbilled.SetCustomer.Apply(t.Context(), tx, problem.Args{"tenant": "t", "meter": "tokens", "customer": "typo"})
		return err
	}))
	w.learn()
	w.bills("typo tokens 5")
}

// The subscription is in its second period when a free tenant gets its customer.
func TestJoiningTenantKeepsItsFreePast(t *testing.T) {
	pgtest.Long(t)
	const join = `UPDATE accounts SET customer = 'cus_a' WHERE tenant_key = 'free';`
	for name, tt := range map[string]struct{ change, want string }{
		"it joins the other":   {change: join, want: "cus_a tokens 3"},
		"and is vouched for":   {change: join + `UPDATE accounts SET paying = true`, want: "cus_a tokens 3"},
		"the other was a slip": {change: `UPDATE accounts SET customer = NULL;` + join, want: "cus_a tokens 943"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.say(-20*day, `INSERT INTO accounts VALUES ('other', 'cus_a'), ('free', NULL)`)
			w.subscribe("cus_a", -20*day, -5*day)
			w.learn()
			for i := range w.all[0].Items {
				w.all[0].Items[i].Begins = w.zero.Add(-5 * day)
				w.all[0].Items[i].Ends = w.zero.Add(10 * day)
			}
			w.use("free", "tokens", -10*day, 900)
			w.use("free", "tokens", -4*day, 40)
			w.learn()
			w.bills("")
			w.say(-2*day, tt.change)
			w.use("free", "tokens", -day, 3)
			w.reports("")
			w.bills(tt.want)
		})
	}
}
