package cadence

import (
	"testing"
	"time"
)

func TestDistantServerGetsTheSameBudget(t *testing.T) {
	for _, roundTrip := range []time.Duration{ms, 2 * ms, 5 * ms} {
		s := newWoken(t)
		s.roundTrip = roundTrip
		s.usageEvery = ms
		s.run(10 * time.Second)
		within(t, "the work of all passes", s.run(100*time.Second).passing, 8*time.Second, 10*time.Second)

		s.usageEvery = 0
		s.otherEvery = ms
		s.run(10 * time.Second)
		within(t, "the work of looks", time.Duration(s.run(100*time.Second).looks)*lookTakes, time.Second, 2*time.Second)
	}
}

func TestQuietCustomerOfADistantServerDoesNotWait(t *testing.T) {
	s := newWoken(t)
	s.roundTrip = 2 * ms
	s.usageEvery = 200 * ms
	within(t, "the longest wait", s.run(time.Minute).longestWait(), 0, 0)
}

// After a failover the server may be nearer. No pass tells the relay so while there is no usage.
func TestLooksKeepABudgetWhenTheDistanceShrinks(t *testing.T) {
	s := newWoken(t)
	s.roundTrip = 10 * ms
	s.record()
	s.run(5 * time.Second)
	s.roundTrip = 0
	s.otherEvery = ms
	s.run(10 * time.Second)
	within(t, "the work of looks", time.Duration(s.run(100*time.Second).looks)*lookTakes, time.Second, 4*time.Second)
}

// A slow commit or a lock makes a pass last longer than the interval.
func TestSlowPassesRest(t *testing.T) {
	s := newWoken(t)
	s.roundTrip = 2 * ms
	s.passTakes = 1500 * ms
	s.usageEvery = 10 * ms
	s.run(10 * time.Second)
	within(t, "the work of all passes", s.run(100*time.Second).passing, 45*time.Second, 51*time.Second)
}
