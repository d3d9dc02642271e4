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
           CASE WHEN %s THEN r.dimensions END AS dimensions,
           CASE WHEN %s THEN r.key END AS key,
           count(*) AS rows,
           sum(r.value) AS value,
           sum(CASE WHEN r.value < 0 THEN -1 ELSE 1 END) FILTER (WHERE %s) AS count,
           max(r.value) FILTER (WHERE %s) AS max,
           max(ARRAY[extract(epoch FROM r.at), r.value]) FILTER (WHERE %s) AS last,
           min(r.at) AS first_at,
           max(r.at) AS last_at
      FROM rows r`

// sql returns a query that adds up the rows, once it is grouped by its first six columns.
func (g grouping) sql() string {
	return fmt.Sprintf(groupSQL, g.window(), g.dimensions, g.keys, g.counts, g.maxima, g.lasts)
}
