package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/loopback"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// repository is the path of the repository.
var repository string

// TestMain lets the test binary be weir too, for the commands that start others. go test itself gives it nothing but flags.
//
// The tests run in parallel, so they share a working directory. It is one without a configuration file.
func TestMain(m *testing.M) {
	loopback.Only() // also when the binary is weir
	if text := os.Getenv("WEIR_TEST_PANIC"); text != "" {
		os.Exit(process(&mined{text: text}))
	}
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") || os.Getenv("WEIR_TEST_MAIN") != "" {
		os.Exit(Main())
	}
	flag.Parse()
	if most := flag.Lookup("test.parallel"); most.Value.String() == most.DefValue {
		must(flag.Set("test.parallel", strconv.Itoa(2*runtime.GOMAXPROCS(0)))) // half of them wait for a server or a relay
	}
	here, err := os.Getwd()
	must(err)
	repository = filepath.Join(here, "../../..")
	empty, err := os.MkdirTemp("", "weir")
	must(err)
	must(os.Chdir(empty))
	programs, err = os.MkdirTemp("", "weir")
	must(err)
	pgtest.Main(m, func() { must(errors.Join(os.RemoveAll(empty), os.RemoveAll(programs))) })
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

// cli runs commands against one database.
type cli struct {
	t     *testing.T
	env   []string
	stdin string
}

// result is what a command left behind.
type result struct {
	t              *testing.T
	args           []string
	code           int
	stdout, stderr string
}

func newCLI(t *testing.T, env ...string) *cli {
	t.Helper()
	if _, err := os.Stat(config.DefaultFile); err == nil {
		t.Fatal("a test has written weir.yaml into the directory that all share: use WEIR_CONFIG and saved(t.TempDir(), …)")
	}
	return &cli{t: t, env: env}
}

// onDatabase is newCLI with a migrated database.
func onDatabase(t *testing.T) (*cli, *pgtest.DB) {
	t.Helper()
	db := pgtest.Migrated(t)
	return newCLI(t, append(way(t, db.URL()), "WEIR_REPLICATION_SLOT="+db.Name())...), db
}

// way are the variables that lead to a database: through the pooler that WEIR_TEST_POOLER chose, if it did, but for the stream.
func way(t *testing.T, url string) []string {
	t.Helper()
	pooled := pgtest.Pooled(t, url)
	if pooled == url {
		return []string{"WEIR_DATABASE_URL=" + url}
	}
	return []string{"WEIR_DATABASE_URL=" + pooled, "WEIR_DATABASE_REPLICATION_URL=" + url}
}

func (c *cli) run(args ...string) *result {
	c.t.Helper()
	return c.runContext(c.t.Context(), args...)
}

func (c *cli) runContext(ctx context.Context, args ...string) *result {
	c.t.Helper()
	var stdout, stderr bytes.Buffer
	code := run(ctx, args, strings.NewReader(c.stdin), &stdout, &stderr, withoutStripe(c.env))
	return &result{c.t, args, code, stdout.String(), stderr.String()}
}

// withoutStripe gives a key that has no URL one where nothing listens, instead of Stripe's. A file may name its own.
func withoutStripe(env []string) []string {
	has := func(prefix string) bool {
		return slices.ContainsFunc(env, func(v string) bool { return strings.HasPrefix(v, prefix) })
	}
	if !has("WEIR_STRIPE_KEY") || has("WEIR_STRIPE_URL=") || has("WEIR_LANES_STRIPE_URL=") || has("WEIR_CONFIG=") {
		return env
	}
	return append(slices.Clip(env), "WEIR_STRIPE_URL=http://127.0.0.1:1")
}

// wants checks the exit code, and that each text is in the output.
func (r *result) wants(code int, texts ...string) *result {
	r.t.Helper()
	if r.code != code {
		r.t.Errorf("weir %s: exit code %d, want %d", strings.Join(r.args, " "), r.code, code)
	}
	for _, text := range texts {
		if !strings.Contains(r.stdout+r.stderr, text) {
			r.t.Errorf("weir %s: want %q in the output", strings.Join(r.args, " "), text)
		}
	}
	if r.t.Failed() {
		r.t.Logf("stdout:\n%s\nstderr:\n%s", r.stdout, r.stderr)
	}
	return r
}

// json reads the output, which must be one JSON value.
func (r *result) json(into any) {
	r.t.Helper()
	d := json.NewDecoder(strings.NewReader(r.stdout))
	if err := d.Decode(into); err != nil {
		r.t.Fatalf("weir %s: %v in\n%s", strings.Join(r.args, " "), err, r.stdout)
	}
	if d.More() {
		r.t.Errorf("weir %s: more than one JSON value:\n%s", strings.Join(r.args, " "), r.stdout)
	}
}

// confirm runs a command's preview, and then what it has shown: with --yes and its token. The selection is the preview's alone.
func (c *cli) confirm(reason string, args ...string) *result {
	c.t.Helper()
	var preview struct{ Token string }
	shown := c.run(append(args, "--json")...)
	shown.json(&preview)
	return c.run(args[0], "--yes", "--token", preview.Token, "--reason", reason)
}

// yes runs a command's preview, and then the same with --yes and its token, for commands that look at it all once more.
func (c *cli) yes(args ...string) *result {
	c.t.Helper()
	var preview struct{ Token string }
	c.run(append(args, "--json")...).json(&preview)
	return c.run(append(args, "--yes", "--token", preview.Token)...)
}

// run runs the whole program and returns the exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, env []string) int {
	return newApp(stdin, stdout, stderr, env).Execute(ctx, root, args)
}

const (
	exitOK       = kit.ExitOK
	exitFailed   = kit.ExitFailed
	exitUsage    = kit.ExitUsage
	exitFindings = kit.ExitFindings
)
