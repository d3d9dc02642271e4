package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// tryPage takes the settings of a page in docs/destinations, and the program of the same name in examples/consumers with its
// commands: it receives what weir sends, and applies it once. Only the database and the ports are the test's: change puts them in. functions are
// shell functions that stand for programs of the destination.
func tryPage(t *testing.T, page string, change *strings.Replacer, functions string) {
	t.Helper()
	text := map[string]string{"sql": blocks(t, repository+outboxQuickStart, "## 5. Send a message")[0].text}
	text["yaml"] = blocks(t, repository+"/docs/destinations/"+page, "## Settings")[0].text
	program := strings.TrimSuffix(page, ".md") + ".go"
	for _, b := range blocks(t, repository+"/examples/consumers/README.md", "") {
		if strings.Contains(b.text, program) {
			text["sh"] = b.text
		}
	}
	source, err := os.ReadFile(repository + "/examples/consumers/" + program)
	if err != nil || !strings.Contains(text["sh"], "go run examples/consumers/"+program) {
		t.Fatalf("%s doesn't run %s (%v)", page, program, err)
	}
	db := pgtest.New(t)
	s := newShell(t, "WEIR_REPLICATION_SLOT="+db.Name(), "WEIR_HTTP_LISTEN=127.0.0.1:"+freePort(t))
	for name, content := range map[string]string{program: string(source), "weir.yaml": text["yaml"]} {
		if err := os.WriteFile(filepath.Join(s.dir, name), []byte(change.Replace(content)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(s.dir, "program"), filepath.Join(s.dir, program))
	build.Dir = repository
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%s doesn't compile: %v\n%s", program, err, out)
	}
	script := `set -e
trap 'kill $(jobs -p); wait' EXIT
psql() { command psql --no-psqlrc --quiet --set ON_ERROR_STOP=1 '` + libpqURL(t, db) + `' "${@:2}"; }
go() { exec ./program; }
` + functions + "\n" + strings.ReplaceAll(text["sh"], "postgres://localhost/app", "'"+db.URL()+"'") + "psql - <<'SQL'\n" + text["sql"] + "SQL\nread -r stop || true\n"
	c, output := s.command(script)
	stop, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { // also after a failure: only the script can end its jobs, and only its output has the cause
		stop.Close()
		if err := c.Wait(); err != nil || t.Failed() {
			t.Errorf("%v:\n%s", err, output)
		}
	}()
	pgtest.Eventually(t, 5*time.Minute, func() error { // this covers all migrations, the start of each program, and a retry
		var state, order string
		err := db.Pool().QueryRow(t.Context(), `SELECT state, (SELECT string_agg(body->>'order', ' ') FROM received) FROM weir.items`).Scan(&state, &order)
		if err == nil && (state != "accepted" || order != "17") {
			err = fmt.Errorf("the item is %s, received: %s", state, order)
		}
		return err
	})
}

func TestWebhookPage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	tryPage(t, "webhook.md", strings.NewReplacer("8080", freePort(t)), "")
}
