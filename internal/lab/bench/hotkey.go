package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// MeasureHotKey measures how fast a burst leaves, and how much customers that report a lot at once slow down the others.
func MeasureHotKey(ctx context.Context, o HotKeyOptions) (_ *HotKey, err error) {
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	m := &heating{rig: r, options: o, heats: make([]heat, len(hotCases))}
	k := &HotKey{Rate: o.Rate, Bulk: o.Bulk, Rounds: o.Rounds, Goal: hotGoal, Met: true}
	if k.Bursts, err = m.bursts(ctx); err != nil {
		return nil, err
	}
	if k.Behind, err = m.behind(ctx); err != nil {
		return nil, err
	}
	if k.Slow, err = m.slowCalls(ctx, o.Slow); err != nil {
		return nil, err
	}
	for _, s := range k.Slow {
		k.Met = k.Met && s.Ratio >= slowGoal
	}
	for _, b := range k.Bursts {
		k.Met = k.Met && min(b.Started, b.Idle) >= k.Goal.Burst
	}
	for _, b := range k.Behind {
		k.Met = k.Met && b.Ratio <= k.Goal.Behind
	}
	if o.Slice == 0 {
		return k, r.DropSlot(ctx)
	}
	for round := range o.Rounds {
		for i := range hotCases {
			if err := m.turn(ctx, round, i); err != nil {
				return nil, err
			}
		}
	}
	m.report(k)
	return k, r.DropSlot(ctx)
}

// HotKeyOptions set how much a few customers report at once.
type HotKeyOptions struct {
	measure.Options
	Rate   float64       // items a second of all other customers
	Bulk   int           // items that each hot customer reports at once
	Rounds int           // turns of each case
	Slice  time.Duration // length of a turn; 0 leaves out the cases with a steady load
	Burst  int           // items of as many customers that commit at once; 0 leaves that out
	Behind int           // items of the bulk that one item commits behind; 0 leaves that out
	Slow   int           // items of a backlog whose calls are slow; 0 leaves that out
}

// HotKey is how bulk reports affect the customers themselves and others.
type HotKey struct {
	measure.Paced
	Rate   float64     `json:"rate"`
	Bulk   int         `json:"bulk"`
	Rounds int         `json:"rounds"`
	Cases  []HotCase   `json:"cases"`
	Bursts []Burst     `json:"bursts"`
	Behind []Behind    `json:"behind"`
	Slow   []SlowCalls `json:"slow_calls"`
	Goal   HotGoal     `json:"goal"`
	Met    bool        `json:"met"`
	Late   float64     `json:"producer_late_ms"`
}

// HotCase is a number of hot customers, at a provider with a given latency.
type HotCase struct {
	Latency float64 `json:"call_ms"`
	Hot     int     `json:"hot"`
	// Others is from the commit to that of the acceptance, for the other customers' items, over all turns.
	Others measure.Distribution `json:"others_accepted"`
	// First is the longest time for another customer's item that is reported right after the bulk.
	First float64 `json:"first_ms"`
	// P99 is the median of the rounds' ratios to the same round's turn without hot customers.
	P99 float64 `json:"ratio_p99,omitempty"`
	// Throughput is that of each hot customer, in items a second. Single is that of a bare client that makes one call
	// at a time in the same turns. Share is the median of the rounds' ratios.
	Throughput float64 `json:"hot_rate,omitempty"`
	Single     float64 `json:"one_call_at_a_time_rate"`
	Share      float64 `json:"ratio_hot,omitempty"`
	// Waiting is how many of the others' items were not accepted before the turn's timeout.
	Waiting int `json:"others_waiting"`
}

// HotGoal is weir's goal.
type HotGoal struct {
	P99    float64 `json:"others_p99"`
	Share  float64 `json:"hot"`
	Burst  float64 `json:"burst"`
	Behind float64 `json:"behind"`
}

var hotGoal = HotGoal{P99: 2, Share: 0.9, Burst: 0.95, Behind: 0.2}

// hotCases are measured in this order. The first case of each latency is its reference.
var hotCases = []struct {
	latency time.Duration
	hot     int
}{{2 * time.Millisecond, 0}, {2 * time.Millisecond, 1}, {2 * time.Millisecond, 10}, {200 * time.Millisecond, 0}, {200 * time.Millisecond, 1}, {200 * time.Millisecond, 10}}

// heat collects the results of a case's turns.
type heat struct {
	others
	hot, single []float64 // items a second, by round
	first       time.Duration
}

type heating struct {
	*rig
	options HotKeyOptions
	heats   []heat
}

// turn runs a relay with a new lane, so that leftovers of a bulk don't affect other turns.
func (m *heating) turn(ctx context.Context, round, which int) (err error) {
	c, h := hotCases[which], &m.heats[which]
	name := fmt.Sprintf("%d.%d", round, which)
	m.Step(fmt.Sprintf("turn %s: calls of %v, %d hot customers", name, c.latency, c.hot))
	provider := measure.Serve(c.latency)
	defer provider.Close()
	lane := fmt.Sprintf("%s_hot_%d_%d", measure.WeirLane, round, which)
	relay, err := m.startSending(ctx, lane, provider)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	if err := m.deliver(ctx, relay, lane, name+":warm", m.options.Rate, warmUp); err != nil {
		return err
	}
	if err := m.bulks(ctx, lane, name, c.hot, m.options.Bulk); err != nil {
		return err
	}
	// The first item after the bulk has a figure of its own. Later ones show what others notice.
	bulked := time.Now()
	if err := m.deliver(ctx, relay, lane, name+":first", m.options.Rate, 1); err != nil {
		return err
	}
	h.first = max(h.first, time.Since(bulked))
	single := m.single(provider)
	before, began, err := m.sentOf(ctx, lane)
	if err != nil {
		return err
	}
	if err := m.load(ctx, lane, name, m.options.Rate, int(m.options.Rate*m.options.Slice.Seconds())); err != nil {
		return err
	}
	after, ended, err := m.sentOf(ctx, lane)
	calls := single()
	if err != nil {
		return err
	}
	h.single = append(h.single, calls)
	if c.hot > 0 {
		h.hot = append(h.hot, float64(after-before)/ended.Sub(began).Seconds()/float64(c.hot))
	}
	return m.timeOthers(ctx, relay, provider, name, "", &h.others)
}

// sentOf returns how many items of a lane's hot customers are accepted, and when that was measured.
func (m *heating) sentOf(ctx context.Context, lane string) (n int, at time.Time, err error) {
	err = m.Pool.QueryRow(ctx, `
SELECT count(*) FILTER (WHERE d.state = 'accepted'), clock_timestamp()
  FROM weir.deliveries d
  JOIN weir.outbox o USING (id)
 WHERE d.exporter = $1
   AND o.tenant_key = 'bulk'`, lane).Scan(&n, &at)
	return n, at, err
}

// single makes one call at a time for a separate customer, with the floor's bare client, until the returned function is
// called: that returns the calls a second.
func (m *heating) single(p *measure.Provider) (stop func() float64) {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	calls, began := int64(0), time.Now()
	done.Go(func() {
		for client := newBareClient(p, nil); client.post(ctx, calls) == nil; {
			calls++
		}
	})
	return func() float64 {
		took := time.Since(began)
		cancel()
		done.Wait()
		return float64(calls) / took.Seconds()
	}
}

func (m *heating) report(k *HotKey) {
	k.Late = measure.Milliseconds(m.late)
	reference := 0
	for i, c := range hotCases {
		h := &m.heats[i]
		found := HotCase{Latency: measure.Milliseconds(c.latency), Hot: c.hot, Others: h.all.Summary(), Single: median(h.single), Waiting: h.waiting, First: measure.Milliseconds(h.first)}
		if c.hot == 0 {
			reference = i
		} else {
			found.P99 = median(ratios(h.p99, m.heats[reference].p99))
			found.Share = median(ratios(h.hot, h.single))
			found.Throughput = median(h.hot)
			k.Met = k.Met && found.P99 <= k.Goal.P99 && found.Share >= k.Goal.Share && found.Waiting == 0
		}
		k.Cases = append(k.Cases, found)
	}
}
