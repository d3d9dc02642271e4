package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/trial/measure"
)

// DatabasesOptions set the size of MeasureDatabases.
type DatabasesOptions struct {
	measure.Options
	Databases int
	Rate      float64 // items a second, over all databases
	Backlog   int     // items, over all databases
	Rounds    int
	Slice     time.Duration // of producing, in each round
	Idle      time.Duration
}

// Databases compares a relay that serves many databases with one that serves a single one.
type Databases struct {
	measure.Paced
	Databases int     `json:"databases"`
	Rate      float64 `json:"items_per_second"`
	Streaming Further `json:"streaming"` // each database has a server of its own
	Polling   Further `json:"polling"`   // all share one
}

// Further is what more databases cost.
type Further struct {
	// These are for each further database, while all are idle. Connections are the mean over time, and the most at any moment.
	Memory          int64   `json:"idle_rss_bytes"`
	Connections     float64 `json:"idle_connections"`
	MostConnections float64 `json:"idle_connections_most"`
	IdleCPU         float64 `json:"idle_cpu_us_per_second"`

	Loads []Load `json:"loads"`
}

// Load is the CPU time of all servers and the relay for an item, including its insert, in microseconds.
type Load struct {
	Name string  `json:"name"`
	One  float64 `json:"cpu_us_per_item_with_one"`
	Many float64 `json:"cpu_us_per_item_with_many"`
}

// The goals of MeasureDatabases.
const (
	furtherMemory      = 2 << 20
	furtherConnections = 2
	furtherCPU         = 1.2
)

// MeasureDatabases runs two relays, one with a single database and one with many. It lets both be idle, and then gives them
// items in turns.
func MeasureDatabases(ctx context.Context, o DatabasesOptions) (_ *Databases, err error) {
	switch {
	case o.URL != "":
		return nil, errors.New("databases needs private servers: leave out the database")
	case o.Databases < 2 || o.Rounds < 1 || o.Rate*o.Slice.Seconds() < float64(o.Databases) || o.Backlog < o.Databases || o.Idle <= 0:
		return nil, errors.New("there is nothing to measure: use at least 2 databases, an item for each in a slice and in the backlog, and some idle time")
	}
	d := &Databases{Databases: o.Databases, Rate: o.Rate}
	if d.Streaming, err = measureFurther(ctx, o, false); err != nil {
		return nil, err
	}
	d.Polling, err = measureFurther(ctx, o, true)
	return d, err
}

func measureFurther(ctx context.Context, o DatabasesOptions, poll bool) (f Further, err error) {
	provider := measure.Serve(0)
	defer provider.Close()
	o.Log = measure.LockedWriter{Mu: new(sync.Mutex), To: o.Log}
	var both [2]*farm
	for i, n := range []int{1, o.Databases} {
		o.Progress(fmt.Sprintf("preparing databases: %d", n))
		both[i] = &farm{}
		defer func() { err = errors.Join(err, both[i].Close()) }()
		if err := both[i].start(ctx, o.Options, n, poll, provider.Address); err != nil {
			return f, err
		}
		if _, err := both[i].deliver(ctx, o.Rate, 10*n, 1); err != nil {
			return f, err
		}
	}
	o.Progress(fmt.Sprintf("idle for %v", o.Idle))
	idle, err := watchIdle(ctx, both[:], o.Idle)
	if err != nil {
		return f, err
	}
	one, many, more := idle[0], idle[1], float64(o.Databases-1)
	f.Memory, f.IdleCPU = int64(float64(many.rss-one.rss)/more), float64((many.cpu-one.cpu).Microseconds())/more/o.Idle.Seconds()
	f.Connections, f.MostConnections = many.connections/(more+1), many.most/(more+1) // a single database gets more
	each, steady := o.Rate/float64(o.Databases), func(rate float64) int { return int(rate * o.Slice.Seconds()) }
	for _, load := range []struct {
		name     string
		rates    [2]float64 // with one database, and with many
		items    [2]int
		together int
	}{
		{fmt.Sprintf("a backlog of %d", o.Backlog), [2]float64{math.Inf(1), math.Inf(1)}, [2]int{o.Backlog, o.Backlog}, o.Backlog / o.Databases},
		{fmt.Sprintf("%.0f/s in each", each), [2]float64{each, o.Rate}, [2]int{steady(each), steady(o.Rate)}, 1},
		{fmt.Sprintf("%.0f/s in all", o.Rate), [2]float64{o.Rate, o.Rate}, [2]int{steady(o.Rate), steady(o.Rate)}, 1}, // one database has larger batches
	} {
		o.Progress(load.name)
		var cpu [2][]float64
		for round := range 1 + o.Rounds { // the first one only fills caches and prepares statements
			for turn := range both {
				i := (round + turn) % 2
				took, err := both[i].deliver(ctx, load.rates[i], load.items[i], load.together)
				if err != nil {
					return f, err
				}
				cpu[i] = append(cpu[i], float64(took.Microseconds())/float64(load.items[i]))
			}
		}
		f.Loads = append(f.Loads, Load{load.name, median(cpu[0][1:]), median(cpu[1][1:])})
	}
	return f, nil
}

// Rows returns the report as a table.
func (d *Databases) Rows() (rows [][]string) {
	for i, f := range []Further{d.Streaming, d.Polling} {
		rows = append(rows,
			[]string{[]string{"a server for each, streaming", "one server, polling"}[i]},
			[]string{"  a further idle database: memory", fmt.Sprintf("%.2f MiB", float64(f.Memory)/(1<<20)), measure.GoalWords("≤", furtherMemory>>20, f.Memory <= furtherMemory)},
			[]string{"  connections: mean, most", fmt.Sprintf("%.2f, %.2f", f.Connections, f.MostConnections), measure.GoalWords("≤", furtherConnections, f.MostConnections <= furtherConnections)},
			[]string{"  CPU of the relay and Postgres", fmt.Sprintf("%.0f µs/s", f.IdleCPU)})
		for _, l := range f.Loads {
			cpu := measure.Ratio(l.Many, l.One)
			rows = append(rows, []string{fmt.Sprintf("  CPU an item, %s: 1 database, %d", l.Name, d.Databases),
				fmt.Sprintf("%.0f µs, %.0f µs: %.2f", l.One, l.Many, cpu), measure.GoalWords("≤", furtherCPU, cpu <= furtherCPU)})
		}
	}
	return rows
}
