package cli

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// ownServer returns a server without weir's schema that the test may reconfigure, and a function that runs SQL there.
func ownServer(t *testing.T, settings map[string]string) (address *url.URL, exec func(sql string)) {
	t.Helper()
	address, err := url.Parse(pgtest.Cluster(t, postgres.Options{Settings: settings}).URL("postgres"))
	must(err)
	pool, err := pgxpool.New(t.Context(), address.String())
	must(err)
	t.Cleanup(pool.Close)
	return address, func(sql string) {
		t.Helper()
		if _, err := pool.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

// A change of the server's configuration that would stop weir is found before the reload or restart that applies it.
func TestDoctorFindsPendingSettings(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	address, exec := ownServer(t, nil)
	c := newCLI(t, "WEIR_DATABASE_URL="+address.String())
	tooLow := "replica"
	if decodesOnDemand(t, address) {
		tooLow = "minimal"
	}
	for name, value := range map[string]string{
		"wal_level":             tooLow,
		"max_replication_slots": "0",
		"max_wal_senders":       "0",
		"autovacuum":            "'No'",
		"synchronous_commit":    "off",
	} {
		exec(fmt.Sprintf(`ALTER SYSTEM SET %s = %s`, name, value))
		expect(t, diagnose(c, exitFindings, "--offline"), "pending settings", doctor.Warn, name)
		exec(`ALTER SYSTEM RESET ` + name)
	}
	exec(`ALTER SYSTEM SET max_wal_senders = 17`)
	if f, found := diagnose(c, exitFindings, "--offline")["pending settings"]; found {
		t.Errorf("a harmless change: got %+v", f)
	}
	exec(`ALTER SYSTEM RESET max_wal_senders`)

	// An ordinary role can't read the files. It sees a change once the server has read them.
	exec(`CREATE ROLE plain LOGIN REPLICATION PASSWORD 'plain'`)
	address.User = url.UserPassword("plain", "plain")
	c = newCLI(t, "WEIR_DATABASE_URL="+address.String())
	exec(`ALTER SYSTEM SET wal_level = ` + tooLow)
	expect(t, diagnose(c, exitFindings, "--offline"), "pending settings", doctor.Note, "may not read")
	exec(`SELECT pg_reload_conf()`)
	pgtest.Eventually(t, time.Minute, func() bool {
		f := diagnose(c, exitFindings, "--offline")["pending settings"]
		return f.Level == doctor.Warn && strings.Contains(f.What, "wal_level")
	})
}

// Postgres stops all writes when the ids of any one database are about to wrap around.
func TestDoctorFindsWraparound(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	address, exec := ownServer(t, map[string]string{"autovacuum": "off"})
	c := newCLI(t, "WEIR_DATABASE_URL="+address.String())
	if f, found := diagnose(c, exitFindings, "--offline")["wraparound"]; found {
		t.Errorf("a new server: got %+v", f)
	}
	age := func(column string, ids int64) {
		exec(fmt.Sprintf(`UPDATE pg_database SET %s = '%d' WHERE datname = 'template1'`, column, 1<<32-ids))
	}
	age("datfrozenxid", 1_100_000_000)
	expect(t, diagnose(c, exitFindings, "--offline"), "wraparound", doctor.Warn, "transaction ids of database template1")
	age("datminmxid", 2_000_000_000)
	expect(t, diagnose(c, exitFindings, "--offline"), "wraparound", doctor.Warn, "multixact ids of database template1")
}

// The optional checks of PL/pgSQL stop neither the migrations nor the functions that run in a producer's session.
func TestWorksWithExtraErrors(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.New(t)
	db.Exec(t, `ALTER DATABASE `+db.Name()+` SET plpgsql.extra_errors = 'all'`)
	db.Pool().Reset()
	c := newCLI(t, way(t, db.URL())...)
	c.run("migrate", "up").wants(exitOK)
	const insert = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT 'Zoë', n::text, 'test', '1', '{"customer": "cus_1", "meter": "m", "value": "x"}' FROM generate_series(1, 3) n`
	for _, sql := range []string{
		insert,
		`WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox`,
		insert,
		`SELECT weir.enqueue('t', 'a', 'test', '1', jsonb_build_object('customer', 'cus_1', 'meter', 'm', 'value', 1, 'timestamp', now(),
		        'dimensions', '{"a": "b", "c": "d"}'::jsonb)) FROM generate_series(1, 2)`,
		`SELECT weir.mend(ARRAY[1, 2])`,
		`SELECT weir.extend_usage()`,
		`INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'm'), ('u', 'm')`,
		`SELECT weir.record_usage('t', 'm', 1, 'event') FROM generate_series(1, 2)`,
		`SELECT weir.trim_usage('100 days'), weir.trim_windows('400 days')`,
	} {
		db.Exec(t, sql)
	}
}

// What follows an unquoted password may be the rest of it, so no output shows it.
func TestRestOfAPasswordIsHidden(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	address, exec := ownServer(t, nil)
	exec(`CREATE ROLE plain LOGIN PASSWORD 'a'`)
	server := "host=127.0.0.1 port=" + address.Port() + " dbname=postgres user=plain "
	for _, dsn := range []string{
		server + "password=a hunter2=b",
		server + "password=a hunt=b sslmode=disable",
		server + "password=wrong hunter2=b",
		server + "password=a hunter2=b pool_max_conns=many",
		"postgres://plain@" + address.Host + "/postgres?password=a&hunter2=b",
	} {
		c := newCLI(t, "WEIR_DATABASE_URL="+dsn, "WEIR_HTTP_LISTEN=off")
		for _, command := range []string{"config show", "config show --json", "config check", "doctor --offline", "status", "migrate up"} {
			if r := c.run(strings.Fields(command)...); strings.Contains(r.stdout+r.stderr, "hunt") {
				t.Errorf("weir %s with %s:\n%s%s", command, dsn, r.stdout, r.stderr)
			}
		}
	}
	newCLI(t, "WEIR_DATABASE_URL="+server+"password=a hunter2=b").run("status").wants(exitFailed, "single quotes")
	newCLI(t, "WEIR_DATABASE_URL="+server+"password=a work_mem=8MB").run("doctor", "--offline").wants(exitFindings, "server: Postgres")
}

// On a server that can't decode its WAL, weir init says so before a relay fails, and weir doctor reports it once.
// Postgres 19 can decode at the same level, and passes.
func TestServerWithoutLogicalWAL(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	address, exec := ownServer(t, map[string]string{"wal_level": "replica"})
	exec(tutorial(t)[0].text)
	c := newCLI(t, "WEIR_DATABASE_URL="+address.String(), "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", ""))
	const advice = "WEIR_REPLICATION_ENABLED=false"
	if decodesOnDemand(t, address) {
		c.run("init", "--old-job=no", "--apply").wants(exitOK)
		expect(t, diagnose(c, exitOK, "--offline"), "wal_level", doctor.OK, "is replica")
		return
	}
	c.run("init", "--old-job=no", "--apply").wants(exitOK, advice)
	for check, f := range diagnose(c, exitFindings, "--offline") {
		if f.Level == doctor.Fail && check != "wal_level" {
			t.Errorf("want only wal_level to fail: %+v", f)
		}
	}
	c.env = append(c.env, advice)
	diagnose(c, exitOK, "--offline")
}

// decodesOnDemand reports whether wal_level = replica is enough for a logical slot on the server.
func decodesOnDemand(t *testing.T, address *url.URL) (yes bool) {
	t.Helper()
	const sql = `SELECT current_setting('server_version_num')::int >= 190000`
	must(pgtest.Open(t, address.String(), nil).QueryRow(t.Context(), sql).Scan(&yes))
	return yes
}
