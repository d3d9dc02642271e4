package fanout

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// consumer applies messages through the inbox. Its effect is a row in a table that would take the same row twice.
type consumer struct {
	t                *testing.T
	db               *pgtest.DB
	name             string
	applied, ignored atomic.Int64
}

type message struct {
	id   string
	body []byte
}

// newConsumer returns the consumer whose effects are those of d.
func newConsumer(t *testing.T, db *pgtest.DB, d *destination) *consumer {
	c := &consumer{t: t, db: db, name: d.lane}
	d.count = func() int { return int(c.applied.Load()) }
	d.repeated = func() int { return int(c.ignored.Load()) }
	d.values = func() (values []string) {
		check(t, db.Pool().QueryRow(t.Context(), `SELECT array_agg(value) FROM effects WHERE consumer = $1`, c.name).Scan(&values))
		return values
	}
	return c
}

// apply applies messages in one transaction.
func (c *consumer) apply(messages ...message) {
	if len(messages) == 0 {
		return
	}
	ctx := context.Background() // a transaction that has begun ends, also after the test
	var bodies []string
	err := pgx.BeginFunc(ctx, c.db.Pool(), func(tx pgx.Tx) error {
		for _, m := range messages {
			first, err := inbox.First(ctx, tx, c.name, m.id)
			if err != nil {
				return err
			}
			if first {
				bodies = append(bodies, string(m.body))
			}
		}
		_, err := tx.Exec(ctx, `INSERT INTO effects SELECT $1, body::jsonb ->> 'value' FROM unnest($2::text[]) body`, c.name, bodies)
		return err
	})
	if err != nil {
		c.t.Errorf("the consumer of %s: %v", c.name, err)
	}
	c.applied.Add(int64(len(bodies)))
	c.ignored.Add(int64(len(messages) - len(bodies)))
}

// run calls consume until the test ends, as a supervisor restarts a program that has lost its broker.
func (c *consumer) run(consume func(context.Context) error) {
	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	running.Go(func() {
		var last error
		for ctx := c.t.Context(); wait.For(ctx, 100*time.Millisecond) == nil; {
			last = consume(ctx)
		}
		if c.t.Failed() {
			c.t.Logf("the consumer of %s has ended with: %v", c.name, last)
		}
	})
}
