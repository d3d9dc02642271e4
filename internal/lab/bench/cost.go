package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/trial/measure"
	"github.com/weir-relay/weir/internal/trial/process"
)

// MeasureCost drains backlogs with relays, and adds up the cost of each process.
func MeasureCost(ctx context.Context, o CostOptions) (_ *Cost, err error) {
	c := &Cost{Items: o.Items, check: o.Check}
	if o.Check && o.Baseline == "" {
		return nil, errors.New("--check needs --baseline")
	}
	if o.Baseline != "" {
		text, err := os.ReadFile(o.Baseline)
		if err == nil {
			err = json.Unmarshal(text, &c.baseline)
		}
		if err != nil {
			return nil, fmt.Errorf("baseline: %w: name a file that bin/bench cost --json has written", err)
		}
	}
	r, err := setUp(ctx, o.Options)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if r.Backend == 0 {
		return nil, errRemoteServer
	}
	var rounds []Cost
	for round := range o.Rounds {
		r.Step(fmt.Sprintf("round %d", round))
		one, err := r.costOf(ctx, fmt.Sprint("cost", round), o.Items)
		if err != nil {
			return nil, err
		}
		rounds = append(rounds, one)
	}
	for i, field := range c.fields() {
		var values []float64
		for _, one := range rounds {
			values = append(values, *one.fields()[i].value)
		}
		*field.value = median(values)
	}
	return c, r.DropSlot(ctx)
}

// CostOptions set what the cost is measured with.
type CostOptions struct {
	measure.Options
	Items  int
	Rounds int
	// Baseline is a file with the report of an earlier run to compare with, or "".
	Baseline string
	// Check makes it an error if a count is far above the baseline.
	Check bool
}

// Cost is the cost of one item from a backlog to its acceptance, until the relay has read the log of it. It excludes
// the provider: the lane accepts everything at once.
type Cost struct {
	Items int `json:"items"`
	// Microseconds of CPU time, in the median round.
	Relay      float64 `json:"relay_us"`
	Statements float64 `json:"statements_us"` // the relay's connections to the database
	Walsender  float64 `json:"walsender_us"`  // the server process that sends the log to the relay
	Others     float64 `json:"others_us"`     // the rest of the server, such as its checkpointer
	Sum        float64 `json:"sum_us"`
	// Calls are the relay's read and write system calls. WALBytes is what the server wrote to its log, including the
	// insert.
	Calls    float64 `json:"relay_calls"`
	WALBytes float64 `json:"wal_bytes"`
	// Pages is how many pages the relay's statements have read.
	Pages float64 `json:"pages"`

	baseline *Cost
	check    bool
}

// Err returns an error if the counts are checked, and one is too far above the baseline.
func (c *Cost) Err() error {
	if !c.check || c.baseline == nil {
		return nil
	}
	if max(measure.Ratio(c.WALBytes, c.baseline.WALBytes), measure.Ratio(c.Pages, c.baseline.Pages)) <= 1+tolerance {
		return nil
	}
	return fmt.Errorf("an item takes %.0f bytes of WAL and %.0f pages, and the baseline has %.0f and %.0f: find the cause, "+
		"or record a new baseline", c.WALBytes, c.Pages, c.baseline.WALBytes, c.baseline.Pages)
}

// pagesRead returns how many pages have been read in the database, after the sessions of all relays have ended.
func (r *rig) pagesRead(ctx context.Context) (float64, error) {
	err := measure.AwaitOrGiveUp(ctx, measure.Patience, 50*time.Millisecond, func() (bool, error) {
		return fetch.Value[bool](ctx, r.Pool, "wait for the relay's sessions", `
SELECT NOT EXISTS (SELECT FROM pg_stat_activity WHERE application_name = 'weir' AND datname = current_database())
  FROM pg_stat_force_next_flush()`)
	})
	if err != nil {
		return 0, err
	}
	return fetch.Value[float64](ctx, r.Pool, "count pages", `SELECT `+measure.PagesReadSQL+`::float8`)
}

func (r *rig) costOf(ctx context.Context, name string, n int) (c Cost, err error) {
	if err := r.catchUp(ctx); err != nil {
		return c, err
	}
	spent := measure.Tab{Rig: r.Rig}
	if err := r.backlog(ctx, &spent, measure.WeirLane, name, n); err != nil {
		return c, err
	}
	pagesBefore, err := r.pagesRead(ctx)
	if err != nil {
		return c, err
	}
	relay, err := r.Launch(ctx, measure.RelaySettings{Lane: nullLane})
	if err != nil {
		return c, err
	}
	if err := r.drained(ctx, relay, n); err != nil {
		return c, err
	}
	if _, err := r.read(ctx, relay); err != nil {
		return c, err
	}
	if err := spent.Off(ctx, n); err != nil {
		return c, err
	}
	took, err := relay.Cost()
	if err != nil {
		return c, err
	}
	each := func(v float64) float64 { return v / float64(n) }
	c.Relay, c.Calls, c.WALBytes = each(float64(took.CPU.Microseconds())), each(float64(took.Calls)), spent.Expense().WALBytes
	statements, unread := r.cpuOf(ctx, "weir")
	walsender, err := r.cpuOf(ctx, "weir/"+measure.Slot)
	if err := errors.Join(unread, err); err != nil {
		return c, err
	}
	c.Statements, c.Walsender = each(statements), each(walsender)
	c.Others = max(0, each(float64(spent.Sum.CPU.Microseconds()))-c.Statements-c.Walsender)
	c.Sum = c.Relay + c.Statements + c.Walsender + c.Others
	if err := relay.Stop(); err != nil {
		return c, err
	}
	pages, err := r.pagesRead(ctx)
	c.Pages = each(pages - pagesBefore)
	return c, err
}

// cpuOf returns the CPU time of an application's backends since they began, in microseconds.
func (r *rig) cpuOf(ctx context.Context, application string) (sum float64, err error) {
	pids, err := fetch.Values[int](ctx, r.Pool, "find the relay's connections", `SELECT pid FROM pg_stat_activity WHERE application_name = $1`, application)
	for _, pid := range pids {
		took, err := process.CPU(pid)
		if err != nil {
			return 0, err
		}
		sum += float64(took.Microseconds())
	}
	return sum, err
}

// field is one figure of a Cost.
type field struct {
	name, unit string
	value      *float64
}

func (c *Cost) fields() []field {
	return []field{
		{"CPU of the relay", "µs", &c.Relay}, {"CPU of its connections' backends", "µs", &c.Statements}, {"CPU of the walsender", "µs", &c.Walsender},
		{"CPU of the rest of Postgres", "µs", &c.Others}, {"CPU in all", "µs", &c.Sum}, {"read and write calls of the relay", "", &c.Calls},
		{"WAL written", "B", &c.WALBytes}, {"pages read", "", &c.Pages},
	}
}

// tolerance is how far a figure may be from the baseline before the report remarks on it: on a busy machine, figures
// vary by about a fifth.
const tolerance = 0.25

// Rows returns the report as a table.
func (c *Cost) Rows() [][]string {
	rows := [][]string{{"an item of a backlog takes", ""}}
	if c.baseline != nil {
		rows[0] = append(rows[0], "baseline", "ratio")
	}
	for i, f := range c.fields() {
		row := []string{f.name, fmt.Sprintf("%.1f %s", *f.value, f.unit)}
		if c.baseline != nil && *c.baseline.fields()[i].value > 0 {
			before := *c.baseline.fields()[i].value
			change := measure.Ratio(*f.value, before)
			row = append(row, fmt.Sprintf("%.1f %s", before, f.unit), fmt.Sprintf("%.2f", change))
			if before > 1 && (change > 1+tolerance || change < 1-tolerance) {
				row = append(row, "changed")
			}
		}
		rows = append(rows, row)
	}
	return rows
}
