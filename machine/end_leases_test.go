package machine

import (
	"testing"
	"time"
)

// A crash loop must not use up an item's attempts within seconds.
func TestLeasesEndEverLater(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	id := f.enqueue("a")
	waits := []time.Duration{0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 64, 120} // seconds, by attempt
	for attempt, want := range waits {
		claimedAt := f.claimed(id).ClaimedAt
		var leases Leases
		var ends, now time.Time
		const leaseSQL = `SELECT exporter, lease_owner, lease_expires_at, clock_timestamp() FROM weir.deliveries WHERE id = $1`
		if err := f.pool.QueryRow(t.Context(), leaseSQL, id).Scan(&leases.Exporter, &leases.Owner, nil, nil); err != nil {
			t.Fatal(err)
		}
		if others, err := f.EndLeases(t.Context(), Leases{Exporter: leases.Exporter, Owner: "another"}, 0); len(others) > 0 || err != nil {
			t.Fatalf("ending another owner's leases: got %v, %v", others, err)
		}
		if _, err := f.EndLeases(t.Context(), leases, 0); err != nil {
			t.Fatal(err)
		}
		if err := f.pool.QueryRow(t.Context(), leaseSQL, id).Scan(nil, nil, &ends, &now); err != nil {
			t.Fatal(err)
		}
		began := ends.Add(-want * time.Second)
		if began.Before(claimedAt.Add(-time.Second/2)) || began.After(now) {
			t.Fatalf("attempt %d: the lease ends %v after the claim, want %d s", attempt+1, ends.Sub(claimedAt), want)
		}
		f.pass(id, 3*time.Minute)
	}
}
