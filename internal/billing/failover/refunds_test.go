package failover

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// refundedSQL is a failover at minute 30 of an hour, after which relays have taken back 3 from the customer. It has the
// tenants a and b. A row from before the failover has survived.
const refundedSQL = `
SET LOCAL session_replication_role = replica;
TRUNCATE weir.home, weir.usage, weir.windows, weir.acknowledgements, weir.outbox CASCADE;
CREATE OR REPLACE FUNCTION minute(n int) RETURNS timestamptz
RETURN date_trunc('hour', now(), 'UTC') - interval '5 hours' + n * interval '1 minute';
INSERT INTO weir.home (history, gaps) VALUES ('', tstzmultirange(tstzrange(minute(28), minute(30))));
INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at, destination)
SELECT 'usage', tenant, 'api', minute(0), '{}', minute(60), 'sum', 1, 9, 9, minute(1),
       jsonb_build_object('lane', 'stripe', 'mode', 'test', 'customer', customer, 'meter', 'calls')
  FROM (VALUES ('a', 'cus_1'), ('b', 'cus_1'), ('other', 'cus_2')) t (tenant, customer);
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
VALUES ('a', 'window', 'usage/api/2026-03-01T14:00:00Z/2026-03-01T15:00:00Z/1', 'test', '1', '{"customer": "cus_1"}');
INSERT INTO weir.acknowledgements (actor, reason, exporter, mode, meter, customer, hour, expected, found, events, value, item_id)
SELECT 'weir', 'corrected', 'stripe', 'test', 'calls', 'cus_1', minute(0), 9, 12, 0, 3, id FROM weir.outbox;
INSERT INTO weir.usage (tenant_key, meter, value, at, inserted_at) VALUES ('a', 'api', 9, minute(28), minute(29));
CREATE OR REPLACE FUNCTION record(tenant text, meter text, value numeric, at timestamptz) RETURNS void
BEGIN ATOMIC
    INSERT INTO weir.usage (tenant_key, meter, value, at, inserted_at) VALUES (tenant, meter, value, at, minute(31));
END`

// Usage that relays take back is a warning only while weir knows that its rows haven't been recorded again.
func TestRefundsWarnOnlyOfRowsThatAreMissing(t *testing.T) {
	db := pgtest.Migrated(t)
	in := Inspector{DB: relaytest.Pool(t, db), KeepUsage: 7 * 24 * time.Hour}
	const counts = `UPDATE weir.windows SET aggregate = 'count';`
	for _, tt := range []struct{ name, sql, want string }{
		{"nothing is back", ``, "warn"},
		{"all is back", `SELECT record('a', 'api', 3, minute(29))`, ""},
		{"some is back", `SELECT record('a', 'api', 2, minute(29))`, "warn"},
		{"two tenants are back", `SELECT record('a', 'api', 2, minute(29)), record('b', 'api', 1, minute(29))`, ""},
		{"new usage", `SELECT record('a', 'api', 9, minute(31))`, "warn"},
		{"another hour", `SELECT record('a', 'api', 9, minute(-1))`, "warn"},
		{"another meter", `SELECT record('a', 'web', 9, minute(29))`, "warn"},
		{"another customer", `SELECT record('other', 'api', 9, minute(29))`, "warn"},
		{"a count lacks rows", counts + `SELECT record('a', 'api', 9, minute(29))`, "warn"},
		{"a count has its rows", counts + `SELECT record('a', 'api', 0.1, minute(29)) FROM generate_series(1, 3)`, ""},
		{"a level", `UPDATE weir.windows SET aggregate = 'time_weighted'`, "note"},
		{"an attached table", `UPDATE weir.windows SET source = 'calls'`, "note"},
		{"a person's repair", `UPDATE weir.acknowledgements SET actor = 'ann'`, ""},
		{"usage has moved between two windows", `UPDATE weir.acknowledgements SET found = expected`, ""},
		{"it takes back what relays had billed of a late sum", `
INSERT INTO weir.acknowledgements (actor, reason, exporter, mode, meter, customer, hour, expected, found, events, value, item_id)
SELECT actor, reason, exporter, mode, meter, customer, hour, 9, 5, 0, -4, item_id FROM weir.acknowledgements`, ""},
		{"a week has passed", `UPDATE weir.acknowledgements SET at = now() - interval '8 days'`, ""},
		{"all is back before a restored database is adopted", `
UPDATE weir.home SET gaps = tstzmultirange(tstzrange(minute(28), minute(50)));
UPDATE weir.outbox SET inserted_at = minute(30);
SELECT record('a', 'api', 3, minute(29))`, ""},
		{"older rows may be gone", `
UPDATE weir.home SET gaps = tstzmultirange(tstzrange(minute(28 - 8 * 1440), minute(30 - 8 * 1440)));
UPDATE weir.acknowledgements SET hour = minute(-8 * 1440);
UPDATE weir.windows SET from_at = minute(-8 * 1440)`, "note"},
		{"there are too many rows to read", `
INSERT INTO weir.usage (tenant_key, meter) SELECT 'other', 'api' FROM generate_series(1, 500000)`, "note"},
		{"all is back after the second of two failovers", `
UPDATE weir.home SET gaps = gaps + tstzmultirange(tstzrange(minute(10), minute(11)));
SELECT record('a', 'api', 3, minute(29))`, ""},
	} {
		if testing.Short() && strings.Contains(tt.sql, "500000") {
			continue
		}
		db.Exec(t, refundedSQL)
		db.Exec(t, `SET LOCAL session_replication_role = replica; `+tt.sql)
		var got []string
		for _, p := range problem.Find(t.Context(), problem.Source{Find: in.checkRefunds}) {
			got = append(got, p.Verdict())
			if p.Amount != "" || !strings.Contains(p.Fix, "only") {
				t.Errorf("%s: it isn't safe to obey %+v", tt.name, p)
			}
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
