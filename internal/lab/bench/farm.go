package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/migrations"
)

// farm is a list of databases with one relay, which sends items and counts raw usage.
type farm struct {
	script.Cleanup
	first    []*connect.Pool // one of each server's
	backends []int           // the process id of one backend of each server
	pools    []*connect.Pool // of each database
	relay    *process.Relay
}

// start makes n databases: on one server if they are polled, and otherwise on a server each.
func (f *farm) start(ctx context.Context, o measure.Options, n int, poll bool, provider string) error {
	dir, err := f.TempDir("weir-bench-")
	if err != nil {
		return err
	}
	var text strings.Builder
	text.WriteString(fmt.Sprintf("usage: {meters: {requests: {lane: %s}}}\nlanes:\n  %[1]s:\n    %s\ndatabases:\n",
		measure.WeirLane, strings.ReplaceAll(measure.StripeLane(provider, 64), "\n", "\n    ")))
	var server *postgres.Cluster
	for i := range n {
		if i == 0 || !poll {
			if server, err = f.addServer(ctx, o, n); err != nil {
				return err
			}
		}
		name := fmt.Sprintf("d%d", i)
		url := server.URL(name)
		if err := stage.Execute(ctx, server.URL("postgres"), "CREATE DATABASE "+name); err != nil {
			return err
		}
		if err := migrations.Up(ctx, url); err != nil {
			return err
		}
		pool, err := measure.Open(ctx, url, measure.Producers)
		if err != nil {
			return err
		}
		f.DeferFunc(pool.Close)
		f.pools = append(f.pools, pool)
		text.WriteString(fmt.Sprintf("  %s: {url: %q, poll: %t}\n", name, url, poll))
	}
	config := filepath.Join(dir, "weir.yaml")
	if err := os.WriteFile(config, []byte(text.String()), 0o600); err != nil {
		return err
	}
	if f.relay, err = process.StartListening(process.Options{Program: o.Program, Config: config, Home: dir, Log: o.Log}); err == nil {
		f.Defer(f.relay.Stop)
	}
	return err
}

func (f *farm) addServer(ctx context.Context, o measure.Options, databases int) (*postgres.Cluster, error) {
	o.Default(map[string]string{
		"max_connections": fmt.Sprint(100 + 12*databases), "checkpoint_timeout": "1h",
		"wal_init_zero": "off", // or a turn would pay for 16 MB of log in each server that happens to begin a file
	})
	server, err := postgres.Start(ctx, postgres.Options{Dir: o.Dir, SharedBuffers: "128MB", Settings: o.Settings})
	if err != nil {
		return nil, err
	}
	f.Defer(server.Stop)
	pool, err := measure.Open(ctx, server.URL("postgres"), 1)
	if err != nil {
		return nil, err
	}
	f.DeferFunc(pool.Close)
	backend, err := fetch.Value[int](ctx, pool, "find a backend", `SELECT pg_backend_pid()`)
	f.first, f.backends = append(f.first, pool), append(f.backends, backend)
	return server, err
}

// cost returns the relay's memory, and the CPU time of the relay and all servers.
func (f *farm) cost() (process.Cost, error) {
	cost, err := f.relay.Cost()
	servers, failed := process.FamilyCPU(f.backends...)
	cost.CPU += servers
	return cost, errors.Join(err, failed)
}

// deliver commits n items, so many together, each time in the next database, which has customers of its own. It returns the CPU
// time until all are settled.
func (f *farm) deliver(ctx context.Context, rate float64, n, together int) (time.Duration, error) {
	before, err := f.cost()
	if err != nil {
		return 0, err
	}
	name := rand.Text()
	_, err = measure.Pace(ctx, rate, n, together, func(ctx context.Context, from, to int64, due time.Time) error {
		i := int(from) / together % len(f.pools)
		insert := strings.Replace(insertSome, "'cus_'", fmt.Sprintf("'cus_%d_'", i), 1)
		_, err := f.pools[i].Exec(ctx, insert, name, measure.WeirLane, from, to, due.Unix(), customers)
		return err
	})
	if err != nil {
		return 0, err
	}
	for _, pool := range f.pools {
		if err := f.relay.AwaitTrue(ctx, pool, measure.SettledSQL, measure.WeirLane); err != nil {
			return 0, err
		}
	}
	after, err := f.cost()
	return after.CPU - before.CPU, err
}

// idleness is what a farm has used while it was idle.
type idleness struct {
	rss               int64 // at the end
	cpu               time.Duration
	connections, most float64 // the mean over time, and the maximum
}

// watchIdle gives the relays that long to finish what they do at their start, and then watches them as long again.
func watchIdle(ctx context.Context, farms []*farm, lasts time.Duration) ([]idleness, error) {
	if err := wait.For(ctx, lasts); err != nil {
		return nil, err
	}
	const samples = 20
	all := make([]idleness, len(farms))
	for sample := 0; sample <= samples; sample++ {
		for i, f := range farms {
			cost, err := f.cost()
			if err != nil {
				return nil, err
			}
			if sample == 0 {
				all[i].cpu = -cost.CPU
				continue
			}
			n, err := f.connections(ctx)
			if err != nil {
				return nil, err
			}
			all[i].connections, all[i].most = all[i].connections+n/samples, max(all[i].most, n)
			if sample == samples {
				all[i].cpu, all[i].rss = all[i].cpu+cost.CPU, cost.RSS
			}
		}
		if err := wait.For(ctx, lasts/samples); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// connections returns how many the relay has, including streams.
func (f *farm) connections(ctx context.Context) (all float64, _ error) {
	for _, pool := range f.first {
		var n float64
		err := pool.QueryRow(ctx, `
SELECT count(*) FROM pg_stat_activity WHERE backend_type IN ('client backend', 'walsender') AND application_name <> $1`, measure.ApplicationName).Scan(&n)
		if err != nil {
			return 0, err
		}
		all += n
	}
	return all, nil
}
