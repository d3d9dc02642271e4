package count

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// cutter returns a Cutter with the connections of a relay.
func cutter(t *testing.T, url string) *Cutter {
	t.Helper()
	return &Cutter{DB: pgtest.Open(t, url, machine.SessionParameters())}
}

// cutAll cuts until there is nothing to do, and returns the sum of all cuts.
func cutAll(t *testing.T, c *Cutter) (sum Cut) {
	t.Helper()
	for more := true; more; {
		done, err := c.Cut(t.Context())
		if err != nil && !errors.Is(err, ErrBusy) {
			t.Fatal(err)
		}
		sum.Rows, sum.Items, sum.Held, sum.Next = sum.Rows+done.Rows, sum.Items+done.Items, done.Held, done.Next
		more = err != nil || done.More
	}
	return sum
}

// pairs reads a map of two texts.
func pairs(ctx context.Context, db *pgxpool.Pool, sql string, args ...any) (map[string]string, error) {
	rows, err := db.Query(ctx, sql, args...)
	if err != nil {
		return nil, err
	}
	all := map[string]string{}
	var key, value string
	_, err = pgx.ForEachRow(rows, []any{&key, &value}, func() error {
		if _, ok := all[key]; ok {
			return fmt.Errorf("%s is there twice", key)
		}
		all[key] = value
		return nil
	})
	return all, err
}

const keySQL = `format('%s %s %s %s', tenant_key, meter, to_char(from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), replace(dimensions, '": "', '":"'))`

// windowsSQL is the total of each window, by its key in the model.
const windowsSQL = `SELECT ` + keySQL + `, trim_scale(total)::text FROM weir.windows`

// itemsSQL is what the items of each window bill. Those of last values belong to no single window: see levelsSQL.
const itemsSQL = `
SELECT ` + keySQL + `, trim_scale(CASE aggregate WHEN 'last' THEN total ELSE i.sum END)::text
  FROM weir.windows w
 CROSS JOIN LATERAL (
       SELECT coalesce(sum((payload ->> 'value')::numeric), 0) AS sum
         FROM weir.outbox o
        WHERE o.tenant_key = w.tenant_key
          AND o.subject_ref LIKE concat('usage/', w.meter, '/', to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), '/%')
          AND coalesce(o.payload -> 'dimensions', '{}') = w.dimensions::jsonb) i`

// levelsSQL is the latest level that was sent for each tenant's meter after each edge, by its key in the model.
const levelsSQL = `
SELECT concat_ws(' ', tenant_key, meter, extract(epoch FROM since)::bigint), (array_agg(value ORDER BY at DESC, id DESC))[1]
  FROM (SELECT id, tenant_key, payload ->> 'meter' AS meter, payload ->> 'value' AS value, (payload ->> 'timestamp')::timestamptz AS at FROM weir.outbox) o,
       LATERAL (SELECT coalesce(max(e.at), date_trunc('month', o.at, 'UTC')) AS since FROM weir.edges e WHERE e.tenant_key = o.tenant_key AND e.at <= o.at) e
 WHERE meter IN (SELECT meter FROM weir.meters WHERE aggregate = 'last')
 GROUP BY 1`

// prove returns an error if the windows, the items or the audit differ from what the committed rows say. All windows
// must have emitted.
func (m model) prove(ctx context.Context, db *pgxpool.Pool, committed []row) error {
	totals := m.totals(committed)
	for _, of := range []struct {
		what, sql string
		want      map[string]string
	}{{"windows", windowsSQL, totals}, {"items", itemsSQL, totals}, {"levels", levelsSQL, m.levels(committed)}} {
		got, err := pairs(ctx, db, of.sql)
		if err != nil {
			return fmt.Errorf("%s: %w", of.what, err)
		}
		if diff := difference(of.want, got); diff != "" {
			return fmt.Errorf("%s:\n%s", of.what, diff)
		}
	}
	audits, err := ReadAudit(ctx, db)
	if err != nil {
		return err
	}
	rows := 0
	for _, a := range audits {
		if a.Drift() || a.Total != a.Emitted {
			return fmt.Errorf("audit: %+v", a)
		}
		rows += int(a.Counted)
	}
	if rows != len(committed) {
		return fmt.Errorf("want %d rows counted, got %d", len(committed), rows)
	}
	return nil
}

// inOrder sorts lines.
func inOrder(lines string) string {
	all := strings.Split(lines, "\n")
	slices.Sort(all)
	return strings.Join(all, "\n")
}
