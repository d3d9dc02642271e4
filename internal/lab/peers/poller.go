package main

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/wait"
)

// poller is the outbox relay that most teams write: it locks, sends and marks rows in one transaction.
type poller struct {
	interval time.Duration // between two polls, unless the first found a whole batch
	batch    int
	calls    int // at a time
}

var (
	pollerPlain = poller{200 * time.Millisecond, 100, 1}
	pollerTuned = poller{20 * time.Millisecond, 1000, 16}
)

func pollerPeer(settings string, p poller) peer {
	return peer{
		name:     "poller",
		settings: settings,
		prepare:  creates(pollerSQL),
		producer: insertsInto("outbox"),
		work:     p.work,
		open:     `SELECT EXISTS (SELECT FROM outbox WHERE sent_at IS NULL)`,
		finished: `SELECT max(pg_xact_commit_timestamp(xmin)), count(sent_at) FROM outbox`,
	}
}

const pollerSQL = `
CREATE TABLE outbox (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, payload jsonb NOT NULL, sent_at timestamptz);
CREATE INDEX ON outbox (id) WHERE sent_at IS NULL`

func (p poller) work(ctx context.Context, pool *pgxpool.Pool, to target) error {
	for {
		var n int
		err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) (err error) {
			n, err = p.look(ctx, tx, to.do)
			return err
		})
		if err != nil {
			return err
		}
		if n < p.batch && wait.For(ctx, p.interval) != nil {
			return nil
		}
	}
}

// look sends one batch, and returns the number of its items.
func (p poller) look(ctx context.Context, tx pgx.Tx, do deliver) (int, error) {
	rows, _ := tx.Query(ctx, `
SELECT id, payload
  FROM outbox
 WHERE sent_at IS NULL
 ORDER BY id
 LIMIT $1
   FOR UPDATE SKIP LOCKED`, p.batch)
	var ids []int64
	var items []item
	var id int64
	var it item
	_, err := pgx.ForEachRow(rows, []any{&id, &it}, func() error {
		ids, items = append(ids, id), append(items, it)
		return nil
	})
	if err != nil || len(ids) == 0 {
		return 0, err
	}
	group, sending := errgroup.WithContext(ctx)
	group.SetLimit(p.calls)
	for _, it := range items {
		group.Go(func() error { return do(sending, it) })
	}
	if err := group.Wait(); err != nil {
		return 0, err
	}
	_, err = tx.Exec(ctx, `UPDATE outbox SET sent_at = clock_timestamp() WHERE id = ANY ($1)`, ids)
	return len(ids), err
}
