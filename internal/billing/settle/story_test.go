package settle_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/lab/effort"
)

// A story is what happens to one customer's meter. It is played against a provider's sandbox in memory.
//
//	story ─► application ─► sandbox ◄─► relay: Survey, Decide ─► invoices and decisions ─┐
//	  └────► model, which shares no code with either ────────────────────────────────────┴─► judge
//
// Counting and the reading of replies aren't the product's here, so no usage falls into the minute of a bound. Package
// invoice and the simulated year test those. Metronome always shows a line without usage here.

var (
	firstStory = flag.Uint64("start", 1, "the seed of the first story")
	stories    = flag.Uint64("stories", effort.Pick[uint64](4000, 40_000), "how many stories are played")
)

const (
	day   = 24 * time.Hour
	week  = 7 * day
	limit = 100
)

// tariff is a price in cents, with a second tier if UpTo isn't 0.
type tariff struct{ UpTo, First, Then, Fee int64 }

var tariffs = []tariff{
	{First: 2}, {First: 2}, {First: 4}, {}, {UpTo: 100, Then: 2}, {UpTo: 200, Then: 2},
	{UpTo: 100, First: 4, Then: 2}, {UpTo: 100, First: 2, Then: 4}, {UpTo: 150, First: 2, Then: 2, Fee: 100},
}

type story struct {
	Aggregate              string
	Metronome, Flexible    bool
	OnePrice               bool
	Steep                  bool // a dear tier costs four times as much as a cheap one, and not twice
	Capped                 bool // some prices charge nothing beyond their first tier
	Unprorated, Uninvoiced settle.Choice
	Waives                 []settle.Cause // other causes, for which the seller has chosen settle.Waive
	Readings               uint8          // a bit for each
	Steps                  []step
}

// step does nothing if it doesn't fit the subscription's state, so any may be left out.
type step struct {
	Wait time.Duration // 0: until ten minutes after the next renewal
	Act  string
	N, M int64
}

var (
	aggregates = []string{"sum", "sum", "sum", "count", "time_weighted", "last", "max", "unique"}
	choices    = []settle.Choice{"", "", settle.Waive, settle.Carry, settle.Ask}
	waits      = []time.Duration{0, 10 * time.Minute, 10 * time.Minute, 40 * time.Minute, 3 * time.Hour, day, 3 * day}
	acts       = strings.Fields(`use use use use use use late late late correct correct correct takeBack round round round
		round change change unprorated lengthen reset cancel leave subscribe subscribe subscribe pause resume
		resume finalize void person`)
)

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

func draw(seed uint64) story {
	r := rand.New(rand.NewPCG(seed, 0))
	s := story{
		Aggregate: pick(r, aggregates), Metronome: r.IntN(5) == 0, Flexible: r.IntN(2) == 0, OnePrice: r.IntN(3) == 0,
		Unprorated: pick(r, choices), Uninvoiced: pick(r, choices), Readings: uint8(r.Uint32()),
	}
	for range 4 + r.IntN(20) {
		s.Steps = append(s.Steps, step{Wait: pick(r, waits), Act: pick(r, acts), N: 1 + r.Int64N(120), M: r.Int64N(1000)})
	}
	s.Steps[0].Act = "subscribe"
	s.Steep = r.IntN(3) == 0
	s.Capped = r.IntN(4) == 0
	for _, cause := range []settle.Cause{settle.Late, settle.Dropped, settle.Voided, settle.Drafted} {
		if r.IntN(3) == 0 {
			s.Waives = append(s.Waives, cause)
		}
	}
	return s
}

// drawAny returns the story of a seed. One in three that add up their usage is a heavy customer's.
func drawAny(seed uint64) story {
	s := draw(seed)
	r := rand.New(rand.NewPCG(seed, 1))
	if s.Aggregate == "sum" && r.IntN(3) == 0 {
		s.Steps = heavy(r, s.Steps)
	}
	return s
}

// heavy adds batches of usage to some steps, which take a line far beyond its first tier. Some batches are retracted
// after a round, so that a line ends in another tier than a carry has found it in.
func heavy(r *rand.Rand, steps []step) (all []step) {
	add := func(wait time.Duration, act string) {
		all = append(all, step{Wait: wait, Act: act, N: 1 + r.Int64N(120), M: r.Int64N(1000)})
	}
	for _, s := range steps {
		all = append(all, s)
		if r.IntN(3) == 0 {
			add(pick(r, waits), "batch")
		}
		if (s.Act == "late" || s.Act == "correct") && r.IntN(2) == 0 {
			add(3*time.Hour, "batch")
			add(10*time.Minute, "round")
			add(pick(r, waits), "retract")
		}
	}
	return all
}

// shrink leaves out the steps without which a story still fails.
func shrink(s story) story {
	for i := len(s.Steps) - 1; i > 0; i-- {
		shorter := s
		shorter.Steps = slices.Delete(slices.Clone(s.Steps), i, i+1)
		if play(shorter).wrong != "" {
			return shrink(shorter)
		}
	}
	return s
}

// No customer pays more than the model, every unit is accounted for, and a person is only asked for a stated reason.
func TestStories(t *testing.T) {
	asked := map[string]int{}
	failed := 0
	amends := 0
	for seed := *firstStory; seed < *firstStory+*stories && failed < 5; seed++ {
		w := play(drawAny(seed))
		if w.madeAmends {
			amends++
		}
		for why := range w.asked {
			asked[why]++
		}
		asked["any reason"] += min(len(w.asked), 1)
		if w.wrong != "" {
			failed++
			w = play(shrink(w.story))
			t.Errorf("seed %d: %s\n%+v\n%s", seed, w.wrong, w.story, w.books())
		}
	}
	t.Logf("%d stories make amends", amends)
	if amends == 0 && *stories >= 4000 {
		t.Error("no story makes amends")
	}
	for _, why := range slices.Sorted(maps.Keys(asked)) {
		t.Logf("%5.1f %% of the stories need a person for %s", 100*float64(asked[why])/float64(*stories), why)
	}
}

// These stories are rarer than one in a hundred thousand.
func TestRareStories(t *testing.T) {
	for name, seed := range map[string]uint64{
		"a credit and a larger carry on a waived line":  2144457,
		"a credit beside usage that is taken back":      2200927,
		"the same on a waived line":                     2358045,
		"late keys in a decided term":                   2596381,
		"a late level while the next invoice is due":    2609871,
		"a correction makes room within the same limit": 2930211,
		"a cheaper carry from a void invoice":           4052398,
		"a refund makes no room within the limit":       4101211,
		"a refunded credit whose draft is finalized":    5385648,
		"a peak that a void invoice had":                5805926,
		"two carries that rely on the same tier":        6715622,
		"a carry on a line of unknown quantity":         7234783,
		"a correction before the event of a new price":  7648622,
		"a refund by hand, and then a void":             8990621,
		"a void line that ended before its period":      11038572,
		"a corrected carry on a line of its own period": 13550129,
		"the same, corrected in part":                   13552040,
		"a partly free credit among included units":     15075279,
		"the same at another price":                     15940917,
		"a credit and a carry that add up to nothing":   22025230,
	} {
		s := draw(seed)
		for variant := range 4 {
			s.Steep = variant&1 != 0
			s.Capped = variant&2 != 0
			if w := play(s); w.wrong != "" {
				t.Errorf("%s: %s\n%s", name, w.wrong, w.books())
			}
		}
	}
}

// world is a story being played.
type world struct {
	story
	model
	relay
	provider provider
	now      time.Time
	wrong    string
	asked    map[string]bool // why a person was needed
}

func (w *world) fail(format string, args ...any) {
	if w.wrong == "" {
		w.wrong = fmt.Sprintf(format, args...)
	}
}

func play(s story) *world {
	w := &world{story: s, now: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC), asked: map[string]bool{}}
	w.aggregate = s.Aggregate
	if s.Metronome {
		w.provider = newMetronome(w)
	} else {
		w.provider = newStripe(w)
	}
	for _, step := range s.Steps {
		w.wait(step.Wait)
		w.act(step)
		w.count()
	}
	// Waiting ends on a line's last day, and the last carries must be invoiced.
	for busy := true; busy; {
		w.wait(0)
		w.wait(5 * day)
		busy = w.round() && w.wrong == ""
		if w.now.Year() > 2026 {
			w.fail("the policy never finishes")
		}
	}
	w.writeOff(settle.Waived)
	w.judge()
	return w
}

func (w *world) wait(d time.Duration) {
	if d == 0 {
		d = max(w.renews.Sub(w.now), 0) + 10*time.Minute
	}
	w.now = w.now.Add(d)
	w.renew(w.now)
}

func (w *world) act(s step) {
	switch s.Act {
	case "use":
		w.record(w.now.Add(-5*time.Minute), s)
	case "batch":
		w.add(usage{at: w.now.Add(-5 * time.Minute), value: 200 + s.M, batch: true})
	case "retract":
		w.retract(w.now)
	case "late":
		w.record(w.now.Add(-5*time.Minute-time.Duration(s.M)*20*time.Minute), s)
	case "correct", "takeBack":
		w.correct(w.now.Add(-5*time.Minute), s)
	case "round":
		w.round()
	case "person":
		w.round()
		w.writeOff([]settle.Intent{"", settle.Waived, settle.BilledByHand}[s.M%3])
	case "finalize":
		w.provider.finalize()
	case "void":
		w.void(w.provider.void(s.M))
	default:
		if w.Metronome { // contracts begin and end on the hour
			w.wait(w.now.Truncate(time.Hour).Add(time.Hour).Sub(w.now))
		}
		if p := w.open(); p != nil && p.from.Equal(w.now) { // a renewal has just used this moment
			w.wait(time.Hour)
		}
		w.change(s)
	}
}

// change changes the subscription, at the provider and in the model.
func (w *world) change(s step) {
	next := plan{tariff: tariffs[0], length: week}
	if !w.OnePrice {
		next.tariff = tariffs[s.N%int64(len(tariffs))]
		next.halved = s.M%5 == 0 && !w.Metronome
	}
	if w.Steep {
		next.First = next.First * next.First / 2
		next.Then = next.Then * next.Then / 2
	}
	if w.Capped && next.First > 0 && s.M%3 == 0 {
		next.Then = 0
	}
	if w.Metronome { // its tiers have no fees
		next.Fee = 0
	}
	switch open := w.open(); {
	case s.Act == "subscribe" && open == nil && !w.paused:
		trial := s.M%4 == 0 && !w.Metronome
		w.provider.subscribe(next, trial)
		w.begin(w.now, next, trial)
	case s.Act == "resume" && w.paused:
		w.provider.change(s.Act, next)
		w.begin(w.now, w.parts[len(w.parts)-1].plan, false)
	case open == nil, s.Act == "subscribe", s.Act == "resume":
	case s.Act == "cancel", s.Act == "leave":
		w.provider.change(s.Act, next)
		w.end(w.now, s.Act == "leave" && !w.Metronome)
	case w.Metronome: // another contract replaces it
		w.provider.change("cancel", next)
		w.provider.subscribe(next, false)
		w.begin(w.now, next, false)
	case s.Act == "change", s.Act == "unprorated", s.Act == "lengthen" && !w.Flexible && !open.trial:
		next.halved = open.halved
		next.length = open.length
		if s.Act == "lengthen" {
			next.length = 3 * week
		}
		w.provider.change(s.Act, next)
		open.dropped = !w.Flexible || s.Act == "unprorated"
		open.unprorated = w.Flexible && open.dropped
		gainsPrice := open.tariff == tariff{} && next.tariff != tariff{}
		if !w.Flexible && !open.trial && (next.length != open.length || gainsPrice) {
			w.begin(w.now, next, false)
		} else {
			w.divide(w.now, next)
		}
	case open.trial:
	case s.Act == "reset":
		w.provider.change(s.Act, next)
		w.begin(w.now, open.plan, false)
	case s.Act == "pause":
		w.provider.change(s.Act, next)
		w.end(w.now, false)
		w.paused = true
	}
}

// judge compares the invoices and the decisions with the model.
func (w *world) judge() {
	var paid, accounted, writtenOff, waived int64
	for _, l := range w.provider.lines() {
		if !l.revoked && !l.trial {
			paid += l.cents
			accounted += l.Quantity.IntPart()
		}
	}
	for _, r := range w.rows {
		for _, made := range r.Decisions {
			writtenOff += made.WrittenOff.IntPart()
		}
		if r.Cause == settle.Late || r.Cause == settle.Dropped {
			waived += r.waived
		}
	}
	accounted += writtenOff
	units, cents := w.owed(w.Unprorated == settle.Carry, w.Uninvoiced == settle.Carry)
	undisturbed := !w.corrected && !w.voided && w.adds()
	switch {
	case paid-w.refunded > cents:
		w.fail("overcharged: the customer pays %d cents, and owes %d", paid, cents)
	case accounted < units, accounted > units && w.Aggregate != "last":
		w.fail("unbalanced: %d units are accounted for, of %d", accounted, units)
	case undisturbed && writtenOff < w.forgiven:
		w.fail("a person wrote off %d, and only %d stay so", w.forgiven, writtenOff)
	case undisturbed && w.OnePrice && !w.interrupted && waived > 0:
		w.fail("%d are waived, though an open line had the same price", waived)
	}
}

// refund returns the most that a person pays back for an amount that the customer is owed.
func (s *story) refund(units int64) int64 {
	if units >= 0 {
		return 0
	}
	if s.Steep {
		return -8*units + 100
	}
	return -4*units + 100
}
