package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// examples/marks/README.md leads from a table of the application's to a bill, as its steps stand there. Only the database, the port
// and Stripe are the test's.
func TestUsageSteps(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	c := newCLI(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	s := newShell(t, append(c.env, "WEIR_DATABASE_URL="+db.URL(), "WEIR_REPLICATION_SLOT="+db.Name(), "WEIR_HTTP_LISTEN=127.0.0.1:"+freePort(t))...)
	script := `set -e
trap 'kill $(jobs -p); wait' EXIT
psql() { command psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 '` + libpqURL(t, db) + `'; }
`
	for _, step := range blocks(t, repository+"/examples/marks/README.md", "## Attach a table") {
		switch step.language {
		case "sql":
			script += "psql <<'SQL'\n" + step.text + "SQL\n"
		case "yaml":
			if err := os.WriteFile(filepath.Join(s.dir, "weir.yaml"), []byte(step.text), 0o600); err != nil {
				t.Fatal(err)
			}
		default:
			script += step.text
		}
	}
	script += `until weir list --tenant cus_Q1 | grep -q accepted; do sleep 0.1; done`
	output := s.paste(script)
	if usage := stripe.Usage(); len(usage) != 1 || usage[0].Value.String() != "1734" {
		t.Errorf("Stripe bills %+v:\n%s", usage, output)
	}
	for _, want := range []string{"New rows of public.requests are now counted", "tokens  tokens  2     1734   1734", "agrees"} {
		if !strings.Contains(output, want) {
			t.Errorf("want %q in\n%s", want, output)
		}
	}
}

// Each kind of drift reaches a person in every way that docs/billing/usage.md names, and the runbook's statements end it.
func TestUsageDriftIsTold(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	mends := blocks(t, repository+"/docs/runbook.md", "### `usage` and `lost`")
	for name, test := range map[string]struct{ cause, told, mend, counted string }{
		"a proof has failed": {`UPDATE weir.usage_partitions SET rows = 1, drift = '2 rows are there'`,
			"weir.usage_default: 2 rows are there", `UPDATE weir.usage_partitions SET rows = 0`, "0"},
		"ids of another server": {`INSERT INTO weir.usage (tenant_key, meter, xact) VALUES ('cus_1', 'tokens', '3000000000')`,
			"weir.usage: some rows aren't counted", mends[0].text, "1"},
		"a partition is detached": {`CREATE TABLE weir.usage_3 (); INSERT INTO weir.usage_partitions (name, lo, hi) VALUES ('usage_3', '3', '4')`,
			"weir.usage_3: somebody has removed", mends[1].text, "0"},
	} {
		t.Run(name, func(t *testing.T) {
			c, db := onDatabase(t)
			withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
			configure(t, c, `usage: {meters: {tokens: {}}}`)
			db.Exec(t, test.cause)
			c.run("run", "--once").wants(exitFailed, test.told, "docs/runbook.md#usage-and-lost")
			c.run("usage", "status").wants(exitOK, "DRIFT in "+test.told)
			c.run("doctor").wants(exitFindings, test.told)
			db.Exec(t, test.mend)
			c.run("run", "--once").wants(exitOK)
			c.run("usage", "status").wants(exitOK, test.counted+" rows are counted")
		})
	}
}

// Whoever has dropped an attached table is told to detach it, and can.
func TestDroppedTableIsDetached(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, `CREATE TABLE public.requests (account text, at timestamptz)`)
	c.run("usage", "attach", "public.requests", "--name", "api", "--map", "tenant_key=account", "--apply").wants(exitOK)
	db.Exec(t, `DROP TABLE public.requests CASCADE`)
	c.run("usage", "status").wants(exitOK, "detach the table")
	c.run("usage", "detach", "api", "--apply").wants(exitFailed, "--lose-uncounted")
	c.run("usage", "detach", "api", "--lose-uncounted", "--apply").wants(exitOK)
	if r := c.run("usage", "status").wants(exitOK); strings.Contains(r.stdout, "api") {
		t.Error("it is still attached")
	}
}
