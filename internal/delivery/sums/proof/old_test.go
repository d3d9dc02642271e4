package proof

import (
	"slices"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// An old item is cleared only if no reading of the provider's sum has it counted.
func TestWhatASumSaysOfOldItems(t *testing.T) {
	many := slices.Repeat([]int64{5}, 50)
	for name, tt := range map[string]struct {
		formula            ledger.Formula
		counted, open, old []int64
		moving             bool
		found              int64
		want               Verdict
		later              bool
	}{
		"an empty hour":                     {ledger.Sum, nil, nil, many, false, 0, NotCounted, false},
		"only what was accepted":            {ledger.Sum, []int64{7}, nil, many, false, 7, NotCounted, false},
		"a correction among them":           {ledger.Sum, []int64{7}, nil, append([]int64{-5}, many...), false, 7, NotCounted, false},
		"the accepted items were dropped":   {ledger.Sum, []int64{7}, nil, many, false, 0, NotCounted, false},
		"some accepted items were dropped":  {ledger.Sum, []int64{7, 9}, nil, many, false, 12, CannotTell, false},
		"all of them":                       {ledger.Sum, []int64{7}, nil, many, false, 257, Counted, false},
		"one of them":                       {ledger.Sum, []int64{7}, nil, many, false, 12, CannotTell, false},
		"less than any of them":             {ledger.Sum, nil, []int64{3}, many, true, 3, NotCounted, false},
		"a part of it, from a lost history": {ledger.Sum, []int64{1124}, nil, []int64{1300}, false, 2413, CannotTell, false},
		"likewise, beside a large new item": {ledger.Sum, nil, []int64{2000}, []int64{1300}, false, 1289, CannotTell, false},
		"likewise, beside many new items":   {ledger.Sum, nil, many, []int64{1300}, true, 101, CannotTell, true},
		"exactly the many new items":        {ledger.Sum, nil, many, []int64{1300}, true, 250, NotCounted, false},
		"a fresh item of another value":     {ledger.Sum, nil, []int64{100}, []int64{1, 2}, true, 100, NotCounted, false},
		"a fresh item of the same value":    {ledger.Sum, nil, []int64{5}, []int64{5}, true, 5, CannotTell, true},
		"a fresh correction that hides one": {ledger.Sum, nil, []int64{-5}, []int64{5}, true, 0, CannotTell, true},
		"more than fresh items explain":     {ledger.Sum, nil, []int64{5}, []int64{5}, true, 10, Counted, false},
		"a count without them":              {ledger.Count, []int64{7, 7}, nil, many, false, 2, NotCounted, false},
		"a count with one of value 0":       {ledger.Count, []int64{7}, nil, []int64{0}, false, 2, Counted, false},
		"the accepted level":                {ledger.Last, []int64{7}, nil, many, false, 7, NotCounted, false},
		"another level":                     {ledger.Last, []int64{7}, nil, many, false, 5, CannotTell, false},
		"a meter that pre-aggregates":       {"", []int64{7}, nil, many, false, 7, CannotTell, false},
	} {
		b := OldHour{Moving: tt.moving}
		for _, v := range tt.counted {
			b.Counted.Add(ledger.Event{Value: decimal.NewFromInt(v), At: time.Unix(1, 0)})
		}
		for _, v := range tt.open {
			b.Open.Add(decimal.NewFromInt(v))
		}
		for _, v := range tt.old {
			b.Old.Add(decimal.NewFromInt(v))
		}
		if got := b.Judge(tt.formula, decimal.NewFromInt(tt.found)); got.Verdict != tt.want || got.Later != tt.later {
			t.Errorf("%s: %s, later %t (%s); want %s, later %t", name, got.Verdict, got.Later, got.Why, tt.want, tt.later)
		}
	}
}
