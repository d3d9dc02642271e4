package cli

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/bench"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	simulation "github.com/weir-relay/weir/internal/lab/torture/stage"
	measured "github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// What a bench prints depends on the machine; that it works, and which fields programs may read, does not.
func TestBench(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	const soak = "accepted arrived bench_cpu_seconds billed_twice expense goal intervals items lost met producer_late_ms producer_rates " +
		"provider_latency_ms rate relay_cores relays seconds settled_before stale_writes stream way"
	itemSoak := strings.Replace(soak, " met", " met outbox", 1)
	usageSoak := strings.Replace(soak, " way", " usage way", 1)
	for _, test := range []struct {
		args   string
		fields string // of the JSON
	}{
		{"latency --rate 400 --rounds 1 --slice 250ms --prefill 1000 --busy 20000 --backlog 1500",
			"busy floor floor_claimed floor_expense floor_slowest goal met producer_late_ms producer_rates rate ratio rounds settled_before started weir weir_accepted weir_claimed weir_expense weir_slowest weir_unseen_ratio"},
		{"drain --items 3000 --rounds 1",
			"ceiling ceiling_expense ceiling_rates cpu goal items met ratio read_after_seconds rounds settled_before stream wal weir weir_expense weir_rates"},
		{"cost --items 3000 --rounds 1",
			"items others_us pages relay_calls relay_us statements_us sum_us wal_bytes walsender_us"},
		{"drain --items 3000 --rounds 1 --no-stream",
			"ceiling ceiling_expense ceiling_rates cpu goal items met ratio rounds settled_before stream wal weir weir_expense weir_rates"},
		{"drain --items 3000 --rounds 1 --ordered",
			"ceiling ceiling_expense ceiling_rates cpu goal items met ordered ratio read_after_seconds rounds settled_before stream wal weir weir_expense weir_rates"},
		{"poison --rate 400 --rounds 1 --slice 250ms",
			"goal kind met producer_late_ms producer_rates rate rounds shares"},
		{"hotkey --rounds 1 --slice 0 --burst 70 --behind 1500 --slow 70",
			"behind bulk bursts cases goal met producer_late_ms producer_rates rate rounds slow_calls"},
		{"enqueue --items 20 --bulk 100 --rounds 1",
			"bulk items rounds ways"},
		{"tables --items 5 --bulk 50 --rounds 1", "comparisons met writes"},
		{"idle --duration 1s",
			"cases checkpoint_per_minute errors_under_load expense goal latency met other_per_minute others producer_rates seconds status_per_minute"},
		{"databases --databases 2 --items 100 --rate 100 --rounds 1 --slice 200ms --idle 400ms",
			"databases items_per_second polling producer_rates streaming"},
		{"memory --items 2000 --watch 100ms",
			"empty_bytes goal items live_max_bytes met restarted_max_bytes"},
		{"soak --rate 200 --duration 1s --latency 20ms", itemSoak},
		{"soak --rate 50 --duration 1s --latency 20ms --relays 2 --customers 2000 --unequal", itemSoak},
		{"soak --rate 500 --duration 1s --latency 20ms --batch 100 --unequal --stream", itemSoak},
		{"soak --rate 50 --duration 1s --latency 20ms --way usage", usageSoak},
		{"soak --rate 50 --duration 1s --latency 20ms --way usage --followed", usageSoak},
		{"soak --rate 50 --duration 1s --latency 20ms --distance 2ms", strings.Replace(itemSoak, " expense", " distance_ms expense", 1)},
		{"soak --rate 50 --duration 3s --latency 20ms --way usage --customers 5 --provider metronome --outage 1s", usageSoak},
		{"soak --rate 100 --duration 1s --way table --production --dir " + os.TempDir(), soak},
		{"usage --rounds 1 --slice 100ms --rows 3000 --series 500 --copy 3000",
			"catch_up commit_to_window copy counted delivery drifts goal ingest inserted memory_max_bytes met parts producer_rates rounds series so_far"},
	} {
		t.Run(test.args, func(t *testing.T) {
			var found map[string]json.RawMessage
			measure(t, test.args).json(&found)
			if got := strings.Join(slices.Sorted(maps.Keys(found)), " "); got != test.fields {
				t.Errorf("fields: got\n%s\nwant\n%s", got, test.fields)
			}
		})
	}
}

// Pages are counted, not timed. At this size, indexes grow by a level, which adds up to a third to a run. A timer that
// read all items or windows once would triple it.
func TestIdleRelayReadsNoMoreAfterYears(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	var found measured.Years
	measure(t, "years --quick --unconfirmed --items "+effort.Pick("8000", "20000")).json(&found)
	if found.Worst > 2 {
		t.Errorf("with ten times the history, a run reads %.2f times the pages:\n%+v", found.Worst, found.Sizes)
	}
}

// The command itself fails unless the invoices are exact, and all items are packed and removed in time.
func TestOutboxRowsAge(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	if err := simulation.CheckClock(); err != nil {
		t.Skip(err)
	}
	var found bench.Aging
	measure(t, "aging --customers 2 --daily 300").json(&found)
	if size := found.Sizes[0]; size.WAL.Packing == 0 || len(size.RandomIndexes) != 1 {
		t.Errorf("got %+v, want packing's WAL and one random index", size)
	}
	t.Log(found.Rows())
}

// The command itself fails unless each line is compared despite a kill, and each invoiced item is confirmed.
func TestCompanyGetsThroughItsRenewal(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	if err := simulation.CheckClock(); err != nil {
		t.Skip(err)
	}
	var found bench.Company
	measure(t, "company --quick --customers 100").json(&found)
	size := found.Sizes[0]
	renewal := slices.IndexFunc(size.Phases, func(p *bench.Phase) bool { return p.Name == "the renewal: invoices" })
	month := int64(size.Items / 2)
	if fetched := size.Phases[renewal].Jobs["invoices/stripe"].Items; fetched < month/4 || fetched > 3*month {
		t.Errorf("the renewal has fetched %d items, for a month of %d", fetched, month)
	}
	if size.Phases[0].Kills == 0 {
		t.Error("the relay wasn't killed")
	}
	for _, name := range []string{"invoices/stripe", "sums/stripe", "periods", "payers", "audit/usage"} {
		if job := size.Phases[0].Jobs[name]; job == nil || job.Pages == 0 {
			t.Errorf("no statement has named the job %s", name)
		}
	}
	t.Log(found.Rows())
}

// A bench fills the database that it is given, so that must be empty, or somebody must have said so.
func TestBenchRefuses(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	db.Exec(t, "INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'r', 'test', '1', '{}')")
	labBench(t, "idle", "--database-url", db.URL()).wants(exitFailed, "it needs a private cluster")
	r := c.run("bench", "memory", "--database-url", db.URL())
	if r.code != exitFailed || !strings.Contains(r.stderr, "--force") && !strings.Contains(r.stderr, "track_commit_timestamp") {
		t.Errorf("exit code %d, want %d and a hint:\n%s", r.code, exitFailed, r.stderr)
	}
}

// A bench doesn't wait for a stream that the server will never give.
func TestBenchNeedsAStream(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, _ := onDatabase(t)
	server := pgtest.Cluster(t, postgres.Options{Settings: map[string]string{
		"track_commit_timestamp": "on", "max_replication_slots": "0",
	}})
	c.run("bench", "soak", "--duration", "1s", "--database-url", server.URL("postgres")).wants(exitFailed, "can't read this server's WAL")
}

// labBench runs the developers' benchmarks.
func labBench(t *testing.T, args ...string) *result {
	t.Helper()
	var stdout, stderr strings.Builder
	root := func(a *kit.App) *cobra.Command { return a.Root(bench.Command()) }
	code := kit.New(nil, &stdout, &stderr, nil).Execute(t.Context(), root, append(args, "--program", plain(t)))
	return &result{t: t, args: args, code: code, stdout: stdout.String(), stderr: stderr.String()}
}

// measure runs a benchmark, which must succeed.
func measure(t *testing.T, line string) *result {
	t.Helper()
	if name, _, _ := strings.Cut(line, " "); !slices.Contains([]string{"soak", "memory", "years"}, name) {
		r := labBench(t, strings.Fields(line+" --json")...)
		r.wants(exitOK)
		return r
	}
	args := strings.Fields("bench --json " + line)
	command := exec.CommandContext(t.Context(), plain(t), args...)
	var stderr strings.Builder
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("weir bench %s: %v\n%s", line, err, &stderr)
	}
	return &result{t: t, args: args, stdout: string(out)}
}
