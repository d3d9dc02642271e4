package machine

import "maps"

// StateCounts has the number of one exporter's items in each state, in the order of States.
type StateCounts [len(States)]int64

// Counts has a StateCounts for each exporter that has items, or had some.
type Counts map[string]*StateCounts

// countedExporters is how many exporters are counted under their own names. It needs a limit because producers choose
// the names, and each name adds gauges to the metrics.
const countedExporters = 100

// otherExporters is the name under which all further exporters are counted. No exporter can have this name.
const otherExporters = "(other)"

// Name returns the name under which c counts exporter, and adds the exporter to c if there is room. An exporter that
// first appears when c is full is counted as otherExporters.
func (c Counts) Name(exporter string) string {
	if c[exporter] != nil {
		return exporter
	}
	if len(c) >= countedExporters {
		return otherExporters
	}
	c[exporter] = new(StateCounts)
	return exporter
}

// Add adds n to the count of exporter and state.
func (c Counts) Add(exporter string, state State, n int64) {
	t := c[exporter]
	if t == nil {
		t = new(StateCounts)
		c[exporter] = t
	}
	t[state.Index()] += n
}

// Get returns the count of exporter and state.
func (c Counts) Get(exporter string, state State) int64 {
	if t := c[exporter]; t != nil {
		return t[state.Index()]
	}
	return 0
}

// Clone returns a deep copy of c.
func (c Counts) Clone() Counts {
	out := make(Counts, len(c))
	for exporter, t := range c {
		copied := *t
		out[exporter] = &copied
	}
	return out
}

// Equal reports whether both have the same counts. An exporter without items equals a missing one.
func (c Counts) Equal(d Counts) bool {
	return maps.EqualFunc(c.present(), d.present(), func(a, b *StateCounts) bool { return *a == *b })
}

func (c Counts) present() Counts {
	out := make(Counts, len(c))
	for exporter, t := range c {
		if *t != (StateCounts{}) {
			out[exporter] = t
		}
	}
	return out
}

// Nested returns c as {exporter: {state: n}}, without zeros, as weir.checkpoints holds it.
func (c Counts) Nested() map[string]map[State]int64 {
	out := make(map[string]map[State]int64, len(c))
	for exporter, t := range c {
		m := map[State]int64{}
		for i, n := range t {
			if n != 0 {
				m[States[i]] = n
			}
		}
		out[exporter] = m
	}
	return out
}
