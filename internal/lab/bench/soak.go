package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/process"
)

// MeasureSoak keeps up a constant load, and checks that nothing is lost or billed twice.
func MeasureSoak(ctx context.Context, o SoakOptions) (_ *Soak, err error) {
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	provider, err := serve(o.Latency)
	if err != nil {
		return nil, err
	}
	defer provider.close()
	relay, err := r.start(ctx, relay{lane: o.lane(provider.address)})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()

	s := &Soak{Rate: o.Rate, Stream: o.Stream, Latency: ms(o.Latency), Settled: o.Prefill, Items: int(o.Rate * o.Duration.Seconds()), Goal: soakGoal}
	r.step(fmt.Sprintf("%.0f items/s for %v", o.Rate, o.Duration))
	spent := tab{server: r.server}
	if err := spent.on(ctx); err != nil {
		return nil, err
	}
	before, err := relay.Cost()
	if err != nil {
		return nil, err
	}
	p, err := r.produce(ctx, weirLane, "soak", o.Rate, s.Items, max(1, o.Batch))
	if err != nil {
		return nil, err
	}
	deadline := time.Now().Add(patience)
	err = relay.Await(ctx, func() (bool, error) {
		n, err := r.openItems(ctx, weirLane)
		return n == 0 || time.Now().After(deadline), err // the rest is reported as lost
	})
	if err != nil {
		return nil, err
	}
	s.Seconds, s.Late = time.Since(p.from).Seconds(), ms(p.late)
	after, err := relay.Cost()
	if err != nil {
		return nil, err
	}
	spent.relayed(before, after)
	stale, err := relay.Metric(ctx, "weir_stale_writes_total", "")
	if err != nil {
		return nil, err
	}
	s.Stale = int(stale)
	if err := relay.Stop(); err != nil {
		return nil, err
	}
	if err := spent.off(ctx, s.Items); err != nil {
		return nil, err
	}
	s.Expense = spent.expense()
	s.Cores = s.Expense.RelayCPU / s.Seconds
	return s, errors.Join(r.judge(ctx, provider, s), r.dropSlot(ctx))
}

// SoakOptions set the load and its duration.
type SoakOptions struct {
	Options
	Rate     float64 // items a second
	Duration time.Duration
	Latency  time.Duration // of the provider's responses
	Stream   bool          // by the meter event stream, a hundred items a call
	Batch    int           // items in one transaction of the producer. Defaults to 1
}

// Soak is the result of a load.
type Soak struct {
	Paced
	Rate     float64      `json:"rate"`
	Stream   bool         `json:"stream"`
	Seconds  float64      `json:"seconds"` // from the first commit to the last acceptance
	Latency  float64      `json:"provider_latency_ms"`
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
}

// SoakGoal is weir's goal at any rate that Stripe accepts.
type SoakGoal struct {
	AcceptedP99 float64 `json:"accepted_p99_ms"`
	Cores       float64 `json:"relay_cores"`
}

var soakGoal = SoakGoal{AcceptedP99: 1000, Cores: 1}

// Err returns an error if items were lost or billed twice.
func (s *Soak) Err() error {
	if s.Lost == 0 && s.Twice == 0 {
		return nil
	}
	return fmt.Errorf("%d items were lost and %d billed twice", s.Lost, s.Twice)
}

// patience is how long the last items may take after their producer has ended.
const patience = time.Minute

// lane returns a Stripe lane with three times as many calls as the load has in flight: some are slow.
func (o SoakOptions) lane(address string) string {
	inFlight := 3 * o.Rate * o.Latency.Seconds()
	if o.Stream {
		return stripeLane(address, max(8, int(inFlight/100))) + "\n  stream: true"
	}
	return stripeLane(address, max(64, int(inFlight)))
}

// judge compares the committed items with the provider's ledger.
func (r *rig) judge(ctx context.Context, p *provider, s *Soak) error {
	arrived, accepted := newHistogram(), newHistogram()
	arrivals, err := r.arrivals(ctx, p, "soak")
	if err != nil {
		return err
	}
	for _, a := range arrivals {
		switch {
		case a.billed == 0:
			s.Lost++
			continue
		case a.billed > 1:
			s.Twice++
		}
		arrived.add(a.arrived)
		if a.accepted > 0 {
			accepted.add(a.accepted)
		}
	}
	s.Lost += s.Items - len(arrivals)
	s.Arrived, s.Accepted = arrived.summary(), accepted.summary()
	s.Met = s.Accepted.P99 <= s.Goal.AcceptedP99 && s.Cores <= s.Goal.Cores && s.Lost == 0 && s.Twice == 0
	return nil
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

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

const memoryGoal = 64 << 20

// MeasureMemory fills the outbox of a relay whose provider refuses every connection.
func MeasureMemory(ctx context.Context, o MemoryOptions) (_ *Memory, err error) {
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	provider, err := serve(0)
	if err != nil {
		return nil, err
	}
	defer provider.close()
	provider.Down(true)
	lane := relay{lane: stripeLane(provider.address, 64)}
	m := &Memory{Items: o.Items, Goal: memoryGoal}

	live, err := r.start(ctx, lane)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, live.Stop()) }()
	cost, err := live.Cost()
	if err != nil {
		return nil, err
	}
	m.Empty = cost.RSS
	r.step(fmt.Sprintf("enqueuing %d items while the provider is down", o.Items))
	if err := r.enqueue(ctx, weirLane, "wait", o.Items); err != nil {
		return nil, err
	}
	if m.Live, err = r.hold(ctx, live, o.Watch); err != nil {
		return nil, err
	}
	if err := live.Stop(); err != nil {
		return nil, err
	}

	r.step("starting a relay with this backlog")
	restarted, err := r.start(ctx, lane)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, restarted.Stop()) }()
	if m.Restarted, err = r.hold(ctx, restarted, o.Watch); err != nil {
		return nil, err
	}
	m.Met = max(m.Live, m.Restarted) <= m.Goal
	return m, nil
}

// hold waits until the relay has read all of the log, and then for d. It returns the most memory that the relay has had.
func (r *rig) hold(ctx context.Context, relay *process.Relay, d time.Duration) (int64, error) {
	r.step(fmt.Sprintf("watching it for %v", d))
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
