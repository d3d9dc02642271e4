package monitor

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/core/home"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// A meter that isn't stored is a difference only once its relay has had time to store it.
func TestStartingRelayHasTimeToStoreItsMeters(t *testing.T) {
	in := Inspection{DB: relaytest.Pool(t, pgtest.Migrated(t))}
	meters := count.Describe(
		map[string]count.Meter{"tokens": {Lane: "stripe", Aggregate: "sum"}},
		map[string]count.Address{"stripe": {Mode: "test", MappingVersion: "1"}})
	for age, want := range map[time.Duration]int{0: 0, time.Hour: 1} {
		relays := []home.Relay{{Owner: "a", StartedAt: time.Now().Add(-age), Meters: meters}}
		if got, err := in.meterDifferences(t.Context(), relays); err != nil || len(got) != want {
			t.Errorf("%v after the start: got %v, %v; want %d", age, got, err, want)
		}
	}
}
