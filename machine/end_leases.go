package machine

import (
	"context"
	"time"
)

// Leases selects the leases that one relay has in a lane.
type Leases struct {
	Exporter string
	Owner    string // lease_owner
	// EndingAfter selects only the leases that expire after this time, by the database's clock. The zero time selects
	// all.
	EndingAfter time.Time
}

// EndLeases shortens leases so that they expire after delay (T16), and returns the ids of their items. An item whose
// leases have expired repeatedly gets a longer delay. Use it for leases whose outcomes nobody will save, such as a dead
// relay's. If the owner is in fact alive, each item is sent once more under the same identifier, or becomes uncertain
// if it may not be sent again.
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
