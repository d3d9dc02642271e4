package payers_test

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const day = 24 * time.Hour

// world is a database with the meters tokens and seats, the application's table accounts, and a provider.
type world struct {
	t       *testing.T
	db      *pgtest.DB
	pool    *connect.Pool
	zero    time.Time // the start of the current hour; times are given from there
	mirror  *payers.Mirror
	learner *periods.Learner
	*provider
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, db: pgtest.Migrated(t), zero: time.Now().UTC().Truncate(time.Hour), provider: &provider{}}
	w.pool = pgtest.Open(t, w.db.URL(), machine.SessionParameters())
	w.exec(`CREATE TABLE accounts (tenant_key text, customer varchar, paying bool, meters varchar[]);
		INSERT INTO weir.meters (meter, aggregate, mode, needs_customer)
		VALUES ('tokens', 'sum', 'test', true), ('seats', 'max', 'test', true)`)
	w.mirror = &payers.Mirror{DB: w.pool, View: "public.accounts", Lanes: []string{"stripe"}}
	w.learner = &periods.Learner{
		DB: w.pool, Lane: "stripe", Provider: w.provider, Allowance: w.provider, Interval: time.Hour,
		Logger: slog.New(slog.DiscardHandler),
		Meters: []periods.Meter{
			{Name: "tokens", Event: "tokens", NeedsCustomer: true},
			{Name: "seats", Event: "seats", NeedsCustomer: true, Periodic: true},
		},
	}
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) exec(sql string, args ...any) {
	w.t.Helper()
	w.db.Exec(w.t, sql, args...)
}

// say runs the application's statement, and dates what weir notes of it.
func (w *world) say(at time.Duration, sql string) {
	w.t.Helper()
	w.exec(sql)
	w.must(w.mirror.Copy(w.t.Context()))
	w.exec(`UPDATE weir.payers SET noted_at = $1::timestamptz + (noted_at - $2) / 10, since = least(since, $1)
		WHERE noted_at >= $2`, w.zero.Add(at), w.zero)
}

func (w *world) use(tenant, meter string, at time.Duration, value int) {
	w.t.Helper()
	w.exec(`INSERT INTO weir.usage (tenant_key, meter, at, value) VALUES ($1, $2, $3, $4)`,
		tenant, meter, w.zero.Add(at), value)
}

// subscribe adds a subscription for both meters, or changes the end of the one that begins then.
func (w *world) subscribe(customer string, from, to time.Duration) {
	s := periods.Subscription{ID: customer + from.String(), Customer: customer}
	for _, meter := range []string{"tokens", "seats"} {
		s.Items = append(s.Items, periods.Item{
			ID: s.ID + meter, Meter: meter, Added: w.zero.Add(from), Begins: w.zero.Add(from), Ends: w.zero.Add(to),
		})
	}
	w.all = append(w.all, s)
}

func (w *world) learn() periods.State {
	w.t.Helper()
	w.exec(`UPDATE weir.audits SET next_at = now(), result = (result::jsonb - 'listed')::json`)
	_, err := w.learner.RunIfDue(w.t.Context())
	w.must(err)
	states, err := periods.States(w.t.Context(), w.pool)
	w.must(err)
	if states[0].Error != "" || states[0].Behind != nil {
		w.t.Fatalf("%+v", states[0])
	}
	return states[0]
}

// bills counts all usage, and checks what was sent and what is held.
func (w *world) bills(want string) {
	w.t.Helper()
	cutter := &pass.Cutter{DB: w.pool}
	for range 3 {
		_, err := cutter.Cut(w.t.Context())
		w.must(err)
		w.must(divide.Recount(w.t.Context(), w.pool))
		w.exec(`UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL AND held IS NULL`)
	}
	got, err := fetch.Values[string](w.t.Context(), w.pool, "bills", `
		SELECT concat_ws(' ', payload ->> 'customer', payload ->> 'meter', sum((payload ->> 'value')::int)) COLLATE "C"
		  FROM weir.outbox GROUP BY payload ->> 'customer', payload ->> 'meter'
		 UNION ALL
		SELECT concat_ws(' ', held, tenant_key, sum(total))
		  FROM weir.windows WHERE next_at IS NOT NULL GROUP BY held, tenant_key
		 ORDER BY 1`)
	w.must(err)
	if strings.Join(got, ", ") != want {
		w.t.Errorf("got %q, want %q", got, want)
	}
	audits, err := report.ReadAudit(w.t.Context(), w.pool)
	w.must(err)
	for _, a := range audits {
		if a.Drift() {
			w.t.Errorf("%+v", a)
		}
	}
}

// reports learns, and checks the problems.
func (w *world) reports(want string) {
	w.t.Helper()
	forgotten, err := payers.Forgotten(w.t.Context(), w.pool, w.learn())
	w.must(err)
	view, err := payers.Problems(w.t.Context(), w.pool, w.mirror.View)
	w.must(err)
	meters, err := payers.UnknownMeters(w.t.Context(), w.pool, []string{})
	w.must(err)
	unpriced, err := payers.Unpriced(w.t.Context(), w.pool, "stripe")
	w.must(err)
	var got []string
	for _, p := range slices.Concat(forgotten, view, meters, unpriced) {
		got = append(got, p.Code+":"+cmp.Or(p.Tenant, p.Customer))
	}
	if strings.Join(got, " ") != want {
		w.t.Errorf("got the problems %q, want %q", got, want)
	}
}

// provider is a Provider, Schedules with a Directory, and an Allowance.
type provider struct {
	all    []periods.Subscription
	denied error
}

func (p *provider) Left(context.Context) (int, error) { return 8000, nil }
func (p *provider) Spend(context.Context, int) error  { return nil }

func (p *provider) Meters(context.Context) (map[string]string, error) {
	return map[string]string{"tokens": "tokens", "seats": "seats"}, nil
}

func (p *provider) List(context.Context, string) ([]periods.Subscription, string, error) {
	return p.all, "", p.denied
}

func (p *provider) Changes(context.Context, time.Time, string) ([]periods.Subscription, string, error) {
	return nil, "", p.denied
}

func (p *provider) Get(_ context.Context, id string) (periods.Subscription, error) {
	return periods.Subscription{ID: id}, nil
}

func (p *provider) Periods(_ context.Context, name string, _, _ time.Time, _ func() error) ([]periods.Item, error) {
	items := map[string]periods.Item{}
	for _, s := range p.all {
		for _, it := range s.Items {
			if s.Customer == strings.TrimPrefix(name, "id_") {
				items[it.ID] = it
			}
		}
	}
	return slices.Collect(maps.Values(items)), p.denied
}

func (p *provider) Customers(context.Context, func() error) (names [][]string, _ error) {
	for _, s := range p.all {
		names = append(names, []string{"id_" + s.Customer, s.Customer})
	}
	return names, nil
}
