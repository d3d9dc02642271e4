package torture

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// mutant is weir with one thing broken on purpose. The harness has to notice within so many seeds.
type mutant struct {
	name    string
	edits   []edit
	trim    []edit   // of SQL functions, such as those behind weir.trim_usage
	strikes []string // the kinds that are drawn
	relays  int      // one that stands by sweeps often, and would hide what is lost
	seeds   uint64
	first   uint64   // of the invoice simulation's seeds, if the earlier ones only take time
	notice  []string // what is to be noticed, one of these
}

// edit replaces each occurrence of a text in a source file.
type edit struct{ file, old, new string }

// A relay finds an item whose wake is lost in other ways, so a mutant that loses wakes must lack those too.
var (
	noLookout      = edit{"internal/delivery/due/lookout.go", "return time.Until(o.step(ctx))", "return time.Hour"}
	noOverdueSweep = edit{"internal/delivery/due/overdue.go", "if !sweeping && (", "if false && !sweeping && ("}
	noPeersSweep   = edit{"internal/delivery/presence/report.go", "p.alteredAfter(swept) {", "false && p.alteredAfter(swept) {"}
	noStreamSweep  = edit{"internal/delivery/due/stream.go", "	ls.Sweep(StreamStarts)\n", ""}
	noRepeatedPass = edit{"internal/delivery/due/queue/sweep.go", "s.complete = xmin >= s.xidBarrier", "s.complete = true"}
)

var mutants = []mutant{
	{
		name:    "no item is ever old",
		edits:   []edit{ageless},
		strikes: []string{unseenOriginal},
		seeds:   1,
		notice:  []string{"billed again"},
	},
	{
		name: "a settle without the fencing token",
		edits: []edit{
			{"machine/sql/accept.sql", "   AND d.lease_token = s.token\n", ""},
			{"machine/sql/settle.sql", "   AND d.lease_token = s.token\n", ""},
		},
		strikes: []string{"freeze-holder"},
		relays:  2,
		seeds:   10,
		notice:  []string{"the holder of its lease was not given", "counted no stale write"},
	},
	{
		name:    "a killed relay's items wait for their lease",
		edits:   []edit{{"machine/sql/end_leases.sql", "WHERE d.open", "WHERE false"}},
		strikes: []string{killedBesideAnother, killedAndRestarted},
		seeds:   1,
		notice:  []string{"was still leased"},
	},
	{
		name:    "a run goes on after a failure",
		edits:   []edit{{"relay/sender_runs.go", "outcomes[i].Kind == exporter.Accepted && (before || !together)", "true"}},
		strikes: []string{"outage"},
		seeds:   6,
		notice:  []string{"was sent in the run of"},
	},
	{
		name: "a lost wake, which only the slow sweep would find",
		edits: []edit{noLookout, noOverdueSweep, noPeersSweep, noRepeatedPass, {"internal/delivery/due/stream.go", "	l.wakeNew(Wake{ID: c.ID, Commit: t.commit, Inserted: true})\n",
			"	if c.ID%16 != 0 {\n		l.wakeNew(Wake{ID: c.ID, Commit: t.commit, Inserted: true})\n	}\n"}},
		strikes: []string{"none"},
		relays:  1,
		seeds:   4,
		notice:  []string{"not at rest"},
	},
	{
		name: "a wake dropped because its row is not visible yet",
		edits: []edit{noLookout, noOverdueSweep, {"internal/delivery/due/queue/missed.go", "	for _, w := range wakes {\n		q.requeue(w, now)\n	}\n",
			""}},
		strikes: []string{"late-visibility"},
		relays:  1,
		seeds:   12,
		notice:  []string{"not at rest"},
	},
	{
		name: "positions confirmed as soon as they are read, and no sweep at a start",
		edits: []edit{
			{"replication/receiver.go", "max(r.confirmed, min(r.positions.Confirmed(), r.received))", "max(r.confirmed, r.received)"},
			noStreamSweep,
		},
		strikes: []string{"kill"},
		relays:  1,
		seeds:   5,
		notice:  []string{"the slot was confirmed at"},
	},
	{
		name:    "no sweep when the stream starts again",
		edits:   []edit{noLookout, noOverdueSweep, noStreamSweep, {"internal/delivery/due/lanes.go", "	ls.Sweep(RelayStarts)\n", ""}},
		strikes: []string{"drop-slot", "lose-slot", "kill", "kill-after-claim"},
		relays:  1,
		seeds:   12,
		notice:  []string{"not at rest"},
	},
}

// firstSeed is after seed 3, which has 20,000 items to wait for in vain.
const firstSeed = uint64(4)

// TestMutants shows that the checks can fail: a harness that passes a broken weir proves nothing of a sound one.
// The judge must notice a relay that loses a wake, confirms too early, or lets a late writer through.
func TestMutants(t *testing.T) {
	slow(t)
	for _, m := range slices.Concat(mutants, usageMutants) {
		t.Run(m.name, func(t *testing.T) {
			arena := open(t, Options{Program: m.build(t), Schema: m.schema(), Dir: evidenceFolder(t), Strikes: m.strikes, Relays: m.relays, Patience: 12 * time.Second})
			for seed := firstSeed; seed < firstSeed+m.seeds; seed++ {
				err := arena.Run(t.Context(), seed)
				if err != nil && slices.ContainsFunc(m.notice, func(text string) bool { return strings.Contains(err.Error(), text) }) {
					t.Logf("caught: %v", err)
					return
				}
				if err != nil {
					t.Errorf("something else was noticed: %v", err)
				}
			}
			t.Errorf("nothing was noticed in %d seeds", m.seeds)
		})
	}
}

// The mutants change texts that are there: else nobody would find out before the next run of all scenarios.
func TestMutantsFit(t *testing.T) {
	for _, m := range slices.Concat(mutants, usageMutants, invoiceMutants, shardMutants, []mutant{endless}) {
		for _, e := range slices.Concat(m.edits, m.trim) {
			text, err := os.ReadFile(filepath.Join(root(t), e.file))
			if err != nil || !strings.Contains(string(text), e.old) {
				t.Errorf("%s: %s no longer has the text that this mutant changes (%v):\n%s", m.name, e.file, err, e.old)
			}
		}
	}
}

// build builds the mutant. Its edits are laid over the sources, which stay as they are.
func (m *mutant) build(t *testing.T) string {
	t.Helper()
	dir, root := t.TempDir(), root(t)
	replace := map[string]string{}
	for i, e := range m.edits {
		path := filepath.Join(root, e.file)
		source := path
		if laid := replace[path]; laid != "" {
			source = laid
		}
		text, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), e.old) {
			t.Fatalf("%s no longer has the text that this mutant changes; change the mutant as well:\n%s", e.file, e.old)
		}
		replace[path] = filepath.Join(dir, fmt.Sprintf("%d.go", i))
		if err := os.WriteFile(replace[path], []byte(strings.ReplaceAll(string(text), e.old, e.new)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(file, overlay, 0o600); err != nil {
		t.Fatal(err)
	}
	return build(t, "-overlay", file)
}

// build builds weir and answers its path.
func build(t *testing.T, flags ...string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "weir")
	command := exec.Command("go", append(append([]string{"build", "-o", program}, flags...), "./cmd/weir")...)
	command.Dir = root(t)
	if slices.Contains(flags, "-race") {
		command.Env = append(command.Environ(), "CGO_ENABLED=1")
	}
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("build weir: %v\n%s", err, out)
	}
	return program
}

// root is the module's folder.
func root(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs(filepath.Join("..", "..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func open(t *testing.T, o Options) *Arena {
	t.Helper()
	o.Sources = root(t)
	arena, err := Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := arena.Close(); err != nil {
			t.Error(err)
		}
	})
	return arena
}
