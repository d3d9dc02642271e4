package migrations_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// dumpAs runs pg_dump with a role's privileges.
func dumpAs(t *testing.T, db *pgtest.DB, role string) (string, error) {
	t.Helper()
	return client(t, db, "", "pg_dump", "--no-privileges", "--no-owner", "--role", strings.Trim(role, `"`))
}

const (
	ordersSQL    = `CREATE TABLE orders (id serial PRIMARY KEY); CREATE TABLE notes (note text);`
	byDefaultSQL = `ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO %[1]s; ALTER DEFAULT PRIVILEGES GRANT SELECT ON SEQUENCES TO %[1]s;`
	onAllSQL     = `GRANT SELECT ON ALL TABLES IN SCHEMA public TO %[1]s; GRANT SELECT ON ALL SEQUENCES IN SCHEMA public TO %[1]s;`
)

// An installation stops only for a role whose dump it would break. pg_dump itself says which roles can dump.
func TestInstallationStopsBeforeItBreaksADump(t *testing.T) {
	t.Parallel()
	const secured = `ALTER TABLE notes ENABLE ROW LEVEL SECURITY;`
	for name, tt := range map[string]struct {
		setUp string
		dumps bool
		want  string
	}{
		"default privileges":         {byDefaultSQL + ordersSQL, true, "stops"},
		"those before any table":     {byDefaultSQL, true, "stops"},
		"grants on all tables":       {ordersSQL + onAllSQL, true, "stops"},
		"row security, bypassed":     {ordersSQL + onAllSQL + secured + `ALTER ROLE %[1]s BYPASSRLS`, true, "stops"},
		"an application":             {ordersSQL + onAllSQL + `GRANT INSERT ON orders TO %[1]s`, true, "warns"},
		"the tables' owner":          {`CREATE TABLE notes (note text); ALTER TABLE notes OWNER TO %[1]s`, true, "warns"},
		"pg_read_all_data":           {ordersSQL + `GRANT pg_read_all_data TO %[1]s`, true, ""},
		"a superuser":                {ordersSQL + `ALTER ROLE %[1]s SUPERUSER`, true, ""},
		"an empty database":          {`GRANT USAGE ON SCHEMA public TO %[1]s`, true, ""},
		"a group":                    {ordersSQL + onAllSQL + `ALTER ROLE %[1]s NOLOGIN`, true, ""},
		"some tables":                {ordersSQL + onAllSQL + `REVOKE ALL ON notes FROM %[1]s`, false, ""},
		"no sequences":               {ordersSQL + `GRANT SELECT ON orders, notes TO %[1]s`, false, ""},
		"only the later tables":      {ordersSQL + byDefaultSQL, false, ""},
		"a schema that it can't use": {byDefaultSQL + `CREATE SCHEMA other; CREATE TABLE other.notes ()`, false, ""},
		"row security":               {ordersSQL + onAllSQL + secured, false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.New(t)
			backup := role(t, db, `ALTER ROLE %s LOGIN`, tt.setUp)
			if _, err := dumpAs(t, db, backup); (err == nil) != tt.dumps {
				t.Fatalf("want a dump: %t, got %v", tt.dumps, err)
			}
			var got, said string
			warn := func(text string) { got, said = "warns", text }
			if err := migrations.CheckBackups(t.Context(), db.Pool(), migrations.Options{Warning: warn}); err != nil {
				got, said = "stops", err.Error()
			}
			if got != tt.want || got != "" && !strings.Contains(said, "GRANT weir_reader TO "+strings.Trim(backup, `"`)+";") {
				t.Errorf("want %q, got %q: %s", tt.want, got, said)
			}
		})
	}
}

func TestInstallationGoesOnWithoutABackup(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.New(t)
	backup := role(t, db, `ALTER ROLE %s LOGIN`, byDefaultSQL+ordersSQL)
	if err := migrations.Up(t.Context(), db.URL()); err == nil || !strings.Contains(err.Error(), "--allow-unreadable") {
		t.Fatalf("want a refusal, got %v", err)
	}
	if one[bool](t, db, `SELECT to_regnamespace('weir') IS NOT NULL`) {
		t.Error("the refusal has left a schema")
	}
	succeeds(t, migrations.UpWith(t.Context(), db.URL(), migrations.Options{AllowUnreadable: true}))
	if pg := as(t, db, backup, `TABLE weir.outbox`); pg == nil {
		t.Error("weir has opened its tables")
	}
	succeeds(t, migrations.Up(t.Context(), db.URL()))
}

// The manual's grant covers partitions that are made after it, and the dump has all that a restore needs.
func TestReaderDumpsAllOfWeir(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	roles := asDocumented(t, db)
	grant := regexp.MustCompile(`GRANT weir_reader TO backup;`).FindString(page(t, "../docs/operate/roles.md"))
	backup := role(t, db, strings.NewReplacer("weir_reader", roles["weir_reader"], "backup", "%s").Replace(grant))
	db.Exec(t, `SELECT weir.extend_usage(), weir.record_usage('t', 'm', 1734, 'e'), weir.enqueue('t', 'r', 'test', '1', '{}', exporter => 'events')`)
	partition := one[string](t, db, `SELECT min(name) FROM weir.usage_partitions WHERE hi IS NOT NULL`)
	for _, other := range []string{"app", "weir_relay"} {
		if pg := as(t, db, roles[other], `TABLE weir.`+partition); pg == nil {
			t.Errorf("%s may read a partition", other)
		}
	}

	dump, err := dumpAs(t, db, backup)
	succeeds(t, err)
	restored := pgtest.New(t)
	succeeds(t, psql(t, restored, dump))
	const content = `SELECT concat_ws(' ', (SELECT sum(value) FROM weir.usage), (SELECT state FROM weir.items),
		(SELECT is_called FROM weir.outbox_id_seq), to_regclass('weir.' || $1) IS NOT NULL)`
	if got := one[string](t, restored, content, partition); got != "1734 pending t t" {
		t.Errorf("the restored database has %q", got)
	}
}

// A role that was granted all of release 0.12.0 can dump what an upgrade adds. One that wasn't gets nothing.
func TestUpgradeKeepsADumpWorking(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const all = `GRANT USAGE ON SCHEMA weir TO %[1]s; GRANT SELECT ON ALL TABLES IN SCHEMA weir TO %[1]s;
		GRANT SELECT ON ALL SEQUENCES IN SCHEMA weir TO %[1]s;`
	for name, tt := range map[string]struct {
		grants string
		dumps  bool
	}{
		"all":         {all, true},
		"all but one": {all + `REVOKE ALL ON weir.outbox FROM %[1]s`, false},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.New(t)
			pgtest.UpTo(t, db.URL(), 130)
			backup := role(t, db, `ALTER ROLE %s LOGIN`, byDefaultSQL+ordersSQL+tt.grants)
			var warned bool
			succeeds(t, migrations.UpWith(t.Context(), db.URL(), migrations.Options{Warning: func(string) { warned = true }}))
			db.Exec(t, `SELECT weir.extend_usage()`)
			if _, err := dumpAs(t, db, backup); (err == nil) != tt.dumps || warned == tt.dumps {
				t.Errorf("want a dump: %t, got %v, and a warning: %t", tt.dumps, err, warned)
			}
			if pg := as(t, db, backup, `TABLE weir.packs`); (pg == nil) != tt.dumps {
				t.Errorf("reading a new table: %v", pg)
			}
		})
	}
}
