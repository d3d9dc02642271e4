package bench

import (
	"fmt"
	"io"
	"sync"
)

// Years is how many pages an idle relay reads with one year of history, and with ten.
type Years struct {
	Unconfirmed bool       `json:"unconfirmed"`
	Sizes       [2]History `json:"sizes"`
	Ratio       float64    `json:"ratio"` // of the pages in an hour
	// Worst is the highest ratio of a single run. A daily scan that an hour's other pages would hide shows here.
	Worst float64 `json:"worst"`
	Goal  float64 `json:"goal"` // of both
	Met   bool    `json:"met"`
}

// History is the result for one size.
type History struct {
	Items   int     `json:"items"`
	Bytes   Bytes   `json:"bytes"`
	Runs    []Run   `json:"runs"`
	PerHour float64 `json:"pages_per_hour"`
}

// Run is a relay's life from its start until some timers have fired.
type Run struct {
	Timers  string           `json:"timers"`
	Pages   int64            `json:"pages"`
	Tables  map[string]int64 `json:"tables"`         // the same, by table
	PerHour float64          `json:"pages_per_hour"` // of these timers alone
}

func (y *Years) judge() {
	small, large := y.Sizes[0], y.Sizes[1]
	for i := range small.Runs {
		y.Worst = max(y.Worst, float64(large.Runs[i].Pages)/float64(small.Runs[i].Pages))
	}
	y.Ratio = large.PerHour / small.PerHour
	y.Met = max(y.Ratio, y.Worst) <= y.Goal
}

// Rows returns the report as a table.
func (y *Years) Rows() [][]string {
	small, large := y.Sizes[0], y.Sizes[1]
	whole := func(v float64) string { return fmt.Sprintf("%.0f", v) }
	rows := [][]string{
		{"pages, idle", "in a run", "", "in an hour", ""},
		{"items", fmt.Sprint(small.Items), fmt.Sprint(large.Items), fmt.Sprint(small.Items), fmt.Sprint(large.Items)},
	}
	for i, s := range small.Runs {
		l := large.Runs[i]
		rows = append(rows, []string{s.Timers, fmt.Sprint(s.Pages), fmt.Sprint(l.Pages), whole(s.PerHour), whole(l.PerHour)})
	}
	return append(rows,
		[]string{"all", "", "", whole(small.PerHour), whole(large.PerHour)},
		[]string{"ratio of an hour", fmt.Sprintf("%.2f", y.Ratio), goal("≤", y.Goal, y.Ratio <= y.Goal)},
		[]string{"highest ratio of a run", fmt.Sprintf("%.2f", y.Worst), goal("≤", y.Goal, y.Worst <= y.Goal)},
		[]string{"bytes of an item", whole(large.Bytes.Item)},
		[]string{"bytes of a window", whole(large.Bytes.Window)},
		[]string{"bytes of a row of usage", whole(large.Bytes.Usage)})
}

// lockedWriter lets two relays share a log, which may be nil.
type lockedWriter struct {
	mu *sync.Mutex
	to io.Writer
}

func (w lockedWriter) Write(p []byte) (int, error) {
	if w.to == nil {
		return len(p), nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}
