package cli

import (
	"testing"

	"github.com/weir-relay/weir/internal/core/action"
)

func TestLikelyOverchargeIsDismissed(t *testing.T) {
	c, db, edit := withTables(t, `CREATE TABLE calls (id serial PRIMARY KEY, team text, n int, at timestamptz)`, `
usage:
  meters: {n: {}}
  tables: {calls: {tenant: team, at: at, meters: {n: {value: n}}}}`)
	c.run("migrate", "up").wants(exitOK)
	db.Exec(t, `INSERT INTO calls VALUES (1, 'cus_1', 300, now())`)
	edit("value: n", "value: n / 100")
	t.Log(c.run("migrate", "up").wants(exitOK, "Warning: 300 of", "--why earlier_settings --dismiss").stdout)

	settle := func(more ...string) []string {
		return append([]string{"usage", "settle", "--table=calls", "--why=earlier_settings"}, more...)
	}
	c.run(settle()...).wants(exitUsage, "needs --dismiss")
	var preview action.Outcome
	c.run(settle("--dismiss", "--json")...).json(&preview)
	t.Log(c.run(settle("--dismiss", "--yes", "--token", preview.Token, "--actor=ada", "--reason=a new price")...).
		wants(exitOK, "300 of n stay billed", "is dismissed").stdout)
	finds(t, db, `SELECT reason FROM weir.acts`, "a new price")
	c.run(settle("--dismiss")...).wants(exitUsage, "no such warning")
}
