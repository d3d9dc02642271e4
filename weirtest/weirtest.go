// Package weirtest, for applications, lets their tests assert what a customer would be billed.
//
//	w := weirtest.New(t, os.Getenv("TEST_DATABASE_URL"), "weir.yaml")
//	// Let the application work, and commit.
//	w.AssertBilled("cus_1", "tokens", 1734)
//
// Let the application enqueue its items with the mode test.
//
// The package counts with the relay's code, but needs no relay, key or sandbox: it sends nothing, and takes every
// customer for subscribed. It refuses a database in which any meter, item or relay is live, and ignores the
// environment's settings and those of brokers. Other languages do the same with the command weir test.
package weirtest

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/rehearsal"
	"github.com/weir-relay/weir/internal/base/connect"
)

// Database is the database of one test.
type Database struct {
	// URL is where the application connects.
	URL string

	t  testing.TB
	db *admin.Database
}

// New migrates the database at url as its owner, and empties weir's tables. configFile is the path of weir.yaml.
// If it is "", weir.yaml in the test's directory is read if there is one. Outbox rows for Stripe need no file.
//
// It applies usage.tables. Present rows don't count: empty your own tables before New, and load fixtures after it.
func New(t testing.TB, url, configFile string) *Database {
	t.Helper()
	d := open(t, url, configFile)
	must(t, rehearsal.Reset(t.Context(), d.db))
	return d
}

// Clone gives a test its own copy of the database at url, with its rows, and drops the copy when the test ends. Such
// tests may run in parallel. Nobody may stay connected to the original.
func Clone(t testing.TB, url, configFile string) *Database {
	t.Helper()
	name := "weirtest_" + strings.ToLower(rand.Text())
	cloned, err := rehearsal.Clone(t.Context(), settings(t, url, configFile), name, logger(t))
	must(t, err)
	t.Cleanup(func() { must(t, rehearsal.Drop(context.Background(), url, name)) })
	return open(t, cloned, configFile)
}

// Billed counts all committed usage, and returns a customer's quantity over all billing periods. customer and meter are
// the provider's: its id and the event name. The test fails if any usage can't be billed, such as that of an unknown
// tenant or meter.
func (d *Database) Billed(customer, meter string) decimal.Decimal {
	d.t.Helper()
	return total(d.lines(), customer, meter)
}

// lines counts all committed usage, and fails the test if any can't be billed.
func (d *Database) lines() []rehearsal.Line {
	d.t.Helper()
	bill, err := rehearsal.Billed(d.t.Context(), d.db)
	must(d.t, err)
	for _, why := range bill.Unbilled {
		d.t.Errorf("weirtest: not billed: %s", why)
	}
	return bill.Lines
}

func total(lines []rehearsal.Line, customer, meter string) decimal.Decimal {
	quantity := decimal.Zero
	for _, line := range lines {
		if line.Customer == customer && line.Meter == meter {
			quantity = quantity.Add(line.Quantity)
		}
	}
	return quantity
}

// AssertBilled fails the test unless Billed returns want: a number of any type, or a string such as "12.5".
//
// So that a misspelt meter can't pass with 0, it also fails for a meter that neither the configuration nor any item
// names. If the configuration names no meters at all, any name may be right, and none is refused.
func (d *Database) AssertBilled(customer, meter string, want any) {
	d.t.Helper()
	quantity, err := decimal.NewFromString(fmt.Sprint(want))
	must(d.t, err)
	lines := d.lines()
	configured := eventNames(d.db.Settings)
	hasItems := slices.ContainsFunc(lines, func(line rehearsal.Line) bool { return line.Meter == meter })
	if len(configured) > 0 && !slices.Contains(configured, meter) && !hasItems {
		d.t.Errorf("weirtest: no meter has the event name %q: use one of %q; "+
			"for a meter that only your own items name, check the result of Billed instead", meter, configured)
		return
	}
	if got := total(lines, customer, meter); !got.Equal(quantity) {
		d.t.Errorf("weirtest: %s would be billed %s %s, want %s", customer, got, meter, quantity)
	}
}

// eventNames returns the provider's names of the configured meters and features, sorted.
func eventNames(c *config.Config) []string {
	var names []string
	for meter := range c.Usage.Meters {
		names = append(names, c.Event(meter))
	}
	for lane := range c.Lanes {
		names = slices.AppendSeq(names, maps.Values(c.Features(lane)))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func open(t testing.TB, url, configFile string) *Database {
	t.Helper()
	c := settings(t, url, configFile)
	pool, err := connect.Open(t.Context(), url, 2, map[string]string{"lock_timeout": "10s"})
	must(t, err)
	t.Cleanup(pool.Close)
	return &Database{URL: url, t: t, db: &admin.Database{Pool: pool, Settings: c, Logger: logger(t)}}
}

func settings(t testing.TB, url, configFile string) *config.Config {
	t.Helper()
	if url == "" { // the driver would choose a database
		t.Fatal("weirtest: the URL of the database is empty")
	}
	c, err := config.Load(config.Sources{
		Types: lanes.Types(lanes.UnreadBrokers()...),
		File:  configFile,
		Flags: []config.Flag{{Name: "url", Path: "database.url", Value: url}},
	})
	must(t, err)
	return c
}

func logger(t testing.TB) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("weirtest: %v", err)
	}
}
