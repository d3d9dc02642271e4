package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/machine"
)

// MeasureDrain measures how fast backlogs drain, in turns with weir and with the bare SQL statements (the ceiling).
// With Ordered, the backlogs have one order_key, weir's lane keeps their order, and the ceiling is a lane that doesn't.
func MeasureDrain(ctx context.Context, o DrainOptions) (_ *Drain, err error) {
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	d := &Drain{Items: o.Items, Rounds: o.Rounds, Settled: o.Prefill, Stream: !o.NoSlot, Goal: drainGoal}
	ceiling, weir := measure.Tab{Rig: r.Rig}, measure.Tab{Rig: r.Rig}
	lane := nullLane
	if o.Kafka != "" {
		lane = kafkaLane(o.Kafka)
	}
	turns := []func(round int) error{
		func(round int) error { return r.ceilingTurn(ctx, d, &ceiling, round) },
		func(round int) error { return r.weirTurn(ctx, d, &weir, round, "weir", lane, &d.WeirRates) },
	}
	if o.Ordered {
		d.Ordered, d.Goal, r.OrderKey = true, orderedGoal, "one"
		ordered := lane + "\norder: per_key"
		turns[0] = func(round int) error { return r.weirTurn(ctx, d, &ceiling, round, "unordered", lane, &d.CeilingRates) }
		turns[1] = func(round int) error { return r.weirTurn(ctx, d, &weir, round, "ordered", ordered, &d.WeirRates) }
	}
	for round := range o.Rounds {
		for i := range turns {
			if err := turns[(round+i)%2](round); err != nil {
				return nil, err
			}
		}
	}
	d.finish(ceiling.Expense(), weir.Expense())
	return d, r.DropSlot(ctx)
}

// DrainOptions set how much is drained.
type DrainOptions struct {
	measure.Options
	Items   int    // of each backlog
	Rounds  int    // backlogs that the ceiling and weir each drain
	NoSlot  bool   // run weir without the stream
	Ordered bool   // compare one key of an ordered lane with an unordered lane
	Kafka   string // host:port of a broker with the topic weir_bench, to send to instead of null
}

// Drain is how fast a backlog is drained.
type Drain struct {
	Items   int  `json:"items"`
	Rounds  int  `json:"rounds"`
	Settled int  `json:"settled_before"`
	Stream  bool `json:"stream"`            // the relay streams meanwhile: it reads the backlog and its own changes from the log
	Ordered bool `json:"ordered,omitempty"` // weir's lane is ordered, and the ceiling is an unordered lane
	// Ceiling and Weir are items a second, from the first claim to the last acceptance, in the median round.
	Ceiling float64 `json:"ceiling"`
	Weir    float64 `json:"weir"`
	Ratio   float64 `json:"ratio"`
	Goal    float64 `json:"goal"`
	Met     bool    `json:"met"`
	// The rates of all rounds.
	CeilingRates []float64 `json:"ceiling_rates"`
	WeirRates    []float64 `json:"weir_rates"`
	// ReadAfter is when weir had read all of the log, in seconds after the last acceptance, for each round.
	ReadAfter []float64 `json:"read_after_seconds,omitempty"`
	// CPU is the processor time of all processes for each item, until then. Other load on the machine affects it less
	// than the rates.
	CPU            CPURatio        `json:"cpu"`
	CeilingExpense measure.Expense `json:"ceiling_expense"`
	WeirExpense    measure.Expense `json:"weir_expense"`
	WAL            WALRatio        `json:"wal"`
}

// CPURatio compares the processor time for each item, in microseconds: Postgres with the reference's client, and
// Postgres with the relay.
type CPURatio struct {
	Ceiling float64 `json:"ceiling_us"`
	Weir    float64 `json:"weir_us"`
	Ratio   float64 `json:"ratio"`
}

// WALRatio compares what weir writes to the log for each item with what the bare statements write.
type WALRatio struct {
	Ratio float64 `json:"ratio"`
	Goal  float64 `json:"goal"`
	Met   bool    `json:"met"`
}

const (
	drainGoal   = 0.8
	orderedGoal = 0.5
	walGoal     = 1.1
)

func (d *Drain) finish(ceiling, weir measure.Expense) {
	d.CeilingExpense, d.WeirExpense = ceiling, weir
	d.Ceiling, d.Weir = median(d.CeilingRates), median(d.WeirRates)
	d.Ratio = measure.Ratio(d.Weir, d.Ceiling)
	d.Met = d.Ratio >= d.Goal
	d.WAL = WALRatio{Ratio: measure.Ratio(weir.WALBytes, ceiling.WALBytes), Goal: walGoal}
	d.WAL.Met = d.WAL.Ratio <= d.WAL.Goal
	d.CPU = CPURatio{Ceiling: ceiling.CPUPerItem, Weir: weir.CPUPerItem, Ratio: measure.Ratio(weir.CPUPerItem, ceiling.CPUPerItem)}
}

// backlog enqueues n items, and begins to count what draining them costs.
func (r *rig) backlog(ctx context.Context, spent *measure.Tab, lane, name string, n int) error {
	if err := spent.On(ctx); err != nil {
		return err
	}
	if err := r.Enqueue(ctx, lane, name, n); err != nil {
		return err
	}
	if err := r.Vacuum(ctx); err != nil {
		return err
	}
	return spent.Work(ctx)
}

// ceilingTurn drains a backlog with the bare statements.
func (r *rig) ceilingTurn(ctx context.Context, d *Drain, spent *measure.Tab, round int) (err error) {
	r.Step(fmt.Sprintf("round %d: the ceiling", round))
	var conns [2]*pgx.Conn
	for i := range conns {
		if conns[i], err = r.Connect(ctx, machine.SessionParameters()); err != nil {
			return err
		}
		defer conns[i].Close(ctx)
	}
	if err := r.backlog(ctx, spent, measure.ReferenceLane, fmt.Sprint("ceiling", round), d.Items); err != nil {
		return err
	}
	before := process.OwnCPU()
	if err := runCeiling(ctx, conns[0], conns[1]); err != nil {
		return err
	}
	spent.Relayed(process.Cost{CPU: before}, process.Cost{CPU: process.OwnCPU()})
	return errors.Join(conns[0].Close(ctx), conns[1].Close(ctx), r.endTurn(ctx, spent, measure.ReferenceLane, d.Items, &d.CeilingRates))
}

// weirTurn starts a relay on a backlog, as after a downtime.
func (r *rig) weirTurn(ctx context.Context, d *Drain, spent *measure.Tab, round int, name, lane string, rates *[]float64) error {
	r.Step(fmt.Sprintf("round %d: %s", round, name))
	if d.Stream {
		if err := r.catchUp(ctx); err != nil {
			return err
		}
	}
	if err := r.backlog(ctx, spent, measure.WeirLane, fmt.Sprint(name, round), d.Items); err != nil {
		return err
	}
	relay, err := r.Launch(ctx, measure.RelaySettings{Lane: lane, NoSlot: !d.Stream})
	if err != nil {
		return err
	}
	if err := r.drained(ctx, relay, d.Items); err != nil {
		return err
	}
	if d.Stream {
		after, err := r.read(ctx, relay)
		if err != nil {
			return err
		}
		d.ReadAfter = append(d.ReadAfter, after.Seconds())
	}
	cost, err := relay.Cost()
	if err != nil {
		return err
	}
	spent.Relayed(process.Cost{}, cost)
	return errors.Join(relay.Stop(), r.endTurn(ctx, spent, measure.WeirLane, d.Items, rates))
}

// drained waits until a relay has accepted n items. It checks rarely: a check costs the relay more than a hundred items
// do.
func (r *rig) drained(ctx context.Context, relay *process.Relay, n int) error {
	const interval = 250 * time.Millisecond
	if err := wait.For(ctx, interval); err != nil {
		return err
	}
	return relay.AwaitEvery(ctx, interval, func() (bool, error) {
		settled, err := relay.Metric(ctx, "weir_settled_items_total", `state="accepted"`)
		return err == nil && int(settled) >= n, nil
	})
}

// endTurn notes what the last n items of a lane have cost, and how many went in a second by the database's clock.
func (r *rig) endTurn(ctx context.Context, spent *measure.Tab, lane string, n int, rates *[]float64) error {
	var settled int
	var seconds float64
	err := r.Pool.QueryRow(ctx, `
SELECT count(accepted_at), extract(epoch FROM max(accepted_at) - min(first_attempt_at))::float8
  FROM (SELECT * FROM weir.deliveries WHERE exporter = $1 ORDER BY id DESC LIMIT $2) d`, lane, n).Scan(&settled, &seconds)
	switch {
	case err != nil:
		return fmt.Errorf("read how long the backlog took: %w", err)
	case settled != n:
		return fmt.Errorf("%d of %d items were not accepted", n-settled, n)
	case time.Duration(seconds*float64(time.Second)) <= 0:
		return errors.New("the backlog took no time: drain more items")
	}
	*rates = append(*rates, float64(n)/seconds)
	return spent.Off(ctx, n)
}

// catchUp starts a relay until it has read the log to its end. This leaves out of the measurement the changes of the
// reference, and what a slot reads again since the server last recorded its running transactions. Creating a slot makes
// the server record them.
func (r *rig) catchUp(ctx context.Context) error {
	_, err := r.Pool.Exec(ctx, `SELECT pg_drop_replication_slot((pg_create_logical_replication_slot($1, 'pgoutput')).slot_name)`, measure.Slot+"_mark")
	if err != nil {
		return fmt.Errorf("make the server record its running transactions: %w", err)
	}
	relay, err := r.Start(ctx, measure.RelaySettings{Lane: nullLane})
	if err != nil {
		return err
	}
	if _, err := r.read(ctx, relay); err != nil {
		return err
	}
	return relay.Stop()
}

// read waits until the relay has read the log of everything that was accepted: its counts cover the last transaction
// that it has read. It returns how long after the last acceptance that was.
func (r *rig) read(ctx context.Context, relay *process.Relay) (after time.Duration, err error) {
	var accepted int
	var last time.Time
	err = r.Pool.QueryRow(ctx, `
SELECT count(*), coalesce(max(accepted_at), now()) FROM weir.deliveries WHERE state = 'accepted'`).Scan(&accepted, &last)
	if err != nil {
		return 0, fmt.Errorf("count what was accepted: %w", err)
	}
	if accepted > 0 {
		err = relay.AwaitEvery(ctx, 100*time.Millisecond, func() (bool, error) {
			counted, err := relay.Metric(ctx, "weir_items", `state="accepted"`)
			return err == nil && int(counted) == accepted, nil
		})
	}
	return time.Since(last), err
}
