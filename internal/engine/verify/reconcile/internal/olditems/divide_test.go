package olditems

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
)

// A lost history has sent an hour's items up to some point, except for a few that were in flight.
func TestDivideMakesUpTheShortfall(t *testing.T) {
	for seed := range uint64(300) {
		dice := rand.New(rand.NewPCG(seed, 0))
		largest := []int64{1, 9, 5000}[seed%3]
		items := 2 + dice.Int64N(300)
		sent := 1 + dice.Int64N(items-1)
		var b oldBucket
		var lacks int64
		values := map[int64]int64{}
		for id := range items {
			values[id] = 1 + dice.Int64N(largest)
			b.unrouted = append(b.unrouted, unroutedItem{id: id, at: time.Unix(id/20, 0), value: decimal.NewFromInt(values[id])})
			if inFlight := id >= sent-8 && dice.IntN(3) == 0; id >= sent || inFlight {
				lacks += values[id]
			}
		}
		lacking, counted := b.divide(ledger.Sum, decimal.NewFromInt(lacks))
		var got int64
		for _, id := range lacking {
			got += values[id]
		}
		if got != lacks || int64(len(lacking)+len(counted)) != items {
			t.Errorf("seed %d: %d items make up %d of %d, and %d of %d are left", seed, len(lacking), got, lacks, len(counted), items)
		}
	}
}
