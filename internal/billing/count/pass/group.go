package pass

import (
	"strconv"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

// grouping says what a cut computes for each row, which is all that matters for its speed. The meters' settings are
// written into the statement: the planner then drops what no meter needs, and no row is joined with them.
type grouping struct {
	width string // SQL for the width of a row's window
	// SQL for whether a row's meter needs them.
	dimensions, keys, counts, maxima, lasts string
	tooLarge                                string // SQL for whether a row exceeds its meter's max_value
}

const groupingSQL = `
WITH settings AS (
    SELECT *, quote_literal(meter) AS name FROM (` + store.SettingsSQL + `) s
), narrow AS (
    SELECT format('WHEN r.meter IN (%s) AND r.at >= %L AND r.at < %L THEN interval %L', string_agg(name, ', '), valid_from, valid_to, width) AS branch
      FROM settings
     WHERE width <> '1 hour'
     GROUP BY valid_from, valid_to, width
)
SELECT (SELECT coalesce('CASE ' || string_agg(branch, ' ') || ' ELSE ''1 hour'' END', '''1 hour''') FROM narrow),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE dimensions <> '{}') || ')', 'false'),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE aggregate IN ('unique', 'time_weighted')) || ')', 'false'),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE aggregate = 'count') || ')', 'false'),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE aggregate = 'max') || ')', 'false'),
       coalesce('r.meter IN (' || string_agg(name, ', ') FILTER (WHERE aggregate IN ('last', 'max', 'time_weighted')) || ')', 'false'),
       coalesce('CASE r.meter ' || string_agg(format('WHEN %s THEN r.value NOT BETWEEN -%s AND %2$s', name, max_value), ' ')
                                   FILTER (WHERE max_value IS NOT NULL AND valid_to = 'infinity') || ' ELSE false END', 'false')
  FROM settings`

// read queues the question what the configured meters need.
func (g *grouping) read(tx *store.Pipeline) {
	tx.Queue("meters", groupingSQL).Scan(g.columns()...)
}

func (g *grouping) columns() []any {
	return []any{&g.width, &g.dimensions, &g.keys, &g.counts, &g.maxima, &g.lasts, &g.tooLarge}
}

// never is the condition for what no meter needs.
const never = "false"

// variables returns the grouping as variables of fold.sql, for a fold without a sum, strays, locks or tenants aside.
func (g grouping) variables() store.Variables {
	return store.Variables{
		"width": g.width, "dimensions": when(g.dimensions, "r.dimensions"), "keys": when(g.keys, "r.key"), "grouped_by": g.by(),
		"counts": g.counts, "any_counts": strconv.FormatBool(g.counts != never),
		"maxima": g.maxima, "any_maxima": strconv.FormatBool(g.maxima != never),
		"lasts": g.lasts, "any_lasts": strconv.FormatBool(g.lasts != never),
		"too_large": g.tooLarge, "any_limits": strconv.FormatBool(g.tooLarge != never),
		"large_row":      when(g.tooLarge, "jsonb_build_object('dimensions', r.dimensions, 'key', r.key, 'recorded', r.recorded)"),
		"any_dimensions": strconv.FormatBool(g.dimensions != never),
		"any_summed":     "false", "summed_rows": "TABLE rows",
		"strays": "false", "locks": "false", "aside": "false", "counted_at": "NULL",
	}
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
	if g.tooLarge != never {
		columns += ", 7"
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
