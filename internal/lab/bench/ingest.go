package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/measure"
)

// way is one way to insert usage.
type way struct {
	name  string
	rows  int // in a transaction
	write func(ctx context.Context, conn *pgx.Conn, tenants []string) error
}

// ways are the ways that docs/billing/usage.md recommends, and the worst one.
var ways = []way{
	hundreds("weir.usage"),
	{"COPY of 1,000 rows", 1000, func(ctx context.Context, conn *pgx.Conn, tenants []string) error {
		var text bytes.Buffer
		for _, t := range tenants {
			text.WriteString(t + "\trequests\t0.25\n")
		}
		_, err := conn.PgConn().CopyFrom(ctx, &text, `COPY weir.usage (tenant_key, meter, value) FROM STDIN`)
		return err
	}},
	{"one row a transaction", 1, func(ctx context.Context, conn *pgx.Conn, tenants []string) error {
		_, err := conn.Exec(ctx, `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ($1, 'requests', 0.25)`, tenants[0])
		return err
	}},
}

// hundreds inserts a hundred rows at a time into a table.
func hundreds(table string) way {
	sql := `INSERT INTO ` + table + ` (tenant_key, meter, value) SELECT t, 'requests', 0.25 FROM unnest($1::text[]) t`
	return way{"INSERT of 100 rows", 100, func(ctx context.Context, conn *pgx.Conn, tenants []string) error {
		_, err := conn.Exec(ctx, sql, tenants)
		return err
	}}
}

// ingest inserts usage of a thousand tenants for d, as fast as the server takes it, up to limit rows a second. It
// returns the number of rows a second.
func (r *usageRig) ingest(ctx context.Context, w way, d time.Duration, limit float64) (float64, error) {
	var rows atomic.Int64
	tenants := make([]string, customers+w.rows)
	for i := range tenants {
		tenants[i] = fmt.Sprintf("cus_%03d", i*617%customers)
	}
	began := time.Now()
	group, ctx := errgroup.WithContext(ctx)
	for i := range measure.Producers {
		group.Go(func() (err error) {
			conn, err := r.Connect(ctx, nil)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, conn.Close(context.WithoutCancel(ctx))) }()
			for at := i * customers / measure.Producers; time.Since(began) < d; at = (at + w.rows) % customers {
				if err := w.write(ctx, conn, tenants[at:at+w.rows]); err != nil {
					return fmt.Errorf("insert usage: %w", err)
				}
				due := time.Duration(float64(rows.Add(int64(w.rows))) / limit * float64(time.Second))
				if early := due - time.Since(began); early > 0 {
					if err := wait.For(ctx, early); err != nil {
						return err
					}
				}
			}
			return nil
		})
	}
	err := group.Wait()
	r.inserted.Add(rows.Load())
	return float64(rows.Load()) / time.Since(began).Seconds(), err
}
