package relay

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
)

// These tests have the default lease of two minutes, and wait for patience at most. So only a takeover lets them pass.

// doomedRelay is the settings of a relay in a process of its own, whose calls never end.
type doomedRelay struct {
	url       string
	directURL string // for its stream; "" if it polls
	order     machine.Order
}

// TestDoomedRelay is that process. It prints a line when it has sent items, and has a long statement running.
func TestDoomedRelay(t *testing.T) {
	url := os.Getenv("DOOMED_URL")
	if url == "" {
		return
	}
	p := newProvider()
	p.limits.Timeout = time.Minute
	_, blocked := blocking(p)
	r := build(t, url, placed{p, map[string]string{"url": "here"}}, func(c *Config) {
		c.Owner = "host:1"
		c.Lanes[0].Order = machine.Order(os.Getenv("DOOMED_ORDER"))
		c.Replication.URL = os.Getenv("DOOMED_DIRECT_URL")
		if c.Replication.URL == "" {
			c.Replication = nil
		}
	})
	r.run(t)
	go r.pool.Exec(t.Context(), `SELECT pg_sleep(100)`)
	pgtest.Eventually(t, patience, func() bool { return blocked.Load() > 0 && r.peers.Self().Lanes["stripe"].Takeover.Lock != 0 })
	fmt.Println("sending")
	<-t.Context().Done()
}

// start starts the process, waits until it is sending, and returns the function that kills it.
func (d doomedRelay) start(t *testing.T) (kill func()) {
	t.Helper()
	command := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestDoomedRelay$", "-test.timeout=5m")
	command.Env = append(os.Environ(), "WEIR_TEST_POOLER=", "DOOMED_URL="+d.url, "DOOMED_DIRECT_URL="+d.directURL, "DOOMED_ORDER="+string(d.order))
	output, err := command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	kill = sync.OnceFunc(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	})
	t.Cleanup(kill)
	if line, err := bufio.NewReader(output).ReadString('\n'); line != "sending\n" {
		t.Fatalf("the relay has printed %q, %v", line, err)
	}
	return kill
}

// enqueueLine commits n items with one order_key, whose references are 1 to n.
func enqueueLine(t *testing.T, db *pgtest.DB, n int) (refs []string) {
	t.Helper()
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, order_key)
SELECT 't', g::text, 'test', '1', '{}', 'k' FROM generate_series(1, $1::int) g`, n)
	for i := range n {
		refs = append(refs, fmt.Sprint(i+1))
	}
	return refs
}

// The items of a killed relay are sent within seconds, and its say in the destination ends as soon.
func TestKilledRelayIsTakenOver(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		long      bool
		restarted bool   // the survivor starts after the kill, under the same name
		polls     bool   // neither has a stream
		pooled    bool   // the killed one is behind PgBouncer, except for its stream
		place     string // to which the survivor sends
	}{
		"restarted":           {restarted: true, polls: true, place: "here"},
		"another one runs":    {long: true, place: "here"},
		"another one polls":   {long: true, polls: true, place: "here"},
		"another destination": {long: true, polls: true, place: "there"},
		"behind a pooler":     {long: true, pooled: true, place: "here"},
	} {
		t.Run(name, func(t *testing.T) {
			if test.long {
				pgtest.Long(t)
			}
			t.Parallel()
			db := pgtest.Migrated(t)
			doomed := doomedRelay{url: db.URL(), order: machine.PerKey}
			if !test.polls {
				doomed.directURL = db.URL()
			}
			if test.pooled {
				doomed.url = pgtest.Pooler(t, db.URL(), "transaction")
			}
			want := enqueueLine(t, db, 20)
			kill := doomed.start(t)
			p := newProvider()
			survivor := build(t, db.URL(), placed{p, map[string]string{"url": test.place}}, func(c *Config) {
				c.Owner = "host:1"
				c.PollInterval = 0
				c.Lanes[0].Order = machine.PerKey
				if test.polls {
					c.Replication = nil
				}
			})
			if test.restarted {
				kill()
			}
			survivor.run(t)
			if !test.restarted {
				pgtest.Eventually(t, patience, func() bool { return len(survivor.Relays()) == 2 })
				kill()
			}
			killed := time.Now()

			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: len(want)})
			t.Logf("all items were accepted %v after the kill", time.Since(killed).Round(100*time.Millisecond))
			if got := p.sentInOrder(); !slices.Equal(got, want) {
				t.Errorf("want each item once and in order, got %v", got)
			}
			pgtest.Eventually(t, patience, func() bool { return len(survivor.Relays()) == 1 })
		})
	}
}

// A relay that lives without a connection is taken over too. That repeats only what it had claimed, keeps the order of
// first arrivals, and sends nothing twice with "repeat: false". Then the relay joins again.
func TestLivingRelayIsTakenOver(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for name, once := range map[string]bool{"repeats": false, "repeat is false": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.Migrated(t)
			want := enqueueLine(t, db, 20)
			link, linkURL := proxied(t, db.URL())
			receiver := newProvider() // of both relays
			receiver.limits.Once = once
			receiver.limits.Timeout = 5 * time.Second
			var calls atomic.Int32
			var firstCallEnded, overlapped atomic.Bool
			receiver.during = func(ctx context.Context, _ []machine.Item) {
				if calls.Add(1) == 1 {
					link.Cut()
					<-ctx.Done()
					firstCallEnded.Store(true)
				} else if !firstCallEnded.Load() {
					overlapped.Store(true)
				}
			}
			as := func(owner string) func(*Config) {
				return func(c *Config) {
					c.Owner = owner
					c.Replication = nil
					c.Lanes[0].Order = machine.PerKey
				}
			}
			cutOff := build(t, linkURL, receiver, as("cut off"))
			if cutOff.pool.Ping(t.Context()) != nil || cutOff.pool.Pooled() {
				return // behind a pooler it keeps its items
			}
			cutOff.run(t)
			pgtest.Eventually(t, patience, func() bool { return calls.Load() > 0 })
			other := start(t, db.URL(), receiver, as("other"))

			final := map[machine.State]int{machine.Accepted: 20}
			if once {
				final = map[machine.State]int{machine.Accepted: 19, machine.Uncertain: 1}
			}
			eventually(t, db.Pool(), final)
			link.Mend()
			pgtest.Eventually(t, patience, func() error {
				if relays, err := home.Relays(t.Context(), other.pool); len(relays) != 2 {
					return fmt.Errorf("want the relay back, got %+v, %v", relays, err)
				}
				return nil
			})
			if err := cutOff.stop(); err != nil {
				t.Fatal(err)
			}
			eventually(t, db.Pool(), final)

			var firstArrivals []string
			for _, ref := range receiver.sentInOrder() {
				if !slices.Contains(firstArrivals, ref) {
					firstArrivals = append(firstArrivals, ref)
				}
			}
			if !slices.Equal(firstArrivals, want) {
				t.Errorf("first arrivals: got %v", firstArrivals)
			}
			if times, _ := receiver.most(); times > 2 || once && (times > 1 || overlapped.Load()) {
				t.Errorf("an item was sent %d times; calls overlapped: %t", times, overlapped.Load())
			}
		})
	}
}

// proxied returns a proxy to the server of a URL, and the URL through it.
func proxied(t *testing.T, direct string) (*proxy.Proxy, string) {
	t.Helper()
	u, err := url.Parse(direct)
	if err != nil {
		t.Fatal(err)
	}
	link, err := proxy.New(u.Host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(link.Close)
	u.Host = link.Address()
	return link, u.String()
}

// losesAReply is a pool that loses the reply to one claim, after the claim has committed.
type losesAReply struct {
	DB
	armed atomic.Bool
}

func (l *losesAReply) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	rows, err := l.DB.Query(ctx, sql, args...)
	if err != nil || !strings.Contains(sql, "SET state = 'leased'") || !l.armed.Load() {
		return rows, err
	}
	if rows.Next() {
		l.armed.Store(false)
	}
	rows.Close()
	return rows, io.ErrUnexpectedEOF
}

// A relay frees the items of a claim whose reply it has lost, but not those that it is sending.
func TestLostClaimIsFreed(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := &losesAReply{DB: pgtest.Open(t, db.URL(), machine.SessionParameters())}
	p := newProvider()
	p.limits.Timeout = time.Minute
	release := make(chan struct{})
	p.during = func(_ context.Context, items []machine.Item) {
		if items[0].SubjectRef == "slow1" {
			<-release
		}
	}
	start(t, db.URL(), p, func(c *Config) {
		c.Pool = pool
		c.Replication = nil
	})
	defer close(release)
	enqueue(t, db.Pool(), "slow", 1)
	pgtest.Eventually(t, patience, func() bool { return len(p.sentInOrder()) == 1 })

	pool.armed.Store(true)
	enqueue(t, db.Pool(), "lost", 5)
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 5, machine.Leased: 1})
	if times, _ := p.most(); times != 1 || pool.armed.Load() {
		t.Errorf("an item was sent %d times; no reply was lost: %t", times, pool.armed.Load())
	}
}
