package migrations_test

import (
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/migrations"
)

// beforeEachRoundTrip returns a URL of the database, and calls f whenever a client sends there after an answer.
func beforeEachRoundTrip(t *testing.T, db *pgtest.DB, f func()) string {
	t.Helper()
	address, err := url.Parse(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	link, err := proxy.New(address.Host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(link.Close)
	var answered atomic.Bool
	link.Gate(proxy.ToClient, func() { answered.Store(true) })
	link.Gate(proxy.ToServer, func() {
		if answered.Swap(false) {
			f()
		}
	})
	address.Host = link.Address()
	return address.String()
}

// Every weir migrate up reads the status, so its cost must not grow with the number of migrations.
func TestStatusTakesFewRoundTrips(t *testing.T) {
	db := pgtest.Migrated(t)
	var trips atomic.Int64
	versions := status(t, beforeEachRoundTrip(t, db, func() { trips.Add(1) }))
	for _, version := range versions {
		if !version.Applied {
			t.Errorf("migration %d isn't applied", version.Number)
		}
	}
	if got := trips.Load(); got > 20 {
		t.Errorf("the status of %d migrations took %d round trips, want at most 20", len(versions), got)
	}
}

const writersWaitSQL = `
SELECT EXISTS (SELECT FROM pg_locks l
                 JOIN pg_class c ON c.oid = l.relation
                WHERE l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
                  AND c.relnamespace = to_regnamespace('weir')
                  AND l.mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock'))`

// Producers wait while an upgrade has locked their table. The locks end with the statement that takes them, so no
// round trip to a distant server adds to that wait.
func TestUpgradeLocksNoWriterOutBetweenRoundTrips(t *testing.T) {
	pgtest.Long(t)
	for _, version := range []int64{2, 83, 155} {
		db := pgtest.AtVersion(t, version)
		var locked atomic.Int64
		watched := beforeEachRoundTrip(t, db, func() {
			var writersWait bool
			if err := db.Pool().QueryRow(t.Context(), writersWaitSQL).Scan(&writersWait); err != nil && t.Context().Err() == nil {
				t.Error(err)
			}
			if writersWait {
				locked.Add(1)
			}
		})
		if err := migrations.Up(t.Context(), watched); err != nil {
			t.Fatal(err)
		}
		if got := locked.Load(); got != 0 {
			t.Errorf("from version %d, writers waited during %d round trips", version, got)
		}
		pgtest.Run(t, watched, `BEGIN; LOCK weir.outbox`, `COMMIT`)
		if locked.Load() == 0 {
			t.Error("the test doesn't notice a lock that outlasts its statement")
		}
	}
}
