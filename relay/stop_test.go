package relay

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// blocking makes p's calls wait for release, and counts them.
func blocking(p *provider) (release chan struct{}, blocked *atomic.Int32) {
	release, blocked = make(chan struct{}), new(atomic.Int32)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.during = func(ctx context.Context, _ []machine.Item) {
		blocked.Add(1)
		select {
		case <-release:
		case <-ctx.Done():
		}
	}
	return release, blocked
}

// keyedProvider is a provider that takes one call in flight per tenant.
type keyedProvider struct{ *provider }

func (keyedProvider) Key(it *machine.Item) string { return it.TenantKey }

func TestStopFinishesWhatIsInFlightAndHandsBackTheRest(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	p.limits.Batch = 1
	release, blocked := blocking(p)
	var ready, shut atomic.Int32
	r := start(t, db.URL(), keyedProvider{p}, func(c *Config) {
		c.OnReady = func() { ready.Add(1) }
		c.OnShutdown = func() { shut.Add(1) }
	})
	r.streams(t)
	enqueue(t, db.Pool(), "", 20) // of one tenant: one in flight, and more than half a queue, since that isn't filled up
	pgtest.Eventually(t, patience, func() error {
		if l := r.Status().Lanes[0]; blocked.Load() != 1 || l.Held < 2+minKeyQueue/2 {
			return fmt.Errorf("%d in flight, %+v", blocked.Load(), l)
		}
		return nil
	})
	stopped := make(chan error, 1)
	go func() { stopped <- r.stop() }()
	eventually(t, db.Pool(), map[machine.State]int{machine.Leased: 1, machine.Pending: 19})
	if shut.Load() != 0 {
		t.Error("OnShutdown before the last item is settled")
	}
	close(release)
	if err := <-stopped; err != nil {
		t.Fatal(err)
	}
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 1, machine.Pending: 19})
	var attempts, begun int
	err := db.Pool().QueryRow(t.Context(), `SELECT sum(attempts), count(first_attempt_at) FROM weir.deliveries WHERE state = 'pending'`).Scan(&attempts, &begun)
	if err != nil || attempts != 0 || begun != 0 {
		t.Errorf("want every claim that was not sent undone, got %d attempts, %d with a first attempt, %v", attempts, begun, err)
	}
	if ready.Load() != 1 || shut.Load() != 1 {
		t.Errorf("want OnReady and OnShutdown once, got %d, %d", ready.Load(), shut.Load())
	}
	// The last checkpoint is durable, and its position confirmed.
	view, _ := r.counter.Checkpoint()
	if view.LSN != view.Confirmed {
		t.Errorf("want a checkpoint at %v, got %v", view.LSN, view.Confirmed)
	}
	pgtest.Eventually(t, patience, func() error { // the server reads the last message when it gets to it
		var behind bool
		if err := db.Pool().QueryRow(t.Context(), `SELECT confirmed_flush_lsn < $1 FROM pg_replication_slots WHERE database = $2`, view.Confirmed, db.Name()).Scan(&behind); err != nil || behind {
			return fmt.Errorf("want %v confirmed to the server, got less: %v, %v", view.Confirmed, behind, err)
		}
		return nil
	})
}

// Calls that outlast the grace are cut off; their outcomes are written all the same.
func TestStopAfterTheGrace(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	p := newProvider()
	p.limits.Timeout = time.Minute
	_, blocked := blocking(p)
	p.say(func(*machine.Item) exporter.Outcome {
		return exporter.Outcome{Kind: exporter.Retry, Health: exporter.Unreachable, Code: "cut_off"}
	})
	r := start(t, db.URL(), p, nil) // with a grace that is long enough for the settle, too
	r.streams(t)
	enqueue(t, db.Pool(), "", 1)
	pgtest.Eventually(t, patience, func() bool { return blocked.Load() == 1 })
	begin := time.Now()
	if err := r.stop(); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took < r.config.Grace || took > 2*r.config.Grace {
		t.Errorf("want it to take the grace and little more, took %v", took)
	}
	eventually(t, db.Pool(), map[machine.State]int{machine.Pending: 1})
}

// An exporter that ignores its context can't hold Run.
func TestStopLeavesBehindWhatNeverReturns(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	release := make(chan struct{})
	defer close(release)
	var blocked atomic.Int32
	p.during = func(context.Context, []machine.Item) { blocked.Add(1); <-release }
	r := start(t, db.URL(), p, func(c *Config) { c.Grace = 100 * time.Millisecond })
	r.streams(t)
	enqueue(t, db.Pool(), "", 1)
	pgtest.Eventually(t, patience, func() bool { return blocked.Load() == 1 })
	r.leaves(t, 1)
	eventually(t, db.Pool(), map[machine.State]int{machine.Leased: 1})
}

// leaves stops a relay that can't settle everything: it says how much it leaves, and not that all is well.
func (r *rig) leaves(t *testing.T, items int64) {
	t.Helper()
	var left *UnsettledError
	if err := r.stop(); !errors.As(err, &left) || left.Items != items {
		t.Errorf("want %d items unsettled, got %v", items, err)
	}
	r.stop = func() error { return nil } // the test knows
}

// The database is gone at the stop: what was sent can't be written down, and nobody says that it was.
func TestStopWithoutADatabase(t *testing.T) {
	server, pool := private(t, nil)
	p := newProvider()
	release, _ := blocking(p)
	var shut atomic.Int32
	r := start(t, server.URL("postgres"), p, func(c *Config) {
		c.Grace, c.OnShutdown = 200*time.Millisecond, func() { shut.Add(1) }
	})
	r.streams(t)
	enqueue(t, pool, "", 3)
	pgtest.Eventually(t, patience, func() bool { _, items := p.most(); return items == 3 })
	eventually(t, pool, map[machine.State]int{machine.Leased: 3}) // the first claim may have found one
	if err := server.Stop(); err != nil {
		t.Fatal(err)
	}
	close(release)
	r.leaves(t, 3)
	if shut.Load() != 0 {
		t.Error("OnShutdown, though outcomes were given up")
	}
}

// Stopped at any moment, a relay leaves nothing leased and nothing running.
func TestStopAtAnyMoment(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	p := newProvider()
	p.limits.Batch = 7
	for i := range 8 {
		r := start(t, db.URL(), p, nil)
		if i%4 != 0 {
			r.streams(t)
		}
		enqueue(t, db.Pool(), fmt.Sprint(i, ":"), 2000)
		want := 1 + i*100
		pgtest.Eventually(t, patience, func() bool { _, items := p.most(); return items >= want })
		if err := r.stop(); err != nil {
			t.Fatal(err)
		}
		got, err := states(t.Context(), db.Pool())
		if err != nil || got[machine.Leased] != 0 {
			t.Fatalf("want nothing left leased, got %v, %v", got, err)
		}
	}
	if times, _ := p.most(); times != 1 {
		t.Errorf("an item was sent %d times", times)
	}
	pgtest.Eventually(t, patience, func() error {
		buf := make([]byte, 1<<20)
		stacks := string(buf[:runtime.Stack(buf, true)])
		for g := range strings.SplitSeq(stacks, "\n\n") {
			if strings.Contains(g, "weir/relay.(*") && !strings.Contains(g, "testing.tRunner") ||
				strings.Contains(g, "weir/replication.(*") || strings.Contains(g, "weir/checkpoint.(*") {
				return fmt.Errorf("still running:\n%s", g)
			}
		}
		return nil
	})
}
