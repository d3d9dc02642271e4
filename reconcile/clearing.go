package reconcile

import "time"

// clearing is what a reconciler remembers from one call of Clear to the next. Losing it only costs requests.
type clearing struct {
	rests   map[Key]rest         // buckets whose sums may tell later
	failing map[series]time.Time // since when their requests fail
	stuck   bool                 // the last call got no response
}

type rest struct {
	until time.Time
	times int
}
