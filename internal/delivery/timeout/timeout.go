// Package timeout has the limits on the time of a relay's statements, and tells how much is left of a lease.
package timeout

import "time"

// Statement limits the time of a statement, in case the database accepts connections but doesn't respond.
const Statement = time.Minute

// Check limits the time of a check. If the database doesn't respond by then, the status is unknown.
const Check = 10 * time.Second

// Left returns the time until a deadline. Of the monotonic clock and the wall clock, it uses the one that leaves less:
// only the wall clock goes on while the machine sleeps.
func Left(deadline time.Time) time.Duration {
	now := time.Now()
	return min(deadline.Sub(now), deadline.Round(0).Sub(now.Round(0)))
}
