package schedule

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// This file judges pacing by a whole population of webhooks, each drawn from a seed. To try new ones:
//
//	go test ./relay/schedule -run Population -v -start 5000 -draws 1000

var (
	firstSeed = flag.Uint64("start", 1, "the seed of the first draw")
	drawCount = flag.Int("draws", 200, "how many receivers to draw")
)

// stalledAfter is far longer than any draw's work.
const stalledAfter = time.Hour

// draw is a receiver and its traffic. No healthy call needs over a third of the timeout.
type draw struct {
	receiver
	random    *rand.Rand
	relays    int
	unordered bool
	items     []simItem
	faultEnds time.Duration
	text      string
}

func oneOf[T any](d *draw, values ...T) T { return values[d.random.IntN(len(values))] }

func (d *draw) describe(format string, args ...any) { d.text += fmt.Sprintf(format, args...) }

func newDraw(seed uint64) *draw {
	d := &draw{random: rand.New(rand.NewPCG(seed, 0))}
	d.relays = oneOf(d, 1, 2, 3)
	d.workers = oneOf(d, 1, 2, 4, 8, 16, 64, many, many)
	d.describe("seed %d: %d relays, %d workers", seed, d.relays, d.workers)
	switch oneOf(d, "queue", "queue", "queue", "refuses", "rate") {
	case "refuses":
		d.holds = d.workers * oneOf(d, 1, 1, 3)
		d.refusal = oneOf(d, unavailable, unavailable, tooMany, inASecond)
		d.describe(", %s (%v) above %d", d.refusal.Code, d.refusal.Pause, d.holds)
	case "rate":
		d.rate = oneOf(d, 5, 20, 100)
		d.refusal = oneOf(d, tooMany, inASecond)
		d.describe(", 429 (%v) above %d/s", d.refusal.Pause, d.rate)
	}
	d.drawTraffic(d.drawService())
	d.drawFault()
	return d
}

// drawService returns a source of the times that items need.
func (d *draw) drawService() func() time.Duration {
	longest := webhookLimits.Timeout / 3
	usual := oneOf(d, 5*ms, 50*ms, 200*ms, second, 2*second, 4*second)
	switch oneOf(d, "even", "mixed", "long tail") {
	case "mixed":
		share := oneOf(d, 0.05, 0.2, 0.5)
		slow := oneOf(d, second, 3*second, longest)
		d.describe(", %v of the calls take %v", share, slow)
		return func() time.Duration {
			if d.random.Float64() < share {
				return slow
			}
			return 10 * ms
		}
	case "long tail":
		d.describe(", %v with a long tail", usual)
		return func() time.Duration {
			return min(longest, time.Duration(float64(usual)*math.Exp(d.random.NormFloat64())))
		}
	}
	d.describe(", %v each", usual)
	return func() time.Duration { return time.Duration(float64(usual) * (0.8 + 0.4*d.random.Float64())) }
}

// drawTraffic draws about half a minute to three minutes of work.
func (d *draw) drawTraffic(service func() time.Duration) {
	var mean time.Duration
	for range 100 {
		mean += service() / 100
	}
	capacity := float64(min(d.workers, webhookLimits.Concurrency)) / mean.Seconds()
	if d.rate > 0 {
		capacity = min(capacity, float64(d.rate))
	}
	seconds := oneOf(d, 30.0, 90, 180)
	n := min(max(int(capacity*seconds), 60), 800)
	together := oneOf(d, n, n, n/4, 1, 1) // a backlog, bursts, or steady traffic
	perSecond := min(capacity, float64(n)/seconds) * oneOf(d, 0.3, 0.7, 1.5)
	keys := oneOf(d, 0, 0, 0, 3, 20, 200)
	d.unordered = oneOf(d, false, false, true)
	d.describe("; %d items, %d at once, %.1f/s, %d keys, ordered %v", n, together, perSecond, keys, !d.unordered)
	for i := range n {
		it := simItem{service: service(), enqueued: time.Duration(float64(i-i%together) / perSecond * float64(second))}
		if keys > 0 {
			it.key = fmt.Sprint("key", d.random.IntN(keys))
		}
		d.items = append(d.items, it)
	}
}

func (d *draw) drawFault() {
	if d.cold = oneOf(d, 0, 0, 0, 0, 3*second, 8*second); d.cold > 0 {
		d.describe("; cold for %v", d.cold)
	}
	if poison := oneOf(d, nil, nil, nil, nil, nil, &crashed, &forbidden, &noResponse, &tooMany); poison != nil {
		every := oneOf(d, 20, 50, 200)
		inARow := oneOf(d, 0, 0, 3, 10)
		from := d.random.IntN(len(d.items) / 2)
		d.describe("; %s for one item in %d, and %d in a row", poison.Code, every, inARow)
		for i := range d.items {
			if it := &d.items[i]; d.random.IntN(every) == 0 || i >= from && i < from+inARow {
				it.poison = poison
				if it.key != "" {
					it.key = fmt.Sprint("poisoned", i) // no pacing could help the items behind it
				}
			}
		}
	}
	if d.random.IntN(3) > 0 {
		return
	}
	fault := oneOf(d, &crashed, &crashed, &unavailable, &unconnected, &noResponse)
	if fault == &crashed {
		d.faultTakes = oneOf(d, 0, 2*second, 8*second)
	}
	from := oneOf(d, 0, 2*second, 15*second)
	d.faultEnds = from + oneOf(d, 2*second, 8*second, 30*second, 120*second)
	d.describe("; %s after %v from %v to %v", fault.Code, d.faultTakes, from, d.faultEnds)
	d.fault = during(from, d.faultEnds, fault)
}

// during returns the fault of an outage.
func during(from, until time.Duration, o *exporter.Outcome) func(int, time.Duration) *exporter.Outcome {
	return func(_ int, at time.Duration) *exporter.Outcome {
		if at >= from && at < until {
			return o
		}
		return nil
	}
}

// play runs the draw with a fixed limit, or with weir's pacing if that is 0. It ends once an item has waited for too long.
func (d *draw) play(fixed int, patience time.Duration) *simulation {
	s := newSimulation(webhookLimits, d.relays, d.receiver)
	s.fixed = fixed
	s.unordered = d.unordered
	s.add(d.items...)
	for s.open > 0 && s.longestWait() < patience {
		s.run(s.at + 5*second)
	}
	return s
}

// bestFixed returns the longest wait under the best fixed limit, or known if no limit beats that.
func (d *draw) bestFixed(known time.Duration) time.Duration {
	for _, limit := range []int{4, 2, 1, 3, 6, 8, 12, 16, 24} {
		known = min(known, d.play(limit, known).longestWait())
	}
	return known
}

// allowed returns how long items may wait that could have waited for only best.
func allowed(best time.Duration) time.Duration { return best*5/4 + webhookLimits.Timeout }

// laterBacklog returns how long a backlog takes that comes a minute after the fault, and how long without the fault. If the
// items from before the fault's end need longer, it comes after them.
func (d *draw) laterBacklog() (took, usual time.Duration) {
	early := *d
	early.items = slices.DeleteFunc(slices.Clone(d.items), func(it simItem) bool { return it.enqueued > d.faultEnds })
	faulty := early.play(0, stalledAfter)
	early.fault = nil
	sound := early.play(0, stalledAfter)
	at := max(d.faultEnds+time.Minute, faulty.at, sound.at)
	backlog := slices.DeleteFunc(slices.Clone(d.items), func(it simItem) bool { return it.poison != nil })
	for i := range backlog {
		backlog[i].enqueued = at
	}
	for _, s := range []*simulation{faulty, sound} {
		s.add(backlog...)
		s.run(at + stalledAfter)
	}
	return faulty.at - at, sound.at - at
}

// score counts the draws that meet a goal.
type score struct{ met, of int }

func (s *score) add(met bool) bool {
	s.of++
	if met {
		s.met++
	}
	return met
}

func (s score) String() string { return fmt.Sprintf("%d of %d", s.met, s.of) }

func TestPopulation(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	var inTime, fewRepeats, recovered, fixedInTime, fixedFewRepeats score
	for i := range uint64(*drawCount) {
		d := newDraw(*firstSeed + i)
		s := d.play(0, stalledAfter)
		widest := d.play(32, 2*allowed(s.longestWait()))
		// Only a limit that one of the two can't keep up with changes a verdict.
		decisive := (max(s.longestWait(), widest.longestWait())-webhookLimits.Timeout)*4/5 + ms
		best := d.bestFixed(min(decisive, widest.longestWait()))
		if s.open > 0 {
			t.Errorf("stalled: %s", d.text)
		}
		if s.late == 0 && s.repeats() > 0 {
			t.Errorf("needless repeats: %d, although all calls were answered in time: %s", s.repeats(), d.text)
		}
		fixedInTime.add(widest.longestWait() <= allowed(best))
		if !inTime.add(s.longestWait() <= allowed(best)) {
			t.Logf("slow: %.0f s, and %.0f s at best: %s", s.longestWait().Seconds(), best.Seconds(), d.text)
		}
		if overloaded := s.late+s.refused+widest.late+widest.refused > 0; overloaded {
			fixedFewRepeats.add(widest.repeats() <= len(d.items)/10)
			if !fewRepeats.add(s.repeats() <= len(d.items)/10) {
				t.Logf("repeats: %d: %s", s.repeats(), d.text)
			}
		}
		if d.fault == nil {
			continue
		}
		if took, usual := d.laterBacklog(); !recovered.add(took <= usual*5/4+webhookLimits.Timeout/3) {
			t.Logf("not recovered: %.0f s instead of %.0f s: %s", took.Seconds(), usual.Seconds(), d.text)
		}
	}
	t.Logf("in time: %v; overloaded, with few repeats: %v; recovered: %v", inTime, fewRepeats, recovered)
	t.Logf("a fixed limit of 32 is in time in %v, and has few repeats in %v", fixedInTime, fixedFewRepeats)
	for _, s := range []score{inTime, fewRepeats, recovered} {
		if 100*s.met < 95*s.of {
			t.Errorf("%v is less than 95 in 100", s)
		}
	}
}
