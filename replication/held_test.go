package replication

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

func want(ok bool, s Status) error {
	if ok {
		return nil
	}
	return fmt.Errorf("status %+v", s)
}

// standsByWithLag waits until the stream stands by, with a lag and a reason that has the words.
func (r *rig) standsByWithLag(words string) {
	r.t.Helper()
	r.eventually(func() error {
		s := r.stream.Status()
		return want(s.Mode == Standby && s.LagSeconds > 0 && strings.Contains(s.Reason, words), s)
	})
}

// Nobody gets the changes that another program reads from the slot, so the lag grows.
func TestSlotHeldByAnotherProgram(t *testing.T) {
	pgtest.Long(t)
	r := setUp(t).start().streaming()
	r.stop()
	bin, err := postgres.Find(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	url, _, _ := strings.Cut(r.url, "?") // an old libpq doesn't know all its parameters
	reader := exec.CommandContext(t.Context(), bin.Path("pg_recvlogical"), "--dbname", url, "--slot", r.config.Slot,
		"--start", "--no-loop", "--file", "-", "-o", "proto_version=1", "-o", "publication_names=weir")
	reader.Stderr = t.Output()
	if err := reader.Start(); err != nil {
		t.Fatal(err)
	}
	r.eventually(func() error { return want(r.slot().Active, Status{}) })
	r.start().standsByWithLag("isn't a relay")
	_ = reader.Process.Kill()
	_ = reader.Wait() // it was killed
	r.streaming()
}

// A walsender that hangs keeps the slot and its lock after the relay has left it.
func TestSlotHeldByAHungWalsender(t *testing.T) {
	pgtest.Long(t)
	r, _ := setUpCluster(t, nil)
	r.config.WalSenderTimeout = time.Second
	r.start().streaming()
	var pid int
	r.eventually(func() error { // while it waits, it holds no lock of the server's
		const waiting = `SELECT pid FROM pg_stat_activity WHERE wait_event ILIKE 'WalSenderWaitForWAL'`
		return r.pool.QueryRow(t.Context(), waiting).Scan(&pid)
	})
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	resume := func() { _ = syscall.Kill(pid, syscall.SIGCONT) } // it ends after the first time
	defer resume()
	r.standsByWithLag("earlier connection")
	resume()
	r.streaming()
}

// While a standby of synchronized_standby_slots is away, the server holds the stream back, and warns. The slot stays.
func TestAwaitedStandbyIsAway(t *testing.T) {
	pgtest.LongCore(t)
	for _, bin := range pgtest.Majors(t, 17) {
		r, server := setUpOn(t, pgtest.Cluster(t, postgres.Options{Binaries: bin}))
		r.config.DB = r.pool
		r.start().streaming()
		r.exec(`SELECT pg_create_physical_replication_slot('away', true)`)
		if err := server.Set(t.Context(), "synchronized_standby_slots", "away"); err != nil {
			t.Fatal(err)
		}
		r.insert("stripe", "a", 2)
		r.eventually(func() error {
			s := r.stream.Status()
			return want(s.LagSeconds > 2 || s.Reconnects > 0, s)
		})
		if err := server.Set(t.Context(), "synchronized_standby_slots", ""); err != nil {
			t.Fatal(err)
		}
		r.counted()
		if s := r.stream.Status(); s.Reconnects > 0 || len(s.Recreations) > 0 {
			t.Errorf("status %+v", s)
		}
		r.stop()
	}
}
