package server

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
)

// ClockMost is how far the database's clock may be from the provider's. Beyond it money is at stake: usage is billed in
// the hour that this clock showed, and refused or delayed if that is in the future.
const ClockMost = 2 * time.Minute

// Now returns the time by the database's clock.
func Now(ctx context.Context, db fetch.Writer) (at time.Time, err error) {
	return fetch.Value[time.Time](ctx, db, "read the database's clock", `SELECT clock_timestamp()`)
}

// ClockError reports that the database's clock differs too much from another.
type ClockError struct {
	Ahead time.Duration // negative if it is behind
	Of    string        // whose clock the other one is
	Peaks bool          // that one bills max or unique
}

// peaksAhead is how far the database's clock may be ahead of a provider that bills max or unique. Within it, package
// count can tell whether an item was sent before a change of price or after it: see sent.sql there.
const peaksAhead = 10 * time.Second

// Matters reports whether the difference can change a bill.
func (e *ClockError) Matters() bool {
	return e.Ahead.Abs() > ClockMost || e.Peaks && e.Ahead > peaksAhead
}

func (e *ClockError) Error() string {
	format := "the database's clock is %s behind %s, so usage that gets its time from the database is billed in an earlier hour"
	if e.Ahead > 0 {
		format = "the database's clock is %s ahead of %s, so usage that gets its time from the database is billed in a later " +
			"hour. Usage that is dated over 5 minutes ahead isn't sent until that time"
	}
	if e.Peaks && e.Ahead > 0 {
		format += ". When a price changes, max and unique meters may be billed twice"
	}
	return fmt.Sprintf(format, units.Age(e.Ahead.Abs().Round(time.Second)), e.Of)
}

// Fix returns what to do.
func (e *ClockError) Fix() string {
	return "correct the clock that is wrong, and run a time service such as NTP on the database's server and on weir's machines"
}
