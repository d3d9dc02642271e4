package measure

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
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/migrations"
)

// Rig is what a measurement of weir bench runs on: a server and a folder.
type Rig struct {
	*Server
	Options Options
	Dir     string
	Prefix  string // begins the names of all items: the database may have those of earlier runs

	OrderKey string   // of the items of backlogs; "" is none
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

	Env []string // more variables for the private cluster
}

// Common returns the Options that those of a measurement embed.
func (o *Options) Common() *Options { return o }

// SetUp opens the server and fills the tables.
func SetUp(ctx context.Context, o Options) (_ *Rig, err error) {
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	o.Log = LockedWriter{Mu: new(sync.Mutex), To: o.Log} // a rig may run several relays
	r := &Rig{Options: o, Prefix: strconv.FormatInt(time.Now().UnixMilli(), 36) + "/"}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.Close())
		}
	}()
	if r.Dir, err = os.MkdirTemp("", "weir-bench-"); err != nil {
		return nil, err
	}
	r.Step("preparing Postgres")
	if r.Server, err = open(ctx, o); err != nil {
		return nil, err
	}
	if o.Prefill > 0 {
		r.Step("adding settled items")
		return r, r.addSettled(ctx, o.Prefill)
	}
	return r, nil
}

func (r *Rig) Step(what string) { r.Options.Progress(what) }

func (r *Rig) Path(name string) string { return filepath.Join(r.Dir, name) }

func (r *Rig) Close() error {
	if r.network != nil {
		r.network.Close()
	}
	var errs []error
	if r.Server != nil {
		errs = append(errs, r.Server.close())
	}
	return errors.Join(append(errs, os.RemoveAll(r.Dir))...)
}

// Server is the Postgres under test, with the bench's own connections to it.
type Server struct {
	URL     string
	Pool    *connect.Pool
	Cluster *postgres.Cluster // nil if the server isn't the bench's own
	Backend int               // a backend's process id, 0 if the server is on another machine
}

// open starts a private cluster, or checks whether a given database may be used.
func open(ctx context.Context, o Options) (_ *Server, err error) {
	s := &Server{URL: o.URL}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.close())
		}
	}()
	if s.URL == "" {
		if err := s.private(ctx, o); err != nil {
			return nil, err
		}
	}
	if err := migrations.Up(ctx, s.URL); err != nil {
		return nil, err
	}
	if s.Pool, err = connect.Open(ctx, s.URL, Producers+4, map[string]string{"application_name": ApplicationName}); err != nil {
		return nil, fmt.Errorf("database URL: %w", err)
	}
	return s, s.check(ctx, o.Force)
}

// ApplicationName tells the bench's own connections from the relay's.
const ApplicationName = "weir-bench"

// private starts a cluster. It postpones Postgres' own checkpoints: after each one, the next write of every page is a
// full image, which would count for whichever turn comes first.
func (s *Server) private(ctx context.Context, o Options) (err error) {
	settings := map[string]string{
		"track_commit_timestamp": "on",
		"max_wal_size":           "8GB",
		"checkpoint_timeout":     "1h",
	}
	maps.Copy(settings, o.Settings)
	s.Cluster, err = postgres.Start(ctx, postgres.Options{Dir: o.Dir, SharedBuffers: "512MB", Settings: settings, Env: o.Env})
	if err == nil {
		s.URL = s.Cluster.URL("postgres")
	}
	return err
}

// check refuses a database that may be in use, or that doesn't keep commit times.
func (s *Server) check(ctx context.Context, force bool) error {
	var stamped, used bool
	var pid int
	err := s.Pool.QueryRow(ctx, `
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
		s.Backend = pid
	}
	return nil
}

// local reports whether pid is a Postgres process on this machine.
func (s *Server) local(pid int) bool {
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	return err == nil && string(name) == "postgres\n"
}

// Connect makes a separate connection for something that is measured.
func (s *Server) Connect(ctx context.Context, settings map[string]string) (*pgx.Conn, error) {
	return connect.Direct(ctx, s.URL, settings, func(c *pgx.ConnConfig) { c.RuntimeParams["application_name"] = ApplicationName })
}

func (s *Server) close() error {
	if s.Pool != nil {
		s.Pool.Close()
	}
	if s.Cluster != nil {
		return s.Cluster.Stop()
	}
	return nil
}

// RelaySettings holds the settings of `weir run`.
type RelaySettings struct {
	Name   string // of the lane. Defaults to weirLane
	Lane   string // settings of the lane, as YAML below its name
	Usage  string // settings of raw usage, likewise; "" to count none
	NoSlot bool   // without the stream
	// reconciles lets it confirm items. Most measurements count accepted ones.
	reconciles bool
	others     string // further lanes, as YAML below lanes
	// subscriptions are the settings of outbox tables, as YAML on one line.
	subscriptions string
}

// Slot is the bench's own slot: the database may have a relay with another one.
const Slot = "weir_bench"

// SecretKey is the sandbox's key; it is valid nowhere else.
const SecretKey = "sk_test_weir"

// liveKey is its key for live mode, in which a lane has the limits of production.
const liveKey = "sk_live_weir"

// StripeLane sends to the sandbox at address, without a rate limit.
func StripeLane(address string, calls int) string {
	return fmt.Sprintf(`type: stripe
stripe:
  key: %s
  url: http://%s
  rate: -1
  concurrency: %d
  timeout: 10s`, SecretKey, address, calls)
}

// Start runs a relay, and returns once it streams; without a slot, at once.
func (r *Rig) Start(ctx context.Context, c RelaySettings) (*process.Relay, error) {
	relay, err := r.Launch(ctx, c)
	if err != nil || c.NoSlot {
		return relay, err
	}
	if err := relay.AwaitStreaming(ctx); err != nil {
		return nil, fmt.Errorf("start the relay: %w", errors.Join(err, relay.Kill()))
	}
	return relay, nil
}

// Launch runs a relay.
func (r *Rig) Launch(ctx context.Context, c RelaySettings) (*process.Relay, error) {
	// Each turn has a lane of its own to the same sandbox, which a relay would take for a renamed one.
	lane := cmp.Or(c.Name, WeirLane)
	const forget = `DELETE FROM weir.lane_facts WHERE exporter = ANY ($1) AND exporter <> $2`
	if _, err := r.Pool.Exec(ctx, forget, r.lanes, lane); err != nil {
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
		Program: r.Options.Program, Config: config, Home: r.Dir, Listen: listen, Log: r.Options.Log,
	})
}

// writeSettings writes a relay's settings, and returns the file's path.
func (r *Rig) writeSettings(c RelaySettings, listen string) (string, error) {
	config := r.Path("weir.yaml")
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
`, cmp.Or(r.distantURL, r.URL), !c.NoSlot, Slot, listen, c.reconciles, cmp.Or(c.Name, WeirLane), strings.ReplaceAll(c.Lane, "\n", "\n    "))
	if c.others != "" {
		text += "  " + c.others + "\n"
	}
	if c.Usage != "" {
		text += "usage: " + c.Usage + "\n"
	}
	if c.subscriptions != "" {
		text += "subscriptions: " + c.subscriptions + "\n"
	}
	return config, os.WriteFile(config, []byte(text), 0o600)
}

// DropSlot removes the slot that a relay has left on the server.
func (r *Rig) DropSlot(ctx context.Context) error {
	_, err := r.Pool.Exec(ctx, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1`, Slot)
	if err != nil {
		return fmt.Errorf("drop slot %s: %w", Slot, err)
	}
	return nil
}

// Provider is a Stripe sandbox on a loopback address.
type Provider struct {
	*sandbox.Sandbox
	Address string
	cancel  context.CancelFunc
	served  sync.WaitGroup
}

// Serve starts a sandbox that takes latency for each response. It has the meter requests, and those named.
func Serve(latency time.Duration, meters ...string) (*Provider, error) {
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
func serveWith(config sandbox.Config) (*Provider, error) {
	config.Keys = []sandbox.Key{{Secret: SecretKey}, {Secret: liveKey}}
	config.Meters = append(config.Meters, sandbox.Meter{EventName: "requests"})
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("serve the Stripe sandbox: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &Provider{Sandbox: sandbox.New(config), Address: socket.Addr().String(), cancel: cancel}
	p.served.Go(func() { p.Serve(ctx, socket) }) //nolint:errcheck // it ends with close
	return p, nil
}

func (p *Provider) Close() {
	p.cancel()
	p.served.Wait()
}
