package cli

import (
	"context"
	"net/url"
	"slices"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The relay's role may not read the table.
func TestRelayComparesATable(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	configure(t, c, "usage: {meters: {tokens: {}}, tables: {calls: {tenant: account, at: at, meters: {tokens: {}}}}}\n")
	db.Exec(t, `CREATE TABLE calls (id int PRIMARY KEY, tokens int, account text DEFAULT 'cus_1', at timestamptz DEFAULT now())`)
	c.run("migrate", "up").wants(exitOK)

	role := db.Name() + "_relay"
	c.run("migrate", "roles", "--producer=", "--operator=", "--reader=", "--consumer=", "--relay", role).wants(exitOK)
	t.Cleanup(func() {
		if _, err := db.Pool().Exec(context.WithoutCancel(t.Context()), `DROP OWNED BY `+role+`; DROP ROLE `+role); err != nil {
			t.Error(err)
		}
	})
	db.Exec(t, `ALTER ROLE `+role+` LOGIN PASSWORD 'secret'`)
	u, err := url.Parse(db.URL())
	must(err)
	u.User = url.UserPassword(role, "secret")
	relay := newCLI(t, override(slices.Clone(c.env), way(t, u.String()))...)

	db.Exec(t, `INSERT INTO calls SELECT generate_series(1, 6), 1000`)
	db.Exec(t, `WITH moved AS (DELETE FROM calls WHERE id > 2 RETURNING *) INSERT INTO calls TABLE moved`)
	relay.run("usage", "audit", "--json").wants(exitOK, `"compared_at": null`)
	relay.run("run", "--once", "--flush").wants(exitOK)
	bills(t, stripe, "tokens 6000")
	relay.run("usage", "audit", "--json").wants(exitOK, `"taken_back": "4000"`)
	relay.run("explain", "cus_1", "--json").wants(exitOK, `"verdict": "agrees"`)
	relay.run("usage", "repeats").wants(exitOK, "calls:3", "4000")

	var preview struct{ Token string }
	rebill := []string{"usage", "rebill", "--table=calls", "--key=calls:3", "--json"}
	relay.run(rebill...).wants(exitOK).json(&preview)
	relay.run(append(rebill, "--yes", "--token", preview.Token, "--reason", "used twice")...).wants(exitOK)

	db.Exec(t, `ALTER TABLE calls ALTER tokens TYPE int USING tokens + 1`)
	relay.run("usage", "audit", "--compare", "--json").wants(exitFindings, `"waiting": 5`)
	relay.run("run", "--once", "--flush").wants(exitOK)
	bills(t, stripe, "tokens 7000")
}
