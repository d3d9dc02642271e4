package measure

import (
	"math"
	"testing"
	"time"
)

func TestAudience(t *testing.T) {
	const events, customers = 200_000, 2000
	for _, unequal := range []bool{false, true} {
		a := newAudience(customers, unequal)
		made := make([]float64, customers)
		for number := range int64(events) {
			customer, _ := a.event(number)
			made[customer]++
		}
		for _, n := range []int{1, 2, 10, 100, customers} {
			want := float64(events) / customers
			if unequal {
				want = events / 8.178 / float64(n) // 1 + 1/2 + … + 1/2000
			}
			if got := made[n-1]; math.Abs(got-want) > 4*math.Sqrt(want) {
				t.Errorf("unequal %t: customer %d makes %.0f events, want about %.0f", unequal, n, got, want)
			}
		}
	}
}

// The total is right in each case, so only the sums of each customer show the fault.
func TestDifferingSums(t *testing.T) {
	a := newAudience(5, true)
	var billed []receivedUsage
	for number := range int64(50) {
		customer, value := a.event(number)
		billed = append(billed, receivedUsage{customer: customerName(customer), quantity: value})
	}
	if got := a.differing(50, billed); got != 0 {
		t.Errorf("%d sums differ although all is billed", got)
	}
	billed[0].customer = "cus_other"
	s := Soak{Outbox: &SoakOutbox{Differing: a.differing(50, billed)}}
	if s.Outbox.Differing != 2 || s.Err() == nil {
		t.Errorf("with an event for the wrong customer, %d sums differ, and the error is %v", s.Outbox.Differing, s.Err())
	}
}

func TestCountArrivals(t *testing.T) {
	const second = time.Second
	end := time.Now()
	s := Soak{Items: 5, Outbox: &SoakOutbox{Unequal: true}, loadEnded: end}
	var longest time.Duration
	s.countArrivals([]Arrival{
		{Customer: "cus_100", commit: end.Add(-9 * second), taken: time.Millisecond, requests: 1, Billed: 1},
		{Customer: "cus_0", commit: end.Add(-3 * second), Arrived: time.Millisecond, taken: 4 * second, requests: 3, Billed: 1},
		{Customer: "cus_0", commit: end.Add(-3 * second), requests: 1},
		{Customer: "cus_99", commit: end.Add(-3 * second), taken: 2500 * time.Millisecond, requests: 2, Billed: 2},
		{Customer: "cus_0", commit: end.Add(-second), taken: 3 * second, requests: 1, Billed: 1, streamed: true},
	}, func(event timedEvent) { longest = max(longest, event.took) })
	o := s.Outbox
	if o.Behind != 2 || o.Refused != 3 || o.Streamed != 0.25 || o.Small.Count != 1 || o.Small.Max != 1 {
		t.Errorf("got %+v", o)
	}
	if s.Lost != 1 || s.Twice != 1 || longest != 4*second {
		t.Errorf("%d lost, %d twice, the longest wait is %v", s.Lost, s.Twice, longest)
	}
}
