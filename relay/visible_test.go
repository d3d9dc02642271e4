package relay

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/weir-relay/weir/exporter/null"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// The walsender ships a commit at its flush; with a synchronous standby that doesn't respond, the rows stay invisible
// for as long. A wake must live that long, and so must a sweep that stands for wakes that didn't fit.
//
// A commit reaches the WAL before snapshots can see it, so a wake that finds no row must be kept.
func TestWakesBeforeTheRowsAreVisible(t *testing.T) {
	pgtest.Long(t)
	// The queue holds due.Bound ids that are due, and as many that wait for another try.
	for name, n := range map[string]int{"few": 10, "more than the queue holds": 2*due.Bound + 2000} {
		t.Run(name, func(t *testing.T) {
			server, pool := private(t, nil)
			url := server.URL("postgres")
			if url[len(url)-1] != '?' {
				url += "&"
			}
			// The relay's own commits don't wait for the standby.
			registry := prometheus.NewRegistry()
			r := start(t, url+"synchronous_commit=local", null.Exporter{}, func(c *Config) { c.PollInterval, c.Registerer = time.Hour, registry })
			r.streams(t)
			if err := server.Set(t.Context(), "synchronous_standby_names", "nobody"); err != nil {
				t.Fatal(err)
			}
			commitsWait(t, pool)
			committed := make(chan error, 1)
			go func() {
				_, err := pool.Exec(t.Context(), insertSQL, "", n)
				committed <- err
			}()
			pgtest.Eventually(t, patience, func() error {
				l := r.Status().Lanes[0]
				if l.Later < min(n, 1000) || n > due.Bound && !l.Sweeping {
					return fmt.Errorf("no wake waits for its row: %+v", l)
				}
				if missed := values(t, registry)[`wakes_missed_total{exporter="stripe"}`]; missed < 10 {
					return fmt.Errorf("%v wakes count as missed", missed)
				}
				return nil
			})
			got, err := states(t.Context(), pool)
			if err != nil || len(got) != 0 {
				t.Fatalf("want no row visible, got %v, %v", got, err)
			}
			if err := server.Set(t.Context(), "synchronous_standby_names", ""); err != nil {
				t.Fatal(err)
			}
			if err := <-committed; err != nil {
				t.Fatal(err)
			}
			begin := time.Now()
			eventually(t, pool, map[machine.State]int{machine.Accepted: n})
			if took := time.Since(begin); n < 100 && took > hiddenWaits+4*time.Second {
				t.Errorf("want them sent within %v, took %v", hiddenWaits, took)
			}
			pgtest.Eventually(t, patience, func() error {
				if l := r.Status().Lanes[0]; l.Ready+l.Later > 0 || l.Sweeping {
					return fmt.Errorf("not idle: %+v", l)
				}
				return nil
			})
		})
	}
}

// What a person sends again is read from the log, too, before it is visible. Until then the item looks as if it were at
// rest.
func TestRequeuedBeforeItIsVisible(t *testing.T) {
	server, pool := private(t, nil)
	if _, err := pool.Exec(t.Context(), `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, quarantine_reason)
		VALUES ('t', 'r', 'test', '1', '{}', 'unresolved')`); err != nil {
		t.Fatal(err)
	}
	registry := prometheus.NewRegistry()
	r := start(t, server.URL("postgres")+"&synchronous_commit=local", null.Exporter{}, func(c *Config) {
		c.PollInterval, c.Registerer = time.Hour, registry
	})
	r.streams(t)
	pgtest.Eventually(t, patience, func() bool { return !r.Status().Lanes[0].Sweeping })
	if err := server.Set(t.Context(), "synchronous_standby_names", "nobody"); err != nil {
		t.Fatal(err)
	}
	commitsWait(t, pool)
	committed := make(chan error, 1)
	go func() {
		_, err := pool.Exec(t.Context(), `UPDATE weir.deliveries
			SET state = 'pending', from_state = 'quarantined', quarantine_reason = NULL, next_attempt_at = clock_timestamp()`)
		committed <- err
	}()
	pgtest.Eventually(t, patience, func() bool {
		woken, err := testutil.GatherAndCount(registry, "weir_wakes_total")
		return err == nil && woken > 0
	})
	// Another item that can be seen at once: when it is sent, the lane has tried to claim the first one too.
	if _, err := pool.Exec(t.Context(), `SELECT set_config('synchronous_commit', 'local', false); `+strings.NewReplacer("$1", "'other'", "$2", "1").Replace(insertSQL)); err != nil {
		t.Fatal(err)
	}
	eventually(t, pool, map[machine.State]int{machine.Quarantined: 1, machine.Accepted: 1})
	if err := server.Set(t.Context(), "synchronous_standby_names", ""); err != nil {
		t.Fatal(err)
	}
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	eventually(t, pool, map[machine.State]int{machine.Accepted: 2})
}

// commitsWait returns when commits wait for a standby. They only do once the checkpointer has read the setting too.
func commitsWait(t *testing.T, pool *pgxpool.Pool) {
	t.Helper()
	var seen atomic.Bool
	defer seen.Store(true)
	go func() {
		for !seen.Load() {
			_, _ = pool.Exec(t.Context(), `CREATE TABLE public.probe (); DROP TABLE public.probe`)
		}
	}()
	pgtest.Eventually(t, patience, func() error {
		return pool.QueryRow(t.Context(), `SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'`).Scan()
	})
}
