package console

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
)

// cost is what a page has asked of the database.
type cost struct{ queries, nanoseconds atomic.Int64 }

func (c *cost) Queries() int64      { return c.queries.Load() }
func (c *cost) Took() time.Duration { return time.Duration(c.nanoseconds.Load()) }

// costTracer adds each statement to the cost in its context. Through a pooler, a statement is a batch.
type costTracer struct{}

type (
	costKey  struct{}
	beganKey struct{}
)

func (costTracer) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return context.WithValue(ctx, beganKey{}, time.Now())
}

func (costTracer) TraceQueryEnd(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryEndData) {
	began, _ := ctx.Value(beganKey{}).(time.Time)
	if c, ok := ctx.Value(costKey{}).(*cost); ok {
		c.queries.Add(1)
		c.nanoseconds.Add(int64(time.Since(began)))
	}
}

func (t costTracer) TraceBatchStart(ctx context.Context, conn *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return t.TraceQueryStart(ctx, conn, pgx.TraceQueryStartData{})
}

func (costTracer) TraceBatchQuery(context.Context, *pgx.Conn, pgx.TraceBatchQueryData) {}

func (t costTracer) TraceBatchEnd(ctx context.Context, conn *pgx.Conn, _ pgx.TraceBatchEndData) {
	t.TraceQueryEnd(ctx, conn, pgx.TraceQueryEndData{})
}
