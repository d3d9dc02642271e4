package relay

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// Of four items, relays died with the first twice, with the next two once, and never with the last.
func TestTakeoversAreCounted(t *testing.T) {
	db := pgtest.Migrated(t)
	enqueue(t, db.Pool(), "", 4)
	brief := machine.DefaultPolicy()
	brief.Lease = time.Microsecond
	for _, id := range []int64{1, 1, 2, 3} {
		pgtest.Eventually(t, patience, func() bool {
			got, err := machine.NewStore(db.Pool(), brief).Claim(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "dead"}, []int64{id})
			if err != nil {
				t.Fatal(err)
			}
			return len(got) == 1
		})
	}
	registry := prometheus.NewRegistry()
	r := build(t, db.URL(), newProvider(), func(c *Config) {
		c.Registerer, c.Policy = registry, machine.DefaultPolicy()
		c.Policy.MaxAttempts = 2
	})
	got, err := r.Pass(t.Context(), "stripe", 10)
	if want := (PassResult{Claimed: 4, Accepted: 3, Uncertain: 1}); err != nil || got != want {
		t.Fatalf("want %+v, got %+v, %v", want, got, err)
	}
	for result, want := range map[string]float64{"requeued": 2, "given_up": 1} {
		if got := values(t, registry)[`takeovers_total{exporter="stripe",result="`+result+`"}`]; got != want {
			t.Errorf("%s: want %v, got %v", result, want, got)
		}
	}
}
