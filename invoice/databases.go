package invoice

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/core/fanout"
	"github.com/weir-relay/weir/internal/core/ledger"
)

// checkWithin is how long a database may take to show that it is there.
const checkWithin = 10 * time.Second

// databases returns all, the first one first. A single one has no label.
func (c *Config) databases() []Database {
	if c.several() {
		return c.Databases
	}
	return []Database{{DB: c.DB}}
}

func (c *Config) ledger() (all ledger.Ledger) {
	for _, d := range c.databases() {
		all = append(all, ledger.Part{DB: d.DB, Label: d.Label, Lane: c.Lane, Records: c.Records})
	}
	return all
}

func (c *Config) several() bool { return len(c.Databases) > 1 }

// Check returns an error that names a database without which no line can be compared, or nil.
func (c *Config) Check(ctx context.Context) error {
	return c.ledger().AtOnce(ctx, func(ctx context.Context, i int, _ ledger.Part) error {
		check := c.databases()[i].Check
		if check == nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, checkWithin)
		defer cancel()
		return check(ctx)
	})
}

func isAbsent(err error) bool { return errors.As(err, new(ledger.Absent)) }

// tellSQL leaves the turn due, in case the database becomes the first.
const tellSQL = `
INSERT INTO weir.reconcilers AS r (exporter, owner, passes, next_pass_at, reads, invoices_next_at, invoices_problem, invoices_at)
VALUES ($1, '', 0, clock_timestamp(), 0, now(), nullif($2, ''), CASE WHEN $2 = '' THEN now() END)
    ON CONFLICT (exporter) DO UPDATE
   SET (invoices_next_at, invoices_problem, invoices_at) = (now(), excluded.invoices_problem, coalesce(excluded.invoices_at, r.invoices_at))`

// tell notes in the other databases how a round has ended. One that misses it shows in time that nobody has compared its usage.
func (c *Config) tell(ctx context.Context, problem string) {
	fanout.Each(ctx, c.ledger()[1:], fanout.Limits{Within: checkWithin},
		func(ctx context.Context, _ int, d ledger.Part) error {
			_, err := d.DB.Exec(ctx, tellSQL, c.Lane, problem)
			return err
		})
}
