package citus_test

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/trial/process"
)

func TestCitus(t *testing.T) {
	all := servers(t)
	program := filepath.Join(t.TempDir(), "weir")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", program, "../../../cmd/weir").CombinedOutput(); err != nil {
		t.Fatalf("build weir: %v\n%s", err, out)
	}
	run := func(name string, test func(*scene)) {
		t.Run(name, func(t *testing.T) { test(newScene(t, program, all)) })
	}
	run("the bill is exact", exactBill)
	run("calls", calls)
	run("tenant types", tenantTypes)
	run("doctor on workers", doctorOnWorkers)
	run("coordinator", onCoordinator)
}

// scene is a coordinator, three nodes that may become its workers, and Stripe.
type scene struct {
	t           *testing.T
	coordinator node
	workers     []node
	app         node // the coordinator, for the application's role
	stripe      *sandbox.Sandbox

	program, config string
	env             []string
}

var labels = []string{"first", "second", "third"}

func newScene(t *testing.T, program string, servers []node) *scene {
	nodes := databases(t, servers)
	s := &scene{t: t, coordinator: nodes[0], workers: nodes[1:], app: nodes[0].as(nodes[0].url.Path[1:]),
		program: program, config: filepath.Join(t.TempDir(), "weir.yaml"),
		stripe: sandbox.New(sandbox.Config{Meters: []sandbox.Meter{
			{EventName: "tokens"}, {EventName: "orders"}, {EventName: "seats"}, {EventName: "users"}, {EventName: "stored", Formula: "last"}}})}
	server := httptest.NewServer(s.stripe.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.stripe.Close)
	s.env = []string{"WEIR_STRIPE_URL=" + server.URL, "WEIR_STRIPE_KEY=sk_test_weir", "WEIR_HTTP_LISTEN=off"}
	t.Cleanup(func() {
		for _, n := range nodes {
			n.exec(`SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = current_database() AND NOT active`)
		}
	})
	return s
}

// documented returns the block of the pages on Citus that begins with some words, with the scene's names.
func (s *scene) documented(words string) string {
	setUp, err := os.ReadFile("../../../examples/citus/README.md")
	check(s.t, err)
	manual, err := os.ReadFile("../../../docs/operate/several-servers.md")
	check(s.t, err)
	page := append(setUp, manual...) // the first match counts, and the manual has other lists of databases
	found := regexp.MustCompile("(?s)```\\w+(\n *)(" + words + "[^`]*)```").FindSubmatch(page)
	if found == nil {
		s.t.Fatalf("no block of the pages on Citus begins with %s", words)
	}
	return strings.NewReplacer(string(found[1]), "\n", "TO app", "TO "+s.app.url.User.Username(),
		"postgres://weir@coordinator/app", s.coordinator.url.String(),
		"postgres://weir@first/app", s.workers[0].url.String(), "postgres://weir@second/app", s.workers[1].url.String()).Replace(string(found[2]))
}

// statements splits a block of SQL.
func statements(block string) []string { return strings.Split(strings.TrimSuffix(block, ";\n"), ";\n") }

func (s *scene) configure(text string) { check(s.t, os.WriteFile(s.config, []byte(text), 0o600)) }

// setUp follows the page, with two workers.
func (s *scene) setUp() {
	s.coordinator.add(s.workers[:2]...)
	s.coordinator.exec(fmt.Sprintf(`CREATE ROLE %s LOGIN PASSWORD '%s'`, s.app.url.User.Username(), s.app.password()))
	s.coordinator.exec(statements(s.documented("CREATE TABLE"))...)
	s.configure(s.documented("databases:"))
	for line := range strings.Lines(s.documented("weir migrate up")) {
		s.weir(0, line)
	}
	s.coordinator.exec(statements(s.documented("GRANT USAGE"))...)
}

// attempt runs a command line, and returns its exit code and output.
func (s *scene) attempt(line string) (int, string) {
	c := exec.CommandContext(s.t.Context(), s.program, append(strings.Fields(line)[1:], "--config", s.config)...)
	c.Env = s.env
	out, err := c.CombinedOutput()
	if _, ended := errors.AsType[*exec.ExitError](err); !ended {
		check(s.t, err)
	}
	return c.ProcessState.ExitCode(), string(out)
}

// weir runs a command line, which must end with a code and print some texts.
func (s *scene) weir(code int, line string, says ...string) string {
	s.t.Helper()
	got, out := s.attempt(line)
	if got != code {
		s.t.Fatalf("%s: got exit code %d, want %d:\n%s", line, got, code, out)
	}
	for _, text := range says {
		if !strings.Contains(out, text) {
			s.t.Errorf("%s: want %q in\n%s", line, text, out)
		}
	}
	return out
}

// install runs weir migrate citus.
func (s *scene) install(code int, table string, says ...string) {
	s.t.Helper()
	s.weir(code, "weir migrate citus "+table+" --coordinator "+s.coordinator.url.String(), says...)
}

// relay starts weir run.
func (s *scene) relay() *process.Relay {
	var log strings.Builder
	r, err := process.Start(process.Options{Program: s.program, Config: s.config, Home: s.t.TempDir(), Log: &log, Env: s.env})
	check(s.t, err)
	s.t.Cleanup(func() {
		check(s.t, r.Stop())
		if s.t.Failed() {
			s.t.Logf("a relay's log ends:\n%s", log.String()[max(0, log.Len()-4000):])
		}
	})
	return r
}

// workerOf returns the position of a tenant's worker, by the page's query.
func (s *scene) workerOf(tenant string) int {
	query := strings.Replace(statements(s.documented("SELECT nodename"))[0], "cus_acme", tenant, 1)
	peer := s.coordinator.text(`SELECT format('%L, %s', nodename, nodeport) FROM (` + query + `) p`)
	for i, w := range s.workers {
		if w.peer == peer {
			return i
		}
	}
	s.t.Fatalf("%s is on no worker, but on %s", tenant, peer)
	return 0
}

// moveShard moves the shard of a tenant. Writes go on during most of that.
func (s *scene) moveShard(tenant string, to int) {
	s.coordinator.exec(fmt.Sprintf(`SELECT citus_move_shard_placement(get_shard_id_for_distribution_column('public.orders', '%s'), %s, %s, 'force_logical')`,
		tenant, s.workers[s.workerOf(tenant)].peer, s.workers[to].peer))
}
