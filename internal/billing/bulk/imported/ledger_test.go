package imported

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/usage"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// An import stops once another one of the name has recorded events that it hasn't seen.
func TestImportsAtOnce(t *testing.T) {
	ctx := t.Context()
	pool, err := connect.Open(ctx, pgtest.Migrated(t).URL(), 2, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	read := func() *Ledger {
		l, err := Read(ctx, pool, File{Name: "march"})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	record := func(l *Ledger, place int, fenced bool) {
		t.Helper()
		err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			var b Batch
			b.Add(usage.Event{TenantKey: "t", Meter: "m", At: time.Now()}, place, 0)
			_, err := l.Record(ctx, tx, &b)
			return err
		})
		if fenced != (err != nil) || fenced && !strings.HasPrefix(err.Error(), "another import") {
			t.Errorf("line %d: got %v, want to be fenced: %v", place, err, fenced)
		}
	}
	first, second := read(), read()
	record(first, 0, false)
	record(second, 0, true)
	overtaken := read()
	record(first, 1, false)
	record(overtaken, 1, true)
	record(read(), 2, false)
	record(first, 2, true)
	if n, _, _ := read().Missing(0); n != 3 {
		t.Errorf("want 3 events, got %d", n)
	}
}

func TestName(t *testing.T) {
	for name, want := range map[string]string{"dec.csv.gz": "dec", "exports/DEC.TSV": "exports/dec", "dec": "dec",
		"eu/march": "eu/march", "2026.03.csv": "2026.03", "usage.1": "usage.1", ".csv": ".csv", "": ""} {
		if got := Name(name); got != want || Name(got) != got {
			t.Errorf("%s: want %q, got %q", name, want, got)
		}
	}
}
