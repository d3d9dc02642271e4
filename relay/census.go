package relay

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/machine"
)

// census has the counts of items for the metrics of a relay that doesn't stream. They are those of the relay that does.
// If none does, they come from the table.
type census struct {
	scraped atomic.Int64                   // Unix time of the latest scrape
	counts  atomic.Pointer[machine.Counts] // nil while they aren't known
	scanAt  time.Time                      // the table isn't counted before
}

const (
	// censusFor is how long a relay keeps counts after a scrape. One that nobody scrapes asks the database for none.
	censusFor = 10 * time.Minute
	// scanRest is the pause after a count of the table, in times its duration.
	scanRest = 100
)

// keepCensus keeps the census up to date until ctx ends.
func (r *Relay) keepCensus(ctx context.Context) {
	c := &r.census
	for {
		if wait(ctx, r.checkEvery()); ctx.Err() != nil {
			return
		}
		if r.streaming() == nil || time.Since(time.Unix(c.scraped.Load(), 0)) > censusFor {
			c.counts.Store(nil)
		} else if err := r.takeCensus(ctx); err != nil {
			c.counts.Store(nil)
			r.log.Debug("counts of items unknown", "error", err)
		}
	}
}

func (r *Relay) takeCensus(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	c := &r.census
	if r.config.Replication != nil {
		counts, found, err := checkpoint.Live(ctx, r.config.Pool, r.config.Replication.Slot)
		if err != nil {
			return err
		}
		if found {
			c.counts.Store(&counts)
			return nil
		}
	}
	if time.Now().Before(c.scanAt) {
		return nil
	}
	return pgx.BeginTxFunc(ctx, r.config.Pool, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
		counts, began := machine.Counts{}, time.Now()
		err := checkpoint.Count(ctx, tx, counts)
		c.scanAt = time.Now().Add(scanRest * time.Since(began))
		if err == nil {
			c.counts.Store(&counts)
		}
		return err
	})
}
