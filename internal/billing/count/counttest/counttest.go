// Package counttest has what the tests of package count share with those of a pass.
package counttest

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const API = `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('api', 'sum', 'test', '0')`

// EveryAggregate names a meter after each aggregate.
const EveryAggregate = `
INSERT INTO weir.meters (meter, aggregate, mode, grace, dimensions)
SELECT a, a, 'test', '1 day', '{r}' FROM unnest('{sum,count,last,max,unique}'::text[]) a`

// BillSQL is what a provider bills each customer's meter in each calendar month: the sum of the items, or for the meter
// named last the value with the latest timestamp. If several have that timestamp, it lists them all.
const BillSQL = `
SELECT coalesce(string_agg(concat_ws(' ', customer, meter, month, amount), ', ' ORDER BY customer COLLATE "C", meter, month), '')
  FROM (SELECT customer, meter, month, CASE meter WHEN 'last' THEN string_agg(value::text, ' or ') FILTER (WHERE age = 1) ELSE sum(value)::text END AS amount
          FROM (SELECT *, rank() OVER (PARTITION BY customer, meter, month ORDER BY at DESC) AS age
                  FROM (SELECT payload ->> 'customer' AS customer, payload ->> 'meter' AS meter, (payload ->> 'value')::numeric AS value,
                               payload ->> 'timestamp' AS at, substr(payload ->> 'timestamp', 6, 2) AS month
                          FROM weir.items WHERE state <> 'quarantined') i) i
         GROUP BY 1, 2, 3) lines`

const BilledSQL = `SELECT coalesce(string_agg(tenant_key || ' ' || sum, ', ' ORDER BY tenant_key), '')
	FROM (SELECT tenant_key, sum((payload ->> 'value')::int) FROM weir.outbox GROUP BY 1) o`

const ItemListSQL = `
SELECT coalesce(string_agg(concat_ws(' ', regexp_replace(subject_ref, '^usage/|/[0-9a-f]{64}|/@[0-9a-f]{16}', '', 'g'), payload ->> 'value', payload ->> 'dimensions', payload ->> 'timestamp'), E'\n' ORDER BY id), '')
  FROM weir.outbox
 WHERE id > $1`

// Text reads one text.
func Text(t *testing.T, db *pgxpool.Pool, sql string, args ...any) (s string) {
	t.Helper()
	if err := db.QueryRow(t.Context(), sql, args...).Scan(&s); err != nil {
		t.Fatal(err)
	}
	return s
}

// Insert writes lines such as "acme api 12.5 2026-03-10T12:10:00Z {} key".
func Insert(t *testing.T, db *pgtest.DB, lines string) {
	t.Helper()
	for line := range strings.Lines(lines) {
		r := append(strings.Fields(line), "{}", "")
		if len(r) > 2 {
			db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key) VALUES ($1, $2, $3::text::numeric, $4::text::timestamptz, $5::text::jsonb, nullif($6, ''))`,
				r[0], r[1], r[2], r[3], r[4], r[5])
		}
	}
}

// Hold runs a statement in a transaction that stays open until release is called, or the test ends.
func Hold(t *testing.T, db *pgtest.DB, sql string) (release func()) {
	t.Helper()
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	release = func() { _ = tx.Rollback(context.Background()) }
	t.Cleanup(release)
	if _, err := tx.Exec(t.Context(), sql); err != nil {
		t.Fatal(err)
	}
	return release
}

// Commit runs a change of counted usage in a transaction.
func Commit(t *testing.T, db *pgtest.DB, change func(pgx.Tx) error) {
	t.Helper()
	if err := pgx.BeginFunc(t.Context(), db.Pool(), change); err != nil {
		t.Fatal(err)
	}
}

// RowsOf inserts the values 1 to n, a second apart.
func RowsOf(tenant, meter string, n int) string {
	return fmt.Sprintf(`INSERT INTO weir.usage (tenant_key, meter, value, key, at)
		SELECT '%s', '%s', i, i, '2026-03-10T12:10:00Z'::timestamptz + i * interval '1 second' FROM generate_series(1, %d) i`, tenant, meter, n)
}

// InOrder sorts lines.
func InOrder(lines string) string {
	all := strings.Split(lines, "\n")
	slices.Sort(all)
	return strings.Join(all, "\n")
}

// Pairs reads a map of two texts.
func Pairs(ctx context.Context, db *pgxpool.Pool, sql string, args ...any) (map[string]string, error) {
	all := map[string]string{}
	var key, value string
	err := fetch.Rows(ctx, db, "read pairs", sql, args...).Each([]any{&key, &value}, func() error {
		if _, ok := all[key]; ok {
			return fmt.Errorf("%s is there twice", key)
		}
		all[key] = value
		return nil
	})
	return all, err
}

// Difference describes where two maps differ, "" if they are equal.
func Difference(want, got map[string]string) string {
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if got[key] != want[key] {
			lines = append(lines, fmt.Sprintf("%s: want %s, got %q", key, want[key], got[key]))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(got)) {
		if _, ok := want[key]; !ok {
			lines = append(lines, fmt.Sprintf("%s: want nothing, got %s", key, got[key]))
		}
	}
	if n := len(lines); n > 10 {
		lines = append(lines[:10], fmt.Sprintf("… %d in all", n))
	}
	return strings.Join(lines, "\n")
}
