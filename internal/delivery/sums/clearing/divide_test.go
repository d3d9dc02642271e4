package clearing

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// A lost history has sent an hour's items up to some point, except for a few that were in flight.
func TestDivideMakesUpTheShortfall(t *testing.T) {
	for seed := range uint64(300) {
		dice := rand.New(rand.NewPCG(seed, 0))
		largest := []int64{1, 9, 5000}[seed%3]
		items := 2 + dice.Int64N(300)
		sent := 1 + dice.Int64N(items-1)
		var b oldBucket
		var lacks, total int64
		values := map[int64]int64{}
		for id := range items {
			values[id] = 1 + dice.Int64N(largest)
			total += values[id]
			b.unrouted = append(b.unrouted, unroutedItem{id: id, at: time.Unix(id/20, 0), value: decimal.NewFromInt(values[id])})
			if inFlight := id >= sent-8 && dice.IntN(3) == 0; id >= sent || inFlight {
				lacks += values[id]
			}
		}
		lacking, counted, _ := b.divide(ledger.Sum, decimal.NewFromInt(total-lacks))
		var got int64
		for _, id := range lacking {
			got += values[id]
		}
		if got != lacks || int64(len(lacking)+len(counted)) != items {
			t.Errorf("seed %d: %d items make up %d of %d, and %d of %d are left", seed, len(lacking), got, lacks, len(counted), items)
		}
	}
}

// The surplus also has rows that the database has lost. The hour pays at least what the database has, and no more than was used.
func TestDivideBesideLostRows(t *testing.T) {
	for seed := range uint64(2000) {
		dice := rand.New(rand.NewPCG(seed, 1))
		var b oldBucket
		var known, arrived int64
		values := map[int64]int64{}
		for id := range 1 + dice.Int64N(12) {
			values[id] = 1 + dice.Int64N(5000)
			known += values[id]
			if dice.IntN(3) == 0 {
				arrived += values[id]
			}
			b.unrouted = append(b.unrouted, unroutedItem{id: id, value: decimal.NewFromInt(values[id])})
		}
		lost := 1 + dice.Int64N(8000)
		for _, b.divided = range []bool{false, true} {
			lacking, _, rest := b.divide(ledger.Sum, decimal.NewFromInt(arrived+lost))
			billed := arrived + lost + rest
			for _, id := range lacking {
				billed += values[id]
			}
			least, most := known, known+lost
			if b.divided { // the surplus may be what is left of an earlier one
				most = max(known, arrived+lost)
			}
			if billed < least || billed > most {
				t.Errorf("seed %d, divided %v: %d are billed, want %d to %d", seed, b.divided, billed, least, most)
			}
		}
	}
}
