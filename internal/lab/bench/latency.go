package bench

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// LatencyOptions set the load.
type LatencyOptions struct {
	measure.Options
	Rate    float64       // items a second
	Rounds  int           // turns of floor and weir each
	Slice   time.Duration // length of a turn
	Busy    int           // rows of the application's bulk; 0 leaves that case out
	Backlog int           // items on which a relay starts; 0 leaves that case out
}

// Latency is how long a committed item takes.
type Latency struct {
	measure.Paced
	Rate    float64 `json:"rate"`
	Rounds  int     `json:"rounds"`
	Settled int     `json:"settled_before"`
	// Floor and Weir are from the commit to the arrival of the request at the provider.
	Floor measure.Distribution `json:"floor"`
	Weir  measure.Distribution `json:"weir"`
	// FloorClaimed and WeirClaimed are the first part of it, up to the execution of the claim.
	FloorClaimed measure.Distribution `json:"floor_claimed"`
	WeirClaimed  measure.Distribution `json:"weir_claimed"`
	// FloorSlowest and WeirSlowest say where the slowest hundredth loses its time.
	FloorSlowest Slowest `json:"floor_slowest"`
	WeirSlowest  Slowest `json:"weir_slowest"`
	// Accepted is from the commit of the item to that of its acceptance.
	Accepted measure.Distribution `json:"weir_accepted"`
	Ratio    Ratio                `json:"ratio"`
	Goal     Ratio                `json:"goal"`
	Met      bool                 `json:"met"`
	// Unseen is the share of weir's items whose first claim came before their commit was visible.
	Unseen float64 `json:"weir_unseen_ratio"`
	// FloorExpense and WeirExpense are from the enqueue to the settle.
	FloorExpense measure.Expense `json:"floor_expense"`
	WeirExpense  measure.Expense `json:"weir_expense"`
	// Late is the most that a producer's commit began after its intended time, in milliseconds.
	Late float64 `json:"producer_late_ms"`
	// Busy and Started are nil if they were left out.
	Busy    *Busy    `json:"busy,omitempty"`
	Started *Started `json:"started,omitempty"`
}

// Busy is how long items wait while the application fills a table of its own with one statement.
type Busy struct {
	Rows   int                  `json:"rows"`
	Rate   float64              `json:"rate"`
	Insert float64              `json:"insert_ms"` // the median of the rounds
	Weir   measure.Distribution `json:"weir"`      // from the commit to the request, over all rounds
	Ratio  float64              `json:"ratio"`     // p99 over the INSERT's time: the median of the rounds
}

// Started is how long another customer's item waits that commits when a relay starts on one customer's backlog.
type Started struct {
	Backlog int     `json:"backlog"`
	Insert  float64 `json:"insert_ms"`
	Wait    float64 `json:"wait_ms"`
	Ratio   float64 `json:"ratio"`
}

const (
	busyRate = 100  // items a second
	busyGoal = 0.02 // of both ratios
)

// Slowest is how long the slowest hundredth of the items takes on average, in milliseconds.
type Slowest struct {
	Claimed float64 `json:"commit_to_claim_ms"`
	Arrived float64 `json:"claim_to_provider_ms"`
}

func slowestOf(all []measure.Arrival) (s Slowest) {
	slow := slices.SortedFunc(slices.Values(all), func(a, b measure.Arrival) int { return cmp.Compare(b.Arrived, a.Arrived) })
	slow = slow[:(len(all)+99)/100]
	for _, a := range slow {
		s.Claimed += measure.Milliseconds(a.Claimed) / float64(len(slow))
		s.Arrived += measure.Milliseconds(a.Arrived-a.Claimed) / float64(len(slow))
	}
	return s
}

// Ratio is weir's latency divided by the floor's.
type Ratio struct {
	P10 float64 `json:"p10,omitempty"` // roughly as on a quiet machine; it has no goal
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
}

// latencyGoal is weir's goal.
var latencyGoal = Ratio{P50: 1.3, P99: 1.8}

// warmUp is how many items at the start of each turn aren't measured: connections and plans are created then.
const warmUp = 200

type latencies struct {
	*rig
	options  LatencyOptions
	provider *measure.Provider
	floor    turns
	weir     turns
}

// turns collects the results of floor or weir.
type turns struct {
	claimed, arrived, accepted measure.Histogram
	all                        []measure.Arrival
	spent                      measure.Tab
	unseen                     float64
}

func (m *latencies) report() *Latency {
	l := &Latency{
		Rate: m.options.Rate, Rounds: m.options.Rounds, Settled: m.options.Prefill,
		Floor: m.floor.arrived.Summary(), Weir: m.weir.arrived.Summary(), Accepted: m.weir.accepted.Summary(),
		FloorClaimed: m.floor.claimed.Summary(), WeirClaimed: m.weir.claimed.Summary(),
		FloorSlowest: slowestOf(m.floor.all), WeirSlowest: slowestOf(m.weir.all),
		Goal:         latencyGoal,
		FloorExpense: m.floor.spent.Expense(), WeirExpense: m.weir.spent.Expense(),
		Late: measure.Milliseconds(m.late),
	}
	l.Unseen = measure.Ratio(m.weir.unseen, float64(l.Weir.Count+int64(l.Rounds*warmUp)))
	l.Ratio = Ratio{P10: measure.Ratio(l.Weir.P10, l.Floor.P10), P50: measure.Ratio(l.Weir.P50, l.Floor.P50), P99: measure.Ratio(l.Weir.P99, l.Floor.P99)}
	l.Met = l.Ratio.P50 <= l.Goal.P50 && l.Ratio.P99 <= l.Goal.P99
	return l
}

// weirTurn delivers with a relay.
func (m *latencies) weirTurn(ctx context.Context, name string) error {
	m.Step("turn " + name + ": weir")
	relay, err := m.startSending(ctx, measure.WeirLane, m.provider)
	if err != nil {
		return err
	}
	deliver := func(name string, n int) error {
		if err := m.load(ctx, measure.WeirLane, name, m.options.Rate, n); err != nil {
			return err
		}
		return m.settled(ctx, relay)
	}
	if err := deliver(name+":warm", warmUp); err != nil {
		return err
	}
	before, err := relay.Cost()
	if err != nil {
		return err
	}
	if err := m.weir.spent.On(ctx); err != nil {
		return err
	}
	if err := deliver(name, m.items()); err != nil {
		return err
	}
	after, err := relay.Cost()
	if err != nil {
		return err
	}
	m.weir.spent.Relayed(before, after)
	unseen, err := relay.Metric(ctx, "weir_wakes_missed_total", "")
	if err != nil {
		return err
	}
	m.weir.unseen += unseen
	if err := relay.Stop(); err != nil {
		return err
	}
	if err := m.weir.spent.Off(ctx, m.items()); err != nil {
		return err
	}
	return m.collect(ctx, name, &m.weir)
}

// settled waits until the relay has settled all items.
func (m *latencies) settled(ctx context.Context, relay *process.Relay) error {
	return relay.AwaitTrue(ctx, m.Pool, measure.SettledSQL, measure.WeirLane)
}

func (m *latencies) collect(ctx context.Context, name string, t *turns) error {
	all, err := m.Arrivals(ctx, m.provider, name)
	if err != nil {
		return err
	}
	return m.add(name, all, t)
}

// add adds the arrivals of a turn.
func (m *latencies) add(name string, all []measure.Arrival, t *turns) error {
	if len(all) != m.items() {
		return fmt.Errorf("turn %s: need %d items, got %d", name, m.items(), len(all))
	}
	for _, a := range all {
		if a.Billed == 0 {
			return fmt.Errorf("turn %s: an item never arrived", name)
		}
		t.all = append(t.all, a)
		t.claimed.Add(a.Claimed)
		t.arrived.Add(a.Arrived)
		if a.Accepted > 0 {
			t.accepted.Add(a.Accepted)
		}
	}
	return nil
}

// items returns how many items a turn measures.
func (m *latencies) items() int { return int(m.options.Rate * m.options.Slice.Seconds()) }
