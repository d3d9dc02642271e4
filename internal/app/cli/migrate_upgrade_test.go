package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestRelayOfOneDatabaseKeepsAllFromBeingUpgraded(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	eu, us := pgtest.AtVersion(t, 118), pgtest.AtVersion(t, 118) // the schema of 0.11.0
	us.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('pod-1:7', '0.11.0', now(), '{}')`)
	c := withList(t, "eu", polled(eu), "us", polled(us))

	c.run("migrate", "up").wants(exitFailed, "us: migrate: relays are running: pod-1:7 (version 0.11.0)",
		"with Helm scale to zero", "no database was changed")
	c.run("migrate", "up", "--database", "us").wants(exitFailed, "pod-1:7", "Stop them")
	c.run("migrate", "status").wants(exitOK, "all 2 databases:\n  The schema is at version 118,")

	us.Exec(t, `DELETE FROM weir.relays`)
	c.run("migrate", "up").wants(exitOK, "all 2 databases:\n  Migrated the schema from version 118 ")
}

// readmeSettings are those of the README of 0.11.0 and of 0.12.0.
const readmeSettings = `usage: {meters: {tokens: {every: 30s, carry_forward: true, write_off_up_to: 50000}}}`

// withSettings returns the commands for a database and the text of a settings file.
func withSettings(t *testing.T, url, settings string) *cli {
	return newCLI(t, append(way(t, url), "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", settings), "WEIR_HTTP_LISTEN=off",
		"AWS_ENDPOINT_URL_STS=http://127.0.0.1:1")...)
}

// upgradeSteps returns the steps that weir doctor lists. It must say nothing else but the upgrade itself.
func upgradeSteps(c *cli) (steps []string) {
	c.t.Helper()
	var found []doctor.Finding
	c.run("doctor", "--offline", "--json").wants(exitFindings).json(&found)
	for i, f := range found {
		last := i == len(found)-1
		if f.Check != "upgrade" || f.Fix == "" || last != strings.Contains(f.What, "older than this program") {
			c.t.Errorf("doctor says %+v", f)
		}
		if !last {
			steps = append(steps, f.What)
		}
	}
	return steps
}

// Each condition gives its step and no other, in a reader's role, and only to the releases that need it.
func TestUpgradeNamesOnlyTheStepsThatApply(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const (
		stripe  = `lanes: {stripe: {%s stripe: {url: "http://127.0.0.1:1", %s}}}`
		hook    = `lanes: {hook: {type: webhook, order: per_key, webhook: {url: "http://127.0.0.1:1", networks: [127.0.0.0/8], %s}}}`
		kafka   = `lanes: {k: {type: kafka, kafka: {brokers: ["%s:1"], topic: t, sasl: plain, user: u, password: swordfish, %s}}}`
		table   = `usage: {meters: {n: {%s}}, tables: {calls: {tenant: who, meters: {n: {%s}}, %s}}}`
		emptied = `subscriptions: {calls: {table: public.calls, order_by: n, after_move: delete, %s
			items: {stripe: {where: n > 0, payload: "'{}'", tenant_key: who, mode: test}}}}`
		item = `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
			VALUES ('t', gen_random_uuid(), 'test', '%s',
			jsonb_build_object('customer', 'cus_1', 'meter', 'n', 'value', '%s', 'timestamp', now()));`
		tried = `UPDATE weir.deliveries SET state = 'leased', from_state = state, lease_token = 1, attempts = 1,
			first_attempt_at = now(), lease_owner = 'old', lease_expires_at = now();
			INSERT INTO weir.reports (started_at, owner, report) VALUES (now(), 'old', '{"lanes": {"stripe": {"batch": 1}}}')`
		live   = `INSERT INTO weir.home (history) VALUES ('h') ON CONFLICT DO NOTHING; UPDATE weir.home SET destinations = '{"stripe": []}'`
		levels = `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('gb', 'time_weighted', 'test');
			INSERT INTO weir.levels (tenant_key, meter, dimensions, key, at, level, names) VALUES ('t', 'gb', '{}', '', now(), 5, '{}')`
		deleted = `INSERT INTO calls (n) VALUES (1); DELETE FROM calls; SELECT pg_stat_force_next_flush()`
		reset   = `DROP TABLE IF EXISTS calls, lines CASCADE; DROP VIEW IF EXISTS sent;
			CREATE TABLE calls (who text, n int, at timestamptz, local_at timestamp);
			WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox;
			DELETE FROM weir.reports; DELETE FROM weir.levels; DELETE FROM weir.meters; UPDATE weir.home SET destinations = '{}'`
	)
	f := fmt.Sprintf
	cases := []struct {
		upTo                int64
		settings, sql, want string // want is "" for no step
	}{
		{130, readmeSettings, f(item, "1", "5"), ""},
		{130, `policy: {attempts: 3}`, "", "policy.attempts has another name"},
		{130, `usage: {merge_after: 2d}`, "", "usage.merge_after no longer exists"},
		{118, f(stripe, "", "stream: false"), "", "lane stripe has stream: false"},
		{130, f(stripe, "", "stream: auto"), f(item, "1", "5") + tried, ""},
		{130, f(stripe, "", "stream: true"), f(item, "1", "5") + tried, "another value of the setting stream"},
		{130, f(stripe, "", "stream: true"), "", ""},
		{118, f(stripe, "", "rate: 400"), "", "stripe.rate"},
		{130, f(stripe, "keep: 36d,", ""), "", "keep: 36d"},
		{130, f(stripe, "keep: 400d,", ""), "", ""},
		{130, f(stripe, "", ""), live, "home is missing"},
		{130, "home: production", live, ""},
		{118, f(hook, ""), "", "lane hook sends in order"},
		{130, f(hook, "reject_statuses: [400]"), "", ""},
		{118, `lanes: {q: {type: sqs, sqs: {queue_url: "http://127.0.0.1:1/123456789012/q.fifo"}}}`, "", "FIFO"},
		{118, f(kafka, "broker.invalid", ""), "", "requires TLS"},
		{130, f(kafka, "broker.invalid", "tls: true"), "", ""},
		{130, f(kafka, "127.0.0.1", ""), "", ""},
		{118, `usage: {meters: {seats: {aggregate: max}}}`, "", "meter seats lacks the setting repeat"},
		{118, `usage: {meters: {a: {aggregate: last, repeat: true}, b: {event: a}}}`, "", "meter a, b shares"},
		{118, readmeSettings, levels, "meter gb still has levels"},
		{130, `usage: {meters: {gb: {aggregate: time_weighted}}}`, levels, ""},
		{130, `usage: {meters: {gb: {aggregate: time_weighted, dimensions: [zone]}}}`, "", "meter gb has dimensions"},
		{130, f(table, "", "", "at: at"), "", ""},
		{118, f(table, "", "", "at: local_at"), "", "usage.tables.calls has a date or time column without"},
		{130, f(table, "", "", "at: at"), deleted, "usage.tables.calls get deleted"},
		{130, f(table, "", "", "at: at, reinserted: adds"), deleted, ""},
		{130, f(table, "aggregate: max, repeat: false", "since: 2026-01-01T00:00:00Z", "at: at"), "", "meter n bills a table's existing rows"},
		{130, f(table, "", "since: 2026-01-01T00:00:00Z", "at: at"), "", ""},
		{118, f(emptied, ""), "", "subscriptions.calls that match the where condition of no item"},
		{130, f(emptied, "unmatched: skip,"), "", ""},
		{118, "", f(item, "v2", "5"), "mapping_version 'v2'"},
		{118, "", f(item, "1", "-5") + `UPDATE weir.deliveries SET state = 'quarantined', from_state = state,
			quarantine_reason = 'timestamp_window', last_error = 'the usage lies more than a day in the future'`, "takes back usage"},
		{130, "", `CREATE TABLE lines (item bigint REFERENCES weir.deliveries)`, "lines_item_fkey of public.lines"},
		{130, "", `CREATE VIEW sent AS TABLE weir.outbox`, "view public.sent reads"},
		{130, "", `CREATE VIEW weir.source_calls AS SELECT a.n FROM calls a JOIN calls b USING (who)`, "weir.source_calls has an inner join"},
		{130, "", `CREATE VIEW weir.source_calls AS SELECT a.n FROM calls a LEFT JOIN calls b USING (who)`, ""},
	}
	for _, schema := range []int64{118, 130} {
		db := pgtest.AtVersion(t, schema)
		reader := db.URL() + "&role=pg_read_all_data"
		for _, tt := range cases {
			db.Exec(t, reset)
			db.Exec(t, tt.sql)
			var want []string
			if tt.want != "" && schema <= tt.upTo {
				want = []string{tt.want}
			}
			if got := upgradeSteps(withSettings(t, reader, tt.settings)); !slices.EqualFunc(got, want, strings.Contains) {
				t.Errorf("schema %d, %s, %.60s:\n got %q\nwant %q", schema, tt.settings, tt.sql, got, want)
			}
		}
	}
}

func TestMigrateUpPreviewsTheSteps(t *testing.T) {
	t.Parallel()
	db := pgtest.AtVersion(t, 130)
	const lane = `lanes: {stripe: {keep: 36d, stripe: {url: "http://127.0.0.1:1"}}}`
	old := withSettings(t, db.URL(), lane+"\nusage: {merge_after: 2d}\npolicy: {attempts: 3}")
	all := []string{"usage.merge_after", "write max_attempts", "keep: 36d", "stop all relays"}
	old.run("migrate", "up").wants(exitUsage, all...)
	old.yes("migrate", "up").wants(exitUsage, "update the outdated settings")
	old.run("status").wants(exitFailed, all...)
	old.run("doctor").wants(exitFindings, all...)

	c := withSettings(t, db.URL(), lane)
	db.Exec(t, `SET LOCAL weir.routes = known; INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('pod', '0.12.0', now(), '{}')`)
	c.run("migrate", "up").wants(exitFailed, "keep: 36d", "relays are running: pod")
	db.Exec(t, `DELETE FROM weir.relays`)
	c.run("migrate", "up").wants(exitFindings, "keep: 36d", "--yes --token")
	c.run("migrate", "up", "--yes", "--token", "AAAA-AAAA").wants(exitFailed)
	finds(t, db, `SELECT max(version_id)::text FROM weir.migrations`, "130")
	c.yes("migrate", "up").wants(exitOK, "Migrated the schema from version 130 ")
	c.run("migrate", "up").wants(exitOK, "up to date")
	old.run("doctor").wants(exitFindings, "fail  upgrade", "write max_attempts")
}
