package cli

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// reader follows the guide in an empty folder. Only the database and the ports are the test's.
type reader struct {
	*shell
	db *pgtest.DB
}

func newReader(t *testing.T) reader {
	db := pgtest.New(t)
	s := newShell(t, "WEIR_REPLICATION_SLOT="+db.Name(), "WEIR_HTTP_LISTEN=127.0.0.1:"+freePort(t))
	return reader{shell: s, db: db}
}

// follow runs the steps in one shell, and returns its output.
func (r reader) follow(steps ...block) string {
	r.t.Helper()
	address := "127.0.0.1:" + freePort(r.t)
	local := strings.NewReplacer(
		"postgres://localhost/app", "'"+r.db.URL()+"'",
		"weir sandbox", "weir sandbox --listen "+address,
		"127.0.0.1:12111", address,
	)
	script := `set -e
trap 'kill $(jobs -p); wait' EXIT
psql() { command psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 '` + libpqURL(r.t, r.db) + `'; }
`
	for _, step := range steps {
		switch step.language {
		case "yaml":
			script += "(umask 077; cat >weir.yaml) <<'YAML'\n" + step.text + "YAML\n"
		case "sql":
			script += "psql <<'SQL'\n" + step.text + "SQL\n"
		case "sh":
			script += local.Replace(step.text)
		}
	}
	return r.paste(script)
}

// billed checks what the provider has accepted for each customer and meter.
func (r reader) billed(want string) {
	r.t.Helper()
	var got string
	err := r.db.Pool().QueryRow(r.t.Context(), `
		SELECT coalesce(string_agg(name || ' ' || total, ', ' ORDER BY name COLLATE "C"), '')
		  FROM (SELECT concat(payload->>'customer', ' ', payload->>'meter'), sum((payload->>'value')::numeric)
		          FROM weir.items
		         WHERE state IN ('accepted', 'confirmed')
		         GROUP BY 1) totals (name, total)`).Scan(&got)
	if err != nil || got != want {
		r.t.Errorf("billed %q (%v), want %q", got, err, want)
	}
}

func textOf(path string) string {
	text, err := os.ReadFile(path)
	must(err)
	return string(text)
}

func tutorial(t *testing.T) []block { return blocks(t, repository+"/docs/billing/tutorial.md", "") }

// The tutorial leads to a checked invoice with the installed program, prints what it says, and makes the files of
// examples/saas.
func TestTutorial(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	r := newReader(t)
	must(os.Remove(r.dir + "/bin/weir"))
	install := exec.CommandContext(t.Context(), "go", "install", "./cmd/weir")
	install.Dir = repository
	install.Env = append(os.Environ(), "GOBIN="+r.dir+"/bin")
	if output, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	steps := tutorial(t)
	output := r.follow(append(steps, block{language: "sh", text: "weir doctor\n"})...)
	t.Log(output)
	r.billed("cus_Q1 input_tokens 1734, cus_Q1 output_tokens 420")

	const example = "/examples/saas/"
	printed := []string{textOf(repository + example + "weir.yaml")}
	for _, step := range steps {
		if step.language == "text" {
			printed = append(printed, strings.Split(step.text, "…")...)
		}
	}
	for _, want := range printed {
		if !strings.Contains(output, strings.TrimSpace(want)) {
			t.Errorf("the output lacks:\n%s", want)
		}
	}
	if textOf(repository+example+"schema.sql") != steps[0].text {
		t.Error("the tutorial and examples/saas have different tables")
	}
}

// Both quick starts and the guide's other examples for development work in their order, in one shell and on the same
// ports. They log no error, and leave nothing running. TestGuideInProduction has the other pages.
func TestGuide(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newReader(t).open()
	s.followQuickStart(t)

	for _, page := range []string{"tutorial.md", "recording.md", "customers.md", "testing.md"} {
		s.db.Pool().Reset() // a clone needs the database for itself
		s.follow(blocks(t, repository+"/docs/billing/"+page, "")...)
	}
	s.billed("cus_Q1 input_tokens 1734, cus_Q1 output_tokens 420, cus_Qa81 tokens 1984")
	s.run(`test -z "$(jobs -rp)"`)
	finds(t, s.db, `SELECT count(*)::text FROM pg_replication_slots WHERE database = current_database()`, "0")
	if strings.Contains(s.said.String(), "level=ERROR") {
		t.Error("an error was logged")
	}
}

// With the guide's trigger, the latest level is the number of members, however their changes overlap.
func TestGuideSeats(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, tutorial(t)[0].text+textOf(repository+"/examples/sql/seats.sql"))
	var sessions sync.WaitGroup
	for range 4 {
		sessions.Go(func() {
			for range 10 {
				_, err := db.Pool().Exec(t.Context(), `INSERT INTO members (account_id) VALUES (1), (1), (1), (1);
					UPDATE members SET account_id = 2 WHERE id = lastval();
					INSERT INTO members (account_id) VALUES (1); DELETE FROM members WHERE id = lastval()`)
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	sessions.Wait()
	finds(t, db, `SELECT DISTINCT ON (tenant_key) value::text FROM weir.usage ORDER BY tenant_key, at DESC`, "120 40")
}
