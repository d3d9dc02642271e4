package invoices

import (
	"math/rand/v2"
	"time"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// Provider is whose sandbox bills the usage.
type Provider string

// The providers.
const (
	Stripe    Provider = "stripe"
	Metronome Provider = "metronome"
)

// plan is everything that a seed decides.
type plan struct {
	seed       uint64
	provider   Provider
	interval   string          // of the prices: day, week or month
	moments    []time.Time     // subscriptions begin, renew, change and end within spread after these, two in an interval
	rules      invoicing.Rules // for Metronome, only the grace and the decimals
	lag        time.Duration   // until the provider has processed an event
	floatSums  bool            // Stripe adds values as doubles
	stream     bool            // the lane sends in batches
	edges      edges
	learnEvery time.Duration // reconcile.interval
	sumsGrace  time.Duration // reconcile.grace
	confirmsAt time.Time     // the run that may ask for the sums of all series; zero if there is none
	runs       []run
	meters     []*meter
	tenants    []*tenant
	limits     []limit // in order
}

const (
	tenants = 10
	// usualGrace is Metronome's, which weir expects.
	usualGrace = 24 * time.Hour

	// Around each moment weir runs up to three times, when a running relay would have something to do. Each run has spread to
	// finish.
	spread     = 20 * time.Second
	countsAt   = -240 * time.Second // it counts what has come
	sendsAt    = -100 * time.Second // the last two minutes have begun for all periods of the moment
	catchesUp  = 5 * time.Minute    // it sends what was late
	announceAt = countsAt - time.Minute
)

// edges says which edges the application inserts. weir has to learn the others.
type edges string

const (
	noEdges     edges = "no edges"
	changeEdges edges = "edges for changes"
	allEdges    edges = "all edges"
)

// run is one weir run --once.
type run struct {
	at    time.Time
	fault fault
	after int // how many of its requests with usage are answered before the fault
}

// fault is what goes wrong in a run.
type fault string

const (
	healthy      fault = ""
	absent       fault = "no relay runs"
	killedEarly  fault = "killed as it counts"
	killedBefore fault = "killed before the provider takes a request"
	killedAfter  fault = "killed after the provider has taken a request"
	outage       fault = "the provider is down"
	unanswered   fault = "the provider takes requests, and its answers are lost"
)

// dice draws from a seed.
type dice struct{ *rand.Rand }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// below returns a duration in whole microseconds, which Postgres keeps.
func (d dice) below(limit time.Duration) time.Duration {
	return time.Duration(d.Int64N(int64(limit))).Truncate(time.Microsecond)
}

func pick[T any](d dice, among ...T) T { return among[d.IntN(len(among))] }

// drawMoments alternates between two anchors. Their days exist in every month, so that each can renew for ever.
func (p *plan) drawMoments(d dice) {
	first := time.Date(2025, time.Month(1+d.IntN(6)), 1+d.IntN(11), 0, 0, 0, 0, time.UTC)
	if !d.oneIn(5) {
		first = first.Add(d.below(24 * time.Hour).Truncate(time.Second))
	}
	half := map[string]time.Duration{"day": 10 * time.Hour, "week": 80 * time.Hour, "month": 14 * 24 * time.Hour}[p.interval]
	anchors := []time.Time{first, first.Add(half + d.below(4*time.Hour).Truncate(time.Second))}
	if p.provider == Metronome {
		anchors = []time.Time{anchors[0].Truncate(time.Hour), anchors[1].Truncate(time.Hour)}
	}
	for k := range pick(d, 5, 5, 5, 5, 6, 7) {
		p.moments = append(p.moments, p.after(anchors[k%2], k/2))
	}
}

// after returns the time so many intervals later.
func (p *plan) after(t time.Time, intervals int) time.Time {
	switch p.interval {
	case "day":
		return t.AddDate(0, 0, intervals)
	case "week":
		return t.AddDate(0, 0, 7*intervals)
	}
	return t.AddDate(0, intervals, 0)
}

// drawRuns ends with a healthy run, after the last invoice is finalized.
func (p *plan) drawRuns(d dice) {
	rarity := pick(d, 5, 10, 20)
	p.runs = []run{{at: p.moments[0].Add(catchesUp)}}
	for _, moment := range p.moments[1:] {
		for _, offset := range []time.Duration{countsAt, sendsAt, catchesUp} {
			before := p.runs[len(p.runs)-1].fault
			if offset == countsAt && !d.oneIn(4) || offset == catchesUp && before == healthy && d.oneIn(2) { // a run costs more than all else
				continue
			}
			r := run{at: moment.Add(offset)}
			switch {
			case (before == absent || before == outage) && d.oneIn(2):
				r.fault = before
			case d.oneIn(rarity):
				r.fault, r.after = pick(d, absent, killedEarly, killedBefore, killedAfter, killedAfter, outage, unanswered), d.IntN(12)
			}
			if p.provider == Metronome { // a request has up to 100 items
				r.after %= 2
			}
			p.runs = append(p.runs, r)
		}
		if p.provider == Metronome && d.oneIn(3) {
			p.runs = append(p.runs, run{at: moment.Add(pick(d, usualGrace-time.Hour, usualGrace+time.Hour))})
		}
	}
	final := p.end().Add(4 * time.Hour)
	if p.provider == Metronome {
		final = final.Add(max(p.rules.Grace, usualGrace))
	}
	p.runs = append(p.runs, run{at: final})
}

// end returns the last moment.
func (p *plan) end() time.Time { return p.moments[len(p.moments)-1] }

// healthyRun returns the time of a run without a fault, other than the first and the last.
func (p *plan) healthyRun(d dice, fits func(time.Time) bool) (at time.Time, found bool) {
	inner := p.runs[1 : len(p.runs)-1]
	for _, i := range d.Perm(len(inner)) {
		if inner[i].fault == healthy && fits(inner[i].at) {
			return inner[i].at, true
		}
	}
	return at, false
}

// limit is a row of weir.thresholds, from when it is written until it is written again.
type limit struct {
	set      time.Time
	tenant   string // "": all without their own
	meter    *meter
	quantity quantity // 0 exempts the tenant
	steps    []int
}
