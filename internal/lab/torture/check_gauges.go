package torture

import (
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
)

// This file compares the relays' lag and latency on a bad day with what the producers and the receiver saw.

const (
	lagSeries     = `weir_oldest_open_age_seconds{exporter="stripe"}`
	latencyBucket = `weir_commit_to_send_seconds_bucket{exporter="stripe",le="`

	// lagAge is how old a relay's lag may be: by default, it checks every 10 seconds.
	lagAge = 12 * time.Second
	// gaugeSlack allows for the way of a request or a commit's reply, which only one side counts.
	gaugeSlack = 500 * time.Millisecond
)

// gauges has what the relays have reported, and when the producers committed.
type gauges struct {
	mu      sync.Mutex
	commits map[string]commitTime // by identifier
	lags    []scrape
	latest  map[*process.Relay]scrape
	killed  *scrape // the last one of a relay that was killed, which lasts until its death
}

// commitTime is when a producer began a transaction, and when it learnt of the commit.
type commitTime struct{ began, ended time.Time }

// scrape is what one process has reported at some time between asked and answered.
type scrape struct {
	relay           int
	asked, answered time.Time
	lag             time.Duration
	sentWithin      map[float64]int // the histogram, by each bucket's bound in seconds
}

// commitTimed commits a transaction of a bad day, and notes when.
func (w *world) commitTimed(ctx context.Context, tx *Transaction) error {
	began := time.Now()
	err := w.commit(ctx, tx)
	w.gauges.mu.Lock()
	defer w.gauges.mu.Unlock()
	for _, it := range tx.Items {
		w.gauges.commits[it.identifier()] = commitTime{began: began, ended: time.Now()}
	}
	return err
}

// watchGauges scrapes each relay every second, and once more when stop is called.
func (w *world) watchGauges(ctx context.Context) (stop func()) {
	w.gauges = &gauges{commits: map[string]commitTime{}, latest: map[*process.Relay]scrape{}}
	watching, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, r := range w.relays {
		running.Go(func() {
			for more := true; more; {
				more = wait.For(watching, time.Second) == nil
				_ = r.ask(func(p *process.Relay) error { return w.gauges.scrape(ctx, r.index, p) }) // it may be dead
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func (g *gauges) scrape(ctx context.Context, relay int, p *process.Relay) error {
	s := scrape{relay: relay, asked: time.Now(), sentWithin: map[float64]int{}}
	all, err := p.Metrics(ctx)
	if err != nil {
		return err
	}
	s.answered = time.Now()
	for series, value := range all {
		if label, found := strings.CutPrefix(series, latencyBucket); found {
			bound, err := strconv.ParseFloat(strings.TrimSuffix(label, `"}`), 64)
			if err != nil {
				return err
			}
			s.sentWithin[bound] = int(value)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.latest[p] = s
	if lag, known := all[lagSeries]; known {
		s.lag = time.Duration(lag * float64(time.Second))
		g.lags = append(g.lags, s)
	}
	return nil
}

// awaitLag waits up to lagAge for the first report of a lag. A fault can spoil a relay's first check, and a short bad
// day is over before its second.
func (g *gauges) awaitLag(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lagAge)
	defer cancel()
	_ = poll(ctx, func() bool { // checkLag fails if none came
		g.mu.Lock()
		defer g.mu.Unlock()
		return len(g.lags) > 0
	})
}

// killScraped kills a relay right after a scrape, since its counts die with it.
func (w *world) killScraped(ctx context.Context, r *relay) error {
	asked := time.Now()
	if err := r.ask(func(p *process.Relay) error { return w.gauges.scrape(ctx, r.index, p) }); err != nil {
		return err
	}
	err := r.kill()
	w.gauges.killed = &scrape{relay: r.index, asked: asked, answered: time.Now()}
	return err
}

// journey is an event's way from its producer to the receiver.
type journey struct {
	commitTime
	first, last call
	accepted    time.Time
}

// checkGauges is for a bad day whose items have all arrived.
func (w *world) checkGauges(rows map[string]row) {
	var all []journey
	for identifier, r := range rows {
		calls := w.provider.seen(identifier)
		committed, timed := w.gauges.commits[identifier]
		if !timed { // it is from a helper that other parts of a seed use too, and went straight into weir.outbox
			committed = commitTime{began: r.inserted, ended: w.history.rows[r.id][0].commit}
		}
		accepted, _ := acceptedAt(w.history.rows[r.id])
		all = append(all, journey{commitTime: committed, first: calls[0], last: calls[len(calls)-1], accepted: accepted})
	}
	w.checkLag(all)
	w.checkLatency(all)
}

// checkLag fails unless each reported lag was true at some time shortly before its scrape.
func (w *world) checkLag(all []journey) {
	age := lagAge
	if slices.Contains([]string{frozenRelay, cutOffRelay, postgresRestart}, w.plan.BadDay.Kind) {
		age += faultLasts
	}
	var highest, needed time.Duration
	for _, s := range w.gauges.lags {
		var least, most time.Duration
		for _, j := range all {
			if j.last.received.After(s.answered) {
				least = max(least, w.stopwatch.between(j.ended, s.asked)-age)
			}
			if w.stopwatch.between(j.accepted, s.asked) <= age {
				most = max(most, min(s.answered.Sub(j.began), j.accepted.Sub(j.began))+gaugeSlack)
			}
		}
		if s.lag < least || s.lag > most {
			w.fail("at %s, relay %d reported a lag of %v: it was between %v and %v", clock(s.asked), s.relay, s.lag, least, most)
			return
		}
		highest = max(highest, s.lag)
		needed = max(needed, least)
	}
	if len(w.gauges.lags) == 0 {
		w.fail("no relay has reported its lag")
	}
	w.journal.note("gauges: the lag reached %v in %d scrapes, and had to reach %v", highest, len(w.gauges.lags), needed)
}

// checkLatency compares each bucket of the histogram with the receiver's times, and so the count and all quantiles. If
// an event came several times, any of those may be the first that the receiver didn't turn away.
func (w *world) checkLatency(all []journey) {
	reported := map[float64]int{math.Inf(1): 0}
	for _, s := range w.gauges.latest {
		for bound, n := range s.sentWithin {
			reported[bound] += n
		}
	}
	unscraped := 0 // events that a killed relay may have counted unseen, or that its successor may count again
	for _, j := range all {
		k := w.gauges.killed
		if k != nil && j.first.relay == k.relay && j.first.ended.Before(k.answered) && j.accepted.After(k.asked) {
			unscraped++
		}
	}
	for _, bound := range slices.Sorted(maps.Keys(reported)) {
		least := -unscraped
		most := unscraped
		for _, j := range all {
			if (j.last.received.Sub(j.began) + tick).Seconds() <= bound {
				least++
			}
			// A relay may be frozen between the start of a call and its request.
			frozen := w.plan.BadDay.Kind == frozenRelay
			if frozen || (w.stopwatch.between(j.ended, j.first.received)-gaugeSlack).Seconds() <= bound {
				most++
			}
		}
		if n := reported[bound]; n < least || n > most {
			w.fail("the relays report %d first sends within %v s: the receiver saw between %d and %d", n, bound, least, most)
		}
	}
	w.journal.note("gauges: %d first sends for %d events, %d of them within 2.5 s and %d within 30 s",
		reported[math.Inf(1)], len(all), reported[2.5], reported[30])
}
