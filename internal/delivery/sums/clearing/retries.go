package clearing

import (
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// clearing is what a Clearer remembers from one call of Clear to the next. Losing it only costs requests.
type clearing struct {
	rests   map[lane.Key]rest         // buckets whose sums may tell later
	failing map[lane.Series]time.Time // since when their requests fail
	stuck   bool                      // the last call got no response
	newest  bool                      // the latest call that was stuck began with the newest items

	lockedOut  bool      // at the latest denied request, the credentials couldn't send either
	readmitted time.Time // when they were first found to send again

	// Calls that pay for responses and then fail to use them pause for longer and longer, to spare the allowance.
	wasted  int
	resumes time.Time
	why     error
}

type rest struct {
	until   time.Time
	times   int // that it has waited for other items
	refused int // times that the database has refused one of its rows
}

// waste records a call that has failed after the provider had responded, and returns its error.
func (c *clearing) waste(err error) error {
	c.resumes, c.why = time.Now().Add(time.Second<<min(c.wasted, 12)), err
	c.wasted++
	return err
}
