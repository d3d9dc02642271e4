package cli

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const payingTeamSQL = `CREATE TABLE teams (id int PRIMARY KEY, slug text UNIQUE, stripe_customer_id text);
	INSERT INTO teams VALUES (1, 'acme', 'cus_1'), (2, 'hobby', NULL);`

// weir init shows what its proposal would have billed, and applies none whose rows find no tenant.
func TestInitTriesItsProposal(t *testing.T) {
	pgtest.Long(t)
	c, db, _ := withTables(t, payingTeamSQL+`
		CREATE TABLE calls (workspace text, region text, tokens int, has_started bool, created_at timestamptz);
		INSERT INTO calls VALUES ('acme', 'eu', 294, true, now()), ('acme', 'eu', 125, false, now()),
			('hobby', 'eu', 7, true, now()), ('gone', 'eu', 7, true, now())`, "")
	initWith := func(args ...string) []string {
		return append([]string{"init", "--old-job=no", "--table=calls", "--customer=teams.stripe_customer_id"}, args...)
	}
	t.Log(c.run(initWith("--tenant=region")...).wants(exitOK, "NOBODY WOULD BE BILLED", `such as "eu"`).stdout)
	c.run(initWith("--tenant=region", "--apply")...).wants(exitFailed, "nobody would be billed", "--allow-no-bills")
	finds(t, db, `SELECT tgname::text FROM pg_trigger WHERE tgrelid = 'calls'::regclass`, "")

	t.Log(c.run(initWith("--tenant=workspace")...).
		wants(exitOK, "cus_1     419", "No customer was found for 2 of 4 rows", "--where has_started").stdout)
	c.run(initWith("--tenant=workspace", "--where=tokens > 299", "--apply", "--allow-no-bills")...).wants(exitOK)
	db.Exec(t, `INSERT INTO calls VALUES ('acme', 'eu', 300, true, now())`)
	c.run("test", "billed", "--json").wants(exitOK, "cus_1", `"300"`)
}

// The settings that weir init writes for a job's readings bill a deleted volume only until its last reading expires.
func TestInitBillsReadings(t *testing.T) {
	pgtest.Long(t)
	c, _, _ := withTables(t, payingTeamSQL+`
		CREATE TABLE volume_sizes (id serial PRIMARY KEY, team_id int NOT NULL, volume_id int, size_gb int, taken_at timestamptz);
		INSERT INTO volume_sizes (team_id, volume_id, size_gb, taken_at)
		SELECT 1, v, 10 * v, date_trunc('hour', now()) - n * interval '2 hours'
		  FROM generate_series(1, 2) v, generate_series(5 * v, 20) n`, "")
	// 10 for 30 hours and 20 for 20, and each for 4 more. The trial says what is then billed.
	c.run("init", "--old-job=no", "--apply", "--since=2020-01-01").wants(exitOK, "expire_after: 4h", "cus_1     820")
	c.run("test", "billed", "--json").wants(exitOK, `"820"`)
}
