package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/trial/localhttp"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/migrations"
)

// Rig is what a measurement of weir bench runs on: a server and a folder. Close ends all that was started on it.
type Rig struct {
	script.Cleanup
	Options Options
	Dir     string
	Prefix  string // begins the names of all items: the database may have those of earlier runs

	URL     string
	Pool    *connect.Pool     // the bench's own connections
	Cluster *postgres.Cluster // nil if the server isn't the bench's own
	Backend int               // a backend's process id, 0 if the server is on another machine

	OrderKey   string   // of the items of backlogs; "" is none
	lanes      []string // of the relays that it has launched
	distantURL string   // leads the relays through a proxy; "" without a distance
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
	// Progress is called at each step.
	Progress func(step string)

	Env []string // more variables for the private cluster
}

// Common returns the Options that those of a measurement embed.
func (o *Options) Common() *Options { return o }

// Default adds settings of the private cluster, unless the options have them already.
func (o *Options) Default(settings map[string]string) {
	maps.Copy(settings, o.Settings)
	o.Settings = settings
}

// SetUp opens the server and fills the tables.
func SetUp(ctx context.Context, o Options) (_ *Rig, err error) {
	o.Log = LockedWriter{Mu: new(sync.Mutex), To: o.Log} // a rig may run several relays
	r := &Rig{Options: o, URL: o.URL, Prefix: strconv.FormatInt(time.Now().UnixMilli(), 36) + "/"}
	defer r.CloseIfFailed(&err)
	if r.Dir, err = r.TempDir("weir-bench-"); err != nil {
		return nil, err
	}
	r.Step("preparing Postgres")
	if r.URL == "" {
		if err := r.startCluster(ctx, o); err != nil {
			return nil, err
		}
	}
	if err := migrations.Up(ctx, r.URL); err != nil {
		return nil, err
	}
	if r.Pool, err = Open(ctx, r.URL, Producers+4); err != nil {
		return nil, fmt.Errorf("database URL: %w", err)
	}
	r.DeferFunc(r.Pool.Close)
	if err := r.check(ctx); err != nil || o.Prefill <= 0 {
		return r, err
	}
	r.Step("adding finished items")
	return r, r.addSettled(ctx, o.Prefill)
}

func (r *Rig) Step(what string) { r.Options.Progress(what) }

func (r *Rig) Path(name string) string { return filepath.Join(r.Dir, name) }

// ApplicationName tells the bench's own connections from the relay's.
const ApplicationName = "weir-bench"

// Open returns a pool of the bench's own.
func Open(ctx context.Context, url string, size int) (*connect.Pool, error) {
	return connect.Open(ctx, url, size, map[string]string{"application_name": ApplicationName})
}

// startCluster postpones Postgres' own checkpoints: after each one, the next write of every page is a full image, which
// would count for whichever turn comes first.
func (r *Rig) startCluster(ctx context.Context, o Options) (err error) {
	o.Default(map[string]string{"track_commit_timestamp": "on", "max_wal_size": "8GB", "checkpoint_timeout": "1h"})
	r.Cluster, err = postgres.Start(ctx, postgres.Options{Dir: o.Dir, SharedBuffers: "512MB", Settings: o.Settings, Env: o.Env})
	if err == nil {
		r.Defer(r.Cluster.Stop)
		r.URL = r.Cluster.URL("postgres")
	}
	return err
}

// check refuses a database that may be in use, or that doesn't keep commit times.
func (r *Rig) check(ctx context.Context) error {
	var stamped, used bool
	var pid int
	err := r.Pool.QueryRow(ctx, `
SELECT current_setting('track_commit_timestamp')::boolean, EXISTS (SELECT FROM weir.outbox), pg_backend_pid()`).Scan(&stamped, &used, &pid)
	switch {
	case err != nil:
		return err
	case !stamped:
		return errors.New("the server doesn't keep commit times, which latency is measured from: " +
			"set track_commit_timestamp = on and restart it, or leave out --database-url to use a private Postgres")
	case used && !r.Options.Force:
		return errors.New("the database already has items, and a bench adds many: name an empty one, or use --force")
	}
	program, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if _, err := process.FamilyCPU(pid); err == nil && string(program) == "postgres\n" {
		r.Backend = pid
	}
	return nil
}

// Connect makes a separate connection for something that is measured.
func (r *Rig) Connect(ctx context.Context, settings map[string]string) (*pgx.Conn, error) {
	return connect.Direct(ctx, r.URL, settings, func(c *pgx.ConnConfig) { c.RuntimeParams["application_name"] = ApplicationName })
}

// Exec runs a statement. Its error begins with the step's name.
func (r *Rig) Exec(ctx context.Context, step, sql string, args ...any) error {
	_, err := r.Pool.Exec(ctx, sql, args...)
	return fetch.Wrap(step, err)
}

// Weir returns how weir runs in the rig's folder, as the owner.
func (r *Rig) Weir() process.Options {
	return process.Options{Program: r.Options.Program, Config: r.Path("weir.yaml"), Home: r.Dir, Log: r.Options.Log}
}

// WriteSettings replaces the weir.yaml in the rig's folder.
func (r *Rig) WriteSettings(text string) error {
	return os.WriteFile(r.Path("weir.yaml"), []byte(text), 0o600)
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
	err = relay.Await(ctx, func() (bool, error) {
		s, _ := relay.Status(ctx) // it may not listen yet
		if slices.Contains([]string{"sweeping", "polling", "failing"}, s.Stream.Mode) {
			return false, fmt.Errorf("the relay can't read this server's WAL, "+
				"so leave out --database-url to use a private Postgres: %s", s.Stream.Reason)
		}
		return s.Stream.Mode == "streaming", nil
	})
	if err != nil {
		return nil, fmt.Errorf("start the relay: %w", err)
	}
	return relay, nil
}

// Launch runs a relay.
func (r *Rig) Launch(ctx context.Context, c RelaySettings) (*process.Relay, error) {
	// Each turn has a lane of its own to the same sandbox, which a relay would take for a renamed one.
	lane := cmp.Or(c.Name, WeirLane)
	const forget = `DELETE FROM weir.lane_facts WHERE exporter = ANY ($1) AND exporter <> $2`
	if err := r.Exec(ctx, "clean up after the earlier measurements", forget, r.lanes, lane); err != nil {
		return nil, err
	}
	r.lanes = append(r.lanes, lane)
	if err := r.WriteSettings(r.yaml(c)); err != nil {
		return nil, err
	}
	relay, err := process.StartListening(r.Weir())
	if err == nil {
		r.Defer(relay.Stop)
	}
	return relay, err
}

func (r *Rig) yaml(c RelaySettings) string {
	text := fmt.Sprintf(`home: production
database:
  url: %s
replication:
  enabled: %t
  slot: %s
reconcile:
  enabled: %t
lanes:
  %s:
    %s
`, cmp.Or(r.distantURL, r.URL), !c.NoSlot, Slot, c.reconciles, cmp.Or(c.Name, WeirLane), strings.ReplaceAll(c.Lane, "\n", "\n    "))
	if c.others != "" {
		text += "  " + c.others + "\n"
	}
	if c.Usage != "" {
		text += "usage: " + c.Usage + "\n"
	}
	if c.subscriptions != "" {
		text += "subscriptions: " + c.subscriptions + "\n"
	}
	return text
}

// DropSlot removes the slot that a relay has left on the server.
func (r *Rig) DropSlot(ctx context.Context) error {
	return r.Exec(ctx, "drop slot "+Slot, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1`, Slot)
}

// Provider is a Stripe sandbox on a loopback address.
type Provider struct {
	*sandbox.Sandbox
	Address string
	cancel  context.CancelFunc
	served  sync.WaitGroup
}

// Serve starts a sandbox that takes latency for each response. It has the meter requests, and those named.
func Serve(latency time.Duration, meters ...string) *Provider {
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
func serveWith(config sandbox.Config) *Provider {
	config.Keys = []sandbox.Key{{Secret: SecretKey}, {Secret: liveKey}}
	config.Meters = append(config.Meters, sandbox.Meter{EventName: "requests"})
	socket := localhttp.Listen()
	ctx, cancel := context.WithCancel(context.Background())
	p := &Provider{Sandbox: sandbox.New(config), Address: socket.Addr().String(), cancel: cancel}
	p.served.Go(func() { p.Serve(ctx, socket) }) //nolint:errcheck // it ends with close
	return p
}

func (p *Provider) Close() {
	p.cancel()
	p.served.Wait()
}
