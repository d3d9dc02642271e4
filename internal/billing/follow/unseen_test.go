package follow

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// onlyFault checks that a relay finds one fault, and that its text has want.
func (a *app) onlyFault(code string, want string) {
	a.Helper()
	faults, err := ReadFaults(a.Context(), a.relay)
	a.must(err)
	if p := faults.Problems; len(p) != 1 || p[0].Code != code || !p[0].Fails() || !strings.HasSuffix(p[0].Text, want) {
		a.Fatalf("got %+v, want %s about %s", p, code, want)
	}
}

func TestChildByInheritance(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`CREATE TABLE jobs_2027 () INHERITS (jobs); INSERT INTO jobs_2027 VALUES (1, 5000)`)
	a.onlyFault("tables.unseen", "public.jobs_2027")
	a.exec(`ALTER TABLE jobs_2027 NO INHERIT jobs; WITH moved AS (DELETE FROM jobs_2027 RETURNING *) INSERT INTO jobs TABLE moved`)
	a.hasFaults()
	a.bills("a 5000")
}

func TestChildWithItsOwnEntryIsOfferedOnce(t *testing.T) {
	pgtest.Long(t)
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`INSERT INTO jobs VALUES (1, 70); CREATE TABLE child () INHERITS (jobs); INSERT INTO child VALUES (2, 1000)`)
	a.must(a.comparer().All(t.Context()))
	a.waits()

	a.exec(`ALTER TABLE child NO INHERIT jobs, ADD PRIMARY KEY (id)`)
	entry := a.settings.Tables["jobs"]
	entry.Meters = map[string]Meter{"sum": {Value: "n", Since: time.Now().Add(-time.Hour)}}
	a.settings.Tables["child"] = entry
	_, err := a.settings.Apply(t.Context(), a.owner, false, time.Second)
	a.must(err)
	a.must(a.comparer().All(t.Context()))
	a.exec(`SELECT weir.settle_waiting(entry, 'missed', 'infinity', true) FROM unnest('{jobs,child}'::text[]) entry`)
	a.bills("a 1070")
}

func TestTableBecomesAPartition(t *testing.T) {
	pgtest.Long(t)
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`CREATE TABLE all_jobs ` + columns + ` PARTITION BY RANGE (id); ALTER TABLE all_jobs ATTACH PARTITION jobs DEFAULT;
		INSERT INTO all_jobs VALUES (1, 100)`)
	a.onlyFault("tables.unseen", "public.all_jobs")
	a.must(a.comparer().All(t.Context()))
	a.waits("unrecorded/triggers_missing [] unknown") // and no offer
	a.follow(`table: public.all_jobs, ` + events)
	a.hasFaults()
	a.decide("missed", true)
	a.bills("a 100")
}

func TestNewTenantsSchema(t *testing.T) {
	a := newApp(t, plain+`CREATE SCHEMA acme; CREATE TABLE acme.jobs `+columns)
	a.follow(`table: acme.jobs, ` + events)
	a.exec(`CREATE SCHEMA "New Co"; CREATE TABLE "New Co".jobs ` + columns)
	a.hasFaults() // neither it nor the template in public has rows

	a.exec(`INSERT INTO "New Co".jobs VALUES (1, 300)`)
	a.onlyFault("tables.unfollowed", `"New Co".jobs`)

	t.Log("a migration of that tenant delays no check")
	migration := a.connect()
	_, err := migration.Exec(t.Context(), `BEGIN; LOCK "New Co".jobs`)
	a.must(err)
	_, err = ReadFaults(t.Context(), a.relay)
	a.must(err)
	_, err = migration.Exec(t.Context(), `COMMIT`)
	a.must(err)

	entry := a.settings.Tables["jobs"]
	entry.Table = `"New Co".jobs`
	entry.Meters = map[string]Meter{"sum": {Value: "n", Since: time.Now().Add(-time.Hour)}}
	a.settings.Tables["new_co"] = entry
	_, err = a.settings.Apply(t.Context(), a.owner, false, time.Second)
	a.must(err)
	a.hasFaults()
	a.bills("a 300")
}

func TestNamesakesThatNeedNoEntry(t *testing.T) {
	pgtest.Long(t)
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`CREATE SCHEMA archive; CREATE TABLE archive.jobs AS SELECT *, now() AS archived_at FROM jobs;
		CREATE SCHEMA queue; CREATE TABLE queue.jobs (id int, n int, account text, at timestamptz, ok boolean, args jsonb, worker text);
		CREATE SCHEMA demo; CREATE TABLE demo.jobs ` + columns + `;
		CREATE TEMP TABLE jobs (LIKE jobs);
		INSERT INTO archive.jobs VALUES (1); INSERT INTO queue.jobs VALUES (1); INSERT INTO demo.jobs VALUES (1);
		INSERT INTO pg_temp.jobs VALUES (1)`)
	a.onlyFault("tables.unfollowed", ": demo.jobs")
	a.exec(`COMMENT ON SCHEMA demo IS 'For sales. weir: not billed'`)
	a.hasFaults()
}

func TestTenantsAndArchivesAreToldApart(t *testing.T) {
	a := newApp(t, `CREATE SCHEMA acme; CREATE TABLE acme.jobs `+columns)
	a.follow(`table: acme.jobs, ` + events)
	a.exec(`INSERT INTO acme.jobs VALUES (1, 10); CREATE SCHEMA backup; CREATE TABLE backup.jobs AS TABLE acme.jobs`)
	a.hasFaults()

	a.exec(`CREATE SCHEMA history; CREATE TABLE history.jobs ` + columns + `; INSERT INTO history.jobs VALUES (1, 11);
		CREATE SCHEMA cold; CREATE TABLE cold.jobs AS TABLE acme.jobs`)
	a.onlyFault("tables.unfollowed", ": cold.jobs, history.jobs")
}

// The manual's SQL runs as written. It also replaces the entry of a tenant while others are still followed.
func TestRecipeForASchemaForEachTenant(t *testing.T) {
	recipe, err := os.ReadFile("../../../examples/sql/schema_for_each_tenant.sql")
	if err != nil {
		t.Fatal(err)
	}
	function, trigger, _ := strings.Cut(string(recipe), "\nCREATE TRIGGER")
	const table = `CREATE TABLE requests (id int PRIMARY KEY, tokens int, created_at timestamptz DEFAULT now());`

	a := newApp(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('tokens', 'sum', 'test');
		CREATE SCHEMA c; SET search_path = c;`+table)
	a.follow(`table: c.requests, tenant: "'c'", at: created_at, meters: {sum: {value: tokens}}`)
	a.exec(function)
	application := a.newRole("application")
	for _, tenant := range []string{"a", "b"} {
		a.exec(`CREATE SCHEMA ` + tenant + `; SET search_path = ` + tenant + `;` + table + `CREATE TRIGGER` + trigger +
			`GRANT USAGE ON SCHEMA ` + tenant + ` TO ` + application + `; GRANT ALL ON requests TO ` + application)
	}
	a.exec(`SET ROLE ` + application + `;
		INSERT INTO a.requests VALUES (1, 100), (2, NULL); UPDATE a.requests SET tokens = 130 WHERE id = 1;
		INSERT INTO b.requests VALUES (1, 300); DELETE FROM b.requests; RESET ROLE`)
	a.hasFaults()
	a.bills("a tokens 130, b tokens 300")
}
