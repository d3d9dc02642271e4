package schedule

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// This file judges pacing by a whole population of webhooks, each drawn from a seed. To try other ones:
//
//	go test ./internal/delivery/schedule -run Population -v -start 12000000 -draws 1000

var (
	firstSeed  = flag.Uint64("start", usualStart, "the seed of the first draw")
	drawCount  = flag.Int("draws", usualDraws, "how many receivers to draw")
	jitterSeed = flag.Uint64("jitter", 1, "the seed of the random part of pacing's waits")
	tenants    = flag.Int("tenants", 1, "among how many unequal tenants to divide the items")
)

// The usual draws are always the same receivers, so the only chance in their repeats is that of the jitter. The bounds
// are from -jitter 1 to 20.
const (
	usualStart = 9_100_000
	usualDraws = 200

	// mostMisses limits the receivers that get over a tenth of their items twice. Five always do, one sometimes does,
	// and no other ever did.
	mostMisses = 6
	// mostRepeats limits the repeated items of all receivers. Their mean is 125, and their standard deviation 6.9.
	// By Student's t, a further sample exceeds this as rarely as falseAlarm allows.
	mostRepeats = 157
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
	d.drawTenants(*tenants)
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

// drawTenants gives each item a tenant, which is that of its key. The nth tenant has about 1/n as many as the first.
func (d *draw) drawTenants(n int) {
	ofKey := map[string]string{}
	for i := range d.items {
		it := &d.items[i]
		it.tenant = cmp.Or(ofKey[it.key], fmt.Sprint(int(math.Pow(float64(n+1), d.random.Float64()))))
		if it.key != "" {
			ofKey[it.key] = it.tenant
		}
	}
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
	s.random = rand.New(rand.NewPCG(*jitterSeed, 2))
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

// laterBacklog returns how long a backlog takes that comes a minute after the fault has ended, and how long it takes at
// the same moment without the fault. The backlog has all the draw's healthy items again. The lane gets no others after
// the fault's end, but may still be sending earlier ones.
func (d *draw) laterBacklog() (took, usual time.Duration) {
	arrives := d.faultEnds + time.Minute
	later := *d
	later.items = slices.DeleteFunc(slices.Clone(d.items), func(it simItem) bool { return it.enqueued > d.faultEnds })
	earlier := len(later.items)
	for _, it := range d.items {
		if it.poison == nil {
			it.enqueued = arrives
			later.items = append(later.items, it)
		}
	}
	backlogTakes := func(s *simulation) (longest time.Duration) {
		for _, it := range s.items[earlier:] {
			longest = max(longest, cmp.Or(it.accepted, s.at)-arrives)
		}
		return longest
	}
	took = backlogTakes(later.play(0, stalledAfter))
	later.fault = nil
	return took, backlogTakes(later.play(0, stalledAfter))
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

// falseAlarm is how often a score may fail by chance, although pacing is as good as published.
const falseAlarm = 1.0 / 10_000

// chanceBeside returns how likely a score as low as s is if both samples come from one population. It is Fisher's exact
// test, one-sided.
func (s score) chanceBeside(other score) (chance float64) {
	all := s.of + other.of
	allMet := s.met + other.met
	for met := max(0, allMet-other.of); met <= s.met; met++ {
		chance += math.Exp(logChoose(s.of, met) + logChoose(other.of, allMet-met) - logChoose(all, allMet))
	}
	return chance
}

// logChoose returns the logarithm of the number of ways to choose k of n.
func logChoose(n, k int) float64 {
	logFactorial := func(n int) float64 {
		value, _ := math.Lgamma(float64(n + 1))
		return value
	}
	return logFactorial(n) - logFactorial(k) - logFactorial(n-k)
}

// leastOf returns the lowest score in a sample of this size that chance explains, beside the score s.
func (s score) leastOf(size int) score {
	least := score{of: size}
	for least.chanceBeside(s) < falseAlarm {
		least.met++
	}
	return least
}

func TestChanceOfAScore(t *testing.T) {
	// Of the 70 ways to choose 4 of 8 draws, of which 4 meet a goal, 1 has none of those and 16 have one.
	if got := (score{met: 1, of: 4}).chanceBeside(score{met: 3, of: 4}); math.Abs(got-17.0/70) > 1e-9 {
		t.Errorf("the chance is %v, want 17 in 70", got)
	}
}

// publishedScore returns weir's score in the row of README.md that begins with these words.
func publishedScore(t *testing.T, goal string) score {
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	row := regexp.MustCompile(`(?m)^\| ` + goal + `[^|]*\| (\d+) of (\d+) `)
	cells := row.FindStringSubmatch(strings.ReplaceAll(string(page), ",", ""))
	if cells == nil {
		t.Fatalf("README.md has no score for %q", goal)
	}
	met, _ := strconv.Atoi(cells[1]) // the pattern matches only numbers
	of, _ := strconv.Atoi(cells[2])
	return score{met: met, of: of}
}

// No draw stalls or gets needless repeats, and pacing is no worse than README.md says. The test doesn't demand the goal of
// 95 %, which weir misses. It demands the published scores, from seeds on which nothing was tuned, less what chance
// explains. So it passes on any range of seeds, and the more it draws, the smaller a regression it finds.
func TestPopulation(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	var inTime, fewRepeats, recovered, fixedInTime, fixedFewRepeats score
	repeats, refused := 0, 0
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
		repeats += s.repeats()
		refused += s.refused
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
	t.Logf("repeated items: %d; refused calls: %d", repeats, refused)
	if *firstSeed == usualStart && *drawCount == usualDraws && *tenants == 1 {
		if misses := fewRepeats.of - fewRepeats.met; misses > mostMisses {
			t.Errorf("%d receivers got over a tenth of their items twice, and chance explains %d", misses, mostMisses)
		}
		if repeats > mostRepeats {
			t.Errorf("%d items were repeated, and chance explains %d", repeats, mostRepeats)
		}
	}
	for _, goal := range []struct {
		row     string
		reached score
	}{{"no healthy item waits", inTime}, {"an overloaded receiver", fewRepeats}, {"a backlog", recovered}} {
		published := publishedScore(t, goal.row)
		least := published.leastOf(goal.reached.of)
		t.Logf("%q needs %v", goal.row, least)
		if goal.reached.met < least.met {
			t.Errorf("%q: %v is worse than the %v of README.md, by more than chance", goal.row, goal.reached, published)
		}
	}
}
