package balance

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// Result is what an audit of usage finds besides the ledger.
type Result struct {
	Cut int64 `json:"cut"`
	// Rows is how many rows of weir.usage the cuts have passed, and Placed how many of them windows and strays have.
	Rows   int64 `json:"rows"`
	Placed int64 `json:"placed"`
	// Series is how many series have usage in the current hour, and Top those that have the most of each meter.
	Series int64  `json:"series"`
	Top    []Gain `json:"top"`
	// Open are the windows that emit by themselves.
	Open []OpenWindows `json:"open"`
	// Progress is where the next audit goes on. It is nil in the result of an older release.
	Progress *Progress `json:"progress,omitempty"`
}

// Gain is the usage of a series in the current hour and the one before.
type Gain struct {
	Tenant     string          `json:"tenant"`
	Meter      string          `json:"meter"`
	Dimensions string          `json:"dimensions"`
	Total      decimal.Decimal `json:"total"`
	Before     decimal.Decimal `json:"before"`
	Share      float64         `json:"share"` // of the meter's, in per cent
}

// OpenWindows are a meter's windows that aren't over, or else wait for late rows.
type OpenWindows struct {
	Meter   string    `json:"meter"`
	Ended   bool      `json:"ended"`
	Windows int64     `json:"windows"`
	Rows    int64     `json:"rows"` // also those that are in items already
	Next    time.Time `json:"next"` // when the first of them may emit
}

// usageAuditSQL takes the rows of weir.usage that the windows have as $1.
const usageAuditSQL = `
WITH gains AS MATERIALIZED (
    SELECT tenant_key AS tenant, meter, dimensions,
           sum(total) FILTER (WHERE from_at >= hour) AS total, sum(total) FILTER (WHERE from_at < hour) AS before
      FROM weir.windows, date_bin('1 hour', now(), '2000-01-01Z') hour
     WHERE ` + windowHourSQL + ` = ANY (ARRAY(SELECT date_bin('1 hour', now() - n * interval '1 hour', '2000-01-01Z') FROM generate_series(0, 1) n))
       AND aggregate IN ('sum', 'count', 'time_weighted')
     GROUP BY 1, 2, 3
)
SELECT cut, rows,
       (SELECT $1::bigint + coalesce(sum(rows), 0)
          FROM (SELECT source, rows FROM weir.strays UNION ALL SELECT source, rows FROM weir.past_windows) p
         WHERE p.source = 'usage') AS placed,
       (SELECT count(total) FROM gains) AS series,
       (SELECT json_agg(g ORDER BY share DESC, meter, tenant)
          FROM (SELECT *, round(100 * total / sum(total) OVER (PARTITION BY meter), 1) AS share,
                       row_number() OVER (PARTITION BY meter ORDER BY total DESC, tenant) AS place
                  FROM gains
                 WHERE total > 0) g
         WHERE place <= 10) AS top,
       (SELECT json_agg(o ORDER BY ended, meter)
          FROM (SELECT meter, to_at <= now() AS ended, count(*) AS windows, sum(rows) AS rows, min(least(early_at, next_at)) AS next
                  FROM weir.windows
                 WHERE next_at IS NOT NULL AND held IS NULL
                 GROUP BY 1, 2) o) AS open
  FROM weir.cursors
 WHERE source = 'usage'`

// plansSQL lets the planner join what it has found by index, and leaves the other cores alone. A relay's settings are
// for statements that read few rows.
const plansSQL = `
SET LOCAL enable_hashjoin = on; SET LOCAL enable_mergejoin = on; SET LOCAL plan_cache_mode = force_custom_plan;
SET LOCAL enable_bitmapscan = on; SET LOCAL max_parallel_workers_per_gather = 0; SET LOCAL synchronous_commit = off`

// scanSQL lets it read whole tables too.
const scanSQL = `
SET LOCAL enable_seqscan = on; SET LOCAL seq_page_cost = 1; SET LOCAL random_page_cost = 4; SET LOCAL cpu_index_tuple_cost = 0.005`

// Audit brings the ledger up to date under the snapshot of tx. It reads the windows and items of whole hours,
// since a Balance adds up only if both are read at the same moment, and no raw usage.
//
// It reads the hours that have changed, and a slice of the others. It reads all hours if no audit has left its Progress,
// and before it reports a new difference: that may come from a change that left no note.
func Audit(ctx context.Context, tx pgx.Tx, events map[string]string) (Result, error) {
	if _, err := tx.Exec(ctx, plansSQL); err != nil {
		return Result{}, fetch.Wrap("ledger", err)
	}
	last, err := asjson.Row[struct{ Result Result }](ctx, tx, "read the last audit", `SELECT (SELECT result FROM weir.audits WHERE kind = 'usage')`)
	if err != nil {
		return Result{}, err
	}
	p, all := cmp.Or(last.Result.Progress, &Progress{}), last.Result.Progress == nil
	hours, err := p.due(ctx, tx, all)
	if err != nil {
		return Result{}, err
	}
	if !all {
		if a, err := AuditHours(ctx, tx, events, p, hours); err != nil || a.Rows-a.Placed == last.Result.Rows-last.Result.Placed {
			return a, err
		}
	}
	if _, err := tx.Exec(ctx, scanSQL); err != nil {
		return Result{}, fetch.Wrap("ledger", err)
	}
	p.Whole, p.Sliced, p.Began, p.Next = p.At, p.At, time.Time{}, time.Time{}
	return AuditHours(ctx, tx, events, p, nil)
}

// AuditHours audits some hours, or all for nil.
func AuditHours(ctx context.Context, tx pgx.Tx, events map[string]string, p *Progress, hours []time.Time) (Result, error) {
	if hours == nil || len(hours) > 0 {
		names, err := json.Marshal(events)
		var has, had int64
		if err == nil {
			err = tx.QueryRow(ctx, ledgerSQL, string(names), hours).Scan(&has, &had)
		}
		if err != nil {
			return Result{}, fetch.Wrap("ledger", err)
		}
		if p.Rows += has - had; hours == nil {
			p.Rows = has
		}
	}
	a, err := asjson.Row[Result](ctx, tx, "windows", usageAuditSQL, p.Rows)
	a.Progress = p
	return a, err
}
