package kafka

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// lanes is a relay with default settings, whose lanes keep the order of each key.
type lanes struct {
	db    *pgtest.DB
	relay *relay.Relay
	names []string
	next  int // the number of the next item, which is its subject_ref
}

func startLanes(t *testing.T, exporters map[string]*Exporter) *lanes {
	l := &lanes{db: pgtest.Migrated(t)}
	pool, err := relay.NewPool(t.Context(), l.db.URL(), len(exporters), 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	config := relay.Config{
		Pool:        pool,
		Replication: &replication.Config{URL: l.db.URL(), Slot: strings.ToLower(l.db.Name())},
		Logger:      slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
	for name, e := range exporters {
		l.names = append(l.names, name)
		config.Lanes = append(config.Lanes, relay.LaneConfig{Name: name, Exporter: e, Order: machine.PerKey})
	}
	slices.Sort(l.names)
	if l.relay, err = relay.New(config); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		if err := l.relay.Run(t.Context()); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(running.Wait)
	return l
}

// enqueue gives each lane so many items a second, over 60 keys, until stop is called. phase becomes their subject_kind.
func (l *lanes) enqueue(t *testing.T, phase string, perSecond int) (stop func()) {
	const insert = `
		INSERT INTO weir.outbox (exporter, tenant_key, subject_kind, subject_ref, mode, mapping_version, source, order_key, payload)
		SELECT lane, $2, $3, $4::text, 'live', '1', 'test', $2, jsonb_build_object('n', $4::text::int)
		  FROM unnest($1::text[]) lane`
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(time.Second / time.Duration(perSecond)); ctx.Err() == nil; <-tick {
			l.next++
			if _, err := l.db.Pool().Exec(t.Context(), insert, l.names, fmt.Sprint("key-", l.next%60), phase, strconv.Itoa(l.next)); err != nil {
				t.Error(err)
				return
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// fate is what has become of an item.
type fate struct {
	Number   int
	Key      string
	State    string
	Attempts int
	Inserted time.Time
	Accepted *time.Time
}

func (l *lanes) fates(t *testing.T, lane, phase string) []fate {
	t.Helper()
	rows, _ := l.db.Pool().Query(t.Context(), `
		SELECT o.subject_ref::int, o.order_key, d.state, d.attempts, o.inserted_at, d.accepted_at
		  FROM weir.outbox o JOIN weir.deliveries d USING (id)
		 WHERE o.exporter = $1 AND o.subject_kind = $2`, lane, phase)
	fates, err := pgx.CollectRows(rows, pgx.RowToStructByPos[fate])
	if err != nil {
		t.Fatal(err)
	}
	return fates
}

// await waits until a query about the deliveries is true.
func (l *lanes) await(t *testing.T, query string, args ...any) {
	t.Helper()
	pgtest.Eventually(t, 2*time.Minute, func() error {
		var done bool
		if err := l.db.Pool().QueryRow(t.Context(), query, args...).Scan(&done); err != nil || done {
			return err
		}
		return fmt.Errorf("not yet: %s", query)
	})
}

func (l *lanes) awaitDrained(t *testing.T) {
	t.Helper()
	l.await(t, `SELECT NOT EXISTS (SELECT FROM weir.deliveries WHERE open)`)
}

// waitsOf returns how long the accepted ones of some items have waited, shortest first.
func waitsOf(fates []fate) []time.Duration {
	var waits []time.Duration
	for _, f := range fates {
		if f.Accepted != nil {
			waits = append(waits, f.Accepted.Sub(f.Inserted).Round(time.Millisecond))
		}
	}
	slices.Sort(waits)
	return waits
}

func summary(waits []time.Duration) string {
	n := len(waits)
	if n == 0 {
		return "no items"
	}
	return fmt.Sprintf("%d items, median %v, p99 %v, longest %v", n, waits[n/2], waits[n*99/100], waits[n-1])
}

// split separates the items of partition 0, of six, from the others.
func split(fates []fate) (own, others []fate) {
	for _, f := range fates {
		if partitionOf(f.Key, 6) == 0 {
			own = append(own, f)
		} else {
			others = append(others, f)
		}
	}
	return own, others
}

// arrivals checks that the first arrivals of each key are in order, and counts the records of each item.
func arrivals(t *testing.T, records []*kgo.Record) map[int]int {
	t.Helper()
	counts := map[int]int{}
	last := map[string]int{}
	for _, r := range records {
		number, err := strconv.Atoi(header(r, "weir-subject"))
		if err != nil {
			t.Fatal(err)
		}
		if counts[number]++; counts[number] > 1 {
			continue
		}
		if number < last[string(r.Key)] {
			t.Errorf("%s: item %d has arrived after item %d", r.Key, number, last[string(r.Key)])
		}
		last[string(r.Key)] = number
	}
	return counts
}

// While a partition has no leader, a lane delivers the other partitions' items as usual. Its own follow without a person, and
// have used no attempts.
func TestLaneWithoutOneLeader(t *testing.T) {
	pgtest.Long(t)
	c := newTrio(t)
	l := startLanes(t, map[string]*Exporter{"events": c.exporter(t)})
	const enqueued = `SELECT count(*) >= $2 FROM weir.outbox WHERE subject_kind = $1`
	stop := l.enqueue(t, "before", 200)
	l.await(t, enqueued, "before", 400)
	stop()
	l.awaitDrained(t)

	end := c.leaderless(0)
	stop = l.enqueue(t, "outage", 200)
	l.await(t, enqueued, "outage", 1500)
	stop()
	l.await(t, `SELECT count(DISTINCT order_key) <= $1 FROM weir.deliveries WHERE open`, keysOfPartition0())
	if paused := l.relay.Status().Lanes[0].Paused; paused != "" {
		t.Errorf("the lane is paused: %s", paused)
	}
	end()
	ended := time.Now()
	l.awaitDrained(t)

	own, others := split(l.fates(t, "events", "outage"))
	usual := waitsOf(l.fates(t, "events", "before"))
	waits := waitsOf(others)
	t.Logf("before: %s; the others: %s; the last of its own came %v after the outage", summary(usual), summary(waits), time.Since(ended))
	if len(waits) != len(others) || waits[len(waits)/2] > 5*usual[len(usual)/2]+500*time.Millisecond {
		t.Errorf("the other partitions: %s, of %d", summary(waits), len(others))
	}
	for _, f := range own {
		if f.State != "accepted" || f.Attempts != 1 {
			t.Fatalf("got %+v, want it accepted at its first attempt", f)
		}
	}
}

func keysOfPartition0() (n int) {
	for key := range 60 {
		if partitionOf(fmt.Sprint("key-", key), 6) == 0 {
			n++
		}
	}
	return n
}
