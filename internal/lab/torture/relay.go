package torture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// relay is one of the relays of make torture: one process at a time, with its own links.
type relay struct {
	index    int
	database string
	world    *world
	pool     *proxy.Proxy
	stream   *proxy.Proxy
	listen   string
	config   string
	logFile  *os.File

	mu          sync.Mutex
	process     *process.Relay // nil while it is down
	incarnation int
}

func (w *world) newRelay(index int, database string) (*relay, error) {
	r := &relay{index: index, database: database, world: w, config: filepath.Join(w.dir, fmt.Sprintf("relay-%d.yaml", index))}
	var err error
	if r.pool, err = proxy.New(w.way()); err != nil {
		return nil, err
	}
	w.cleanup.DeferFunc(r.pool.Close)
	if r.stream, err = proxy.New(w.server()); err != nil {
		return nil, err
	}
	w.cleanup.DeferFunc(r.stream.Close)
	r.putAtDistance()
	if r.listen, err = process.FreeAddress(); err != nil {
		return nil, err
	}
	if r.logFile, err = os.Create(filepath.Join(w.dir, fmt.Sprintf("relay-%d.log", index))); err != nil {
		return nil, err
	}
	w.cleanup.Defer(r.logFile.Close)
	w.cleanup.DeferFunc(func() { _ = r.ask((*process.Relay).Kill) }) // normally it was stopped in order before
	return r, r.configure(w.lane)
}

// configure writes the configuration that the relay reads at its next start.
func (r *relay) configure(lane laneConfig) error {
	w := r.world
	return os.WriteFile(r.config, []byte(w.yaml(w.url(r.pool, relayRole, r.database), w.url(r.stream, streamRole, r.database), r.listen, r.index, lane)), 0o600)
}

// yaml returns a configuration with two ways to the database, and with caller's key for the provider.
func (w *world) yaml(url, replicationURL, listen string, caller int, lane laneConfig) string {
	p := w.plan
	home := ""
	if p.Live {
		home = "home: production\n"
	}
	if p.Blow != "" {
		return home + w.blowYAML(url, replicationURL, listen, caller)
	}
	if p.BadDay != nil {
		return home + w.badDayYAML(url, replicationURL, listen, caller) + p.usageYAML()
	}
	return home + fmt.Sprintf(`database:
  url: %s
  replication_url: %s
replication:
  slot: %s
  status_interval: 150ms
  wal_sender_timeout: 2s
policy:
  lease: %s
  backoff_base: %s
  backoff_max: %s
  max_attempts: %d
  horizon: %s
reconcile:
  enabled: false # the checks follow items until they are accepted
  grace: 1s
relay:
  poll_interval: 200ms
  shutdown_grace: 3s
http:
  listen: "%s"
usage:
  interval: 100ms
  meters:
    %s: {lane: windows, grace: 300ms}
lanes:
  pings:
    type: 'null'
  windows:
    type: 'null'
  stripe:
    order: %s
%s`, url, replicationURL, w.slot(), lease, backoffBase, backoffCap, p.Attempts, p.Horizon, listen, usageMeter, p.Order, w.laneYAML(caller, lane)+outboxTableYAML)
}

// laneConfig is what trials change in the settings of the lane.
type laneConfig struct {
	nextVersion bool // the mapping has version 2, and accepts version 1
	null        bool // the lane accepts items without sending them
}

func (w *world) laneYAML(caller int, lane laneConfig) string {
	if lane.null {
		return "    type: 'null'\n"
	}
	version := `version: "1"`
	if lane.nextVersion {
		version = `version: "2", accepted_versions: ["1"]`
	}
	stream := "auto"
	if w.plan.Stream {
		stream = "true"
	}
	return fmt.Sprintf(`    stripe:
      key: %s
      url: http://%s
      stream: %s
      rate: -1
      concurrency: 16
      timeout: %s
      rate_limit_delay: 150ms
      mapping: {%s, features: {%[6]s: {meter: %[6]s}}}
`, w.plan.secretKey(caller), w.provider.address, stream, callTimeout, version, meters[0])
}

// owner returns the lease_owner of a relay's process.
func owner(index, incarnation int) string { return fmt.Sprintf("r%d.%d", index, incarnation) }

func (r *relay) start() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.process != nil && r.process.Ended() == nil {
		return nil
	}
	if r.process != nil {
		r.ended(r.process.Ended())
	}
	r.incarnation++
	r.world.journal.note("relay %d starts as r%d.%d", r.index, r.index, r.incarnation)
	var err error
	r.process, err = process.Start(process.Options{
		Program: r.world.arena.options.Program, Config: r.config, Home: r.world.dir, Listen: r.listen, Log: r.logFile,
		Args: []string{"--set", "relay.owner=" + owner(r.index, r.incarnation)}, Env: []string{promptExit},
	})
	return err
}

// promptExit spares a program that was built with the race detector its last second of sleep.
const promptExit = "GORACE=atexit_sleep_ms=0"

// ended records that the relay has ended by itself. Only a blow gives it a reason to.
func (r *relay) ended(err error) {
	record := r.world.fail
	if r.world.plan.Blow != "" {
		record = r.world.journal.note
	}
	record("relay %d ended by itself: %v", r.index, err)
}

// kill kills the relay like a crash, at any point of its work.
func (r *relay) kill() error { return r.end("killed", (*process.Relay).Kill) }

// stop stops the relay in order, and checks how long that takes.
func (r *relay) stop() error {
	return r.end("stopped in order", func(p *process.Relay) error {
		begun := time.Now()
		err := p.Stop()
		if took := time.Since(begun); took > 9*time.Second {
			r.world.fail("relay %d took %v to stop", r.index, took)
		}
		return err
	})
}

func (r *relay) end(how string, end func(*process.Relay) error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.process == nil {
		return nil
	}
	if err := r.process.Ended(); err != nil {
		r.ended(err)
	}
	r.world.journal.note("relay %d is %s", r.index, how)
	err := end(r.process)
	r.process = nil
	return err
}

// signal sends the process a signal. It returns false if the relay is down.
func (r *relay) signal(s syscall.Signal) (sent bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.process == nil {
		return false, nil
	}
	return true, r.process.Signal(s)
}

// ask runs f with the process, if it runs.
func (r *relay) ask(f func(*process.Relay) error) error {
	r.mu.Lock()
	process := r.process
	r.mu.Unlock()
	if process == nil {
		return errDown
	}
	return f(process)
}

var errDown = errors.New("the relay is down")

// streams reports whether this relay reads the log.
func (r *relay) streams(ctx context.Context) (yes bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = r.ask(func(p *process.Relay) error {
		yes = p.Streams(ctx)
		return nil
	})
	return yes
}

// metric returns the sum of a metric over the series whose labels contain label.
func (r *relay) metric(ctx context.Context, name, label string) (n float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	err = r.ask(func(p *process.Relay) error {
		n, err = p.Metric(ctx, name, label)
		return err
	})
	return n, err
}

// blowYAML returns a configuration that is close to weir's defaults.
func (w *world) blowYAML(url, replicationURL, listen string, caller int) string {
	return fmt.Sprintf(`database:
  url: %s
  replication_url: %s
policy: {lease: %s, backoff_base: 200ms, backoff_max: 1s}
relay: {poll_interval: 200ms, sweep_interval: 3s}
reconcile: {grace: 1s} # after a failover, items wait that long for the sums
http: {listen: "%s"}
lanes:
  stripe:
    stripe: {key: %s, url: "http://%s", timeout: %s, rate_limit_delay: 300ms, concurrency: %d}
`, url, replicationURL, longLease, listen, w.plan.secretKey(caller), w.provider.address, longLease/2, w.plan.Calls)
}

// each does something to relays in turn, until that fails.
func each(relays []*relay, do func(*relay) error) error {
	for _, r := range relays {
		if err := do(r); err != nil {
			return err
		}
	}
	return nil
}
