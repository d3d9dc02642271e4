package periods_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/internal/billing/frommetronome"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/machine"
)

// plenty is an allowance that counts.
type plenty struct{ left, spent int }

func (p *plenty) Left(context.Context) (int, error)    { return p.left, nil }
func (p *plenty) Spend(_ context.Context, n int) error { p.spent += n; return nil }

// Each database gets the edges of its tenants' contracts. A person's edges stay, also while the token may not read.
func TestContractsGiveEdges(t *testing.T) {
	const day = 24 * time.Hour
	zero := time.Now().UTC().Truncate(time.Hour).Add(-10 * day)
	m := sandbox.New(sandbox.Config{})
	server := httptest.NewServer(m)
	defer server.Close()
	contract := func(alias, meter string, from time.Duration) string {
		c, known := m.Customer(alias)
		if !known {
			c.ID = m.AddCustomer(sandbox.Customer{Aliases: []string{alias}})
		}
		m.AddRate(sandbox.Rate{Card: alias + meter, Product: m.AddProduct(sandbox.Product{Metric: meter}), From: zero, Entitled: true})
		return m.AddContract(sandbox.Contract{Customer: c.ID, Card: alias + meter, From: zero.Add(from), Schedule: sandbox.Schedule{Frequency: "WEEKLY", Day: "CONTRACT_START"}})
	}
	var uses []metronome.Use
	var meters []periods.Meter
	for _, name := range []string{"seats", "users"} {
		metric := sandbox.Summing(name)
		metric.ID = name
		m.AddMetric(metric)
		uses, meters = append(uses, metronome.Use{Name: name, Aggregate: "max", Event: name}), append(meters, periods.Meter{Name: name, Event: name, Periodic: true, NeedsCustomer: true})
	}
	settings := metronome.Defaults()
	settings.URL, settings.Mode, settings.Token = server.URL, "live", exporter.NewSecret(sandbox.Token)
	e, err := metronome.NewFor(*settings, uses)
	if err != nil {
		t.Fatal(err)
	}
	eu, us, allowance := pgtest.Migrated(t), pgtest.Migrated(t), &plenty{left: 8000}
	first, other := pgtest.Open(t, eu.URL(), machine.SessionParameters()), pgtest.Open(t, us.URL(), machine.SessionParameters())
	there := func(context.Context) error { return nil }
	l := &periods.Learner{
		DB: first, Databases: []periods.Database{{Label: "eu", DB: first, Check: there}, {Label: "us", DB: other, Check: there}},
		Lane: "billing", Meters: meters, Schedules: frommetronome.Of(e).Schedules(), Allowance: allowance, Interval: time.Hour, Logger: slog.New(slog.DiscardHandler),
	}
	round := func() periods.State {
		t.Helper()
		eu.Exec(t, `UPDATE weir.audits SET next_at = now() WHERE kind = 'periods/billing'`)
		_, failed := l.RunIfDue(t.Context())
		states, err := periods.States(t.Context(), relaytest.Pool(t, eu))
		if failed != nil || err != nil || states[0].Error != "" || states[0].Behind != nil {
			t.Fatal(failed, err, states)
		}
		return states[0]
	}
	has := func(db *pgtest.DB, meter, want string) {
		t.Helper()
		var got string
		err := db.Pool().QueryRow(t.Context(), `
			SELECT coalesce(string_agg(round(extract(epoch FROM at - $1::timestamptz) / 86400) || CASE WHEN learnt IS NULL THEN '!' ELSE '' END, ' ' ORDER BY at), '')
			  FROM weir.edges WHERE ($2 = ANY (meters)) IS NOT FALSE`, zero, meter).Scan(&got)
		if err != nil || got != want {
			t.Errorf("%s has edges on the days %q, want %q: %v", meter, got, want, err)
		}
	}
	ending := contract("acme", "seats", 0)
	contract("bolt", "seats", day)
	contract("bolt", "users", 2*day)
	eu.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('t1', 'billing', 'acme'), ('t3', 'billing', 'nobody')`)
	us.Exec(t, `INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('t2', 'billing', 'bolt')`)
	eu.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ('t1', $1)`, zero.Add(7*day))

	m.Refuse(http.StatusForbidden, sandbox.ListContracts)
	if s := round(); s.Denied == "" {
		t.Errorf("%+v", s)
	}
	has(eu, "seats", "7!")

	m.Refuse(0, sandbox.ListContracts)
	round()
	has(eu, "seats", "0 7! 14 21")
	has(us, "seats", "1 8 15 22")
	has(us, "users", "2 9 16 23")

	before := allowance.spent
	if err := m.EndContract(ending, zero.Add(12*day)); err != nil {
		t.Fatal(err)
	}
	if round(); allowance.spent != before {
		t.Errorf("%d requests before anybody's turn", allowance.spent-before)
	}
	eu.Exec(t, `UPDATE weir.periods SET seen_at = seen_at - interval '9 hours'`)
	round()
	has(eu, "seats", "0 7! 12")
}
