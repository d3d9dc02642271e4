package cadence

import (
	"testing"
	"time"
)

// newWoken returns a story with an early meter, whose relay streams.
func newWoken(t *testing.T) *story {
	s := newStory(t, true)
	s.relays[0].streams = true
	s.run(10 * time.Second)
	return s
}

func TestLoneEventIsCountedAtOnceAndStartsNoChain(t *testing.T) {
	s := newWoken(t)
	s.record()
	got := s.run(time.Minute)
	within(t, "the wait", got.longestWait(), 0, 0)
	within(t, "passes, of which the tick's finds nothing", got.steps[Pass], 2, 2)
	within(t, "looks, of which one is for the pass's commit", got.looks, 2, 2)
}

func TestOtherSetUpsGetNoLooks(t *testing.T) {
	for name, change := range map[string]func(*story){
		"no early meter":    func(s *story) { s.earlyMeters = false },
		"a longer interval": func(s *story) { s.relays[0].Interval = 1001 * ms },
		"no stream":         func(s *story) { s.relays[0].streams = false },
	} {
		s := newWoken(t)
		change(s)
		s.usageEvery = 20 * ms
		s.run(2 * time.Second)
		got := s.run(time.Minute)
		within(t, name+": looks", got.looks, 0, 0)
		within(t, name+": passes", got.steps[Pass], 59, 60)
	}
}

func TestPassesKeepTheirBudget(t *testing.T) {
	for _, took := range []time.Duration{5 * ms, 15 * ms, 40 * ms} {
		s := newWoken(t)
		s.passTakes = took
		s.usageEvery = ms
		s.run(10 * time.Second)
		got := s.run(100 * time.Second)
		within(t, "the time of all passes", got.passing, 8*time.Second, 10*time.Second)
		within(t, "the longest wait", got.longestWait(), 0, 23*took)
	}
}

func TestHeavyLoadHasOnlyTicks(t *testing.T) {
	s := newWoken(t)
	s.passTakes = 150 * ms
	s.usageEvery = ms
	s.run(10 * time.Second)
	got := s.run(5 * time.Minute)
	within(t, "looks", got.looks, 0, 0)
	within(t, "the longest wait", got.longestWait(), 0, time.Second)

	s.usageEvery = 0
	s.run(3 * time.Second)
	s.run(s.relays[0].NextTick().Sub(s.now) + 100*ms)
	s.record()
	within(t, "the wait soon after the load", s.run(time.Second).longestWait(), 0, 0)
}

func TestTwoRelaysKeepOneBudget(t *testing.T) {
	for _, ownSlot := range []bool{false, true} {
		s := newWoken(t)
		s.addRelay().streams = ownSlot
		s.otherEvery = ms
		s.run(10 * time.Second)
		within(t, "the time of looks", time.Duration(s.run(100*time.Second).looks)*lookTakes, time.Second, 2*time.Second)

		s.usageEvery = ms
		s.run(10 * time.Second)
		ticks := 2 * 100 * s.passTakes
		within(t, "the time of extra passes", s.run(100*time.Second).passing-ticks, 7*time.Second, 10*time.Second)
	}
}

func TestUsageAmongOtherCommits(t *testing.T) {
	s := newWoken(t)
	s.otherEvery = ms
	s.running = true
	got := s.run(100 * time.Second)
	within(t, "the time of looks", time.Duration(got.looks)*lookTakes, time.Second, 2*time.Second)
	within(t, "passes", got.steps[Pass], 0, 0)
	s.record()
	within(t, "the wait", s.run(time.Second).longestWait(), 0, looksOneIn*lookTakes)
}

func TestIdleServerGetsNoMoreStatements(t *testing.T) {
	statements := func(s *story) int {
		s.otherEvery = 15 * time.Second
		got := s.run(5 * time.Minute)
		return got.looks + got.steps[Glance] + got.steps[Probe] + got.steps[Pass]
	}
	within(t, "statements", statements(newWoken(t)), 1, statements(newStory(t, true)))
}

func TestCommitThatIsVisibleLate(t *testing.T) {
	for late, longest := range map[time.Duration]time.Duration{2 * ms: 10 * ms, 100 * ms: time.Second, 40 * time.Second: time.Second} {
		s := newWoken(t)
		s.synchronous = true
		s.running = true
		s.position++
		s.run(late)
		s.running = false
		s.uncounted = append(s.uncounted, s.now)
		within(t, "the wait after "+late.String(), s.run(time.Minute).longestWait(), 0, longest)
	}
}

// Its turn is off the beat, since an extra pass has made its latest item.
func TestGatheredUsageLeavesAtItsTurn(t *testing.T) {
	s := newWoken(t)
	s.record()
	s.turnAt = s.now.Add(700 * ms)
	s.run(702 * ms)
	if !s.turnAt.IsZero() {
		t.Error("it waits for the tick")
	}
}

func TestExtraPassDoesNotDelayTheTick(t *testing.T) {
	s := newWoken(t)
	s.record()
	s.run(495 * ms)
	s.record()
	within(t, "the wait", s.run(time.Second).longestWait(), 5*ms, 5*ms)
}

func TestWorkThatStaysStartsNoChain(t *testing.T) {
	s := newWoken(t)
	s.turnAt = s.now
	s.windowLocked = true
	s.position++
	within(t, "passes beside a locked window", s.run(time.Minute).steps[Pass], 60, 61)
	s.record()
	within(t, "the wait of other usage", s.run(time.Second).longestWait(), 0, 0)

	s = newWoken(t)
	s.failing = true
	s.record()
	within(t, "passes that fail", s.run(time.Minute).steps[Pass], 60, 61)
}

// A standby's feedback is like a report of ten seconds, again and again.
func TestShortReportsSlowNothing(t *testing.T) {
	s := newWoken(t)
	s.addRelay()
	s.usageEvery = 20 * ms
	for range 20 {
		s.snapshot = s.position
		got := s.run(10300 * ms)
		within(t, "the longest wait", got.longestWait(), 0, 250*ms)
		within(t, "ticks beside an old snapshot", got.steps[CountArrivals], 0, 0)
		for _, r := range s.relays {
			if r.SlowedBy() != "" {
				t.Fatal("the report is named")
			}
		}
	}
}

func TestOldSnapshotEndsExtraPasses(t *testing.T) {
	beside := func(s *story) tally {
		s.usageEvery = 20 * ms
		s.snapshot = s.position
		s.run(20 * time.Second)
		return s.run(10 * time.Minute)
	}
	s := newWoken(t)
	woken := beside(s)
	ticking := beside(newStory(t, true))
	within(t, "looks", woken.looks, 0, 0)
	within(t, "passes", woken.wrote, ticking.wrote-1, ticking.wrote+1)
	within(t, "the longest wait", woken.longestWait(), 0, ticking.longestWait()+s.usageEvery)

	s.snapshot = 0
	s.run(2 * time.Second)
	within(t, "the longest wait afterwards", s.run(time.Minute).longestWait(), 0, 250*ms)
}

// A pass, its item's claim and the acceptance each commit. The looks at those leave enough for the next event.
func TestOwnCommitsDoNotDelayTheNextEvent(t *testing.T) {
	s := newWoken(t)
	s.passTakes = 4 * ms
	s.run(10 * ms) // so that no event comes just before a tick
	for range 2000 {
		s.record()
		if len(s.run(ms).waits) == 0 {
			t.Fatal("an event waits")
		}
		for _, pause := range []time.Duration{9 * ms, 20 * ms} {
			s.run(pause)
			s.position++
		}
		s.run(20 * ms)
	}
}

// A look has seen the rows, so the tick doesn't take a WAL that stands still for a sign that there are none.
func TestUsageThatIsLeftToTheTickIsCounted(t *testing.T) {
	now := time.Now()
	p := Planner{Interval: time.Second}
	p.Tick(now, 7)
	p.Passed(Result{Position: 7, Began: now, WroteAt: now, Ended: now.Add(600 * ms), EarlyMeters: true})
	now = now.Add(900 * ms)
	if p.Looked(Look{Position: 7, Began: now, Ended: now, NewRows: true}) != Wait {
		t.Fatal("a slow pass delays the tick")
	}
	if p.Tick(p.NextTick(), 7); p.Idle() {
		t.Error("the tick leaves the rows")
	}
}
