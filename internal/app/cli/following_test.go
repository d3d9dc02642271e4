package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// attachedByInit is what weir init of release 0.4.0 has written.
const attachedByInit = `usage:
  customers_from: public.weir_customers
  meters:
    # weir init --table public.requests
    input_tokens: {}
`

func finds(t *testing.T, db *pgtest.DB, sql, want string) {
	t.Helper()
	got, err := fetch.Values[string](t.Context(), db.Pool(), "check", sql)
	if err != nil || strings.Join(got, " ") != want {
		t.Errorf("%s: got %q (%v), want %q", sql, got, err, want)
	}
}

// withTables returns the commands for an application's database, and a function that edits their settings.
func withTables(t *testing.T, tables, settings string) (*cli, *pgtest.DB, func(old, new string)) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, tables)
	file := t.TempDir() + "/weir.yaml"
	must(os.WriteFile(file, []byte(settings), 0o600))
	c := newCLI(t, append(way(t, db.URL()), "WEIR_CONFIG="+file, "WEIR_STRIPE_URL=http://127.0.0.1:1")...)
	return c, db, func(old, new string) {
		must(os.WriteFile(file, []byte(strings.Replace(textOf(file), old, new, 1)), 0o600))
	}
}

func confirmMigration(c *cli, preview ...string) {
	var u Upgrade
	c.run("migrate", "up").wants(exitFindings, preview...)
	c.run("migrate", "up", "--json").json(&u)
	c.run("migrate", "up", "--yes", "--token", u.Token).wants(exitOK, "Applied")
}

// The page's settings reach a database through the printed SQL, and later edits through weir migrate up.
func TestSettingsSayWhatIsBilled(t *testing.T) {
	page := blocks(t, repository+"/docs/billing/following.md", "")[0].text
	c, db, edit := withTables(t, `CREATE TABLE chats AS SELECT 1 AS id, 'cus_1' AS account_id;
		CREATE TABLE messages (chat_id int, input_tokens int, output_tokens int, refunded bool, created_at timestamptz)`, page)
	const message = `INSERT INTO messages VALUES (1, 400, 100, false, now() - interval '1d')`
	c.run("doctor", "--offline").wants(exitFindings, "usage.tables.messages.meters.tokens hasn't been applied")
	db.Exec(t, c.run("migrate", "sql").wants(exitOK).stdout)
	db.Exec(t, message)
	var u Upgrade
	if c.run("migrate", "up", "--json").wants(exitOK).json(&u); len(u.Settings) > 0 {
		t.Errorf("the SQL has left out %q", u.Settings)
	}
	c.run("usage", "attach", "public.messages").wants(exitFailed, "twice")

	edit("input_tokens + ", "")
	edit("tokens: {}", "tokens: {}\n    images: {}")
	c.run("doctor", "--offline").wants(exitFindings, "differs from the setting usage.tables.messages", "so far: images")
	c.run("migrate", "up").wants(exitOK, "Applied")
	db.Exec(t, `SET LOCAL session_replication_role = replica;`+message)
	c.run("test", "billed").wants(exitFindings, "500", "--table messages --why loaded")
	settle := strings.Fields("usage settle --table messages --why loaded --json")
	c.run(settle...).wants(exitOK).json(&u)
	c.run(append(settle, "--yes", "--token", u.Token, "--reason", "owed")...).wants(exitOK)

	newCLI(t, way(t, db.URL())...).run("migrate", "up").wants(exitOK)
	db.Exec(t, message)
	edit(strings.Replace(page[:strings.LastIndex(page, "  meters:")], "input_tokens + ", "", 1), "usage:\n  tables: {}\n")
	if _, err := db.Pool().Exec(t.Context(), c.run("migrate", "sql").stdout); err == nil {
		t.Error("the SQL removes a table without a confirmation")
	}
	confirmMigration(c, "Stop billing tokens from public.messages")
	db.Exec(t, message)
	c.run("test", "billed").wants(exitOK, "700")

	edit("images: {}", "a: {aggregate: last, repeat: false}\n    b: {aggregate: last, repeat: false, event: a}\n    messages: {aggregate: unique}")
	c.run("migrate", "up").wants(exitOK, "QUESTION", "a different value for the setting event")
	c.run("usage", "attach", "public.messages").wants(exitFailed, "--map key=")
}

// The steps of docs/billing/changing.md bill nothing again, and lose no row that arrives between a migration and its settings.
func TestChangingPage(t *testing.T) {
	pgtest.Long(t)
	c, db, edit := withTables(t, tutorial(t)[0].text, textOf(repository+"/examples/saas/weir.yaml"))
	c.run("migrate", "up").wants(exitOK)
	db.Exec(t, `INSERT INTO requests (account_id, input_tokens, output_tokens) VALUES (1, 1634, 0)`)
	meter := "input_tokens:\n          value: input_tokens\n"
	for _, step := range blocks(t, repository+"/docs/billing/changing.md", "") {
		if step.language == "yaml" {
			edit(meter, step.text)
			meter = step.text
			c.run("migrate", "up").wants(exitOK, "Applied")
			continue
		}
		db.Exec(t, step.text)
		if strings.Contains(step.text, "RENAME") {
			db.Exec(t, `INSERT INTO requests (account_id, prompt_tokens, output_tokens) VALUES (1, 100, 0)`)
		}
	}
	db.Exec(t, `INSERT INTO requests (account_id, tokens_in, output_tokens) VALUES (1, 6, 0)`)
	c.run("test", "billed", "--json").wants(exitOK, `"1740"`)
}

// A conversion keeps the edits of the view, and bills a row that was completed after weir had read it.
func TestInitConverts(t *testing.T) {
	pgtest.Long(t)
	c, db, _ := withTables(t, tutorial(t)[0].text, attachedByInit)
	db.Exec(t, `CREATE VIEW weir_customers AS SELECT id AS tenant_key, 'cus_Own' AS customer FROM accounts`)
	c.run("migrate", "up").wants(exitOK)
	c.run(strings.Fields("usage attach public.requests --map tenant_key=account_id --map at=created_at --meter input_tokens --apply")...).
		wants(exitOK)
	db.Exec(t, `INSERT INTO requests VALUES (1, 1, '', 100, 0)`)
	c.run("test", "billed").wants(exitOK, "100")
	db.Exec(t, `UPDATE requests SET input_tokens = 1100`)
	setUp := []string{"init", "--table=requests", "--meter=input_tokens", "--old-job=no", "--apply"}
	c.run(setUp...).wants(exitUsage, "add --convert")
	c.run(append(setUp, "--convert")...).wants(exitOK, "previews")
	confirmMigration(c, "Convert the attachment requests", "cus_Own")
	db.Exec(t, `ALTER TABLE accounts ALTER id TYPE int; UPDATE requests SET input_tokens = 1107`)
	c.run("test", "billed").wants(exitOK, "cus_Own", "1107")
	finds(t, db, `SELECT viewname::text FROM pg_views WHERE schemaname = 'public' OR viewname ~ '^source'`, "")
	c.run("migrate", "remove", "--lose-unsent").wants(exitOK, "trigger weir_requests_insert")
}

// A script for release 0.4.0 may date its rows by their latest change, detach the table, and set it up again.
func TestInitThenDetach(t *testing.T) {
	pgtest.Long(t)
	c, db, _ := withTables(t, `CREATE TABLE calls (stripe_customer_id text, tokens int, updated_at timestamptz);
		CREATE TABLE seats (LIKE calls)`, "")
	const call = `INSERT INTO calls VALUES ('cus_1', 700, now())`
	calls := []string{"init", "--old-job=no", "--apply", "--table=calls", "--at=updated_at"}
	c.run(calls...).wants(exitOK, "rows: counters")
	c.run(calls...).wants(exitOK)
	db.Exec(t, call+`; UPDATE calls SET updated_at = now() + '1s'`)
	c.run("usage", "detach", "calls", "--apply").wants(exitOK, "no longer count")
	c.run("migrate", "up").wants(exitOK)
	db.Exec(t, call)
	c.run(calls...).wants(exitOK)
	c.run("init", "--old-job=no", "--apply", "--table=seats", "--at=updated_at", "--meter=seats=tokens").wants(exitOK)
	db.Exec(t, call+`; ALTER TABLE calls RENAME tokens TO n;`+call)
	c.run("usage", "detach", "calls").wants(exitFailed, "--lose-uncounted")
	db.Exec(t, c.run("usage", "detach", "calls", "--lose-uncounted").wants(exitOK).stdout)
	db.Exec(t, call+`; INSERT INTO seats VALUES ('cus_1', 3, now())`)
	finds(t, db, `SELECT value::text FROM weir.usage ORDER BY xact`, "700 700 3")
	finds(t, db, `SELECT tgname::text FROM pg_trigger WHERE tgrelid = 'calls'::regclass`, "")
}

// Django defers its foreign keys, so a row may come before its parent.
func TestRelayFindsALateParent(t *testing.T) {
	pgtest.Long(t)
	c, db, _ := withTables(t, `CREATE TABLE chats (id int PRIMARY KEY, account_id text);
		CREATE TABLE messages (chat_id int REFERENCES chats DEFERRABLE INITIALLY DEFERRED, input_tokens int,
			output_tokens int, refunded bool, created_at timestamptz)`,
		blocks(t, repository+"/docs/billing/following.md", "")[0].text)
	c.run("migrate", "up").wants(exitOK)
	db.Exec(t, `INSERT INTO messages VALUES (1, 400, 100, false, now()); INSERT INTO chats VALUES (1, 'cus_1')`)
	c.run("test", "billed").wants(exitOK, "cus_1", "500")
	db.Exec(t, `INSERT INTO messages VALUES (NULL, 400, 100, false, now())`)
	c.run("test", "billed").wants(exitFindings, "lack a tenant")
}

func TestInitFindsCountersSpansAndNames(t *testing.T) {
	pgtest.Long(t)
	c, db, _ := withTables(t, `
		CREATE TABLE teams (id int PRIMARY KEY, name text, stripe_customer_id text, deleted_at timestamptz);
		CREATE TABLE daily_usage (team_id int NOT NULL, day date, requests int, PRIMARY KEY (team_id, day));
		CREATE TABLE machines (id int PRIMARY KEY, team_id int, started_at timestamptz, stopped_at timestamptz);
		INSERT INTO teams VALUES (1, 'Acme', 'cus_1', NULL), (2, 'Gone', 'cus_1', now())`, "")
	c.run("init", "--old-job=no", "--apply", "--time-zone=UTC").wants(exitOK, "rows: counters")
	c.run("init", "--old-job=no", "--apply", "--table=machines", "--until=stopped_at", "--meter=hours=1").wants(exitOK)
	db.Exec(t, `INSERT INTO daily_usage SELECT id, now(), 2 FROM teams; UPDATE daily_usage SET requests = 1000;
		INSERT INTO machines SELECT 1, 1, h - interval '20h', h - interval '3h' FROM date_trunc('hour', now()) h`)
	c.run("test", "billed", "--json").wants(exitOK, `"1000"`, `"17"`)
	c.run("explain", "ACME", "--json").wants(exitOK, "cus_1", `"Acme"`)
}

// Each program creates its tables, runs weir init, and finds no difference. It then retypes and renames a billed
// column, and asserts a bill in a transaction with the guide's query.
func TestFrameworksNeedNoPatch(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for file, p := range map[string]struct{ run, probe string }{
		"rails.rb":        {run: "/usr/bin/ruby", probe: "-ractive_record -rpg -e1"},
		"with_django.py":  {run: "/usr/bin/python3", probe: "-c 'import django, psycopg2'"},
		"with_alembic.py": {run: "/usr/bin/python3", probe: "-c 'import alembic, psycopg2'"},
		"drizzle.sh":      {run: "bash", probe: "-c 'command -v npm'"},
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			if file == "drizzle.sh" && effort.Pick(true, false) {
				t.Skip("runs only with WEIR_TEST_FULL, since it installs Drizzle from npm")
			}
			probe := exec.CommandContext(t.Context(), "bash", "-c", p.run+" "+p.probe)
			if out, err := probe.CombinedOutput(); err != nil {
				t.Skipf("needs packages of Debian, which .ci/producers installs: %s", out)
			}
			db := pgtest.Migrated(t)
			path, err := filepath.Abs(repository + "/internal/app/cli/testdata/frameworks/" + file)
			must(err)
			s := newShell(t, "WEIR_DATABASE_URL="+db.URL(), "DATABASE_URL="+libpqURL(t, db),
				"WEIR_STRIPE_URL=http://127.0.0.1:1",
				"INIT=weir init --old-job no --apply",
				"DEPLOY=sed -i 's/value: input_tokens/value: tokens/' weir.yaml && weir migrate up",
				"BILL="+blocks(t, repository+"/docs/billing/testing.md", "## Your application's tests")[0].text)
			if file == "drizzle.sh" {
				install := exec.CommandContext(t.Context(), "npm", "install", "--prefix", s.dir, "--no-audit",
					"drizzle-kit@0.31.11", "drizzle-orm@0.45.4", "pg@8")
				if out, err := install.CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}
			s.paste(p.run + " '" + path + "'")
			finds(t, db, `SELECT sum(value)::text FROM weir.usage`, "5000000007")
		})
	}
}
