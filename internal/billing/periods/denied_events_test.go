package periods_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

const day = 24 * time.Hour

// account is a provider with one subscription. Like Stripe, it lists the events of the last 30 days.
type account struct {
	*testing.T
	db      *pgtest.DB
	learner *periods.Learner
	now     time.Time
	states  []periods.Subscription // oldest first

	eventsDenied        bool
	subscriptionsDenied bool
	listings            int
}

// newAccount has a subscription with the price a, in a period of two years. The first round has read it.
func newAccount(t *testing.T) *account {
	t.Parallel()
	a := &account{T: t, db: pgtest.Migrated(t), now: time.Now().UTC().Truncate(time.Second)}
	a.db.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('acme', 'stripe', 'cus_1')`)
	a.learner = &periods.Learner{
		DB:        relaytest.Pool(t, a.db),
		Lane:      "stripe",
		Meters:    []periods.Meter{{Name: "seats", Event: "seats", Periodic: true, NeedsCustomer: true}},
		Provider:  a,
		Allowance: &plenty{left: 8000},
		Interval:  15 * time.Minute,
		Logger:    slog.New(slog.DiscardHandler),
	}
	a.changePrice("a", 365*day)
	a.round()
	return a
}

func (a *account) changePrice(price string, ago time.Duration) {
	begins := a.now.Add(-365 * day)
	item := periods.Item{ID: "si_1", Price: price, Meter: "mtr_1", Added: begins, Begins: begins, Ends: a.now.Add(365 * day)}
	a.states = append(a.states, periods.Subscription{
		ID: "sub_1", Customer: "cus_1", At: a.now.Add(-ago), Items: []periods.Item{item}, Flexible: new(true),
	})
}

func (a *account) Meters(context.Context) (map[string]string, error) {
	return map[string]string{"seats": "mtr_1"}, nil
}

func (a *account) List(ctx context.Context, _ string) ([]periods.Subscription, string, error) {
	a.listings++
	s, err := a.Get(ctx, "sub_1")
	return []periods.Subscription{s}, "", err
}

func (a *account) Get(context.Context, string) (periods.Subscription, error) {
	if a.subscriptionsDenied {
		return periods.Subscription{}, periods.ErrDenied
	}
	s := a.states[len(a.states)-1]
	s.At = time.Time{}
	return s, nil
}

func (a *account) Changes(_ context.Context, since time.Time, _ string) (found []periods.Subscription, _ string, _ error) {
	if a.eventsDenied {
		return nil, "", periods.ErrDenied
	}
	for _, s := range slices.Backward(a.states) {
		if !s.At.Before(since) && a.now.Sub(s.At) < 30*day {
			found = append(found, s)
		}
	}
	return found, "", nil
}

func (a *account) round() {
	a.db.Exec(a.T, `UPDATE weir.audits SET next_at = now() WHERE kind = 'periods/stripe'`)
	ok(a.learner.RunIfDue(a.Context()))
}

// pass moves the times of the rounds so far into the past.
func (a *account) pass(d time.Duration) {
	a.db.Exec(a.T, `
UPDATE weir.audits
   SET result = (result::jsonb || (SELECT jsonb_object_agg(key, value::timestamptz - $1::interval)
                                     FROM json_each_text(result) WHERE key IN ('followed', 'listed', 'missed')))::json
 WHERE kind = 'periods/stripe'`, d)
	a.db.Exec(a.T, `UPDATE weir.periods SET seen_at = seen_at - $1::interval`, d)
}

// hasPrices checks the spans, and that the tenant's edges lie between them. Each has its age in hours.
func (a *account) hasPrices(want string) {
	a.Helper()
	got := ok(fetch.Values[string](a.Context(), a.db.Pool(), "check", `
SELECT concat_ws(' ', price, round(extract(epoch FROM $1 - begins) / 3600), CASE WHEN e.at IS NULL THEN 'without an edge' END)
  FROM weir.periods p FULL JOIN (SELECT at FROM weir.edges WHERE at <= now()) e ON e.at = p.begins
 WHERE (coalesce(begins, e.at) > $1::timestamptz - interval '365 days')
 ORDER BY begins`, a.now))
	if strings.Join(got, ", ") != want {
		a.Errorf("got the prices %q, want %q", got, want)
	}
}

// Once the key may read events again, they date the changes that were made meanwhile.
func TestDeniedEventsAreReadLater(t *testing.T) {
	for name, subscriptionsDenied := range map[string]bool{"listings go on": false, "all is denied": true} {
		t.Run(name, func(t *testing.T) {
			a := newAccount(t)
			a.pass(day)
			a.changePrice("b", 20*time.Hour)
			a.changePrice("c", 5*time.Hour)
			a.eventsDenied = true
			a.subscriptionsDenied = subscriptionsDenied
			a.round()

			a.pass(time.Hour)
			a.eventsDenied = false
			a.subscriptionsDenied = false
			a.round()
			a.hasPrices("b 20, c 5")
			a.round()
			a.hasPrices("b 20, c 5")
		})
	}
}

// A key that has never been allowed to read events costs no further listings, and all that the provider remembers is read.
func TestEventsAreDeniedForLongerThanTheyAreKept(t *testing.T) {
	a := newAccount(t)
	a.eventsDenied = true
	for range 4 {
		a.pass(13 * day)
		a.round()
	}
	a.pass(time.Minute)
	before := a.listings
	a.round()
	if a.listings != before {
		t.Error("subscriptions are listed again after a minute")
	}

	a.changePrice("b", 20*day)
	a.pass(time.Hour)
	a.round()
	a.pass(time.Hour)
	a.eventsDenied = false
	a.round()
	a.hasPrices("b 480")
}

// The first database is restored to before events were denied. Its position stays behind that of the other one, which
// must get new periods all the same.
func TestOtherDatabaseGetsPeriodsWithoutEvents(t *testing.T) {
	a := newAccount(t)
	other := pgtest.Migrated(t)
	other.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('beta', 'stripe', 'cus_1')`)
	reachable := func(context.Context) error { return nil }
	a.learner.Databases = []periods.Database{
		{Label: "eu", DB: a.learner.DB, Check: reachable},
		{Label: "us", DB: relaytest.Pool(t, other), Check: reachable},
	}
	a.round()
	a.pass(day)
	a.eventsDenied = true
	a.changePrice("b", time.Hour)
	a.round()
	if !ok(fetch.Value[bool](t.Context(), other.Pool(), "check", `SELECT EXISTS (SELECT FROM weir.periods WHERE price = 'b')`)) {
		t.Error("the other database doesn't know the new price")
	}
}
