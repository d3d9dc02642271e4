package invoice

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/core/fanout"
)

// absent is the failure of one of several databases. Their total is unknown then.
type absent struct{ error }

// checkWithin is how long a database may take to show that it is there.
const checkWithin = 10 * time.Second

// all returns the databases whose items count, the first one first.
func (c *Config) all() []Database {
	if len(c.Databases) == 0 {
		return []Database{{DB: c.DB}}
	}
	return c.Databases
}

func (c *Config) several() bool { return len(c.Databases) > 1 }

// each calls do for all databases at once. Its error names one that has failed, and the failure ends the other calls.
func (c *Config) each(ctx context.Context, do func(ctx context.Context, i int, d *Database) error) error {
	if !c.several() {
		return do(ctx, 0, &Database{DB: c.DB})
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	fanout.Each(ctx, c.Databases, fanout.Limits{AtOnce: len(c.Databases)}, func(ctx context.Context, i int, d Database) error {
		if err := do(ctx, i, &c.Databases[i]); err != nil {
			fail(absent{fanout.Wrap(d.Label, err)})
		}
		return nil
	})
	return context.Cause(ctx)
}

// Check returns an error that names a database without which no line can be compared, or nil.
func (c *Config) Check(ctx context.Context) error {
	return c.each(ctx, func(ctx context.Context, _ int, d *Database) error {
		if d.Check == nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, checkWithin)
		defer cancel()
		return d.Check(ctx)
	})
}

func isAbsent(err error) bool {
	_, is := errors.AsType[absent](err)
	return is
}

// tellSQL leaves the turn due, in case the database becomes the first.
const tellSQL = `
INSERT INTO weir.reconcilers AS r (exporter, owner, passes, next_pass_at, reads, invoices_next_at, invoices_problem, invoices_at)
VALUES ($1, '', 0, clock_timestamp(), 0, now(), nullif($2, ''), CASE WHEN $2 = '' THEN now() END)
    ON CONFLICT (exporter) DO UPDATE
   SET (invoices_next_at, invoices_problem, invoices_at) = (now(), excluded.invoices_problem, coalesce(excluded.invoices_at, r.invoices_at))`

// tell notes in the other databases how a round has ended. One that misses it shows in time that nobody has compared its usage.
func (c *Config) tell(ctx context.Context, problem string) {
	fanout.Each(ctx, c.all()[1:], fanout.Limits{Within: checkWithin}, func(ctx context.Context, _ int, d Database) error {
		_, err := d.DB.Exec(ctx, tellSQL, c.Lane, problem)
		return err
	})
}
