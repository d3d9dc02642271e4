package cli

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	lab "github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/machine"
)

// shell runs a script as a person would who pastes it, in a folder of its own with weir on the PATH, and as bin/weir.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func newShell(t *testing.T, env ...string) *shell {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "bin"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(plain(t), filepath.Join(dir, "bin", "weir")); err != nil {
		t.Fatal(err)
	}
	env = append(env, "WEIR_TEST_MAIN=1", "HOME="+dir, "PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
	return &shell{t, dir, env}
}

// command is the script, not yet started.
func (s *shell) command(script string) (*exec.Cmd, *bytes.Buffer) {
	script = strings.ReplaceAll(script, "--reason '…'", "--reason 'as shown'") // what a person fills in
	output := &bytes.Buffer{}
	c := exec.CommandContext(s.t.Context(), "bash", "-c", script)
	c.Dir, c.Env, c.Stdout, c.Stderr = s.dir, s.env, output, output
	return c, output
}

// paste runs the script to its end, which must be one of the exit codes, 0 where none is named.
func (s *shell) paste(script string, codes ...int) string {
	s.t.Helper()
	c, output := s.command(script)
	err := c.Run()
	code := c.ProcessState.ExitCode()
	if slices.Contains(append(codes, 0), code) {
		return output.String()
	}
	s.t.Errorf("%s\n%v:\n%s", script, err, output)
	return output.String()
}

// freePort is one that nobody listens on, and that no outgoing connection can take.
func freePort(t *testing.T) string {
	t.Helper()
	address, err := lab.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(address)
	return port
}

// pastable are the lines that a person can paste.
func pastable(text string) (lines []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "weir ") {
			lines = append(lines, line)
		}
	}
	return lines
}

// What weir show advises fits the reason, and each command can be pasted as it stands; so can the one that its preview prints.
func TestAdviceCanBePasted(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	s := newShell(t, append(way(t, db.URL()), "WEIR_REPLICATION_SLOT="+db.Name(), "WEIR_STRIPE_KEY=sk_test_weir", "WEIR_STRIPE_URL=http://127.0.0.1:1")...)
	payload := func(field, value string) string {
		return `jsonb_build_object('customer', 'cus_1', 'meter', 'm', 'value', 1, 'timestamp', now()) || jsonb_build_object('` + field + `', ` + value + `)`
	}
	type situation struct{ name, payload, reason, want string }
	for _, tt := range []situation{
		{"no zone", payload("timestamp", "to_char(now(), 'YYYY-MM-DD HH24:MI:SS')"), "", "weir replace %d --payload"},
		{"milliseconds", payload("timestamp", "floor(extract(epoch FROM now()) * 1000)"), "", "weir replace %d --payload"},
		{"float", payload("value", "0.30000000000000004"), "", `weir replace %d --payload '{"value":"0.3"}'`},
		{"no customer", payload("customer", "NULL"), "", "weir list --attention --reason-code no_customer"},
		{"old", payload("timestamp", "'2020-01-01T00:00:00Z'::text"), "timestamp_window", "weir abandon %d"},
		{"other mode", payload("a", "1"), "mode_mismatch", "weir replace %d --mode live"},
		{"mapping", payload("a", "1"), "feature_unmapped", "weir requeue %d"},
		{"meter", payload("a", "1"), "meter_unknown", "weir doctor"},
		{"held", payload("a", "1"), "held", "weir release %d"},
		{"its producer's", payload("a", "1"), "odd_usage", "weir requeue %d"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := &shell{t, s.dir, s.env}
			var id int64
			err := db.Pool().QueryRow(t.Context(), `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, quarantine_reason)
				VALUES ('t', $1, 'test', '1', `+tt.payload+`, nullif($2, '')) RETURNING id`, tt.name, tt.reason).Scan(&id)
			if err != nil {
				t.Fatal(err)
			}
			db.QuarantineMalformed(t)
			shown := s.paste(fmt.Sprint("weir show ", id))
			want := tt.want
			if strings.Contains(want, "%d") {
				want = fmt.Sprintf(want, id)
			}
			if !strings.Contains(shown, want) {
				t.Errorf("want %q in\n%s", want, shown)
			}
			for _, line := range pastable(shown) {
				output := s.paste(line, exitFindings) // doctor finds that Stripe isn't there
				if strings.HasPrefix(line, "weir list") || strings.HasPrefix(line, "weir doctor") {
					continue
				}
				if confirm := pastable(output); len(confirm) == 1 && line == pastable(shown)[0] {
					s.paste(confirm[0])
					if got := stateOf(t, db, id); got != machine.Pending && !strings.Contains(line, "replace") && !strings.Contains(line, "abandon") {
						t.Errorf("after %s it is %s", confirm[0], got)
					}
					break
				}
			}
		})
	}
	for _, state := range []machine.State{machine.Pending, machine.Leased, machine.Accepted, machine.Uncertain, machine.Rejected} {
		t.Run(string(state), func(t *testing.T) {
			s := &shell{t, s.dir, s.env}
			for _, line := range pastable(s.paste(fmt.Sprint("weir show ", stage(t, db, "stands-"+string(state), state)))) {
				s.paste(line)
			}
		})
	}
}

// The command that a preview prints finds the same database, wherever its URL came from.
func TestPreviewsNameTheDatabase(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.Migrated(t)
	id := stage(t, db, "a", machine.Quarantined)
	s := newShell(t)
	saved(s.dir, "db.yaml", fmt.Sprintf("database: {url: %q}\n", db.URL()))
	commands := pastable(s.paste(fmt.Sprintf("weir --config db.yaml requeue %d --reason test", id)))
	if len(commands) != 1 {
		t.Fatalf("want one command, got %q", commands)
	}
	s.paste(commands[0])
	if got := stateOf(t, db, id); got != machine.Pending {
		t.Errorf("%s: the item is %s", commands[0], got)
	}
}
