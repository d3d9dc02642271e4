package count

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// grouping says what a cut computes for each row, which is all that matters for its speed. The meters' settings are
// written into the statement: the planner then drops what no meter needs, and no row is joined with them.
type grouping struct {
	width string // SQL for the width of a row's window
	// SQL for whether a row's meter needs them.
	dimensions, keys, counts, maxima, lasts string
}

const groupingSQL = `
WITH settings AS (
    SELECT *, quote_literal(meter) AS name FROM (` + settingsSQL + `) s
), narrow AS (
    SELECT format('WHEN r.meter IN (%s) AND r.at >= %L AND r.at < %L THEN interval %L', string_agg(name, ', '), valid_from, valid_to, width) AS branch
      FROM settings
     WHERE width <> '1 hour'
     GROUP BY valid_from, valid_to, width
)
SELECT (SELECT coalesce('CASE ' || string_agg(branch, ' ') || ' ELSE ''1 hour'' END', '''1 hour''') FROM narrow),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE dimensions <> '{}') || ')', 'false'),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE aggregate = 'unique') || ')', 'false'),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE aggregate = 'count') || ')', 'false'),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE aggregate = 'max') || ')', 'false'),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE aggregate = 'last') || ')', 'false')
  FROM settings`

// readGrouping returns what the configured meters need.
func readGrouping(ctx context.Context, tx pgx.Tx) (g grouping, err error) {
	err = tx.QueryRow(ctx, groupingSQL).Scan(&g.width, &g.dimensions, &g.keys, &g.counts, &g.maxima, &g.lasts)
	return g, err
}

// whole returns a grouping that computes everything: an unknown meter may become any.
func (g grouping) whole() grouping { return grouping{g.width, "true", "true", "true", "true", "true"} }

// window returns SQL for the beginning of a row's window. That of an unknown meter is an hour.
func (g grouping) window() string { return "date_bin(" + g.width + ", r.at, '2000-01-01Z')" }

const groupSQL = `
    SELECT r.part, r.tenant_key, r.meter, %s AS from_at,
           %s::jsonb AS dimensions,
           %s::text COLLATE "C" AS key,
           count(*) AS rows,
           sum(r.value) AS value,
           CASE WHEN %t THEN sum(CASE WHEN r.value < 0 THEN -1 ELSE 1 END) FILTER (WHERE %s) END AS count,
           CASE WHEN %t THEN max(r.value) FILTER (WHERE %s) END AS max,
           CASE WHEN %t THEN max(ARRAY[extract(epoch FROM r.at), r.value]) FILTER (WHERE %s) END AS last,
           min(r.at) AS first_at,
           max(r.at) AS last_at
      FROM rows r`

// never is the condition for what no meter needs.
const never = "false"

// sql returns a query that adds up the rows, once it is grouped by the columns of by.
func (g grouping) sql() string {
	return fmt.Sprintf(groupSQL, g.window(), when(g.dimensions, "r.dimensions"), when(g.keys, "r.key"),
		g.counts != never, g.counts, g.maxima != never, g.maxima, g.lasts != never, g.lasts)
}

// by returns the columns to group by. Postgres would hash and compare a constant one too.
func (g grouping) by() string {
	columns := "1, 2, 3, 4"
	if g.dimensions != never {
		columns += ", 5"
	}
	if g.keys != never {
		columns += ", 6"
	}
	return columns
}

// when returns SQL for a column in the rows that meet a condition, and NULL in the others.
func when(condition, column string) string {
	if condition == never {
		return "NULL"
	}
	return "CASE WHEN " + condition + " THEN " + column + " END"
}
