//go:build linux

package failover

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const caughtUp = `SELECT bool_and(replay_lsn >= pg_current_wal_flush_lsn()) FROM pg_stat_replication WHERE usename = 'postgres'`

// The former primary stays up, and is only read-only. The relays are idle, so no write tells them.
func switchover(s *scene) {
	promote := s.startWithStandby()
	former := s.primary
	check(s.t, former.Set(s.t.Context(), "default_transaction_read_only", "on"))
	s.within(patience, "the standby has all", func() error { return s.holds(caughtUp) })
	promote()
	s.awaitNewPrimary()

	current := s.primary
	s.primary = former
	s.within(patience, "the stream has left the former primary", func() error {
		return s.holds(`NOT EXISTS (SELECT FROM pg_stat_activity WHERE usename = 'weir_stream')`)
	})
	s.primary = current
	s.within(patience, "the relays work", s.relaysWork)
}

// Outbox rows are committed on both sides of a switchover. None waits for Stripe's sums.
func salesDuringSwitchover(s *scene) {
	promote := s.startWithStandby()
	check(s.t, s.primary.Set(s.t.Context(), "default_transaction_read_only", "on"))
	s.within(patience, "the relays have stopped", func() error {
		if s.relaysWork() == nil {
			return errors.New("they work")
		}
		return nil
	})
	s.sell("cus_steady")
	s.sell("cus_before")
	s.within(patience, "the standby has all", func() error { return s.holds(caughtUp) })
	promote()
	s.sell("cus_steady")
	s.sell("cus_during")
	s.within(30*time.Second, "the rows are sent", func() error {
		return s.holds(`SELECT bool_and(state IN ('accepted', 'confirmed')) FROM weir.items WHERE subject_kind <> 'window'`)
	})
	if s.holds(hasGap) == nil {
		s.t.Error("weir.home has a gap")
	}
}

// awaitNewPrimary checks that each relay works there within 30 seconds, and that usage is counted and sent by then.
func (s *scene) awaitNewPrimary() {
	s.t.Helper()
	promoted := time.Now()
	s.use("cus_steady")
	s.use("cus_new")
	s.within(30*time.Second-time.Since(promoted), "both relays count on the new primary", func() error {
		failures := []error{s.billed("cus_new")}
		for i, r := range s.relays {
			lag, err := r.Metric(s.t.Context(), "weir_usage_lag_seconds", "")
			if err == nil && lag >= time.Since(promoted).Seconds() {
				err = fmt.Errorf("relay %d hasn't counted since the promotion", i)
			}
			failures = append(failures, err)
		}
		failures = append(failures, s.holds(`SELECT count(*) = 2 FROM weir.reports WHERE at > $1`, promoted))
		return errors.Join(failures...)
	})
	s.sell("cus_later")
}

// A hosted provider makes a server read-only while its disk is full. Nothing claims that all is well meanwhile.
func readOnlyForAWhile(s *scene) {
	t := s.t
	s.start(s.primary.front, s.primary.address)
	s.start(s.primary.front, s.primary.address)
	s.warmUp()
	check(t, s.primary.Set(t.Context(), "default_transaction_read_only", "on"))
	s.sell("cus_new")
	s.within(30*time.Second, "no gauge shows a lag of 0", func() error {
		for _, r := range s.relays {
			metrics, err := r.Metrics(t.Context())
			if err != nil {
				return err
			}
			for _, gauge := range []string{oldestGauge, "weir_replication_lag_seconds", "weir_usage_lag_seconds"} {
				if lag, shown := metrics[gauge]; shown && lag < 1 {
					return fmt.Errorf("%s is %v", gauge, lag)
				}
			}
			if metrics[`weir_database_refusal{cause="read_only"}`] != 1 || metrics["weir_database_reachable"] != 0 {
				return errors.New("no gauge says that the server is read-only")
			}
		}
		return nil
	})
	out, err := s.weir(url("weir_relay", s.primary.front), "status")
	if err == nil || !strings.Contains(out, "read-only") || strings.Contains(out, "Usage flows") {
		t.Errorf("weir status ends with %v, and says:\n%s", err, out)
	}
	if s.billed("cus_new") == nil {
		t.Error("a relay has written to the read-only server")
	}
	check(t, s.primary.Set(t.Context(), "default_transaction_read_only", "off"))
	s.within(30*time.Second, "usage flows again", func() error { return s.billed("cus_new") })
	s.within(patience, "the relays work", s.relaysWork)
}

// The primary's processes stand still in the middle of a pass, while its kernel keeps the connections.
func hang(s *scene) {
	t := s.t
	promote := s.startWithStandby()
	locker := s.connect()
	defer locker.Close(t.Context())
	_, err := locker.Exec(t.Context(), `BEGIN; LOCK weir.windows IN EXCLUSIVE MODE`)
	check(t, err)
	s.use("cus_caught")
	s.within(patience, "a pass is under way", func() error {
		return errors.Join(s.holds(caughtUp), s.holds(`EXISTS (SELECT FROM pg_locks WHERE relation = 'weir.windows'::regclass AND NOT granted)`))
	})
	s.freeze()
	promote()
	s.awaitNewPrimary()
	s.within(patience, "the relays work", s.relaysWork)
}

// freeze stops the primary's processes until the test ends.
func (s *scene) freeze() {
	text, err := os.ReadFile(filepath.Join(s.primary.Files().Data, "postmaster.pid"))
	check(s.t, err)
	postmaster, _, _ := strings.Cut(string(text), "\n")
	stop := func(pid string) {
		n, err := strconv.Atoi(pid)
		check(s.t, err)
		if syscall.Kill(n, syscall.SIGSTOP) == nil { // a session may have ended
			s.t.Cleanup(func() { _ = syscall.Kill(n, syscall.SIGCONT) })
		}
	}
	stop(postmaster)
	all, err := filepath.Glob("/proc/[0-9]*/status")
	check(s.t, err)
	for _, file := range all {
		if status, _ := os.ReadFile(file); strings.Contains(string(status), "\nPPid:\t"+postmaster+"\n") {
			stop(filepath.Base(filepath.Dir(file)))
		}
	}
}
