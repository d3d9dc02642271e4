package cli

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

var rewrite = flag.Bool("rewrite", false, "rewrite testdata")

// golden compares with a file in testdata.
func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join(repository, "internal/app/cli/testdata", name)
	if *rewrite {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s: got\n%s\nwant\n%s\n(go test -rewrite accepts it)", name, got, want)
	}
}

func TestHelp(t *testing.T) {
	t.Parallel()
	c := newCLI(t)
	golden(t, "help.txt", c.run("help").wants(exitOK).stdout)
	if got, want := c.run().wants(exitOK).stdout, c.run("help").stdout; got != want {
		t.Error("without arguments: want the help")
	}
}

func TestUsage(t *testing.T) {
	t.Parallel()
	c := newCLI(t)
	c.run("lst").wants(exitUsage, `weir has no command "lst"; did you mean list?`, "Run weir --help")
	c.run("slot", "crate").wants(exitUsage, "did you mean create?", "Run weir slot --help")
	c.run("list", "--nope").wants(exitUsage, "unknown flag: --nope", "Run weir list --help")
	c.run("show").wants(exitUsage)
	c.run("list").wants(exitUsage, "no database is configured: set WEIR_DATABASE_URL")
	c.run("list", "--set", "policy.lease").wants(exitUsage, "write key=value")
	c.run("list", "--set", "policy.leese=1m").wants(exitUsage, "did you mean policy.lease?")
	c.run("list", "--config", "gone.yaml").wants(exitUsage, "gone.yaml")
	c.run("list", "--log-level", "loud").wants(exitUsage, "flag --log-level: log.level")
}

func TestUnreachable(t *testing.T) {
	t.Parallel()
	c := newCLI(t, "WEIR_DATABASE_URL=postgres://u:hunter2@127.0.0.1:1/d")
	r := c.run("list").wants(exitFailed, "connect to postgres://u:xxxxx@127.0.0.1:1/d", "check that the server runs", "database.url")
	if strings.Contains(r.stdout+r.stderr, "hunter2") {
		t.Error("the password is in the output")
	}
}

// A relay may come up before Postgres does, so no check at its start may need the database.
func TestRelayStartsWithoutPostgres(t *testing.T) {
	t.Parallel()
	c := newCLI(t, "WEIR_DATABASE_URL=postgres://u@127.0.0.1:1/d")
	withStripe(t, c, sandbox.Config{})
	listen := freeAddress(t)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan *result, 1)
	go func() { done <- c.runContext(ctx, "run", "--set", "http.listen="+listen) }()
	defer func() {
		cancel()
		(<-done).wants(exitOK)
	}()
	pgtest.Eventually(t, 20*time.Second, func() error {
		response, err := http.Get("http://" + listen + "/healthz")
		if err != nil {
			return err
		}
		return response.Body.Close()
	})
}

func TestVersion(t *testing.T) {
	t.Parallel()
	c := newCLI(t)
	c.run("version").wants(exitOK, "weir ", fmt.Sprint("migrations ", migrations.Latest()))
	if short, long := c.run("--version").wants(exitOK), c.run("version"); !strings.HasPrefix(long.stdout, short.stdout) || short.stdout == "" {
		t.Errorf("--version says %q, version %q", short.stdout, long.stdout)
	}
	var b build
	c.run("version", "--json").json(&b)
	if b.Go == "" || b.Migrations != migrations.Latest() {
		t.Errorf("got %+v", b)
	}
}

func TestConfigCommands(t *testing.T) {
	t.Parallel()
	c := newCLI(t, "WEIR_DATABASE_URL=postgres://u:hunter2@h/d")
	c.run("config", "check").wants(exitUsage, "no Stripe key")
	c.env = append(c.env, "WEIR_STRIPE_KEY=sk_test_secretsecretsecret")
	c.run("config", "check").wants(exitOK, "The settings are valid (no file")
	r := c.run("config", "show").wants(exitOK, "policy.lease", "2m", "default", "env WEIR_STRIPE_KEY", "postgres://u:xxxxx@h/d")
	if strings.Contains(r.stdout, "hunter2") || strings.Contains(r.stdout, "secretsecret") {
		t.Errorf("gives a secret away:\n%s", r.stdout)
	}
	var settings []struct{ Path, Value, Origin string }
	c.run("config", "show", "--json", "--set", "policy.lease=3m").json(&settings)
	for _, s := range settings {
		if s.Path == "policy.lease" && (s.Value != "3m" || s.Origin != "flag --set") {
			t.Errorf("got %+v", s)
		}
	}
	c.run("config", "reference").wants(exitOK, "| `policy.lease` |")
	c.env = append(c.env, "WEIR_HTTP_LISTEN=:80")
	c.run("config", "check").wants(exitOK, "warning: http.listen")
}

func TestAdviceAboutAnUnreadableKeyIsPrintedOnce(t *testing.T) {
	t.Parallel()
	c := newCLI(t, "WEIR_DATABASE_URL=postgres://u@127.0.0.1:1/d", "WEIR_STRIPE_URL=http://127.0.0.1:1",
		"WEIR_STRIPE_KEY_FILE="+filepath.Join(t.TempDir(), "missing"))
	if stderr := c.run("run").stderr; strings.Count(stderr, "WEIR_STRIPE_KEY_FILE=FILE") != 1 {
		t.Error(stderr)
	}
}
