package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// MeasurePoison measures how much customers for whom the provider fails slow down the others.
func MeasurePoison(ctx context.Context, o PoisonOptions) (_ *Poison, err error) {
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	m := &poisoning{rig: r, options: o, shares: make([]others, len(poisoned))}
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
	shares  []others
}

// turn delivers with a relay while the provider fails for a share of the customers. It uses a new lane, so that
// leftovers of the failing customers don't affect other turns.
func (m *poisoning) turn(ctx context.Context, round, share int) (err error) {
	name := fmt.Sprintf("%d.%d", round, poisoned[share].percent)
	m.Step(fmt.Sprintf("turn %s: %d %% of the customers fail", name, poisoned[share].percent))
	provider := measure.Serve(0)
	defer provider.Close()
	lane := fmt.Sprintf("%s_%d_%d", measure.WeirLane, round, share)
	relay, err := m.startSending(ctx, lane, provider)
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
	if err := m.load(ctx, lane, name, m.options.Rate, int(m.options.Rate*m.options.Slice.Seconds())); err != nil {
		return err
	}
	return m.timeOthers(ctx, relay, provider, name, poisoned[share].others, &m.shares[share])
}

// others is how long the items of the customers take whom a case should leave alone.
type others struct {
	all      measure.Histogram // from the commit to that of the acceptance
	p50, p99 []float64         // by round
	waiting  int               // items that weren't accepted in time
}

// timeOthers waits for a turn's items, of the customers from first on, and adds how long they took. An item that still
// waits counts as accepted now.
func (r *rig) timeOthers(ctx context.Context, relay *process.Relay, p *measure.Provider, name, first string, to *others) error {
	waiting, err := r.settled(ctx, relay, name, first)
	if err != nil {
		return err
	}
	all, err := r.Arrivals(ctx, p, name)
	var round measure.Histogram
	for _, a := range all {
		if a.Customer >= first {
			round.Add(cmp.Or(a.Accepted, measure.Patience))
			to.all.Add(cmp.Or(a.Accepted, measure.Patience))
		}
	}
	to.waiting += waiting
	to.p50 = append(to.p50, round.Summary().P50)
	to.p99 = append(to.p99, round.Summary().P99)
	return err
}

// deliver lets a relay deliver n items.
func (r *rig) deliver(ctx context.Context, relay *process.Relay, lane, name string, rate float64, n int) error {
	if _, err := r.produce(ctx, lane, name, rate, n); err != nil {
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
		waiting, err = fetch.Value[int](ctx, r.Pool, "count the open items", `
SELECT count(*)
  FROM weir.deliveries
  JOIN weir.outbox o USING (id)
 WHERE open
   AND o.subject_ref ~ ('^' || $1 || ':[0-9]+$')
   AND o.payload->>'customer' COLLATE "C" >= $2`, r.Prefix+name, others)
		return waiting == 0 || time.Now().After(deadline), err
	})
	return waiting, err
}

func (m *poisoning) report() *Poison {
	p := &Poison{Rate: m.options.Rate, Rounds: m.options.Rounds, Kind: m.options.Kind, Goal: poisonGoal, Met: true, Late: measure.Milliseconds(m.late)}
	for i, s := range poisoned {
		found, reference := &m.shares[i], &m.shares[0]
		share := Share{Percent: s.percent, Accepted: found.all.Summary(), Rounds: ratios(found.p99, reference.p99), Waiting: found.waiting}
		share.P50, share.P99 = median(ratios(found.p50, reference.p50)), median(share.Rounds)
		p.Met = p.Met && share.P99 <= p.Goal && share.Waiting == 0
		p.Shares = append(p.Shares, share)
	}
	return p
}
