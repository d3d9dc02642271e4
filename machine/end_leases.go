package machine

import (
	"context"
	"time"
)

// Leases selects the leases that one relay has in a lane.
type Leases struct {
	Exporter string
	Owner    string // lease_owner
	// EndingAfter leaves out the leases that end by then, by the database's clock. The zero time leaves out none.
	EndingAfter time.Time
}

// EndLeases makes leases end after delay (T16), or later for items that keep losing their leases. It returns the ids of the
// items whose leases it has shortened. It is for leases whose outcomes nobody will write. If their owner does live, each
// item is sent once more under the same identifier, or becomes uncertain if it may not be repeated.
func (s *Store) EndLeases(ctx context.Context, leases Leases, delay time.Duration) ([]int64, error) {
	sql, args := statement("end_leases", variant{}, []parameter{
		{"exporter", leases.Exporter},
		{"owner", leases.Owner},
		{"ending_after", leases.EndingAfter},
		{"delay_seconds", toSeconds(delay)},
		{"history", s.home.History},
	})
	return s.changed(ctx, "end leases", sql, args...)
}
