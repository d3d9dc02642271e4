package replication

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Log files were removed by hand. The server says that the slot is reserved, and fails over it for ever.
func TestSlotIsUnreadable(t *testing.T) {
	pgtest.LongCore(t)
	r, cluster := setUpCluster(t, nil)
	r.start().streaming()
	r.stop()
	for i := range 3 {
		r.insert("stripe", fmt.Sprint("a", i), 1)
		r.exec(`SELECT pg_switch_wal()`)
	}
	r.exec(`CHECKPOINT`)
	r.exec(`CHECKPOINT`)
	var current string
	if err := r.pool.QueryRow(t.Context(), `SELECT pg_walfile_name(pg_current_wal_lsn())`).Scan(&current); err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(cluster.Dir(), "*", "pg_wal", "0000000*"))
	if err != nil {
		t.Fatal(err)
	}
	removed := 0
	for _, file := range files {
		if filepath.Base(file) < current {
			removed++
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
		}
	}
	if status := r.slot().WALStatus; removed == 0 || status != "reserved" {
		t.Fatalf("removed %d files, wal_status %s", removed, status)
	}
	r.insert("stripe", "b", 2)
	r.start()
	r.eventually(func() error {
		if s := r.stream.Status(); s.Mode != Streaming || s.Recreations[ReasonUnreadable] != 1 {
			return fmt.Errorf("%s (%s), recreations %v", s.Mode, s.Reason, s.Recreations)
		}
		return nil
	})
	r.counted()
	r.stop()
}

// An error that repeats is a state with a name, whatever it is, and ends with its cause.
func TestSameEndingOverAndOver(t *testing.T) {
	r, cluster := setUpCluster(t, nil)
	r.start().streaming()
	if err := cluster.Kill(); err != nil {
		t.Fatal(err)
	}
	r.await(Failing)
	if err := cluster.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.streaming()
	r.stop()
}

// A server's slots have their names in common: one of another database, or of something else, is never waited for.
func TestSlotOfAnotherIsNotWaitedFor(t *testing.T) {
	first := setUp(t).start().streaming()
	second := setUp(t)
	second.config.Slot = first.config.Slot
	second.start()
	if err := second.result(); err == nil || !strings.Contains(err.Error(), "belongs to database") || !strings.Contains(err.Error(), "replication.slot") {
		t.Errorf("got %v", err)
	}
	first.stop()
}

// A limit on the database and one on the role have the same SQLSTATE. The log must name each fix once.
func TestEachFixIsLoggedOnce(t *testing.T) {
	var e failureStreak
	var got []slog.Level
	for _, routine := range []string{"CheckMyDatabase", "CheckMyDatabase", "InitializeSessionUserId", "InitializeSessionUserId"} {
		e.record(&pgconn.PgError{Code: "53300", Routine: routine}, 0, false, time.Now())
		got = append(got, e.level(slog.LevelWarn))
	}
	if want := []slog.Level{slog.LevelWarn, slog.LevelDebug, slog.LevelWarn, slog.LevelDebug}; !slices.Equal(got, want) {
		t.Errorf("got the levels %v, want %v", got, want)
	}
}
