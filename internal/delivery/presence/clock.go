package presence

import (
	"time"

	"github.com/weir-relay/weir/internal/delivery/home"
)

// Clock notices when the database's clock leaps forward, as when it is corrected. A report's age is by that clock. So
// until its next report the relay may pass for dead, and another one may remove its row.
type Clock struct {
	read   time.Time // with this machine's monotonic time
	showed time.Time
}

// Leapt takes how far the database's clock was ahead of this machine's at a time. It reports whether it has gained more
// than the time between two reports since the last call.
func (c *Clock) Leapt(at time.Time, ahead time.Duration) bool {
	last := *c
	*c = Clock{read: at, showed: at.Round(0).Add(ahead)}
	return !last.read.IsZero() && c.showed.Sub(last.showed)-c.read.Sub(last.read) > home.PresentEvery
}
