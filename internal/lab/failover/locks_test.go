//go:build linux

package failover

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// A relay's host vanishes behind a TCP proxy, after a part of a batch has reached the session that has the cursor.
func halfABatch(s *scene) {
	t := s.t
	trap := newTrap(t, s.primary.front)
	doomed := s.start(trap.Addr().String(), s.primary.address)
	s.within(patience, "a session waits for the rest of a batch", func() error {
		if !trap.sprung.Load() {
			s.use("cus_caught")
			return errors.New("no batch has come")
		}
		return s.holds(`EXISTS (SELECT FROM pg_stat_activity a JOIN weir.cursors c ON c.xmax = a.backend_xid
			WHERE a.state = 'active' AND a.wait_event = 'ClientRead')`)
	})
	check(t, doomed.Kill())
	s.relays = nil
	s.start(s.primary.front, s.primary.address)
	s.sell("cus_new")
	s.within(time.Minute, "the other relay counts", func() error {
		return s.holds(`EXISTS (SELECT FROM weir.windows WHERE tenant_key = 'cus_new')`)
	})
}

// The same happens to relays that log in as one role, and work as another.
func halfABatchWithARole(s *scene) {
	s.exec(fmt.Sprintf(`CREATE ROLE deployer LOGIN NOINHERIT PASSWORD '%s' IN ROLE weir_relay`, password))
	s.poolURL = func(hosts string) string { return url("deployer", hosts) + "&role=weir_relay" }
	halfABatch(s)
}

// A relay on a Unix socket freezes during a claim whose result is more than the socket holds, and stays frozen.
func frozenOnASocket(s *scene) {
	t := s.t
	folder := s.primary.Files().Data
	check(t, s.primary.Set(t.Context(), "unix_socket_directories", folder))
	check(t, s.primary.ShutDown())
	check(t, s.primary.Restart(t.Context()))
	s.poolURL = func(string) string {
		return fmt.Sprintf("host=%s port=%d dbname=postgres user=weir_relay password=%s", folder, s.primary.Port(), password)
	}
	s.exec(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		SELECT 'cus_' || n, gen_random_uuid(), 'test',
		       jsonb_build_object('customer', 'cus_' || n, 'meter', 'sales', 'value', '7', 'timestamp', now(), 'note', repeat('x', 900000))
		  FROM generate_series(1, 5) n`)
	for n := range 5 {
		s.used[fmt.Sprintf("cus_%d sales", n+1)] = 7
	}

	// A trigger stops the claim until the relay is frozen.
	gate := s.connect()
	defer gate.Close(t.Context())
	_, err := gate.Exec(t.Context(), `
		CREATE FUNCTION public.gate() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0
		    AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NEW; END';
		CREATE TRIGGER gate BEFORE UPDATE ON weir.deliveries FOR EACH ROW EXECUTE FUNCTION public.gate();
		SELECT pg_advisory_lock(1)`)
	check(t, err)
	frozen := s.start(s.primary.front, s.primary.address)
	s.within(patience, "the relay freezes in a claim", func() error {
		const claimWaits = `EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND objid = 1 AND NOT granted)`
		if err := s.holds(claimWaits); err != nil {
			return err
		}
		check(t, frozen.Signal(syscall.SIGSTOP))
		err := s.holds(claimWaits)
		if err != nil { // it had given the claim up
			check(t, frozen.Signal(syscall.SIGCONT))
		}
		return err
	})
	check(t, gate.Close(t.Context()))
	s.within(patience, "the claim waits for its relay", func() error {
		return s.holds(`EXISTS (SELECT FROM pg_stat_activity a JOIN weir.deliveries d ON d.xmax = a.backend_xid
			WHERE a.wait_event = 'ClientWrite')`)
	})
	s.relays = nil
	s.start(s.primary.front, s.primary.address)
	s.within(90*time.Second, "the other relay sends the items", func() error {
		return s.holds(`SELECT bool_and(state IN ('accepted', 'confirmed')) FROM weir.deliveries`)
	})
}

// trap is a TCP proxy. Once a connection has locked the cursor, it passes on only the first statement of its next
// batch. From then on it passes nothing on to the server, and keeps all connections to it open.
type trap struct {
	net.Listener
	sprung atomic.Bool
}

func newTrap(t *testing.T, address string) *trap {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { listener.Close() })
	p := &trap{Listener: listener}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer client.Close()
				server, err := net.Dial("tcp", address)
				if err != nil {
					return
				}
				defer server.Close()
				go io.Copy(client, server) //nolint:errcheck // it ends with either connection
				p.carry(client, server)
				if p.sprung.Load() {
					<-t.Context().Done()
				}
			}()
		}
	}()
	return p
}

// lockText is a part of the statement that locks the cursor.
const lockText = "weir.cursors c, pg_current_snapshot() ours"

var (
	preparedName   = regexp.MustCompile(`stmtcache_[0-9a-f]+`)
	transactionEnd = regexp.MustCompile(`(?s)^Q.{4}(commit|rollback)\x00`)
)

func (p *trap) carry(client io.Reader, server io.Writer) {
	buffer := make([]byte, 1<<20)
	hasCursor := false
	lockName := []byte(lockText) // or the name of the prepared statement, if there is one
	for {
		n, err := client.Read(buffer)
		if err != nil || p.sprung.Load() {
			return
		}
		piece := buffer[:n]
		if ends := statementEnds(piece); hasCursor && len(ends) > 1 {
			p.sprung.Store(true)
			piece = piece[:ends[0]]
		}
		if name := preparedName.Find(piece); name != nil && bytes.Contains(piece, []byte(lockText)) {
			lockName = bytes.Clone(name)
		}
		hasCursor = (hasCursor || bytes.Contains(piece, lockName)) && !transactionEnd.Match(piece)
		if _, err := server.Write(piece); err != nil {
			return
		}
	}
}

// statementEnds returns where the Execute messages of a piece end.
func statementEnds(piece []byte) (ends []int) {
	for at := 0; at+5 <= len(piece); {
		kind := piece[at]
		at += 1 + int(binary.BigEndian.Uint32(piece[at+1:]))
		if kind == 'E' && at <= len(piece) {
			ends = append(ends, at)
		}
	}
	return ends
}

// Somebody builds an index on weir.outbox for 8 seconds, while usage comes in.
func lockedOutbox(s *scene) {
	t := s.t
	s.start(s.primary.front, s.primary.address)
	s.start(s.primary.front, s.primary.address)
	s.warmUp()
	locker := s.connect()
	defer locker.Close(t.Context())
	_, err := locker.Exec(t.Context(), `BEGIN; LOCK weir.outbox IN SHARE MODE`)
	check(t, err)
	locked := time.Now()
	customers := []string{"cus_a", "cus_b", "cus_c"}
	for _, customer := range customers {
		s.use(customer)
	}
	nobodyIsBlamed := func() {
		check(t, s.holds(`NOT EXISTS (SELECT FROM weir.windows WHERE held IS NOT NULL) AND (SELECT bool_and(failure IS NULL) FROM weir.cursors)`))
	}
	s.within(patience, "the index is built", func() error {
		nobodyIsBlamed()
		if time.Since(locked) < 8*time.Second {
			return errors.New("not yet")
		}
		return nil
	})
	_, err = locker.Exec(t.Context(), `COMMIT`)
	check(t, err)
	s.within(15*time.Second, "all flows", func() (err error) {
		nobodyIsBlamed()
		for _, customer := range customers {
			err = errors.Join(err, s.billed(customer))
		}
		return err
	})
	if out, err := s.weir(url("weir_relay", s.primary.front), "status"); err != nil || !strings.Contains(out, "Usage flows.") {
		t.Errorf("weir status ends with %v, and says:\n%s", err, out)
	}
}

// A migration keeps even readers from weir.outbox, until a relay has noticed.
func outboxLockedForReaders(s *scene) {
	t := s.t
	s.start(s.primary.front, s.primary.address)
	s.warmUp()
	locker := s.connect()
	defer locker.Close(t.Context())
	_, err := locker.Exec(t.Context(), `BEGIN; LOCK weir.outbox IN ACCESS EXCLUSIVE MODE`)
	check(t, err)
	s.use("cus_a")
	s.within(patience, "the relay reports the lock", func() error {
		return s.holds(`EXISTS (SELECT FROM weir.reports r WHERE r::text LIKE '%55P03%')`)
	})
	_, err = locker.Exec(t.Context(), `COMMIT`)
	check(t, err)
	out, err := s.weir(url("weir_relay", s.primary.front), "status")
	if err != nil || !strings.Contains(out, "Nothing needs you.") || strings.Contains(out, "pg_terminate_backend") {
		t.Errorf("weir status ends with %v, and says:\n%s", err, out)
	}
}
