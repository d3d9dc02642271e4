package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// program runs the program itself, which this test binary is too: what the runtime and libraries write counts as well.
func program(t *testing.T, env []string, args ...string) *result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	command := exec.CommandContext(ctx, os.Args[0], args...)
	command.Env = append([]string{"WEIR_TEST_MAIN=1"}, env...)
	var stdout, stderr bytes.Buffer
	command.Stdout, command.Stderr = &stdout, &stderr
	command.Run() //nolint:errcheck // its code tells
	if ctx.Err() != nil {
		t.Errorf("weir %s hangs", strings.Join(args, " "))
	}
	return &result{t, args, command.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// commands is every command that reads settings, with what it needs to come as far as that.
var commands = [][]string{
	{"config", "check"}, {"config", "show"}, {"config", "show", "--json"}, {"doctor"}, {"doctor", "--json", "--offline"}, {"run"},
	{"status"}, {"list"}, {"show", "1"}, {"migrate", "status"}, {"migrate", "up"}, {"slot", "drop"}, {"enqueue", "--example"},
	{"requeue", "1"}, {"recover"}, {"reconcile"}, {"abandon", "1", "--reason", "r"}, {"gc"}, {"healthcheck"},
}

// misplaced are secrets, with the parts of them that must not be seen either.
var misplaced = []struct{ name, text, part string }{
	{"key", "sk_live_51Hx9KqWmZ2vLpTnRd", "9KqWmZ2v"},
	{"restricted key", "rk_test_51Hx9KqWmZ2vLpTnRd", "9KqWmZ2v"},
	{"signing secret", "whsec_Xk7dPqLw+9RtVz/3Nf==", "dPqLw"},
	{"URL", "postgres://u:Grhk4xyzz@127.0.0.1:1/d", "Grhk4"},
	{"URL with @", "postgres://u:Grhk4@xyzzy@127.0.0.1:1/d", "xyzzy"},
	{"URL with #", "postgres://u:Grhk4#xyzzy@127.0.0.1:1/d", "xyzzy"},
	{"URL with /", "postgres://u:7711/xyzzy@127.0.0.1:1/d", "xyzzy"},
	{"URL with ?", "postgres://u:7711?xyzzy@127.0.0.1:1/d", "xyzzy"},
	{"URL with # after digits", "postgres://u:7711#xyzzy@127.0.0.1:1/d", "xyzzy"},
	{"URL with %", "postgres://u:Grhk4%xyzzy@127.0.0.1:1/d", "xyzzy"},
	{"URL with a space", "postgres://u:Grhk4 xyzzy@127.0.0.1:1/d", "xyzzy"},
	{"URL with the password for its user", "postgres://Grhk4xyzzy@127.0.0.1:1/d", "xyzzy"},
	{"URL with nothing but user and password", "postgres://u:Grhk4xyzzy", "xyzzy"},
	{"URL's query", "postgres://u@127.0.0.1:1/d?password=Grhk4xyzzy&sslpassword=Plugh77", "Plugh77"},
	{"pairs", "host=127.0.0.1 port=1 user=u password=Grhk4xyzzy", "Grhk4"},
	{"quoted pairs", `host=127.0.0.1 port=1 user=u password='Grhk4 xy\'zzy' sslpassword = Plugh77`, "zzy"},
	{"torn pairs", "host=127.0.0.1 port=1 user=u password=Grhk4 xyzzy", "xyzzy"},
	{"password", "Grhk4-xyzzy", "xyzzy"},
	{"account file", "root:$6$Grhk4$xyzzy/:19000:0:99999:7:::\n_apt:*:19000:0:99999:7:::", "xyzzy"},
	{"private key", "-----BEGIN PRIVATE KEY-----\nMIIEvGrhk4_xyzzy\nAoGBxyzzy_==\n-----END PRIVATE KEY-----", "xyzzy"},
}

// places put a secret where a person may have put it by mistake; each answers environment and arguments.
var places = map[string]func(dir, secret string) (env, args []string){
	"database.url":    func(_, s string) ([]string, []string) { return []string{"WEIR_DATABASE_URL=" + s}, nil },
	"replication_url": func(_, s string) ([]string, []string) { return []string{"WEIR_DATABASE_REPLICATION_URL=" + s}, nil },
	"key":             func(_, s string) ([]string, []string) { return []string{"WEIR_STRIPE_KEY=" + s}, nil },
	"webhook_secret":  func(_, s string) ([]string, []string) { return []string{"WEIR_STRIPE_WEBHOOK_SECRET=" + s}, nil },
	"stripe.url":      func(_, s string) ([]string, []string) { return []string{"WEIR_STRIPE_URL=" + s}, nil },
	"key_file":        func(_, s string) ([]string, []string) { return []string{"WEIR_STRIPE_KEY_FILE=" + s}, nil },
	"what key_file names": func(dir, s string) ([]string, []string) {
		return []string{"WEIR_STRIPE_KEY_FILE=" + saved(dir, "key", s)}, nil
	},
	"what webhook_secret_file names": func(dir, s string) ([]string, []string) {
		return []string{"WEIR_HTTP_WEBHOOKS=127.0.0.1:0", "WEIR_STRIPE_WEBHOOK_SECRET_FILE=" + saved(dir, "hook", s)}, nil
	},
	"another variable":       func(_, s string) ([]string, []string) { return []string{"WEIR_POLICY_LEASE=" + s}, nil },
	"a word's variable":      func(_, s string) ([]string, []string) { return []string{"WEIR_LOG_LEVEL=" + s}, nil },
	"an unknown variable":    func(_, s string) ([]string, []string) { return []string{"WEIR_STRIPE_KEYY=" + s}, nil },
	"a variable of Postgres": func(_, s string) ([]string, []string) { return []string{"PGPASSWORD=" + s, "PGSSLMODE=" + s}, nil },
	"WEIR_CONFIG":            func(_, s string) ([]string, []string) { return []string{"WEIR_CONFIG=" + s}, nil },
	"the configuration":      func(dir, s string) ([]string, []string) { return nil, []string{"--config", saved(dir, "c.yaml", s)} },
	"--config":               func(_, s string) ([]string, []string) { return nil, []string{"--config", s} },
	"--database-url":         func(_, s string) ([]string, []string) { return nil, []string{"--database-url", s} },
	"--log-level":            func(_, s string) ([]string, []string) { return nil, []string{"--log-level=" + s} },
	"--set":                  func(_, s string) ([]string, []string) { return nil, []string{"--set", s} },
	"--set's key":            func(_, s string) ([]string, []string) { return nil, []string{"--set", s + "=1"} },
	"--set's value":          func(_, s string) ([]string, []string) { return nil, []string{"--set", "http.listen=" + s} },
	"an argument":            func(_, s string) ([]string, []string) { return nil, []string{s} },
	"an unknown flag":        func(_, s string) ([]string, []string) { return nil, []string{"--" + s} },
	"a YAML key":             yaml("%q: 1\n"),
	"a YAML key below":       yaml("lanes: {stripe: {stripe: {%q: 1}}}\n"),
	"a YAML key, twice":      yaml("%q: 1\n%[1]q: 1\n"),
	"a lane's name":          yaml("lanes: {%q: {}}\n"),
	"a YAML group":           yaml("database: %q\n"),
	"a YAML list":            yaml("database: {url: [%q]}\n"),
	"a YAML anchor":          yaml("log: *%s\n"),
	"a YAML error":           yaml("database:\n  url: %s\n bad: [\n"),
	"a YAML tag":             yaml("log: !%s x\n  y\n"),
	"a YAML number":          yaml("database: {pool_size: %q}\n"),
	"a YAML size":            yaml("replication: {max_retained_wal: %q, slot: %[1]q}\n"),
	"a YAML account":         yaml("lanes: {stripe: {stripe: {account: %q, mapping: {features: {f: {cutover: %[1]q}}}}}}\n"),
	"a YAML address":         yaml("http: {listen: %q, webhooks: %[1]q}\n"),
}

func yaml(format string) func(dir, secret string) ([]string, []string) {
	return func(dir, secret string) ([]string, []string) {
		return nil, []string{"--config", saved(dir, "weir.yaml", fmt.Sprintf(format, secret))}
	}
}

func saved(dir, name, text string) string {
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		panic(err)
	}
	return path
}

// Whatever secret stands in whatever wrong place, no command gives it away, neither as text nor as JSON.
func TestMisplacedSecrets(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	usable := []string{"WEIR_DATABASE_URL=postgres://u:Usable99@127.0.0.1:1/d", "WEIR_STRIPE_KEY=sk_test_Usable99usable99", "WEIR_STRIPE_URL=http://127.0.0.1:1", "WEIR_HTTP_LISTEN=off"}
	for place, put := range places {
		t.Run(place, func(t *testing.T) {
			t.Parallel()
			for i, secret := range misplaced {
				env, args := put(t.TempDir(), secret.text)
				for j := range 4 { // so each command meets each place several times, with other secrets
					command, format := commands[(4*i+j)%len(commands)], []string{"text", "json"}[j%2]
					c := &cli{t: t, env: override(usable, append(env, "WEIR_LOG_FORMAT="+format))}
					ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond) // run would wait for its database
					r := c.runContext(ctx, append(append([]string{}, command...), args...)...)
					cancel()
					r.keeps(secret.name, secret.text, secret.part, "Usable99")
					if format == "json" {
						r.parses()
					}
					if t.Failed() {
						return
					}
				}
			}
		})
	}
}

// override is base with the variables of over in place of its own; a key given otherwise takes the place of the key.
func override(base, over []string) []string {
	var out []string
	for _, pair := range base {
		name, _, _ := strings.Cut(pair, "=")
		replaced := false
		for _, other := range over {
			replaced = replaced || strings.HasPrefix(other, name+"=") || strings.HasPrefix(other, name+"_FILE=")
		}
		if !replaced {
			out = append(out, pair)
		}
	}
	return append(out, over...)
}

// keeps checks that none of the texts is in the output, in whatever way it is quoted.
func (r *result) keeps(name string, secrets ...string) {
	r.t.Helper()
	for _, secret := range secrets {
		for _, out := range []string{r.stdout, r.stderr} {
			if strings.Contains(out, secret) {
				r.t.Errorf("weir %.100q gives the %s away:\n%s", r.args, name, out)
				return
			}
		}
	}
}

// parses checks that each line on standard error is a JSON object.
func (r *result) parses() {
	r.t.Helper()
	for line := range strings.Lines(r.stderr) {
		var record map[string]any
		if err := json.Unmarshal([]byte(line), &record); err != nil {
			r.t.Errorf("weir %.100q: a line that is no JSON: %s", r.args, line)
		}
	}
}
