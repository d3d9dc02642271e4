package scope

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// DB reaches the database: a *pgxpool.Pool.
type DB interface {
	reconcile.DB
	BeginTx(context.Context, pgx.TxOptions) (pgx.Tx, error)
}

// Config says whose invoices are compared with which items. All fields but Databases and WriteOffUpTo are
// required.
type Config struct {
	// DB keeps the results.
	DB DB
	// Databases are all that bill to the account, if there are several. DB is the first.
	Databases []Database
	// Lane is the exporter of the items.
	Lane string
	// Records tell what an item counts for, and which meters there are.
	Records reconcile.Records
	// Provider reads the invoices of the same account.
	Provider feeds.Feed
	// WriteOffUpTo has the meters with a standing policy, by event name, and the most that it writes off for a line.
	WriteOffUpTo map[string]decimal.Decimal
}

// Database is one of several that bill to the same account.
type Database struct {
	Label string
	DB    DB
	// Check returns why the database can't be relied on now, as a copy that isn't adopted can't.
	Check func(context.Context) error
}

// HasPolicy reports whether a meter has a standing policy.
func (c *Config) HasPolicy(meter string) bool {
	_, has := c.WriteOffUpTo[meter]
	return has
}

// InOrder runs steps until one fails.
func InOrder(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Ago returns the time that lies so far back by the database's clock, for feeds.Query.Since.
func Ago(ctx context.Context, db reconcile.DB, age time.Duration) (now time.Time, err error) {
	err = db.QueryRow(ctx, `SELECT now()`).Scan(&now)
	return now.Add(-age), fetch.Wrap("read the database's clock", err)
}

// CheckWithin is how long a database may take to show that it is there.
const CheckWithin = 10 * time.Second

// databases returns all, the first one first. A single one has no label.
func (c *Config) databases() []Database {
	if c.Several() {
		return c.Databases
	}
	return []Database{{DB: c.DB}}
}

// Ledger returns the lane's part of each database, the first one first.
func (c *Config) Ledger() (all ledger.Ledger) {
	for _, d := range c.databases() {
		all = append(all, ledger.Part{DB: d.DB, Label: d.Label, Lane: c.Lane, Records: c.Records})
	}
	return all
}

// Several reports whether more than one database bills to the account.
func (c *Config) Several() bool { return len(c.Databases) > 1 }

// Check returns an error that names a database without which no line can be compared, or nil.
func (c *Config) Check(ctx context.Context) error {
	return c.Ledger().AtOnce(ctx, func(ctx context.Context, i int, _ ledger.Part) error {
		check := c.databases()[i].Check
		if check == nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, CheckWithin)
		defer cancel()
		return check(ctx)
	})
}

// IsAbsent reports whether an error says that one of several databases can't be read.
func IsAbsent(err error) bool { return errors.As(err, new(ledger.Absent)) }

// MeterNames adds the deactivated namesakes to the result of MetersByEvent.
func (c *Config) MeterNames(ctx context.Context, byEvent map[string]reconcile.Meter) feeds.MeterNames {
	names := feeds.MeterNames{}
	for event, meters := range provider.KnownNamesakes(ctx, c.Records) {
		for _, m := range meters {
			names[m.ID] = feeds.NamedMeter{Event: event, Formula: m.Formula}
		}
	}
	for event, m := range byEvent {
		names[m.ID] = feeds.NamedMeter{Event: event, Formula: m.Formula}
	}
	return names
}
