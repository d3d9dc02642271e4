package measure

import (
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

// LockedWriter lets two relays share a log, which may be nil.
type LockedWriter struct {
	Mu *sync.Mutex
	To io.Writer
}

func (w LockedWriter) Write(p []byte) (int, error) {
	if w.To == nil {
		return len(p), nil
	}
	w.Mu.Lock()
	defer w.Mu.Unlock()
	return w.To.Write(p)
}
