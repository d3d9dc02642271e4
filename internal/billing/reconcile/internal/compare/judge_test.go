package compare

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// Whatever was counted and whatever wasn't, no verdict is ever wrong, and a bucket that agrees has no uncertain item in
// its sum.
func TestVerdictsAreNeverWrong(t *testing.T) {
	const runs = 3000
	random := rand.New(rand.NewPCG(1, 2))
	seen := map[proof.Verdict]int{}
	for range runs {
		formula := []ledger.Formula{ledger.Sum, ledger.Count, ledger.Last}[random.IntN(3)]
		b := &Bucket{}
		var truth ledger.Total // what the provider has
		second := int64(0)
		for id := range random.Int64N(4) {
			second += random.Int64N(2)
			u := ledger.Event{Value: decimal.New(random.Int64N(9)-3, -int32(random.IntN(2))), At: unix(second)}
			b.Add(&lane.Shard{}, Share{ID: id, Event: u})
			truth.Add(u)
		}
		counted := map[int64]bool{}
		doubtful := random.Int64N(6)
		if random.IntN(20) == 0 {
			doubtful += 12 // too many to try their combinations
		}
		for i := range doubtful {
			u := ledger.Event{Value: decimal.New(random.Int64N(9)-3, -int32(random.IntN(2))), At: unix(random.Int64N(6))}
			d := UncertainItem{ID: 100 + i, Value: u.Value, At: u.At}
			if counted[d.ID] = random.IntN(2) == 0; counted[d.ID] {
				truth.Add(u)
			}
			b.doubts = append(b.doubts, d)
		}
		numbers := truth.Numbers(formula)
		f := judge(b, formula, numbers[random.IntN(len(numbers))])
		some := false
		for _, d := range f.Doubts {
			seen[d.Verdict]++
			some = some || counted[d.ID] && !proof.Weight(d.Value, formula).IsZero()
			if d.Verdict == proof.Counted && !counted[d.ID] || d.Verdict == proof.NotCounted && counted[d.ID] {
				t.Fatalf("%s, found %s, expected %s: item of %s at %d is said to be %s: %s", formula, f.Found, f.Expected, d.Value, d.At.Unix(), d.Verdict, d.Why)
			}
		}
		if formula != ledger.Last && f.Status == proof.Agrees && some {
			t.Fatalf("%s agrees at %s with doubtful items in it: %s", formula, f.Found, fmt.Sprint(f.Doubts))
		}
	}
	if seen[proof.Counted] < runs/100 || seen[proof.NotCounted] < runs/100 || seen[proof.CannotTell] < runs/100 {
		t.Errorf("the runs prove little: %v", seen)
	}
}

func unix(second int64) time.Time { return time.Unix(second, 0).UTC() }
