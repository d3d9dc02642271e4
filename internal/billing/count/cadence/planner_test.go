package cadence

import (
	"testing"
	"time"
)

func TestIdleRelayAsksNothing(t *testing.T) {
	within(t, "kinds of steps", len(newStory(t, false).run(time.Minute).steps), 0, 0)
}

func TestOtherCommitsCostAGlanceATick(t *testing.T) {
	s := newStory(t, false)
	s.otherEvery = 10 * ms
	got := s.run(time.Minute)
	within(t, "glances", got.steps[Glance], 60, 60)
	within(t, "passes", got.steps[Pass], 0, 0)
}

func TestUsageWaitsForTheTick(t *testing.T) {
	s := newStory(t, false)
	s.record()
	got := s.run(time.Minute)
	within(t, "the wait", got.longestWait(), 500*ms, 500*ms)
	within(t, "passes, of which the last finds nothing", got.steps[Pass], 2, 2)

	s.usageEvery = 10 * ms
	got = s.run(time.Minute)
	within(t, "passes under load", got.steps[Pass], 60, 60)
	within(t, "probes", got.steps[Probe], 12, 12)
}

func TestPatienceWithAnOpenTransaction(t *testing.T) {
	s := newStory(t, false)
	s.running = true
	s.position++
	within(t, "glances after 0, 1, 3, 7, 15, 31 and 63 s", s.run(64 * time.Second).steps[Glance], 7, 7)
	within(t, "glances in five more minutes", s.run(5 * time.Minute).steps[Glance], 5, 5)
}

func TestWindowThatIsDueEndsIdleness(t *testing.T) {
	s := newStory(t, false)
	s.relays[0].Glanced(s.now, s.position, Sight{Quiet: true, DueIn: time.Minute})
	within(t, "glances before", s.run(time.Minute).steps[Glance], 0, 0)
	within(t, "glances after", s.run(time.Second).steps[Glance], 1, 1)
}

func TestPollBringsOnlyAnIdleTickForward(t *testing.T) {
	s := newStory(t, false)
	r := s.relays[0]
	if !r.Polled(s.now) {
		t.Error("an idle relay waits for its tick")
	}
	r.Tick(s.now, s.position+1)
	if r.Polled(s.now.Add(999 * ms)) {
		t.Error("two ticks within an interval")
	}
}

func TestTickAfterAPass(t *testing.T) {
	began := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		result Result
		step   Step
		tickIn time.Duration
	}{
		"on the beat":           {result: Result{WroteAt: began.Add(7 * ms)}, tickIn: time.Second},
		"with a backlog":        {result: Result{More: true}, step: Pass, tickIn: time.Second},
		"with early meters":     {result: Result{WroteAt: began.Add(7 * ms), EarlyMeters: true}, tickIn: 1007 * ms},
		"after meeting another": {result: Result{Ended: began, Busy: true, GaveWay: true, EarlyMeters: true}, tickIn: 250 * ms},
	} {
		p := Planner{Interval: time.Second}
		p.Tick(began, 1)
		if step := p.Passed(c.result); step != c.step {
			t.Errorf("%s: want step %d, got %d", name, c.step, step)
		}
		within(t, name, p.NextTick().Sub(began), c.tickIn, c.tickIn)
	}
}

func TestLockedCursorIsTriedAtEachTick(t *testing.T) {
	s := newStory(t, false)
	s.locked = true
	s.record()
	within(t, "passes", s.run(time.Minute).steps[Pass], 60, 60)
}

func TestOldSnapshotThinsPassesOut(t *testing.T) {
	s := newStory(t, false)
	s.usageEvery = 100 * ms
	s.snapshot = s.position
	within(t, "passes at first", s.run(freeCuts*time.Second).wrote, freeCuts, freeCuts)
	within(t, "the longest wait", s.run(10*time.Minute).longestWait(), restMost-time.Second, restMost)
	s.flush = true
	within(t, "passes for a flush", s.run(time.Second).wrote, 1, 1)
	s.snapshot = 0
	within(t, "passes afterwards", s.run(10*time.Second).wrote, 10, 10)
}
