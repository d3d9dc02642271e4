package follow

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
)

// ComparisonConfig is the setting usage.comparison.
type ComparisonConfig struct {
	// Whether relays compare the recent rows of the tables in usage.tables with the usage that was recorded for them.
	// They do so daily, after the settings change, and before an invoice.
	Enabled bool `yaml:"enabled"`
	// Roughly how much database time that comparison may take in a day, for each meter of each table. weir doctor says
	// if rows are left out to stay within this time.
	Budget time.Duration `yaml:"budget"`
}

// DefaultComparison returns the defaults.
func DefaultComparison() ComparisonConfig {
	return ComparisonConfig{Enabled: true, Budget: 10 * time.Minute}
}

// Validate checks the budget.
func (c ComparisonConfig) Validate() error {
	var wrong setting.Problems
	wrong.Check(c.Budget > 0 && c.Budget <= day, "budget",
		"%s: need more than 0 and at most 24h; to turn the comparison off, set enabled to false", units.Duration(c.Budget))
	return wrong.Err()
}

// Comparer compares followed tables with what their rows were billed. One pass is for one meter of one table:
//
//	weir.begin_comparison      takes the turn and a snapshot
//	weir.continue_comparison   copies a portion of the table's recent rows, in a transaction of its own
//	weir.finish_comparison     takes back what was billed twice, and sets other differences aside
//
// Those functions run as the schema's owner, so no row reaches the relay, and its role needs no right on the table.
// A pass never charges. If it fails, it changes nothing, and stores the cause for ComparisonProblems.
// A Comparer is not safe for concurrent use, but several can share a database.
type Comparer struct {
	DB     *connect.Pool
	Config ComparisonConfig

	trimmedAt time.Time
}

// RunIfDue makes the passes that are due. If none is, that costs one query.
func (c *Comparer) RunIfDue(ctx context.Context) error {
	return c.scheduled(ctx, func(p lastPass) bool { return p.due(c.Config.Budget) })
}

// Once is RunIfDue for a relay that won't come back soon. It also compares small tables that aren't due.
func (c *Comparer) Once(ctx context.Context) error {
	return c.scheduled(ctx, func(p lastPass) bool { return p.small() || p.due(c.Config.Budget) })
}

// All compares every table now, even if the comparison is turned off.
func (c *Comparer) All(ctx context.Context) error {
	return c.run(ctx, func(lastPass) bool { return true })
}

func (c *Comparer) scheduled(ctx context.Context, wanted func(lastPass) bool) error {
	if time.Since(c.trimmedAt) > day {
		if err := c.call(ctx, patience, nil, `SELECT weir.trim_comparisons()`); err != nil {
			return fmt.Errorf("remove old records of the daily table comparison: %w", err)
		}
		c.trimmedAt = time.Now()
	}
	if !c.Config.Enabled {
		return nil
	}
	return c.run(ctx, wanted)
}

func (c *Comparer) run(ctx context.Context, wanted func(lastPass) bool) error {
	passes, err := readLastPasses(ctx, c.DB)
	if err != nil {
		return err
	}
	var failures []error
	for _, last := range passes {
		if !wanted(last) {
			continue
		}
		if err := c.compare(ctx, last); err != nil {
			failures = append(failures, fmt.Errorf("compare %s of %s: %w", last.Meter, last.Source, err))
		}
	}
	return errors.Join(failures...)
}

const (
	lockNotAvailable     = "55P03"
	deadlockDetected     = "40P01"
	serializationFailure = "40001"
	queryCanceled        = "57014"
	shuttingDown         = "57P"

	// interrupted is the failure of a pass that is likely to succeed next time.
	interrupted = "interrupted"
)

// compare makes one pass. It returns an error only if it can't store it.
func (c *Comparer) compare(ctx context.Context, last lastPass) error {
	var pass *string
	const beginSQL = `SELECT weir.begin_comparison($1, $2, $3)::text`
	err := c.call(ctx, time.Minute, []any{&pass}, beginSQL, last.Source, last.Meter, last.BeganAt)
	if err != nil || pass == nil {
		return err
	}
	err = c.read(ctx, *pass)
	if err == nil {
		err = c.call(ctx, max(2*c.Config.Budget, time.Minute), nil, `SELECT weir.finish_comparison($1)`, *pass)
	}
	if err == nil {
		return nil
	}

	failure := interrupted
	refused, answered := errors.AsType[*pgconn.PgError](err)
	if answered && ctx.Err() == nil && !pgerr.Is(err, lockNotAvailable, deadlockDetected, serializationFailure, shuttingDown) {
		failure = refused.Message
		if refused.Code == queryCanceled {
			failure = "a query timed out; a subquery in usage.tables may lack an index, or usage.comparison.budget may be " +
				"too small"
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	return c.call(ctx, time.Minute, nil, `SELECT weir.end_comparison($1, $2)`, *pass, failure)
}

// A portion holds a lock that an ALTER TABLE waits for, so its size follows the time that it takes.
const (
	firstPortion   = 32 // pages
	largestPortion = 512
	portionTime    = 100 * time.Millisecond
	portionTimeout = 2 * time.Second
)

// portionSQL reads a portion, and returns whether more are left, and how long the server has taken. By the relay's clock,
// the round trips to a distant server would make every portion look slow.
const portionSQL = `SELECT more, clock_timestamp() - statement_timestamp() FROM weir.continue_comparison($1, $2) more`

// read reads the table for at most a fifth of the budget. Comparing recent rows takes about four times as long.
func (c *Comparer) read(ctx context.Context, pass string) error {
	deadline := time.Now().Add(c.Config.Budget / 5)
	pages := firstPortion
	for {
		var more bool
		var took time.Duration
		err := c.call(ctx, portionTimeout, []any{&more, &took}, portionSQL, pass, pages)
		if pgerr.Is(err, queryCanceled) && pages > 1 {
			pages = max(pages/8, 1)
			continue
		}
		if err != nil || !more || time.Now().After(deadline) {
			return err
		}
		if took < portionTime {
			pages = min(pages*2, largestPortion)
		} else {
			pages = max(pages/2, 1)
		}
	}
}

// comparisonLimitsSQL gives way to a lock long before Postgres would end a deadlock by failing the application.
const comparisonLimitsSQL = `SELECT set_config('lock_timeout', '100ms', true), set_config('statement_timeout', $1, true)`

// call runs a query in a transaction of its own, and scans its row into columns, unless that is nil. It tries again for
// a few seconds while something is locked.
func (c *Comparer) call(ctx context.Context, timeout time.Duration, columns []any, sql string, args ...any) error {
	attempts := 5
	return wait.Until(ctx, time.Second, func() (bool, error) {
		err := pgx.BeginTxFunc(ctx, c.DB, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, comparisonLimitsSQL, fmt.Sprint(timeout.Milliseconds())); err != nil {
				return err
			}
			if columns == nil {
				_, err := tx.Exec(ctx, sql, args...)
				return err
			}
			return tx.QueryRow(ctx, sql, args...).Scan(columns...)
		})
		attempts--
		if pgerr.Is(err, lockNotAvailable) && attempts > 0 {
			return false, nil
		}
		return true, err
	})
}
