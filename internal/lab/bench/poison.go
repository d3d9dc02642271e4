package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/trial/process"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/trial/measure"
)

// MeasurePoison measures how much customers for whom the provider fails slow down the others.
func MeasurePoison(ctx context.Context, o PoisonOptions) (_ *Poison, err error) {
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	m := &poisoning{rig: r, options: o, rounds: make([][]measure.Distribution, len(poisoned)), waiting: make([]int, len(poisoned))}
	for range poisoned {
		m.all = append(m.all, measure.NewHistogram())
	}
	for round := range o.Rounds {
		for i := range poisoned {
			share := (round + i) % len(poisoned) // the order changes, so that a drift of the machine affects all
			if err := m.turn(ctx, round, share); err != nil {
				return nil, err
			}
		}
	}
	return m.report(), r.DropSlot(ctx)
}

// PoisonOptions set how the provider fails for some customers.
type PoisonOptions struct {
	measure.Options
	Rate   float64       // items a second, of all customers
	Rounds int           // turns of each share of customers
	Slice  time.Duration // length of a turn
	Kind   string        // the sandbox's fault for those customers' requests
}

// Poison is how long the items of the other customers take.
type Poison struct {
	measure.Paced
	Rate   float64 `json:"rate"`
	Rounds int     `json:"rounds"`
	Kind   string  `json:"kind"`
	// Shares are in the order of their percentages. The first is 0: the reference.
	Shares []Share `json:"shares"`
	Goal   float64 `json:"goal"` // for the median of the rounds' ratios at p99
	Met    bool    `json:"met"`
	Late   float64 `json:"producer_late_ms"`
}

// Share is how the others do while the provider fails for so many customers.
type Share struct {
	Percent int `json:"percent"`
	// Accepted is from the commit to that of the acceptance, for the others' items, over all turns.
	Accepted measure.Distribution `json:"others_accepted"`
	// P50 and P99 are the medians of the rounds' ratios to the same round's turn without failing customers.
	P50    float64   `json:"ratio_p50"`
	P99    float64   `json:"ratio_p99"`
	Rounds []float64 `json:"rounds_p99"`
	// Waiting is how many of the others' items were not accepted before the turn's timeout.
	Waiting int `json:"others_waiting"`
}

// poisonGoal is how much longer the others' slowest hundredth may take.
const poisonGoal = 2

// poisoned are the measured shares, in percent: the first customers by name.
var poisoned = []struct {
	percent   int
	customers []string // as patterns of the sandbox's faults
	others    string   // the first name outside the share
}{
	{0, nil, "cus_000"},
	{1, []string{"cus_00*"}, "cus_010"},
	{10, []string{"cus_0*"}, "cus_100"},
	{50, []string{"cus_0*", "cus_1*", "cus_2*", "cus_3*", "cus_4*"}, "cus_500"},
}

// poisoning is the state of a measurement.
type poisoning struct {
	*rig
	options PoisonOptions
	all     []measure.Histogram      // by share
	rounds  [][]measure.Distribution // by share and round
	waiting []int
	late    time.Duration
}

// turn delivers with a relay while the provider fails for a share of the customers. It uses a new lane, so that
// leftovers of the failing customers don't affect other turns.
func (m *poisoning) turn(ctx context.Context, round, share int) (err error) {
	name := fmt.Sprintf("%d.%d", round, poisoned[share].percent)
	m.Step(fmt.Sprintf("turn %s: %d %% of the customers fail", name, poisoned[share].percent))
	provider, err := measure.Serve(0)
	if err != nil {
		return err
	}
	defer provider.Close()
	lane := fmt.Sprintf("%s_%d_%d", measure.WeirLane, round, share)
	relay, err := m.Start(ctx, measure.RelaySettings{Name: lane, Lane: measure.StripeLane(provider.Address, 64)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	if err := m.deliver(ctx, relay, lane, name+":warm", m.options.Rate, warmUp); err != nil {
		return err
	}
	for _, customers := range poisoned[share].customers {
		rule := fault.Rule{Match: fault.Match{Customer: customers}, Action: fault.Action{Kind: fault.Kind(m.options.Kind)}}
		if _, err := provider.AddFault(rule); err != nil {
			return err
		}
	}
	p, err := m.produce(ctx, lane, name, m.options.Rate, int(m.options.Rate*m.options.Slice.Seconds()), 1)
	if err != nil {
		return err
	}
	m.late = max(m.late, p.Late)
	waiting, err := m.settled(ctx, relay, name, poisoned[share].others)
	if err != nil {
		return err
	}
	m.waiting[share] += waiting
	return m.collect(ctx, provider, name, share)
}

func (m *poisoning) collect(ctx context.Context, p *measure.Provider, name string, share int) error {
	round := measure.NewHistogram()
	err := m.acceptedAfter(ctx, p, name, poisoned[share].others, round, m.all[share])
	m.rounds[share] = append(m.rounds[share], round.Summary())
	return err
}

// acceptedAfter adds to histograms how long a turn's items took, of the customers from others on. An item that still
// waits counts as accepted now.
func (r *rig) acceptedAfter(ctx context.Context, p *measure.Provider, name, others string, to ...measure.Histogram) error {
	all, err := r.Arrivals(ctx, p, name)
	for _, a := range all {
		if a.Customer < others {
			continue
		}
		for _, h := range to {
			h.Add(cmp.Or(a.Accepted, measure.Patience))
		}
	}
	return err
}

// deliver lets a relay deliver n items.
func (r *rig) deliver(ctx context.Context, relay *process.Relay, lane, name string, rate float64, n int) error {
	if _, err := r.produce(ctx, lane, name, rate, n, 1); err != nil {
		return err
	}
	_, err := r.settled(ctx, relay, name, "")
	return err
}

// settled waits until the items with this name are accepted, of the customers from others on. It returns how many are
// not.
func (r *rig) settled(ctx context.Context, relay *process.Relay, name, others string) (waiting int, err error) {
	deadline := time.Now().Add(measure.Patience)
	err = relay.Await(ctx, func() (bool, error) {
		waiting, err = r.openOf(ctx, name, others)
		return waiting == 0 || time.Now().After(deadline), err
	})
	return waiting, err
}

// openOf returns how many items with this name are not settled, of the customers from others on.
func (r *rig) openOf(ctx context.Context, name, others string) (n int, err error) {
	err = r.Pool.QueryRow(ctx, `
SELECT count(*)
  FROM weir.deliveries
  JOIN weir.outbox o USING (id)
 WHERE open
   AND o.subject_ref ~ ('^' || $1 || ':[0-9]+$')
   AND o.payload->>'customer' COLLATE "C" >= $2`, r.Prefix+name, others).Scan(&n)
	return n, err
}

func (m *poisoning) report() *Poison {
	p := &Poison{Rate: m.options.Rate, Rounds: m.options.Rounds, Kind: m.options.Kind, Goal: poisonGoal, Met: true, Late: measure.Milliseconds(m.late)}
	for i, s := range poisoned {
		share := Share{Percent: s.percent, Accepted: m.all[i].Summary(), Waiting: m.waiting[i]}
		var p50 []float64
		for round, d := range m.rounds[i] {
			p50 = append(p50, measure.Ratio(d.P50, m.rounds[0][round].P50))
			share.Rounds = append(share.Rounds, measure.Ratio(d.P99, m.rounds[0][round].P99))
		}
		share.P50, share.P99 = median(p50), median(share.Rounds)
		p.Met = p.Met && share.P99 <= p.Goal && share.Waiting == 0
		p.Shares = append(p.Shares, share)
	}
	return p
}
