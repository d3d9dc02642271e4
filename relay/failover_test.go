package relay

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

// pair is a primary, its standby, and the ways to whichever takes writes.
type pair struct {
	primary, standby *postgres.Cluster
	url              string       // names both
	front            string       // one address, as of a load balancer
	balancer         *proxy.Proxy // listens there
}

// pairOf makes a primary with weir's schema in its database postgres, and a standby that is synchronised as far as the
// version can.
func pairOf(t *testing.T, bin postgres.Binaries) pair {
	t.Helper()
	ctx := t.Context()
	p := pair{primary: pgtest.Cluster(t, postgres.Options{Binaries: bin})}
	if err := migrations.Up(ctx, p.primary.URL("postgres")); err != nil {
		t.Fatal(err)
	}
	execute(t, p.primary.URL("postgres"), `SELECT pg_create_physical_replication_slot('standby')`)
	if err := p.primary.ShutDown(); err != nil {
		t.Fatal(err)
	}
	at, err := url.Parse(p.primary.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	password, _ := at.User.Password()
	settings := map[string]string{
		"primary_conninfo":     fmt.Sprintf("host=127.0.0.1 port=%d user=postgres dbname=postgres password=%s", p.primary.Port(), password),
		"primary_slot_name":    "standby",
		"hot_standby_feedback": "on",
	}
	if bin.Major >= 17 {
		settings["sync_replication_slots"] = "on"
	}
	if p.standby, err = p.primary.Clone(ctx, settings); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.standby.Stop() })
	if err := p.primary.Restart(ctx); err != nil {
		t.Fatal(err)
	}
	if err := p.standby.Restart(ctx); err != nil { // what synchronises slots has given up meanwhile
		t.Fatal(err)
	}
	at.Host = fmt.Sprintf("127.0.0.1:%d,127.0.0.1:%d", p.primary.Port(), p.standby.Port())
	p.url = at.String() + "&target_session_attrs=read-write"
	if p.balancer, err = proxy.New(fmt.Sprint("127.0.0.1:", p.primary.Port())); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.balancer.Close)
	at.Host = p.balancer.Address()
	p.front = at.String()
	return p
}

// failOver kills the primary and promotes the standby.
func (p pair) failOver(t *testing.T) {
	t.Helper()
	if err := p.primary.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := p.standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}
	p.balancer.Lead(fmt.Sprint("127.0.0.1:", p.standby.Port()))
}

// A standby is promoted that lacks the last commits, and with them items whose calls are in flight.
// Ids and claims come again, and the outcomes of those calls settle nothing there. From 17 on the relay goes on from
// the synchronised slot, before that it makes another one; either way each item of the new primary is sent once, and
// counted.
//
// Behind a pooler in transaction mode, the relay's own connections live through it all.
func TestFailoverWithCallsInFlight(t *testing.T) {
	pgtest.Long(t)
	majors := pgtest.Majors(t, postgres.MinMajor)
	for _, bin := range effort.Pick(majors[len(majors)-1:], majors) {
		t.Run(fmt.Sprint(bin.Major), func(t *testing.T) { failOverWithCallsInFlight(t, bin, func(p pair) string { return p.url }) })
	}
	t.Run("pooler", func(t *testing.T) {
		failOverWithCallsInFlight(t, majors[0], func(p pair) string { return pgtest.Pooler(t, p.front, "transaction") })
	})
}

func failOverWithCallsInFlight(t *testing.T, bin postgres.Binaries, way func(p pair) string) {
	const before, lost, after = 200, 5, 40
	p := pairOf(t, bin)
	provider := newProvider()
	provider.limits.Batch = 1
	called, release := make(chan struct{}, lost), make(chan struct{})
	provider.during = func(ctx context.Context, items []machine.Item) {
		if strings.HasPrefix(items[0].SubjectRef, "lost") {
			called <- struct{}{}
			<-release
		}
	}
	provider.answer = func(it *machine.Item) exporter.Outcome {
		return exporter.Outcome{Kind: exporter.Accepted, Health: exporter.Healthy, Ref: "of " + it.SubjectRef}
	}
	r := start(t, p.url, provider, func(c *Config) {
		pool, err := NewPool(t.Context(), way(p), len(c.Lanes), 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(pool.Close)
		c.Pool = pool
	})
	r.streams(t)
	old, err := pgxpool.New(t.Context(), p.primary.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	standby, err := pgxpool.New(t.Context(), p.standby.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer standby.Close()
	enqueue(t, old, "before", before)
	eventually(t, old, map[machine.State]int{machine.Accepted: before})
	eventually(t, standby, map[machine.State]int{machine.Accepted: before})
	slot := r.config.Replication.Slot
	if bin.Major >= 17 {
		// The standby keeps the slot once the primary's has moved past where its own began, which may be after the last
		// item. An idle relay confirms nothing by itself, and the standby looks only every half minute unless it is woken.
		pgtest.Eventually(t, 3*patience, func() (err error) {
			execute(t, p.primary.URL("postgres"), `SELECT pg_log_standby_snapshot()`)
			if err := r.counter.Flush(t.Context()); err != nil {
				return err
			}
			execute(t, p.standby.URL("postgres"), `SELECT pg_reload_conf()`)
			var synced bool
			err = standby.QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1 AND synced AND NOT temporary)`, slot).Scan(&synced)
			if err == nil && !synced {
				err = fmt.Errorf("slot %s is not synchronised", slot)
			}
			return err
		})
	}

	if err := p.standby.Set(t.Context(), "primary_conninfo", ""); err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, patience, func() (err error) {
		var n int
		err = standby.QueryRow(t.Context(), `SELECT count(*) FROM pg_stat_wal_receiver`).Scan(&n)
		if err == nil && n > 0 {
			err = fmt.Errorf("the standby still listens")
		}
		return err
	})
	enqueue(t, old, "lost", lost)
	for range lost {
		<-called
	}
	p.failOver(t)
	enqueue(t, standby, "after", after)
	close(release)

	eventually(t, standby, map[machine.State]int{machine.Accepted: before + after})
	var wrong int
	if err := standby.QueryRow(t.Context(), `SELECT count(*) FROM weir.items WHERE replace(provider_ref, 'duplicate? ', '') <> 'of ' || subject_ref`).Scan(&wrong); err != nil || wrong > 0 {
		t.Errorf("%d items have another one's outcome, %v", wrong, err)
	}
	if times, items := provider.most(); times != 1 || items != before+lost+after {
		t.Errorf("want %d items sent once, got %d, one of them %d times", before+lost+after, items, times)
	}
	r.streams(t)
	pgtest.Eventually(t, patience, func() error {
		if n := r.Status().Checkpoint.Counts.Get("stripe", machine.Accepted); n != before+after {
			return fmt.Errorf("counted %d accepted of %d", n, before+after)
		}
		return nil
	})
	made := 0
	for _, n := range r.Status().Stream.Recreations {
		made += int(n)
	}
	if want := map[bool]int{true: 0, false: 1}[bin.Major >= 17]; made != want {
		t.Errorf("made %d slots anew, want %d: %v", made, want, r.Status().Stream.Recreations)
	}
	if kind := r.Status().Home; kind.Away {
		t.Errorf("home %+v", kind)
	}
}
