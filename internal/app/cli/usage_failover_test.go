package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// billed returns what each customer is billed, whatever the meter.
func billed(s *sandbox.Sandbox) map[string]string {
	sums := map[string]decimal.Decimal{}
	for e := range s.Entries() {
		if e.Billed > 0 {
			sums[e.Customer] = sums[e.Customer].Add(decimal.RequireFromString(e.Value).Mul(decimal.NewFromInt(int64(e.Billed))))
		}
	}
	texts := map[string]string{}
	for customer, sum := range sums {
		texts[customer] = sum.String()
	}
	return texts
}

// A failover loses the cut whose item was sent, and the hour gets another value. Stripe bills what the database has now,
// whether that is more or less than before.
func TestFailoverAfterItemsWereSent(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	primary := pgtest.Installed(t, nil)
	if err := migrations.Up(t.Context(), primary.URL("postgres")); err != nil {
		t.Fatal(err)
	}
	standby, err := primary.Standby(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { standby.Stop() }) //nolint:errcheck // it is thrown away
	c := newCLI(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	configure(t, c, `
usage:
  interval: 10ms
  meters:
    tokens: {grace: 1ms}
reconcile:
  enabled: false
  grace: 1ms
  interval: 100ms
  requests_per_hour: 1000000
`)
	hour := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
	happens := func(on *pgxpool.Pool, customer string, value int) {
		t.Helper()
		if _, err := on.Exec(t.Context(), `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ($1, 'tokens', $2, $3)`, customer, value, hour.Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	// deliver runs weir until Stripe bills what is wanted, and all else holds.
	deliver := func(url string, want map[string]string, more ...func() error) {
		t.Helper()
		c.env = override(c.env, []string{"WEIR_DATABASE_URL=" + url})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		done := make(chan *result, 1)
		go func() { done <- c.runContext(ctx, "run") }()
		pgtest.Eventually(t, time.Minute, func() error {
			got := billed(stripe)
			if fmt.Sprint(got) != fmt.Sprint(want) {
				return fmt.Errorf("Stripe bills %v, want %v", got, want)
			}
			for _, holds := range more {
				if err := holds(); err != nil {
					return err
				}
			}
			return nil
		})
		stop()
		(<-done).wants(exitOK)
	}

	old, err := pgxpool.New(t.Context(), primary.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	happens(old, "cus_early", 5)
	deliver(primary.URL("postgres"), map[string]string{"cus_early": "5"})
	for _, customer := range []string{"cus_more", "cus_same", "cus_less"} {
		happens(old, customer, 80)
	}
	pgtest.Eventually(t, time.Minute, func() error {
		db, err := pgxpool.New(t.Context(), standby.URL("postgres"))
		if err != nil {
			return err
		}
		defer db.Close()
		var n int
		if err := db.QueryRow(t.Context(), `SELECT count(*) FROM weir.usage`).Scan(&n); err != nil {
			return err
		}
		if n != 4 {
			return errors.New("the standby lags")
		}
		return nil
	})
	if err := standby.Set(t.Context(), "primary_conninfo", ""); err != nil {
		t.Fatal(err)
	}
	happens(old, "cus_less", 20) // lost, like all that follows
	deliver(primary.URL("postgres"), map[string]string{"cus_early": "5", "cus_more": "80", "cus_same": "80", "cus_less": "100"})
	if err := primary.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	db, err := pgxpool.New(t.Context(), standby.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	happens(db, "cus_more", 40)
	deliver(standby.URL("postgres"), map[string]string{"cus_early": "5", "cus_more": "120", "cus_same": "80", "cus_less": "80"})
	happens(db, "cus_more", 1)
	happens(db, "cus_less", 1)
	now := map[string]string{"cus_early": "5", "cus_more": "121", "cus_same": "80", "cus_less": "81"}
	deliver(standby.URL("postgres"), now)

	// All is compared in the end, and nothing more is sent.
	deliver(standby.URL("postgres"), now, func() error {
		if got := c.run("usage", "status").stdout; strings.Contains(got, "failover") {
			return errors.New(got)
		}
		return nil
	})
	if got := billed(stripe); fmt.Sprint(got) != fmt.Sprint(now) {
		t.Errorf("Stripe bills %v, want %v", got, now)
	}
	c.run("usage", "audit").wants(exitOK, "agrees")
	c.run("reconcile", "list", "--resolved").wants(exitOK, "from a history of the database that is lost")
}
