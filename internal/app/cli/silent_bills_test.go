package cli

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	callsTable    = `CREATE TABLE calls (id int PRIMARY KEY, body jsonb, account text DEFAULT 'cus_1', at timestamptz DEFAULT now())`
	callsSettings = `usage: {meters: {tokens: {}}, tables: {calls: {tenant: account, at: at, meters: {tokens: {value: "(body ->> 'n')::int"`
)

// followCalls follows a table that has some rows already.
func followCalls(t *testing.T, earlierRows int) (*cli, *pgtest.DB) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	configure(t, c, callsSettings+"}}}}}\n")
	db.Exec(t, callsTable)
	db.Exec(t, `INSERT INTO calls (id) SELECT -generate_series(1, $1)`, earlierRows)
	c.run("migrate", "up").wants(exitOK)
	return c, db
}

func TestAuditShowsWhatTheTableHides(t *testing.T) {
	c, db := followCalls(t, 0)
	db.Exec(t, `INSERT INTO calls (id, body, at)
		SELECT i, CASE WHEN i > 60 AND i % 3 = 0 THEN jsonb '{"tokens": 10}' ELSE '{"n": 10}' END, now() - (150 - i) * interval '10 min'
		  FROM generate_series(1, 150) i`)
	db.Exec(t, `DELETE FROM calls WHERE id <= 4`)
	c.run("usage", "audit", "--compare").wants(exitFindings, "30 new rows without a quantity", "deleted rows stay billed for 40")

	dismiss := []string{"usage", "settle", "--table", "calls", "--why", "stopped", "--dismiss"}
	c.run("run", "--once").wants(exitOK) // or doctor fails for usage that nobody counts
	c.run("doctor").wants(exitFindings, "weir usage settle --table calls --why stopped --dismiss")
	c.run(dismiss...).wants(exitOK, "none in 30 rows", "ends the warning")
	var preview struct{ Token string }
	c.run(append(dismiss, "--json")...).wants(exitOK).json(&preview)
	c.run(append(dismiss, "--yes", "--token", preview.Token, "--reason", "free calls")...).wants(exitOK)
	c.run("usage", "audit", "--compare").wants(exitOK, "agrees; deleted rows")

	db.Exec(t, `CREATE TABLE calls_2027 () INHERITS (calls)`)
	c.run("usage", "audit").wants(exitFindings, "public.calls_2027")
	c.run("doctor").wants(exitFindings, "NO INHERIT")
}

func TestMigrateUpNamesTheRowThatHoldsItBack(t *testing.T) {
	c, db := followCalls(t, 1)
	db.Exec(t, `INSERT INTO calls VALUES (7, '{"n": "many"}')`)
	configure(t, c, callsSettings+", since: 2020-01-01T00:00:00Z}}}}}\n")
	for range 2 {
		c.run("migrate", "up").wants(exitOK, "can't read the existing rows", "calls:7")
	}
}
