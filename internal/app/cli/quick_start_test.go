package cli

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	outboxQuickStart = "/docs/guide/1a-quick-start-outbox.md"
	quickStart       = "/docs/guide/1b-quick-start-usage.md"
)

// openShell is one shell in which a reader pastes block after block, so that variables and jobs carry over.
type openShell struct {
	reader
	input io.Writer
	said  *output
	local *strings.Replacer
}

const (
	blockDone  = "== block done ==\n"
	shellEnded = "== shell ended =="
)

func (r reader) open() *openShell {
	server, err := url.Parse(libpqURL(r.t, r.db))
	must(err)
	name := r.db.Name()[max(0, len(r.db.Name())-40):]
	server.Path = "/trial_" + name
	sandbox := "127.0.0.1:" + freePort(r.t)
	metrics := "127.0.0.1:" + freePort(r.t)
	s := &openShell{reader: r, said: &output{}}
	s.local = strings.NewReplacer(
		"postgres://localhost/postgres", "'"+libpqURL(r.t, r.db)+"'",
		"postgres://localhost/app", "'"+libpqURL(r.t, r.db)+"'",
		"postgres://localhost/weir_trial", "'"+server.String()+"'",
		"weir_trial", "trial_"+name,
		"app_test", "clone_"+name,
		"weir sandbox", "weir sandbox --listen "+sandbox,
		"weir console", "weir console --set http.console.listen=127.0.0.1:0 --set http.console.query_timeout=1m",
		"127.0.0.1:12111", sandbox,
		"127.0.0.1:9464", metrics,
		"8080", freePort(r.t),
	)

	c := exec.Command("bash") // it outlives the test's context, to stop its jobs
	c.Dir = r.dir
	c.Env = append(r.env, "WEIR_HTTP_LISTEN="+metrics)
	c.Stdout = s.said
	c.Stderr = s.said
	input, err := c.StdinPipe()
	must(err)
	must(c.Start())
	s.input = input
	r.t.Cleanup(func() {
		input.Close()
		if err := c.Wait(); err != nil || r.t.Failed() {
			r.t.Errorf("the shell ended with %v:\n%s", err, s.said)
		}
	})
	s.run(`set -e; trap 'echo ` + shellEnded + `; kill $(jobs -p) 2>/dev/null || true; wait' EXIT`)
	s.run("app=postgres://localhost/app") // the tutorial creates its tables before it names the database
	return s
}

// run pastes a script, and returns what was printed until it ended.
func (s *openShell) run(script string) (printed string) {
	s.t.Helper()
	before := len(s.said.String())
	fmt.Fprintf(s.input, "{ %s\n} </dev/null; echo %s", s.local.Replace(script), blockDone)
	pgtest.Eventually(s.t, 3*time.Minute, func() bool {
		printed = s.said.String()[before:]
		return strings.Contains(printed, blockDone) || strings.Contains(printed, shellEnded)
	})
	if strings.Contains(printed, shellEnded) {
		s.t.Fatalf("failed:\n%s", script)
	}
	return printed
}

// follow runs the steps. A text is a sample of the previous step's output, with … for gaps. Since a test types faster
// than a person, a step of one command is repeated until the sample appears.
func (s *openShell) follow(steps ...block) {
	s.t.Helper()
	var printed string
	for i, step := range steps {
		switch step.language {
		case "sh":
			printed = s.run(step.text)
		case "yaml":
			s.run("(umask 077; cat >>weir.yaml) <<'YAML'\n" + step.text + "YAML")
		case "sql":
			s.run(`psql -Xq -v ON_ERROR_STOP=1 "${WEIR_DATABASE_URL:-$app}" <<'SQL'` + "\n" + step.text + "SQL")
		case "text":
			for part := range strings.SplitSeq(step.text, "…") {
				pgtest.Eventually(s.t, time.Minute, func() bool {
					if strings.Contains(printed, strings.TrimSpace(part)) {
						return true
					}
					if strings.Count(steps[i-1].text, "\n") > 1 {
						s.t.Fatalf("the output lacks %q", part)
					}
					printed = s.run(steps[i-1].text)
					return false
				})
			}
		}
	}
}

// followQuickStart goes through the quick start to Stripe, and opens the console where the page says so.
func (s *openShell) followQuickStart(t *testing.T) {
	for _, heading := range regexp.MustCompile(`(?m)^## \d\. .*`).FindAllString(textOf(repository+quickStart), -1) {
		s.follow(blocks(t, repository+quickStart, heading)...)
		if strings.Contains(heading, "invoice") {
			s.visitConsole(t)
		}
	}
	s.run(`test -z "$(jobs -rp)"`)
	finds(t, s.db, `SELECT count(*)::text FROM pg_replication_slots WHERE slot_name = current_database()`, "0")
}

func (s *openShell) visitConsole(t *testing.T) {
	var address []string
	pgtest.Eventually(t, time.Minute, func() bool {
		address = regexp.MustCompile(`((http://\S+)/signin\S*)\s`).FindStringSubmatch(s.said.String())
		return address != nil
	})
	site := address[2]
	v := newVisitor(nil)
	err := errors.Join(
		v.reads(address[1], "role operate"),
		v.reads(site+"/items", "cus_Q1"),
		v.reads(site+"/items", ">1,734 <"),
		v.reads(site+"/customer?q=cus_Q1", "The invoice has 1,734"),
	)
	if err != nil {
		t.Error(err)
	}
}
