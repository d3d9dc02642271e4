package pass

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file makes the small passes cheap that the stream wakes. Half of such a pass would be the planning of fold.sql,
// whose text names transactions so that the planner finds their partitions. A plan that is kept would instead lock all
// partitions. So a short statement copies the rows into a setting, and the fold reads them from there. Its text then
// stays the same, it names no partition, and a connection plans it only once.

// fewRows is the most that are copied. For more, copying costs as much as planning.
const fewRows = 200

// copyRowsSQL takes the query of the new rows, and the age of Round.CountedAt or "". It reports whether the rows are few.
const copyRowsSQL = `
SELECT count(*) <= %[3]d,
       set_config('weir.rows', coalesce(json_agg(r), '[]')::text, true) IS NULL,
       set_config('weir.counted_ago', '%[2]s', true) IS NULL
  FROM (SELECT * FROM (%[1]s) r LIMIT %[3]d + 1) r`

// copiedRowsSQL has the columns of store.RowsSQL that a fold reads.
const copiedRowsSQL = `
    SELECT part, tenant_key COLLATE "C", meter COLLATE "C", value, at, dimensions, key COLLATE "C", recorded, is_null
      FROM json_to_recordset(current_setting('weir.rows')::json)
        AS r (part oid, tenant_key text, meter text, value numeric, at timestamptz, dimensions jsonb, key text, recorded numeric,
              is_null boolean)`

const copiedCountedAtSQL = `now() - nullif(current_setting('weir.counted_ago'), '')::interval`

// expectsFewRows reports whether copying is worth a try: the fold is the usual one, and the one before had few rows.
func (p *pass) expectsFewRows(a store.Aside, strays bool) bool {
	usual := !strays && !p.expectsLocks && len(a.Tenants) == 0 && p.large.summed == nil
	return usual && p.work.earlyMeters && p.cutter.folded <= fewRows
}

// copyFewRows copies the rows that the variables of a fold select. If they are few, it makes the fold read the copy, and
// returns true.
func (p *pass) copyFewRows(ctx context.Context, values store.Variables) (few bool, err error) {
	sql := fmt.Sprintf(copyRowsSQL, values["rows"], p.countedAgo(), fewRows)
	if err := p.tx.QueryRow(ctx, sql, pgx.QueryExecModeSimpleProtocol).Scan(&few, nil, nil); err != nil || !few {
		return false, err
	}
	values["rows"] = copiedRowsSQL
	values["counted_at"] = copiedCountedAtSQL
	return true, nil
}
