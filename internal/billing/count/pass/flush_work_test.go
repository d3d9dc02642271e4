package pass

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

const crowdMetersSQL = `
INSERT INTO weir.meters (meter, aggregate, mode, grace, needs_customer)
VALUES ('api', 'sum', 'test', '1 day', false), ('held', 'sum', 'test', '1 day', true), ('level', 'time_weighted', 'test', '1 day', false)`

// crowdSQL gives each of the tenants $1 to $2 usage of four meters. One lacks a customer, and one isn't configured.
// Long keys make indexes as large as those of many more tenants.
const crowdSQL = `
INSERT INTO weir.usage (tenant_key, meter, value, at)
SELECT lpad(n::text, 200, 't'), meter, 1, now() - interval '1 second'
  FROM generate_series($1::int, $2::int) n, unnest('{api,held,unknown,level}'::text[]) meter`

// The work of weir run --flush grows no faster than the number of tenants, whatever the planner believes.
func TestFlushOfAllTenantsIsLinear(t *testing.T) {
	pgtest.Long(t)
	const tenants = 1000
	for name, analyzed := range map[string]int{"fresh statistics": tenants, "statistics of one tenant": 1} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, crowdMetersSQL)
			c := cutter(t, db.URL())
			db.Exec(t, crowdSQL, 1, analyzed)
			cutAll(t, c)
			db.Exec(t, `ANALYZE`)
			db.Exec(t, crowdSQL, analyzed+1, tenants)
			cutAll(t, c)
			if err := RequestFlushes(t.Context(), db.Pool()); err != nil {
				t.Fatal(err)
			}

			work := relaytest.Measure(t, db.URL(), func(conn *pgx.Conn) { cutAll(t, &Cutter{DB: conn}) })
			t.Logf("%d rows handled", work.Rows)
			if work.Rows > 500*tenants {
				t.Errorf("the plans handled %d rows, and %d of them in:\n%s", work.Rows, work.HeaviestRows, work.Heaviest)
			}
			for statement, pages := range work.Pages {
				if strings.Contains(statement, "weir.flushes") && pages > 75*tenants {
					t.Errorf("%d pages were read by:\n%s", pages, statement)
				}
			}
			const answeredSQL = `
SELECT count(*)::text FROM weir.flushes f
 WHERE held = 1 + (SELECT count(*) FROM weir.windows w WHERE (source, w.tenant_key, meter) = ('usage', f.tenant_key, 'held'))`
			if got := text(t, db.Pool(), answeredSQL); got != fmt.Sprint(tenants) {
				t.Errorf("%s of %d requests are fulfilled, with their tenant's held windows and strays", got, tenants)
			}
		})
	}
}
