package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/postgres"
	"github.com/weir-relay/weir/internal/lab/process"
	"github.com/weir-relay/weir/internal/lab/proxy"
	"github.com/weir-relay/weir/migrations"
)

// rig is what a measurement of weir bench runs on: a server and a folder.
type rig struct {
	*server
	options Options
	dir     string
	run     string // begins the names of all items: the database may have those of earlier runs

	orderKey string   // of the items of backlogs; "" is none
	lanes    []string // of the relays that it has launched

	network    *proxy.Proxy // between the relays and the server; nil without a distance
	distantURL string       // leads through it
}

// Options are common to all measurements.
type Options struct {
	// Program is weir's executable, which runs the relay.
	Program string
	// URL is the database to use; "" starts a private cluster.
	URL string
	// Dir is the parent folder of the private cluster; "" keeps it in memory, where an fsync costs nothing.
	Dir string
	// Force allows a database that already has items.
	Force bool
	// Prefill is how many settled items the tables get before anything is measured.
	Prefill int
	// Settings are further settings of the private cluster.
	Settings map[string]string
	// Log receives the relay's log.
	Log io.Writer
	// Progress, if set, is called at each step.
	Progress func(step string)

	env []string // more variables for the private cluster
}

// Common returns the Options that those of a measurement embed.
func (o *Options) Common() *Options { return o }

// setUp opens the server and fills the tables.
func setUp(ctx context.Context, o Options) (_ *rig, err error) {
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	o.Log = lockedWriter{mu: new(sync.Mutex), to: o.Log} // a rig may run several relays
	r := &rig{options: o, run: strconv.FormatInt(time.Now().UnixMilli(), 36) + "/"}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.close())
		}
	}()
	if r.dir, err = os.MkdirTemp("", "weir-bench-"); err != nil {
		return nil, err
	}
	r.step("preparing Postgres")
	if r.server, err = open(ctx, o); err != nil {
		return nil, err
	}
	if o.Prefill > 0 {
		r.step("adding settled items")
		return r, r.addSettled(ctx, o.Prefill)
	}
	return r, nil
}

func (r *rig) step(what string) { r.options.Progress(what) }

func (r *rig) path(name string) string { return filepath.Join(r.dir, name) }

func (r *rig) close() error {
	if r.network != nil {
		r.network.Close()
	}
	var errs []error
	if r.server != nil {
		errs = append(errs, r.server.close())
	}
	return errors.Join(append(errs, os.RemoveAll(r.dir))...)
}

// server is the Postgres under test, with the bench's own connections to it.
type server struct {
	url     string
	pool    *connect.Pool
	cluster *postgres.Cluster // nil if the server isn't the bench's own
	backend int               // a backend's process id, 0 if the server is on another machine
}

// open starts a private cluster, or checks whether a given database may be used.
func open(ctx context.Context, o Options) (_ *server, err error) {
	s := &server{url: o.URL}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if s.url == "" {
		if err := s.private(ctx, o); err != nil {
			return nil, err
		}
	}
	if err := migrations.Up(ctx, s.url); err != nil {
		return nil, err
	}
	if s.pool, err = connect.Open(ctx, s.url, producers+4, map[string]string{"application_name": applicationName}); err != nil {
		return nil, fmt.Errorf("database URL: %w", err)
	}
	return s, s.check(ctx, o.Force)
}

// applicationName tells the bench's own connections from the relay's.
const applicationName = "weir-bench"

// private starts a cluster. It postpones Postgres' own checkpoints: after each one, the next write of every page is a
// full image, which would count for whichever turn comes first.
func (s *server) private(ctx context.Context, o Options) (err error) {
	settings := map[string]string{
		"track_commit_timestamp": "on",
		"max_wal_size":           "8GB",
		"checkpoint_timeout":     "1h",
	}
	maps.Copy(settings, o.Settings)
	s.cluster, err = postgres.Start(ctx, postgres.Options{Dir: o.Dir, SharedBuffers: "512MB", Settings: settings, Env: o.env})
	if err == nil {
		s.url = s.cluster.URL("postgres")
	}
	return err
}

// check refuses a database that may be in use, or that doesn't keep commit times.
func (s *server) check(ctx context.Context, force bool) error {
	var stamped, used bool
	var pid int
	err := s.pool.QueryRow(ctx, `
SELECT current_setting('track_commit_timestamp')::boolean, EXISTS (SELECT FROM weir.outbox), pg_backend_pid()`).Scan(&stamped, &used, &pid)
	switch {
	case err != nil:
		return err
	case !stamped:
		return errors.New("the server doesn't keep commit times, which latency is measured from: set track_commit_timestamp = on and restart it, or leave out the database for a private cluster")
	case used && !force:
		return errors.New("the database already has items, and a bench adds many: name an empty one, or use --force")
	}
	if _, err := process.FamilyCPU(pid); err == nil && s.local(pid) {
		s.backend = pid
	}
	return nil
}

// local reports whether pid is a Postgres process on this machine.
func (s *server) local(pid int) bool {
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	return err == nil && string(name) == "postgres\n"
}

// connect makes a separate connection for something that is measured.
func (s *server) connect(ctx context.Context, settings map[string]string) (*pgx.Conn, error) {
	return connect.Direct(ctx, s.url, settings, func(c *pgx.ConnConfig) { c.RuntimeParams["application_name"] = applicationName })
}

func (s *server) close() error {
	if s.pool != nil {
		s.pool.Close()
	}
	if s.cluster != nil {
		return s.cluster.Stop()
	}
	return nil
}

// relay holds the settings of `weir run`.
type relay struct {
	name   string // of the lane. Defaults to weirLane
	lane   string // settings of the lane, as YAML below its name
	usage  string // settings of raw usage, likewise; "" to count none
	noSlot bool   // without the stream
	// reconciles lets it confirm items. Most measurements count accepted ones.
	reconciles bool
	others     string // further lanes, as YAML below lanes
	// subscriptions are the settings of outbox tables, as YAML on one line.
	subscriptions string
}

// slot is the bench's own slot: the database may have a relay with another one.
const slot = "weir_bench"

// secretKey is the sandbox's key; it is valid nowhere else.
const secretKey = "sk_test_weir"

// liveKey is its key for live mode, in which a lane has the limits of production.
const liveKey = "sk_live_weir"

// nullLane accepts everything.
func nullLane() string { return "type: 'null'" }

// kafkaLane sends to the topic weir_bench of a broker.
func kafkaLane(broker string) string {
	return fmt.Sprintf("type: kafka\nkafka: {brokers: [%q], topic: weir_bench}", broker)
}

// stripeLane sends to the sandbox at address, without a rate limit.
func stripeLane(address string, calls int) string {
	return fmt.Sprintf(`type: stripe
stripe:
  key: %s
  url: http://%s
  rate: -1
  concurrency: %d
  timeout: 10s`, secretKey, address, calls)
}

// start runs a relay, and returns once it streams; without a slot, at once.
func (r *rig) start(ctx context.Context, c relay) (*process.Relay, error) {
	relay, err := r.launch(ctx, c)
	if err != nil || c.noSlot {
		return relay, err
	}
	if err := relay.AwaitStreaming(ctx); err != nil {
		return nil, fmt.Errorf("start the relay: %w", errors.Join(err, relay.Kill()))
	}
	return relay, nil
}

// launch runs a relay.
func (r *rig) launch(ctx context.Context, c relay) (*process.Relay, error) {
	// Each turn has a lane of its own to the same sandbox, which a relay would take for a renamed one.
	lane := cmp.Or(c.name, weirLane)
	const forget = `DELETE FROM weir.lane_facts WHERE exporter = ANY ($1) AND exporter <> $2`
	if _, err := r.pool.Exec(ctx, forget, r.lanes, lane); err != nil {
		return nil, fmt.Errorf("forget the lanes of earlier turns: %w", err)
	}
	r.lanes = append(r.lanes, lane)
	listen, err := process.FreeAddress()
	if err != nil {
		return nil, err
	}
	config, err := r.writeSettings(c, listen)
	if err != nil {
		return nil, err
	}
	return process.Start(process.Options{
		Program: r.options.Program, Config: config, Home: r.dir, Listen: listen, Log: r.options.Log,
	})
}

// writeSettings writes a relay's settings, and returns the file's path.
func (r *rig) writeSettings(c relay, listen string) (string, error) {
	config := r.path("weir.yaml")
	text := fmt.Sprintf(`home: production
database:
  url: %s
replication:
  enabled: %t
  slot: %s
http:
  listen: %s
reconcile:
  enabled: %t
lanes:
  %s:
    %s
`, cmp.Or(r.distantURL, r.url), !c.noSlot, slot, listen, c.reconciles, cmp.Or(c.name, weirLane), strings.ReplaceAll(c.lane, "\n", "\n    "))
	if c.others != "" {
		text += "  " + c.others + "\n"
	}
	if c.usage != "" {
		text += "usage: " + c.usage + "\n"
	}
	if c.subscriptions != "" {
		text += "subscriptions: " + c.subscriptions + "\n"
	}
	return config, os.WriteFile(config, []byte(text), 0o600)
}

// dropSlot removes the slot that a relay has left on the server.
func (r *rig) dropSlot(ctx context.Context) error {
	_, err := r.pool.Exec(ctx, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1`, slot)
	if err != nil {
		return fmt.Errorf("drop slot %s: %w", slot, err)
	}
	return nil
}

// provider is a Stripe sandbox on a loopback address.
type provider struct {
	*sandbox.Sandbox
	address string
	cancel  context.CancelFunc
	served  sync.WaitGroup
}

// serve starts a sandbox that takes latency for each response. It has the meter requests, and those named.
func serve(latency time.Duration, meters ...string) (*provider, error) {
	var config sandbox.Config
	for _, name := range meters {
		config.Meters = append(config.Meters, sandbox.Meter{EventName: name})
	}
	if latency > 0 {
		config.Faults = []fault.Rule{{Name: "latency", Action: fault.Action{Kind: fault.Delay, Delay: latency}}}
	}
	return serveWith(config)
}

// serveWith starts a sandbox. It adds the bench's keys and the meter requests.
func serveWith(config sandbox.Config) (*provider, error) {
	config.Keys = []sandbox.Key{{Secret: secretKey}, {Secret: liveKey}}
	config.Meters = append(config.Meters, sandbox.Meter{EventName: "requests"})
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("serve the Stripe sandbox: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &provider{Sandbox: sandbox.New(config), address: socket.Addr().String(), cancel: cancel}
	p.served.Go(func() { p.Serve(ctx, socket) }) //nolint:errcheck // it ends with close
	return p, nil
}

func (p *provider) close() {
	p.cancel()
	p.served.Wait()
}
