package bench

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/trial/measure"
)

func TestSlowest(t *testing.T) {
	var all []measure.Arrival
	for i := range 200 {
		all = append(all, measure.Arrival{Claimed: time.Millisecond, Arrived: time.Duration(2+i%100) * time.Millisecond})
	}
	all[0] = measure.Arrival{Claimed: 200 * time.Millisecond, Arrived: 203 * time.Millisecond}
	if got, want := slowestOf(all), (Slowest{Claimed: 100.5, Arrived: 51.5}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := slowestOf(nil); got != (Slowest{}) {
		t.Errorf("of nothing: got %+v", got)
	}
}

func TestMedian(t *testing.T) {
	for _, test := range []struct {
		values []float64
		want   float64
	}{{nil, 0}, {[]float64{3}, 3}, {[]float64{9, 1}, 5}, {[]float64{9, 1, 2}, 2}} {
		if got := median(test.values); got != test.want {
			t.Errorf("median of %v: got %v, want %v", test.values, got, test.want)
		}
	}
}

func TestStatements(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	write := func(text string) {
		t.Helper()
		f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteString(text); err != nil {
			t.Fatal(err)
		}
	}
	write("weir|LOG:  statement: SELECT 'before it was opened'\n")
	log, err := openLog(path)
	if err != nil {
		t.Fatal(err)
	}
	defer log.close()
	write(`weir-bench|LOG:  execute <unnamed>: 
	SELECT 'the bench itself'
weir|LOG:  execute stmtcache_1: 
	UPDATE weir.checkpoints
	   SET lsn = $1
weir|DETAIL:  parameters: $1 = '0/1'
|LOG:  checkpoint starting: time
weir|LOG:  statement: -- ping
weir|LOG:  execute stmtcache_2: SELECT active FROM pg_replication_slots
`)
	got, err := log.statements()
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"UPDATE weir.checkpoints SET lsn = $1", "-- ping", "SELECT active FROM pg_replication_slots"}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	for i, purpose := range []purpose{forCheckpoint, forOther, forStatus} {
		if purposeOf(got[i]) != purpose {
			t.Errorf("%q: got purpose %d, want %d", got[i], purposeOf(got[i]), purpose)
		}
	}
}

func TestStatementsIn(t *testing.T) {
	for text, want := range map[string]int{
		"BEGIN; SET LOCAL jit = off; LOCK TABLE t; SELECT 1;": 4,
		"SELECT string_agg(name, '; ') FROM t":                1,
		"-- Reads names; none is empty. SELECT name FROM t":   1,
	} {
		if got := statementsIn(text); got != want {
			t.Errorf("%s: got %d, want %d", text, got, want)
		}
	}
}

// Only counts fail the check of the cost.
func TestCostCheck(t *testing.T) {
	for cost, fails := range map[Cost]bool{
		{Sum: 900, WALBytes: 1100, Pages: 20}: false,
		{WALBytes: 1300, Pages: 20}:           true,
		{WALBytes: 1000, Pages: 26}:           true,
	} {
		cost.baseline = &Cost{Sum: 40, WALBytes: 1000, Pages: 20}
		cost.check = true
		if err := cost.Err(); (err != nil) != fails {
			t.Errorf("%+v: %v", cost, err)
		}
	}
}
