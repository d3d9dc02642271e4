package propose

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

const (
	samplePages = 300     // about 2.4 MB, spread over the table
	sampleRows  = 100_000 // more than those pages hold; TABLESAMPLE doesn't limit a foreign partition
	enoughRows  = 20      // fewer say nothing about what is usual in a table
)

// limitsSQL makes a query fail rather than wait for a migration, run long, write, or see only some of the rows. It also
// allows the plans that a relay's sessions avoid, since they read whole tables.
const limitsSQL = `
SELECT set_config('statement_timeout', '5s', true), set_config('lock_timeout', '200ms', true),
       set_config('row_security', 'off', true), set_config('jit', 'off', true),
       set_config('transaction_read_only', 'on', true), set_config('TimeZone', coalesce(nullif($1, ''), current_setting('TimeZone')), true),
       set_config('enable_seqscan', 'on', true), set_config('enable_hashjoin', 'on', true),
       set_config('plan_cache_mode', 'force_custom_plan', true)`

// query is SQL that returns one row.
type query struct {
	sql  string
	args []any
	zone string // of the times that have none; "" for the session's
}

// read runs a query of one row on the application's tables.
func (c catalog) read(ctx context.Context, sql string, columns ...any) error {
	return c.query(ctx, query{sql: sql}, columns...)
}

func (c catalog) query(ctx context.Context, q query, columns ...any) error {
	return pgx.BeginFunc(ctx, c.db, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, limitsSQL, q.zone); err != nil {
			return err
		}
		return fetch.Rows(ctx, tx, "read a sample of the rows", q.sql, q.args...).One(columns...)
	})
}

const pagesSQL = `
SELECT coalesce(sum(pg_relation_size(part)), 0)::float8 / current_setting('block_size')::int
  FROM unnest('%s'::oid[]) part`

// readSample runs a query of one row on "sampled", which has the values of a select list for a sample of a table. The
// sample goes by the size of the table's files, so it needs no statistics.
func (c catalog) readSample(ctx context.Context, t *table, list, query string, columns ...any) error {
	if t.share == 0 && t.unread == nil {
		var pages float64
		t.unread = c.read(ctx, fmt.Sprintf(pagesSQL, t.Parts), &pages)
		t.share = samplePages / max(pages, samplePages)
	}
	if t.unread != nil {
		return t.unread
	}
	const sql = "WITH sampled AS (SELECT %s FROM %s LIMIT %d)\n%s"
	return c.read(ctx, fmt.Sprintf(sql, list, t.sampleSQL(), sampleRows, query), columns...)
}

// sampleSQL returns the sample of a table that readSample has measured, for FROM.
func (t *table) sampleSQL() string {
	return fmt.Sprintf("%s TABLESAMPLE SYSTEM (%g) REPEATABLE (0)", t.SQL, 100*t.share)
}

// sample returns the different values of SQL in some rows of a table. It only improves a guess, so it returns nothing
// if the table can't be read.
func (c catalog) sample(ctx context.Context, t *table, sql string) (values []string) {
	const query = `SELECT ARRAY(SELECT DISTINCT v FROM sampled WHERE v <> '' ORDER BY v LIMIT 1000)`
	if err := c.readSample(ctx, t, "("+sql+"\n)::text AS v", query, &values); err != nil {
		return nil
	}
	return values
}

// mostly reports whether a condition is true more often than false in a table's sample. Without rows, it isn't.
func (c catalog) mostly(ctx context.Context, t *table, condition string) bool {
	const query = `SELECT count(*) FILTER (WHERE v) > count(*) FILTER (WHERE NOT v) FROM sampled`
	var holds bool
	err := c.readSample(ctx, t, condition+" AS v", query, &holds)
	return err == nil && holds
}

// survey notes in a table and its columns what a sample shows, or in t.unread why there is none.
func (c catalog) survey(ctx context.Context, t *table) {
	var aggregates []string
	var fields []*float64
	measure := func(field *float64, format string, args ...any) {
		aggregates = append(aggregates, "coalesce(("+fmt.Sprintf(format, args...)+")::float8, 0)")
		fields = append(fields, field)
	}
	measure(&t.sampled, "count(*)")
	for _, col := range t.Columns {
		measure(&col.filled, "count(%s)", col.SQL)
		switch {
		case col.Kind == "number":
			measure(&col.negative, "count(*) FILTER (WHERE %s::numeric < 0)", col.SQL)
			measure(&col.greatest, "max(%s)::numeric", col.SQL)
		case col.isTime():
			measure(&col.greatest, "extract(epoch FROM max(%[1]s) FILTER (WHERE %[1]s < now() + '1 day'))", col.SQL)
		}
	}
	created := t.find("timestamp", latestName)
	updated := t.find("timestamp", updateName)
	if created != nil && updated != nil {
		measure(&t.changedLater, "count(*) FILTER (WHERE %s > %s + '1 hour')", updated.SQL, created.SQL)
	}
	var values []float64
	t.unread = c.readSample(ctx, t, "*", "SELECT ARRAY["+strings.Join(aggregates, ", ")+"] FROM sampled", &values)
	for i, value := range values {
		*fields[i] = value
	}
	if t.sampled > 0 || t.empty() {
		t.Rows = t.sampled / t.share
	}
}

// empty reports whether the survey has read a whole table, and found no row.
func (t *table) empty() bool { return t.unread == nil && t.share == 1 && t.sampled == 0 }

// oftenUpdated reports whether the statistics or the sample show that rows go on changing.
func (t *table) oftenUpdated() bool {
	return t.Updates >= enoughRows && t.Updates > 3*t.Inserts || t.changedLater > t.sampled/2
}

// newest returns the latest time in a table's sample, in seconds since 1970, or 0.
func (t *table) newest() (seconds float64) {
	for _, col := range t.Columns {
		if col.isTime() {
			seconds = max(seconds, col.greatest)
		}
	}
	return seconds
}

// mostlyNull reports whether more than half of the sampled rows lack the column.
func (c *column) mostlyNull() bool {
	return c.table.sampled >= enoughRows && c.filled < c.table.sampled/2
}

// unused reports whether a column is NULL, or a number 0, in all sampled rows.
func (c *column) unused() bool {
	zero := c.Kind == "number" && c.greatest == 0 && c.negative == 0
	return c.table.sampled >= enoughRows && (c.filled == 0 || zero)
}
