package migrations_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// exceptTest is a database with the publication "Reports", and a subscriber that has only the tables orders and child.
type exceptTest struct {
	t              *testing.T
	db, subscriber *pgtest.DB
	written        int // rows, in each of those tables
}

// newExceptTest gives db more tables, and publishes all but those, and all sequences.
func newExceptTest(t *testing.T) *exceptTest {
	pgtest.LongCore(t)
	db := pgtest.New(t)
	if db.Major(t) < 19 {
		t.Skip("needs EXCEPT in a publication, which came with Postgres 19")
	}
	subscriber := pgtest.New(t)
	subscriber.Exec(t, `CREATE TABLE orders (id serial PRIMARY KEY); CREATE TABLE child (id int)`)
	db.Exec(t, `
CREATE TABLE orders (id serial PRIMARY KEY);
CREATE TABLE "Secrets" (id int);
CREATE TABLE child () INHERITS ("Secrets");
CREATE TABLE logs (id int) PARTITION BY LIST (id);
CREATE SCHEMA archive;
CREATE TABLE archive.logs PARTITION OF logs DEFAULT;
CREATE PUBLICATION "Reports" FOR ALL TABLES EXCEPT (TABLE ONLY "Secrets", logs), ALL SEQUENCES WITH (publish = 'insert, truncate')`)
	subscribe(t, subscriber, db)
	return &exceptTest{t: t, db: db, subscriber: subscriber}
}

// goesOn writes to all of the application's tables, and waits for the subscriber. That stops at any row of a table that
// it lacks.
func (e *exceptTest) goesOn() {
	e.t.Helper()
	e.db.Exec(e.t, `INSERT INTO "Secrets" VALUES (1); INSERT INTO logs VALUES (1); INSERT INTO child VALUES (1); INSERT INTO orders DEFAULT VALUES`)
	e.written++
	pgtest.Eventually(e.t, time.Minute, func() bool {
		return one[int](e.t, e.subscriber, `SELECT (SELECT count(*) FROM orders) + (SELECT count(*) FROM child)`) == 2*e.written
	})
}

// migrateAsPrinted demands a refusal that changes nothing, and takes its steps. It returns the query about sequences.
func (e *exceptTest) migrateAsPrinted() string {
	t := e.t
	t.Helper()
	const objects = `SELECT count(*) FROM pg_class WHERE relnamespace = to_regnamespace('weir')`
	const settings = `SELECT (to_jsonb(p) - 'oid')::text FROM pg_publication p WHERE pubname = 'Reports'`
	objectsBefore := one[int](t, e.db, objects)
	settingsBefore := one[string](t, e.db, settings)

	said := fmt.Sprint(migrations.Up(t.Context(), e.db.URL()))
	steps := printed.FindAllString(said, -1)
	if len(steps) != 3 || !strings.Contains(said, `publication "Reports"`) || one[int](t, e.db, objects) != objectsBefore {
		t.Fatalf("got %s", said)
	}
	e.db.Exec(t, steps[0])
	e.goesOn()
	if err := migrations.Up(t.Context(), e.db.URL()); err != nil {
		t.Fatal(err)
	}
	e.db.Exec(t, steps[1])
	e.goesOn()

	if got := one[string](t, e.db, settings); got != settingsBefore {
		t.Errorf("the publication was %s, and is %s", settingsBefore, got)
	}
	tables := one[string](t, e.db, `SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_publication_tables WHERE pubname = 'Reports'`)
	if tables != "child orders" {
		t.Errorf("the publication has %s", tables)
	}
	return steps[2]
}

// After the printed steps, the publication is as it was, but for weir's tables. Its subscriber sees nothing of weir's
// work, also in new partitions, and can refresh.
func TestInstallBesideExceptions(t *testing.T) {
	e := newExceptTest(t)
	sequences := e.migrateAsPrinted()

	e.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'a', 'test', '1', $1)`,
		now(`"value": "1"`))
	e.db.Exec(t, `SELECT weir.record_usage('t', 'm', 1, 'a')`)
	if one[int](t, e.db, `SELECT weir.extend_usage()`) == 0 {
		t.Fatal("no partition was created")
	}
	e.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, xact) SELECT 't', 'm', 1, lo FROM weir.usage_partitions WHERE hi IS NOT NULL`)
	e.goesOn()
	e.db.Exec(t, `UPDATE weir.cursors SET snapshot = '99999999:99999999:'; SELECT weir.adopt_usage(now() - interval '1 hour')`)
	e.goesOn()

	e.subscriber.Exec(t, one[string](t, e.db, `SELECT string_agg(line, ' ') FROM (`+strings.TrimSuffix(sequences, ";")+`) q (line)`))
	e.subscriber.Exec(t, `ALTER SUBSCRIPTION reports REFRESH PUBLICATION`)
	pgtest.Eventually(t, time.Minute, func() bool {
		return one[bool](t, e.subscriber, `SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel`)
	})
	e.goesOn()
}

// An upgrade passes in silence while the publication leaves out all of weir's tables, unless it adds one. It warns if
// the publication has one already.
func TestUpgradeBesideExceptions(t *testing.T) {
	e := newExceptTest(t)
	e.migrateAsPrinted()
	succeeds(t, migrations.Down(t.Context(), e.db.URL()))
	// Step 140 adds these tables, and the later steps can be repeated.
	e.db.Exec(t, `DROP TABLE weir.packs, weir.packed_ids, weir.packed_identities CASCADE; DELETE FROM weir.migrations WHERE version_id >= 140`)
	e.migrateAsPrinted()

	var warnings []string
	o := migrations.Options{Warning: func(text string) { warnings = append(warnings, text) }}
	upgrade := func() {
		succeeds(t, migrations.Down(t.Context(), e.db.URL()))
		if err := migrations.UpWith(t.Context(), e.db.URL(), o); err != nil {
			t.Fatal(err)
		}
	}
	upgrade()
	e.goesOn()
	if len(warnings) > 0 {
		t.Errorf("got %q", warnings)
	}

	e.db.Exec(t, `CREATE PUBLICATION partly FOR ALL TABLES EXCEPT (TABLE weir.outbox)`)
	upgrade()
	if len(warnings) != 1 || !strings.Contains(warnings[0], "publication partly includes") {
		t.Errorf("got %q", warnings)
	}
}
