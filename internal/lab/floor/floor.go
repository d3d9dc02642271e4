// Package floor is the least that can deliver a committed row as weir does: it reads the WAL, commits a fenced claim,
// sends, and records the outcomes in batches. Benchmarks run it beside weir, as the bound of that design.
//
// It works on a bare table, or on weir's. It has no retries, order, counts or limits, takes over no lease, doesn't
// notice a failover, and ends at its first error.
package floor

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/connect"
)

const (
	batch       = 1000                  // the most items in a statement
	settleEvery = 50 * time.Millisecond // unless a batch is full
)

// Send sends the payload of one item.
type Send func(context.Context, json.RawMessage) error

type floor struct {
	Tables
	claims, settles *pgx.Conn
	send            Send
	group           *errgroup.Group
	sent            chan int64    // items that wait for their settle
	full            chan struct{} // has a token if those are a batch
}

// Run delivers the rows that are in the tables, and then each new one, until ctx ends or something fails.
func (t Tables) Run(ctx context.Context, url string, send Send) (err error) {
	f := &floor{Tables: t, send: send, sent: make(chan int64, 4*batch), full: make(chan struct{}, 1)}
	for _, conn := range []**pgx.Conn{&f.claims, &f.settles} {
		plans := map[string]string{"plan_cache_mode": "force_generic_plan", "enable_seqscan": "off", "enable_bitmapscan": "off", "jit": "off"}
		if *conn, err = connect.Direct(ctx, url, plans, func(*pgx.ConnConfig) {}); err != nil {
			return err
		}
		defer (*conn).Close(context.WithoutCancel(ctx))
	}
	s, err := openStream(ctx, url, "weir_floor")
	if err != nil {
		return err
	}
	defer s.conn.Close(context.WithoutCancel(ctx))
	f.group, ctx = errgroup.WithContext(ctx)
	f.group.Go(func() error { return f.settle(ctx) })
	f.group.Go(func() error { return f.follow(ctx, s) })
	return f.group.Wait()
}

// follow delivers the backlog, and then what the stream names. The rows of the backlog may be in the stream too.
func (f *floor) follow(ctx context.Context, s *stream) error {
	rows, _ := f.claims.Query(ctx, f.backlogSQL)
	ids, err := pgx.CollectRows(rows, pgx.RowTo[int64])
	s.ignore(ids)
	for err == nil {
		if len(ids) == 0 {
			ids, err = s.next(ctx)
			continue
		}
		// The WAL shows a commit before others can see it, so a claim may miss items, and is repeated.
		n := min(len(ids), batch)
		var missed []int64
		missed, err = f.deliver(ctx, ids[:n])
		ids = append(ids[n:], missed...)
	}
	return err
}

// deliver claims items and sends them, and returns those that it has missed. A lone item needs no goroutine.
func (f *floor) deliver(ctx context.Context, ids []int64) (missed []int64, _ error) {
	type item struct {
		ID      int64
		Payload []byte
	}
	rows, _ := f.claims.Query(ctx, f.claimSQL, ids)
	items, err := pgx.CollectRows(rows, pgx.RowToStructByPos[item])
	if err != nil {
		return nil, err
	}
	if len(items) < len(ids) {
		missed = slices.DeleteFunc(ids, func(id int64) bool { return slices.ContainsFunc(items, func(it item) bool { return it.ID == id }) })
	}
	if len(items) == 1 {
		return missed, f.call(ctx, items[0].ID, items[0].Payload)
	}
	for _, it := range items {
		f.group.Go(func() error { return f.call(ctx, it.ID, it.Payload) })
	}
	return missed, nil
}

func (f *floor) call(ctx context.Context, id int64, payload []byte) error {
	if err := f.send(ctx, payload); err != nil {
		return err
	}
	select {
	case f.sent <- id:
	case <-ctx.Done():
	}
	if len(f.sent) >= batch {
		select {
		case f.full <- struct{}{}:
		default:
		}
	}
	return nil
}

func (f *floor) settle(ctx context.Context) error {
	ticker := time.NewTicker(settleEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		case <-f.full:
		}
		for len(f.sent) > 0 {
			ids := make([]int64, min(len(f.sent), batch))
			for i := range ids {
				ids[i] = <-f.sent
			}
			if _, err := f.settles.Exec(ctx, f.settleSQL, ids); err != nil {
				return err
			}
		}
	}
}
