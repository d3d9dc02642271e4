package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/machine"
)

// MeasureSoak keeps up a constant load, and checks that nothing is lost or billed twice.
func MeasureSoak(ctx context.Context, o SoakOptions) (_ *Soak, err error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	r, err := SetUp(ctx, o.server())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if o.Distance > 0 {
		if err := r.putAtDistance(o.Distance); err != nil {
			return nil, err
		}
	}
	m := &soaking{Rig: r, load: o}
	if m.way, err = r.openWay(ctx, o); err != nil {
		return nil, err
	}
	if err := m.startRelays(ctx); err != nil {
		return nil, err
	}

	s := &Soak{Way: o.Way, Rate: o.Rate, Stream: o.Stream, Settled: o.Prefill, Items: int(o.Rate * o.Duration.Seconds()), Goal: soakGoal}
	s.Distance = Milliseconds(o.Distance)
	s.Relays = len(m.relays)
	if !o.toWebhook() {
		s.Latency = Milliseconds(o.Latency)
	}
	r.Step(fmt.Sprintf("%.0f %ss/s for %s", o.Rate, s.unit(), units.Duration(o.Duration)))
	if err := m.measure(ctx, s); err != nil {
		return nil, err
	}
	return s, errors.Join(m.judge(ctx, s), r.DropSlot(ctx))
}

// soaking is a soak that is under way.
type soaking struct {
	*Rig
	load      SoakOptions
	way       soakWay
	committed atomic.Int64 // events
	readings  []soakReading

	replacing sync.Mutex // keeps a reading from seeing a killed relay
	relays    []*process.Relay
	killedAt  time.Time // zero without a kill

	spent      Tab
	costBefore map[*process.Relay]process.Cost // of the relays that ran before the load
	stale      int
}

func (m *soaking) settings() RelaySettings {
	settings := m.way.settings()
	settings.reconciles = settings.reconciles || m.load.Production
	return settings
}

func (m *soaking) startRelays(ctx context.Context) error {
	settings := m.settings()
	if settings.subscriptions != "" || m.load.Followed {
		if err := m.WriteSettings(m.yaml(settings)); err != nil {
			return err
		}
		if err := m.Weir().Migrate(ctx); err != nil {
			return err
		}
	}
	first, err := m.Start(ctx, settings)
	if err != nil {
		return err
	}
	m.relays = append(m.relays, first)
	for len(m.relays) < m.load.relays() {
		next, err := m.Launch(ctx, settings)
		if err != nil {
			return err
		}
		m.relays = append(m.relays, next)
		if err := awaitStatus(ctx, next); err != nil {
			return err
		}
	}
	return nil
}

// awaitStatus waits until a relay has started, whether it streams or stands by.
func awaitStatus(ctx context.Context, relay *process.Relay) error {
	return relay.Await(ctx, func() (bool, error) {
		_, err := relay.Status(ctx)
		return err == nil, nil
	})
}

// measure runs the load, stops the relays, and notes in s what it has cost.
func (m *soaking) measure(ctx context.Context, s *Soak) (err error) {
	m.spent = Tab{Rig: m.Rig}
	if err := m.spent.On(ctx); err != nil {
		return err
	}
	m.costBefore = map[*process.Relay]process.Cost{}
	for _, relay := range m.relays {
		if m.costBefore[relay], err = relay.Cost(); err != nil {
			return err
		}
	}
	ownBefore := process.OwnCPU()
	p, err := m.keepUpLoad(ctx, s.Items)
	if err != nil {
		return err
	}
	s.loadEnded = p.to
	if err := m.way.finish(ctx, s.Items); err != nil {
		return err
	}
	s.Seconds = time.Since(p.from).Seconds()
	s.Late = Milliseconds(p.Late)
	s.OwnCPU = (process.OwnCPU() - ownBefore).Seconds()
	for _, relay := range m.relays {
		if err := m.account(ctx, relay); err != nil {
			return err
		}
	}
	for _, relay := range slices.Backward(m.relays) { // so that none takes over the slot
		if err := relay.Stop(); err != nil {
			return err
		}
	}
	if err := m.spent.Off(ctx, s.Items); err != nil {
		return err
	}
	s.Stale = m.stale
	s.Expense = m.spent.Expense()
	s.Cores = s.Expense.RelayCPU / s.Seconds
	return nil
}

// account notes the cost and the stale writes of a relay that is about to end.
func (m *soaking) account(ctx context.Context, relay *process.Relay) error {
	cost, err := relay.Cost()
	if err != nil {
		return err
	}
	m.spent.Relayed(m.costBefore[relay], cost)
	stale, err := relay.Metric(ctx, "weir_stale_writes_total", "")
	m.stale += int(stale)
	return err
}

// keepUpLoad commits all events, and takes readings meanwhile.
func (m *soaking) keepUpLoad(ctx context.Context, events int) (p Produced, err error) {
	commit := func(ctx context.Context, from, to int64, due time.Time) error {
		defer m.committed.Add(to - from)
		return m.way.commit(ctx, from, to, due)
	}
	group, ctx := errgroup.WithContext(ctx)
	done := make(chan struct{})
	group.Go(func() error { return m.watch(ctx, done) })
	group.Go(func() (err error) {
		defer close(done)
		p, err = Pace(ctx, m.load.Rate, events, max(1, m.load.Batch), commit)
		return err
	})
	if m.load.Production {
		group.Go(func() error { return m.keepSnapshot(ctx) })
	}
	if m.load.Kill {
		group.Go(func() error { return m.killRelay(ctx) })
	}
	if usage, ok := m.way.(*soakUsage); ok && m.load.Outage > 0 {
		group.Go(func() error { return m.takeDown(ctx, usage.provider) })
	}
	err = group.Wait()
	return p, err
}

// SoakOptions set the load and its duration.
type SoakOptions struct {
	Options
	Rate     float64 // items a second
	Duration time.Duration
	Latency  time.Duration // of the provider's responses
	Stream   bool          // sets stream: true. Otherwise the lane has the default
	Batch    int           // items in one transaction of the producer. Defaults to 1
	Interval time.Duration // of the report over time
	Distance time.Duration // what a round trip between the relays and Postgres takes more
	Relays   int           // Defaults to 1, or to 2 with Production

	Customers int  // who share the items or the raw usage
	Unequal   bool // the nth customer makes 1/n of the first one's items

	Way   string // a key of soakWays
	Order string // of the lane to a webhook
	Keys  int    // of its messages
	// Production adds what a real server has: a disk, Postgres's usual checkpoints, a second relay, reconciling, the
	// retention of messages, and an old snapshot during the middle third.
	Production bool

	// The rest is for raw usage.
	Provider string        // stripe or metronome
	Every    time.Duration // the meter's setting
	Followed bool          // whether producers insert into a followed table
	Kill     bool          // whether to kill a relay, and start another one
	Outage   time.Duration // for how long the provider is down; 0 is never
}

func (o SoakOptions) toWebhook() bool { return o.Way == "messages" || o.Way == "table" }

func (o SoakOptions) relays() int {
	if o.Production {
		return cmp.Or(o.Relays, 2)
	}
	return cmp.Or(o.Relays, 1)
}

// longestEvery keeps the waits within the range of a histogram.
const longestEvery = 5 * time.Minute

func (o SoakOptions) check() error {
	switch {
	case soakWays[o.Way] == "":
		return fmt.Errorf("there is no --way %q: use one of %q", o.Way, slices.Sorted(maps.Keys(soakWays)))
	case !slices.Contains(machine.Orders, machine.Order(o.Order)):
		return fmt.Errorf("there is no --order %q: use one of %q", o.Order, machine.Orders)
	case o.Provider != "stripe" && o.Provider != "metronome":
		return fmt.Errorf("there is no provider %q: use stripe or metronome", o.Provider)
	case o.Stream && (o.toWebhook() || o.Provider != "stripe"):
		return errors.New("--stream only works with Stripe: use --way items, or --way usage with --provider stripe")
	case o.Way != "usage" && (o.Provider != "stripe" || o.hasFaults()):
		return errors.New("--provider, --kill and --outage need --way usage")
	case o.Way != "usage" && o.Followed:
		return errors.New("--followed needs --way usage")
	case o.Way != "items" && o.Unequal:
		return errors.New("--unequal needs --way items")
	case o.Relays < 0:
		return errors.New("--relays must not be negative")
	case o.Latency < 0:
		return errors.New("--latency must not be negative")
	case o.Every < time.Second || o.Every > longestEvery:
		return fmt.Errorf("--every must be from 1s to %s", units.Duration(longestEvery))
	case o.Outage < 0 || o.Outage > o.Duration/3:
		return fmt.Errorf("--outage must fit into the last third of the run: use at most %s, or a longer --duration",
			units.Duration(o.Duration/3))
	case o.Distance < 0:
		return errors.New("--distance must not be negative")
	case o.Interval <= 0:
		return errors.New("--interval must be above zero")
	}
	return nil
}

// server returns the options of the private cluster.
func (o SoakOptions) server() Options {
	server := o.Options
	if o.Production {
		server.Dir = cmp.Or(o.Dir, "/var/tmp")
		server.Default(map[string]string{"checkpoint_timeout": "5min", "max_wal_size": "1GB"})
	}
	return server
}

// Soak is the result of a load.
type Soak struct {
	Paced
	Way      string       `json:"way"`
	Rate     float64      `json:"rate"`
	Stream   bool         `json:"stream"`
	Relays   int          `json:"relays"`
	Seconds  float64      `json:"seconds"` // from the first commit to the last acceptance
	Latency  float64      `json:"provider_latency_ms"`
	Distance float64      `json:"distance_ms,omitempty"`
	Settled  int          `json:"settled_before"`
	Items    int          `json:"items"`
	Lost     int          `json:"lost"`         // committed, and never billed
	Twice    int          `json:"billed_twice"` //
	Stale    int          `json:"stale_writes"` // outcomes that the fence rejected
	Arrived  Distribution `json:"arrived"`      // from the commit to the arrival of the request
	Accepted Distribution `json:"accepted"`     // from the commit to that of the acceptance
	Cores    float64      `json:"relay_cores"`
	Expense  Expense      `json:"expense"`
	Goal     SoakGoal     `json:"goal"`
	Met      bool         `json:"met"`
	Late     float64      `json:"producer_late_ms"`

	// OwnCPU is the CPU time of the bench itself, which is the producers' clients and the destination, in seconds.
	OwnCPU float64 `json:"bench_cpu_seconds"`
	// Usage is nil for the other ways. For raw usage, Items, Lost and Twice count its events.
	Usage *SoakUsage `json:"usage,omitempty"`
	// Outbox is nil unless the way is items.
	Outbox *SoakOutbox `json:"outbox,omitempty"`

	Intervals []SoakInterval `json:"intervals"`

	loadEnded time.Time // with the producers' last commit
}

// SoakGoal is weir's goal at any rate that Stripe accepts.
type SoakGoal struct {
	AcceptedP99 float64 `json:"accepted_p99_ms"`
	Cores       float64 `json:"relay_cores"`
}

var soakGoal = SoakGoal{AcceptedP99: 1000, Cores: 1}

// Err returns an error if items were lost or billed twice, or if a customer's sum is wrong.
func (s *Soak) Err() error {
	if s.Lost == 0 && s.Twice == 0 {
		if s.Outbox != nil && s.Outbox.Differing > 0 {
			return fmt.Errorf("each item was billed once, but Stripe's sums differ for %d customers", s.Outbox.Differing)
		}
		return nil
	}
	if s.Usage != nil {
		return fmt.Errorf("the provider's sums differ for %d customers: %d events were lost and %d billed twice",
			s.Usage.Differing, s.Lost, s.Twice)
	}
	return fmt.Errorf("%d items were lost and %d billed twice", s.Lost, s.Twice)
}

// Patience is how long the last items may take after their producer has ended.
const Patience = time.Minute

// judge compares the committed events with what the destination has.
func (m *soaking) judge(ctx context.Context, s *Soak) error {
	var arrived Histogram
	err := m.way.judge(ctx, s, func(event timedEvent) {
		arrived.Add(event.took)
		m.addToInterval(event)
	})
	if err != nil {
		return err
	}
	s.Arrived = arrived.Summary()
	s.Intervals = m.intervals()
	_, p99, most := s.latencyGoal()
	s.Met = (p99 <= most || !s.hasLatencyGoal()) && s.Cores <= s.Goal.Cores && s.Err() == nil
	return nil
}

// hasLatencyGoal is false after a kill or an outage, which make usage wait on purpose.
func (s *Soak) hasLatencyGoal() bool { return s.Usage == nil || !s.Usage.hasFaults() }

// latencyGoal returns the latency by which the soak's way is judged, its p99 and the goal for that.
func (s *Soak) latencyGoal() (name string, p99, most float64) {
	switch s.Way {
	case "items":
		return "commit → accepted", s.Accepted.P99, s.Goal.AcceptedP99
	case "usage":
		return soakWays[s.Way], s.Arrived.P99, 2 * 1000 * s.Usage.Every
	}
	return soakWays[s.Way], s.Arrived.P99, s.Goal.AcceptedP99
}

func Milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// MemoryOptions set how much waits.
type MemoryOptions struct {
	Options
	Items int
	Watch time.Duration // how long the relay is watched after it has read all items
}

// Memory is how much memory a relay needs while the provider is down and items pile up.
type Memory struct {
	Items int `json:"items"`
	// Empty is a relay's memory before the first item, in bytes. Live is the most that a relay needs which sees the
	// items arrive; Restarted, the most that one needs which finds them all waiting.
	Empty     int64 `json:"empty_bytes"`
	Live      int64 `json:"live_max_bytes"`
	Restarted int64 `json:"restarted_max_bytes"`
	Goal      int64 `json:"goal"`
	Met       bool  `json:"met"`
}

const MemoryGoal = 64 << 20

// MeasureMemory fills the outbox of a relay whose provider refuses every connection.
func MeasureMemory(ctx context.Context, o MemoryOptions) (_ *Memory, err error) {
	r, err := SetUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	provider := Serve(0)
	r.DeferFunc(provider.Close)
	provider.Down(true)
	lane := RelaySettings{Lane: StripeLane(provider.Address, 64)}
	m := &Memory{Items: o.Items, Goal: MemoryGoal}

	live, err := r.Start(ctx, lane)
	if err != nil {
		return nil, err
	}
	cost, err := live.Cost()
	if err != nil {
		return nil, err
	}
	m.Empty = cost.RSS
	r.Step(fmt.Sprintf("enqueuing %d items while the provider is down", o.Items))
	if err := r.Enqueue(ctx, WeirLane, "wait", o.Items); err != nil {
		return nil, err
	}
	if m.Live, err = r.hold(ctx, live, o.Watch); err != nil {
		return nil, err
	}
	if err := live.Stop(); err != nil {
		return nil, err
	}

	r.Step("starting a relay with this backlog")
	restarted, err := r.Start(ctx, lane)
	if err != nil {
		return nil, err
	}
	if m.Restarted, err = r.hold(ctx, restarted, o.Watch); err != nil {
		return nil, err
	}
	m.Met = max(m.Live, m.Restarted) <= m.Goal
	return m, nil
}

// hold waits until the relay has read all of the log, and then for d. It returns the most memory that the relay has had.
func (r *Rig) hold(ctx context.Context, relay *process.Relay, d time.Duration) (int64, error) {
	r.Step(fmt.Sprintf("watching the relay for %s", units.Duration(d)))
	err := relay.Await(ctx, func() (bool, error) {
		s, err := relay.Status(ctx)
		return err == nil && s.Stream.Mode == "streaming" && s.Stream.LagBytes == 0, nil
	})
	if err != nil {
		return 0, err
	}
	if err := wait.For(ctx, d); err != nil {
		return 0, err
	}
	if err := relay.Ended(); err != nil {
		return 0, err
	}
	cost, err := relay.Cost()
	return cost.MaxRSS, err
}
