package bench

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// Copy is how long other tenants' usage waits behind one large COPY. Times are in milliseconds.
type Copy struct {
	Rows int `json:"rows"`
	// Others is from a row's commit to that of the cut that has counted it, from the COPY's start until it is counted.
	Others measure.Distribution `json:"commit_to_window"`
	// Counted is the same for the COPY's own rows.
	Counted float64 `json:"counted_ms"`
	// GroupBy is how long a bare GROUP BY of its rows takes afterwards.
	GroupBy float64 `json:"group_by_ms"`
}

// behindCopy commits rows in one COPY while a relay counts the probes of other tenants.
func (r *usageRig) behindCopy(ctx context.Context, rows int) (c Copy, err error) {
	r.Step(fmt.Sprintf("counting other tenants' usage behind a COPY of %d rows", rows))
	c.Rows = rows
	tenant := "copy " + r.Prefix
	var xact uint64
	err = r.whileCounting(ctx, usageRelay, func(*process.Relay) error {
		return r.probing(ctx, "behind", func() (err error) {
			if xact, err = r.copyIn(ctx, tenant, rows); err != nil {
				return err
			}
			return wait.Until(ctx, 50*time.Millisecond, func() (done bool, err error) {
				err = r.Pool.QueryRow(ctx, `SELECT pg_visible_in_snapshot($1, snapshot) FROM weir.cursors WHERE source = 'usage'`, xact).Scan(&done)
				return done, err
			})
		})
	})
	if err != nil {
		return c, err
	}
	if c.Others, err = r.lag(ctx, "behind"); err != nil {
		return c, err
	}
	err = r.Pool.QueryRow(ctx, `
SELECT 1000 * extract(epoch FROM max(pg_xact_commit_timestamp(xmin)) - pg_xact_commit_timestamp($1::xid8::xid))::float8
  FROM weir.windows
 WHERE starts_with(tenant_key, $2)`, xact, tenant).Scan(&c.Counted)
	if err != nil {
		return c, fmt.Errorf("read commit times: %w", err)
	}
	rate, err := r.groupBy(ctx, fmt.Sprintf("xact = '%d'", xact))
	c.GroupBy = 1000 * measure.Ratio(float64(rows), rate)
	return c, err
}

// copyIn commits rows of a thousand tenants whose names begin with prefix, and returns the transaction's id.
func (r *usageRig) copyIn(ctx context.Context, prefix string, rows int) (xact uint64, err error) {
	var text bytes.Buffer
	for i := range rows {
		fmt.Fprintf(&text, "%s%03d\trequests\t0.25\n", prefix, i*617%customers)
	}
	conn, err := r.Connect(ctx, nil)
	if err != nil {
		return 0, err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if err := tx.QueryRow(ctx, `SELECT pg_current_xact_id()`).Scan(&xact); err != nil {
			return err
		}
		_, err := conn.PgConn().CopyFrom(ctx, &text, `COPY weir.usage (tenant_key, meter, value) FROM STDIN`)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("copy usage: %w", err)
	}
	r.inserted.Add(int64(rows))
	return xact, nil
}
