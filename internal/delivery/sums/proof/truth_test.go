package proof_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// These tests invent what has really happened in an hour, and show the rules only what weir could see of it.

var (
	start = flag.Uint64("start", 1, "the first seed")
	seeds = flag.Uint64("seeds", 10_000, "how many hours each test invents")
)

// dice draws the events of an hour.
type dice struct{ *rand.Rand }

func eachSeed(t *testing.T, play func(dice) error) {
	t.Helper()
	for seed := *start; seed < *start+*seeds; seed++ {
		if err := play(dice{rand.New(rand.NewPCG(seed, 0))}); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// value returns the value of an item. Values differ by orders of magnitude, but have so many digits that no sum of some
// happens to equal a sum of others: the rules assume that errors don't cancel out. One in twelve is a credit.
func (d dice) value() int64 {
	value := 1e8 + d.Int64N(1e9<<d.IntN(8))
	if d.oneIn(12) {
		return -value
	}
	return value
}

// few returns a number of items up to most, and now and then too many to try their combinations.
func (d dice) few(most int) int {
	if d.oneIn(10) {
		return 13 + d.IntN(5)
	}
	return d.IntN(most + 1)
}

// plainHour is an hour whose accepted items the provider has counted or dropped.
type plainHour struct {
	dice
	formula  ledger.Formula
	accepted ledger.Total
	provider ledger.Total
	usual    int64 // a value that many items share
}

func (d dice) plainHour() *plainHour {
	h := &plainHour{dice: d, formula: ledger.Sum, usual: d.value()}
	if d.oneIn(4) {
		h.formula = ledger.Count
	}
	for range d.IntN(4) {
		event := ledger.Event{Value: decimal.NewFromInt(d.value())}
		h.accepted.Add(event)
		// In a count, a dropped event and one that has arrived would always cancel out.
		if h.formula == ledger.Count || !d.oneIn(8) {
			h.provider.Add(event)
		}
	}
	return h
}

// item returns another item, which the provider gets if it arrives.
func (h *plainHour) item(arrives bool) ledger.Event {
	event := ledger.Event{Value: decimal.NewFromInt(h.value())}
	if h.oneIn(3) {
		event.Value = decimal.NewFromInt(h.usual)
	}
	if arrives {
		h.provider.Add(event)
	}
	return event
}

func (h *plainHour) sum() decimal.Decimal { return h.provider.Numbers(h.formula)[0] }

// wantVariety fails unless each outcome was seen in one hour of a hundred: rules that never decide are never wrong.
func wantVariety[K comparable](t *testing.T, seen map[K]uint64, outcomes ...K) {
	t.Helper()
	t.Log(seen)
	for _, outcome := range outcomes {
		if seen[outcome] < *seeds/100 {
			t.Errorf("only %d hours have ended in %v", seen[outcome], outcome)
		}
	}
}

func TestUncertainItemsAgainstTheTruth(t *testing.T) {
	seen := map[proof.Verdict]uint64{}
	eachSeed(t, func(d dice) error {
		truth := d.plainHour()
		hour := proof.Hour{Formula: truth.formula, Sent: truth.accepted}
		var arrived []bool
		all := d.oneIn(3)
		for i := range d.few(5) {
			arrived = append(arrived, all || d.oneIn(3))
			hour.Uncertain = append(hour.Uncertain, truth.item(arrived[i]))
		}
		hour.Found = truth.sum()
		c := hour.Compare()
		for i, f := range c.Findings {
			seen[f.Verdict]++
			if f.Verdict == proof.NotCounted && arrived[i] || f.Verdict == proof.Counted && !arrived[i] {
				return fmt.Errorf("item %d is called %s: %s", i, f.Verdict, f.Why)
			}
			if c.Agreement == proof.Agrees && arrived[i] {
				return fmt.Errorf("the hour agrees, although its sum has the uncertain item %d", i)
			}
		}
		return nil
	})
	wantVariety(t, seen, proof.Counted, proof.NotCounted, proof.CannotTell)
}

func TestOldItemsAgainstTheTruth(t *testing.T) {
	seen := map[proof.Verdict]uint64{}
	eachSeed(t, func(d dice) error {
		truth := d.plainHour()
		hour := proof.OldHour{Counted: truth.accepted}
		for range d.few(2) {
			onItsWay := d.oneIn(2)
			hour.Moving = hour.Moving || onItsWay
			hour.Open.Add(truth.item(onItsWay && d.oneIn(2)).Value)
		}
		copied := d.oneIn(3) // another copy of the database has sent the same items
		inPieces := !copied && d.oneIn(2)
		for range 1 + d.few(2) {
			value := truth.item(copied).Value
			hour.Old.Add(value)
			if inPieces { // a lost history has sent a part of the same rows, in smaller items
				for range 1 + d.IntN(3) {
					piece := value.Mul(decimal.NewFromFloat(d.Float64() / 3)).Round(0)
					truth.provider.Add(ledger.Event{Value: piece})
				}
			}
		}
		f := hour.Judge(truth.formula, truth.sum())
		seen[f.Verdict]++
		if f.Verdict == proof.NotCounted && (copied || inPieces) {
			return fmt.Errorf("the provider has usage of the old items, and they are sent again: %s of %+v", truth.sum(), hour)
		}
		return nil
	})
	wantVariety(t, seen, proof.Counted, proof.NotCounted, proof.CannotTell)
}
