package divide

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file divides the windows that a late edge has torn.
//
// A line is owed the aggregate of the usage in its period. A window that an edge divides is torn, and its tenant's
// meter sends nothing until it is divided, or for ten minutes. A relay reads the window's rows again beside the cuts,
// from the transactions of the edge's hour on. One transaction then gives each side its usage, and takes back each item
// that may be on the wrong line, at that item's own timestamp. So the two cancel out, wherever the provider cuts.
// Each side then sends its difference. A level can't be taken back, only replaced.
//
// A window can't be divided if its rows or items are gone or in another database, or if it was written off or
// corrected. At a learnt edge it is then billed in the later period, and the comparison of invoices reports
// across_bound. Otherwise it is held as late_edge.
//
// A new price divides "max" and "unique" only if the provider drops the earlier usage: see weir.edges.kinds. Otherwise
// their gains are dated after it once it is learnt, since the old price's line is closed. A gain of the last minutes
// before the change that was sent just after it is taken back, and dated anew. The relay checks that the database's
// clock is exact enough for that. "last" sends its level less weir.billed_level.

// changedEdgesSQL is the edges whose requests reopen.sql has yet to take.
const changedEdgesSQL = `
SELECT e.*
  FROM (SELECT DISTINCT tenant_key, edge FROM weir.flushes WHERE done_at IS NULL AND isfinite(edge) AND NOT :aside) f,
       LATERAL (SELECT * FROM weir.edges e WHERE (e.tenant_key, e.at) = (f.tenant_key, f.edge) LIMIT 1) e`

var (
	TearSQL       = statement("tear", store.Variables{"edges": changedEdgesSQL})
	tearTenantSQL = statement("tear", store.Variables{"edges": `SELECT * FROM weir.edges WHERE tenant_key = $1`})
	sentItemsSQL  = statement("sent", store.Variables{"window": "$1"})
	divideSQL     = statement("divide", store.Variables{"split": "$1"})
)

// Recount divides the windows that don't fit the edges which have changed since the last cut. Cuts do that too, so it
// is only for a caller that goes on to read the windows.
func Recount(ctx context.Context, db store.DB) error {
	var changed bool
	err := store.Reading(ctx, db, func(tx pgx.Tx) (err error) {
		changed, err = fetch.Value[bool](ctx, tx, "look for new boundaries of billing periods",
			`SELECT EXISTS (SELECT FROM weir.flushes WHERE done_at IS NULL AND isfinite(edge) AND edge < now())`)
		return err
	})
	if changed {
		err = store.Interrupting(ctx, db, "", func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, store.Aside{}.In(TearSQL))
			return fetch.Wrap("find windows that span two billing periods", err)
		})
	}
	if err == nil {
		_, err = Divider{DB: db}.Run(ctx)
	}
	return err
}

// tearAllSQL is for the bounds that only follow from a tenant's edges. Elsewhere, dueWindow.isTorn finds those.
const tearAllSQL = `
UPDATE weir.windows w
   SET torn_at = now(), next_at = now()
 WHERE tenant_key = $1 AND aggregate IN ('last', 'max', 'unique') AND rows > 0 AND torn_at IS NULL
   AND last_at >= (SELECT ends FROM weir.period(w.tenant_key, w.meter, coalesce(w.first_at, w.from_at)))`

// Refold divides a tenant's windows at its edges. The caller has interrupted counting.
func Refold(ctx context.Context, tx pgx.Tx, tenant string) error {
	for _, sql := range []string{tearTenantSQL, tearAllSQL} {
		if _, err := tx.Exec(ctx, sql, tenant); err != nil {
			return fmt.Errorf("find the tenant's windows that span two billing periods: %w", err)
		}
	}
	_, err := Divider{DB: savepoints{tx}, tenant: tenant}.Run(ctx)
	return err
}

// savepoints is a DB within a transaction.
type savepoints struct{ pgx.Tx }

func (s savepoints) BeginTx(ctx context.Context, _ pgx.TxOptions) (pgx.Tx, error) {
	return s.Begin(ctx)
}

// Divider divides torn windows. Any number of them may run at once.
type Divider struct {
	DB     store.DB
	Label  string
	tenant string // "": all
}

// tornSourcesSQL returns the sources with torn windows, and whether each is still attached.
const tornSourcesSQL = `
WITH torn AS MATERIALIZED (SELECT source FROM weir.windows WHERE torn_at IS NOT NULL)
SELECT coalesce(jsonb_object_agg(source, source IN (SELECT source FROM weir.cursors)), '{}') FROM torn`

// Run goes on while it gets anywhere, and reports whether it has. No source and no window stops the others.
func (d Divider) Run(ctx context.Context) (progress bool, err error) {
	for {
		tenants, err := d.round(ctx)
		if len(tenants) == 0 {
			return progress, err
		}
		progress = true
		if err := store.ExecAlone(ctx, d.DB, resumeSQL, tenants); err != nil {
			return progress, fmt.Errorf("release the usage of split windows: %w", err)
		}
	}
}

// round reads each source once, and returns the tenants of the windows that are no longer torn.
func (d Divider) round(ctx context.Context) (tenants []string, failed error) {
	var sources map[string]bool
	failed = store.Reading(ctx, d.DB, func(tx pgx.Tx) (err error) {
		sources, err = fetch.Value[map[string]bool](ctx, tx, "look for windows that span two billing periods", tornSourcesSQL)
		return err
	})
	for source, attached := range sources {
		windows, err := d.read(ctx, source, attached)
		failed = cmp.Or(failed, fetch.Wrap("read the rows of "+store.Relation(source)+" again", err))
		for _, w := range windows {
			err := store.Interrupting(ctx, d.DB, d.Label, func(tx pgx.Tx) error { return w.divide(ctx, tx, attached) })
			if err == nil {
				tenants = append(tenants, w.Tenant)
			} else if !errors.Is(err, pgx.ErrNoRows) && !locks.IsLocked(err) {
				failed = cmp.Or(failed, fmt.Errorf("split a window of %s for %q: %w", w.Meter, w.Tenant, err))
			}
		}
	}
	return tenants, failed
}

// wantedRowsSQL selects the rows for torn.sql. Only xact is sure to have an index.
const wantedRowsSQL = store.CountedSQL + `
               AND xact >= (SELECT min(oldest) FROM wanted)
               AND at BETWEEN (SELECT min(lo) FROM wanted) AND (SELECT max(hi) FROM wanted)
               AND (tenant_key COLLATE "C" IN (SELECT tenant_key FROM wanted)) IS TRUE`

// tornPlanSQL keeps torn.sql from scanning the rows once for each window, however few windows the planner expects.
const tornPlanSQL = `; SET LOCAL enable_nestloop = off; SET LOCAL enable_sort = on`

// read locks no window, so counting goes on meanwhile.
func (d Divider) read(ctx context.Context, source string, attached bool) ([]tornWindow, error) {
	tx, err := d.DB.BeginTx(ctx, pgx.TxOptions{AccessMode: pgx.ReadOnly})
	if err != nil {
		return nil, err
	}
	defer tx.Rollback(ctx) //nolint:errcheck // it has only read
	table := source
	condition := wantedRowsSQL
	if !attached {
		table = store.Own
		condition = "false"
	}
	if _, err := tx.Exec(ctx, fmt.Sprintf(store.BeginSQL, store.Relation(table))+tornPlanSQL); err != nil {
		return nil, err
	}
	sql := statement("torn", store.Variables{"source": "$1::text", "tenant": "$2::text", "rows": store.WindowRowsSQL(table, condition)})
	texts, err := fetch.Values[[]byte](ctx, tx, "read windows that span two billing periods", sql, source, d.tenant)
	windows := make([]tornWindow, len(texts))
	for i, text := range texts {
		if err := json.Unmarshal(text, &windows[i]); err != nil {
			return nil, err
		}
	}
	return windows, err
}

const undividedSQL = `
UPDATE weir.windows
   SET torn_at = NULL, undivided = true, next_at = now()
 WHERE (source, tenant_key, meter, from_at, dimensions) = ($1, $2, $3, $4, $5)
RETURNING 1`

// resumeSQL makes the windows of some tenants due that have waited for a torn one, or are held because of it.
const resumeSQL = `
UPDATE weir.windows
   SET next_at = now()
 WHERE ctid = ANY (ARRAY(
       SELECT ctid
         FROM weir.windows
        WHERE next_at > now() AND (next_at <= now() + interval '1 minute' OR held = 'late_edge')
          AND (tenant_key IN (SELECT unnest($1::text[]))) IS TRUE
          FOR UPDATE SKIP LOCKED))`

// divide returns pgx.ErrNoRows if the window has to be read again.
func (w tornWindow) divide(ctx context.Context, tx pgx.Tx, attached bool) error {
	if _, err := tx.Exec(ctx, store.EmitPlanSQL); err != nil {
		return err
	}
	text, err := json.Marshal(w)
	if err != nil {
		return err
	}
	var sent sentItems
	if err := tx.QueryRow(ctx, sentItemsSQL, string(text)).Scan(&sent); err != nil {
		return err
	}
	if split, ok := w.split(sent); ok && (attached || len(w.Found) == 1) {
		return split.write(ctx, tx)
	}
	return tx.QueryRow(ctx, undividedSQL, w.Source, w.Tenant, w.Meter, w.From, w.Dimensions).Scan(nil)
}

func (s windowSplit) write(ctx context.Context, tx pgx.Tx) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	skipped, err := fetch.Value[bool](ctx, tx, "store the parts of the window", divideSQL, string(text))
	if skipped {
		return store.ErrSkipped
	}
	return err
}
