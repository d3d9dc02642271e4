package follow

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// hasFaults checks the kinds of weir.trigger_faults, and that each reaches a person.
func (a *app) hasFaults(want ...string) {
	a.Helper()
	a.is(`SELECT fault FROM weir.trigger_faults()`, strings.Join(want, ", "))
	faults, err := ReadFaults(a.Context(), a.owner)
	a.must(err)
	if len(faults.Problems)+len(faults.Warnings) != len(want) {
		a.Fatalf("got %+v, want %q", faults, want)
	}
}

// refuses checks that settings aren't applied, and returns the message from want on.
func (a *app) refuses(entry, want string) string {
	a.Helper()
	a.set(entry)
	_, err := a.settings.Apply(a.Context(), a.owner, true, time.Second)
	if err == nil || !strings.Contains(err.Error(), want) {
		a.Fatalf("got %v, want %q", err, want)
	}
	_, rest, _ := strings.Cut(err.Error(), want)
	return want + rest
}

func (a *app) newRole(name string) string {
	role := a.db.Name() + "_" + name
	a.exec(`CREATE ROLE ` + role)
	a.Cleanup(func() {
		sql := `REASSIGN OWNED BY ` + role + ` TO CURRENT_USER; DROP OWNED BY ` + role + `; DROP ROLE ` + role
		_, err := a.db.Pool().Exec(context.WithoutCancel(a.Context()), sql)
		a.must(err)
	})
	return role
}

func TestLastvalStaysTheApplications(t *testing.T) {
	a := newApp(t, plain+`CREATE SEQUENCE ids START 5001`)
	a.follow(events)
	a.exec(`INSERT INTO jobs VALUES (nextval('ids'), 1, NULL)`)
	a.bills("!invalid")
	a.is(`SELECT lastval()::text`, "5001")
}

func TestTriggersRunAsTheSchemasOwner(t *testing.T) {
	a := newApp(t, plans+chats+`; CREATE FUNCTION rate() RETURNS int LANGUAGE plpgsql AS $$ BEGIN
		ASSERT NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user);
		RETURN (SELECT price FROM public.plans);
	END $$`)
	owner := a.newRole("owner")
	a.exec(`ALTER SCHEMA weir OWNER TO ` + owner)
	entry := `tenant: SELECT team FROM public.chats, at: at, meters: {sum: {value: public.rate() * n}}`

	grants := a.refuses(entry, "GRANT SELECT ON public.chats")
	a.is(`SELECT source FROM weir.followed_meters`, "")
	a.exec(grants)
	a.refuses(entry, "permission denied for table plans")
	a.exec(`GRANT SELECT ON plans TO ` + owner)
	a.follow(entry)
	a.exec(`INSERT INTO jobs VALUES (1, 5), (2, 1); UPDATE jobs SET n = 4 WHERE id = 1; DELETE FROM jobs WHERE id = 2`)
	a.bills("b 10")
	a.hasFaults()

	a.exec(`ALTER FUNCTION weir.table_jobs OWNER TO ` + a.newRole("gone"))
	a.hasFaults("owner", "privileges")
	a.follow(entry)
	a.hasFaults()
	a.exec(`REVOKE SELECT ON chats FROM ` + owner)
	a.hasFaults("privileges")
}

func TestWarningsAtSetUp(t *testing.T) {
	a := newApp(t, plans)
	a.exec(`ALTER TABLE jobs OWNER TO ` + a.newRole("app"))
	a.follow(`tenant: account, rows: counters, meters: {sum: {value: n * (SELECT price FROM public.plans)}}`)
	a.hasFaults("superuser", "today_price")
}

func TestCitextComparesAsInASelect(t *testing.T) {
	a := newApp(t, plain+`CREATE EXTENSION citext; CREATE TABLE chats (id citext PRIMARY KEY, team text);
		INSERT INTO chats VALUES ('A', 'b'); INSERT INTO chats SELECT generate_series(1, 2000);
		ALTER TABLE jobs ALTER account TYPE citext, ADD model text; ANALYZE chats`)
	entry := strings.Replace(lookup, "where: ok", "where: model <> 'free'", 1)
	a.follow(entry)
	a.hasFaults()
	a.exec(`ALTER TABLE jobs ALTER model TYPE citext`)
	a.hasFaults("altered")
	a.follow(entry)
	a.hasFaults()

	a.session = a.connect()
	a.exec(`BEGIN; INSERT INTO jobs (id, n, model) VALUES (1, 100, 'large'), (2, 400, 'FREE');
		INSERT INTO jobs (id, n, model) VALUES (3, 500, 'Free')`)
	a.is(`SELECT seq_scan::text FROM pg_stat_xact_user_tables WHERE relname = 'chats'`, "0")
	a.exec(`COMMIT`)
	a.compare()
	a.bills("b 100")

	a.settings.Customers = `SELECT team AS tenant_key, 'cus_1' AS customer FROM public.chats WHERE id = 'a'`
	a.follow(entry)
	a.is(`SELECT tenant_key FROM weir.who_pays`, "b")
}

func TestCitextThatCantBeCompared(t *testing.T) {
	a := newApp(t, plain+`CREATE EXTENSION citext;
		CREATE FUNCTION paid(model citext) RETURNS boolean LANGUAGE sql AS $$ SELECT model <> 'free' $$`)
	const entry = `tenant: account, at: at, where: prompt IS DISTINCT FROM 'free', meters: {sum: {value: n}}`
	a.follow(entry)
	a.exec(`ALTER TABLE jobs ALTER prompt TYPE citext`)
	a.follow(entry)
	a.hasFaults("misread")
	a.refuses(strings.Replace(entry, "free", "trial", 1), "IS DISTINCT FROM")
	a.refuses(`tenant: account, at: at, where: public.paid(prompt), meters: {sum: {value: n}}`, "search_path")
	a.refuses(`tenant: account, at: at, meters: {unique: {key: prompt}}`, "lower(column)")
}

func TestVirtualColumn(t *testing.T) {
	url := pgtest.Cluster(t, postgres.Options{Binaries: pgtest.Majors(t, 18)[0], NoFsync: true}).URL("postgres")
	a := &app{T: t, settings: Settings{Meters: map[string]count.Meter{"sum": {Aggregate: "sum"}}}}
	a.must(migrations.Up(t.Context(), url))
	a.owner = pgtest.Open(t, url, nil)
	a.relay = relaytest.Open(t, url)
	a.session = a.connectTo(url)
	a.exec(plain + `ALTER TABLE jobs ADD total int GENERATED ALWAYS AS (n * 10);
		INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('sum', 'sum', 'test')`)

	const entry = `tenant: account, at: at, where: jobs.total > 10, meters: {sum: {value: total}}`
	a.follow(entry)
	a.exec(`INSERT INTO jobs VALUES (1, 90); INSERT INTO jobs VALUES (2, 20), (3, 1); UPDATE jobs SET n = 10 WHERE id = 2`)
	a.bills("a 1000")
	a.hasFaults()

	a.exec(`ALTER TABLE jobs ALTER total SET EXPRESSION AS (n * 20)`)
	a.hasFaults("altered")
	a.follow(entry)
	a.exec(`INSERT INTO jobs VALUES (4, 1)`)
	a.bills("a 1020")
	a.refuses(`tenant: account, at: at, meters: {sum: {value: "to_jsonb(jobs) ->> 'total'"}}`, "whole row")
}

// A relay gives a running row to its parent's new tenant behind the application's snapshot.
func TestRelayFailsNoWriteWithASnapshot(t *testing.T) {
	for level, write := range map[string]string{
		"REPEATABLE READ": `UPDATE jobs SET n = 2; UPDATE jobs SET ended = now()`,
		"SERIALIZABLE":    `UPDATE jobs SET n = 2; DELETE FROM jobs`,
	} {
		t.Run(level, func(t *testing.T) {
			a := newApp(t, plain+chats)
			a.follow(runs)
			a.exec(`INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '9h'); UPDATE chats SET team = 'c'`)
			a.exec(`BEGIN ISOLATION LEVEL ` + level + `; TABLE jobs`)
			a.upkeep()
			a.exec(write + `; COMMIT`)
			a.upkeep()
			a.bills("b 9")
			a.is(`SELECT reason FROM weir.waiting_usage`, "")
			a.is(`SELECT key FROM weir.usage GROUP BY key HAVING min(value) > 0`, "") // nothing runs on
		})
	}
}

// followedAt returns an application whose table is followed in an earlier version of the schema.
func followedAt(t *testing.T, version int64, tables string) *app {
	t.Parallel()
	a := appOn(t, pgtest.AtVersion(t, version), tables)
	a.set("time_zone: UTC, " + events) // version 118 needs a zone
	a.exec(a.settings.SQL())           // Apply needs today's schema
	return a
}

// Release 0.12.0 had no weir.deleted_rows, so the schema's owner had no privilege on it.
func TestUpgradeLetsTheSchemasOwnerNoteDeletions(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	a := appOn(t, pgtest.AtVersion(t, 130), plain)
	owner := a.newRole("owner")
	a.exec(`ALTER SCHEMA weir OWNER TO ` + owner + `; GRANT ALL ON ALL TABLES IN SCHEMA weir TO ` + owner +
		`; GRANT ALL ON ALL SEQUENCES IN SCHEMA weir TO ` + owner + `; GRANT ALL ON ALL FUNCTIONS IN SCHEMA weir TO ` + owner +
		`; GRANT ALL ON jobs TO ` + owner)
	a.set(events)
	a.exec(a.settings.SQL())
	a.exec(`INSERT INTO jobs VALUES (1, 5)`)
	a.must(migrations.Up(t.Context(), a.db.URL()))
	a.exec(`DELETE FROM jobs`)
	a.is(`SELECT count(*)::text FROM weir.deleted_rows`, "1")
	a.hasFaults()
}

// The migration renews the triggers of release 0.5.0, also for a session that has run them, and reads what they stored.
func TestUpgradeRenewsTriggers(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	a := appOn(t, pgtest.AtVersion(t, 83), plain+chats)
	a.set("time_zone: UTC, " + runs) // that release always wrote a zone
	a.exec(a.settings.SQL())         // Apply needs today's schema
	a.exec(`INSERT INTO jobs SELECT generate_series(1, 2), 1, 'a', now() - interval '9h'`)
	a.exec(`UPDATE jobs SET ended = at + '2h' WHERE id = 1`)

	a.must(migrations.Up(t.Context(), a.db.URL()))
	a.exec(`UPDATE jobs SET ended = at + '3h' WHERE id = 1; UPDATE chats SET team = 'c'`)
	a.upkeep()
	a.bills("b 12")
	a.is(`SELECT min(tenant_key) FROM weir.usage GROUP BY key HAVING min(value) > 0`, "c")
	a.hasFaults()
}
