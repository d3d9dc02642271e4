package relay

import (
	"regexp"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// metrics has the counters and histograms of the relay's own steps; collector.go has the gauges. No label contains
// anything of a tenant, since the number of tenants is unlimited.
type metrics struct {
	wakes        *prometheus.CounterVec   // source
	claims       *prometheus.CounterVec   // exporter, source
	takeovers    *prometheus.CounterVec   // exporter, result
	batch        *prometheus.HistogramVec // exporter
	unseen       *prometheus.CounterVec   // exporter
	sweeps       *prometheus.CounterVec   // exporter
	commitToSend *prometheus.HistogramVec // exporter
	deliveries   *prometheus.CounterVec   // exporter, outcome
	codes        *prometheus.CounterVec   // exporter, outcome, code
	duration     *prometheus.HistogramVec // exporter
	settled      *prometheus.CounterVec   // exporter, state
	stale        *prometheus.CounterVec   // exporter
	rateWait     *prometheus.CounterVec   // exporter
}

// latencies are the buckets for durations that are usually about a millisecond.
var latencies = []float64{.00025, .0005, .00075, .001, .0015, .002, .003, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300}

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "weir", Name: name, Help: help}, labels)
	}
	histogram := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "weir", Name: name, Help: help, Buckets: buckets}, labels)
	}
	m := &metrics{
		wakes:        counter("wakes_total", "Wakes that lanes received, one an item, by source: insert, update.", "source"),
		claims:       counter("claims_total", "Items claimed, by exporter and by source: wake, sweep.", "exporter", "source"),
		takeovers:    counter("takeovers_total", "Items claimed after their lease had expired, by exporter and result: requeued to be sent again, or given_up as uncertain, since their attempts or their horizon had run out.", "exporter", "result"),
		batch:        histogram("claim_batch_size", "Items in one claim, over claims that found any, by exporter.", prometheus.ExponentialBuckets(1, 2, 11), "exporter"),
		unseen:       counter("wakes_missed_total", "Wakes whose item could not be claimed yet: not visible, locked, or behind another item. Each is retried. By exporter.", "exporter"),
		sweeps:       counter("sweeps_total", "Completed sweeps of the table, by exporter.", "exporter"),
		commitToSend: histogram("commit_to_send_seconds", "Seconds from an item's commit (the server's clock) to its first send (this host's clock), by exporter.", latencies, "exporter"),
		deliveries:   counter("deliveries_total", "Outcomes of attempts to deliver an item, by exporter and outcome: accepted, retry, uncertain, rejected, quarantined.", "exporter", "outcome"),
		codes:        counter("outcome_codes_total", "Outcomes of attempts that have a code, as in last_error, by exporter, outcome and code. Codes that the exporter doesn't list count as other.", "exporter", "outcome", "code"),
		duration:     histogram("delivery_duration_seconds", "Seconds that one call to the provider took, by exporter.", latencies, "exporter"),
		settled:      counter("settled_items_total", "Items settled, by exporter and by the state that they moved to.", "exporter", "state"),
		stale:        counter("stale_writes_total", "Outcomes that came too late, because their items had been claimed again or settled, by exporter.", "exporter"),
		rateWait:     counter("rate_limit_wait_seconds_total", "Seconds that the lane has waited for its own rate limit, by exporter.", "exporter"),
	}
	for _, c := range []prometheus.Collector{m.wakes, m.claims, m.takeovers, m.batch, m.unseen, m.sweeps, m.commitToSend, m.deliveries, m.codes,
		m.duration, m.settled, m.stale, m.rateWait} {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// laneMetrics has the metrics of one lane, whose labels are looked up only once.
type laneMetrics struct {
	name         string
	all          *metrics
	woken        prometheus.Counter
	swept        prometheus.Counter
	requeued     prometheus.Counter
	givenUp      prometheus.Counter
	batch        prometheus.Observer
	unseen       prometheus.Counter
	sweeps       prometheus.Counter
	commitToSend prometheus.Observer
	duration     prometheus.Observer
	stale        prometheus.Counter
	rateWait     prometheus.Counter
	outcomes     [exporter.Quarantined + 1]prometheus.Counter
	codes        map[string]bool // codes that may be labels
}

// ownCodes are the codes of outcomes that the relay makes itself.
var ownCodes = []string{"handed_back", "exhausted", "exporter_panic", "exporter_answer"}

func (m *metrics) lane(name string, e exporter.Exporter) *laneMetrics {
	l := &laneMetrics{
		name:         name,
		all:          m,
		woken:        m.claims.WithLabelValues(name, "wake"),
		swept:        m.claims.WithLabelValues(name, "sweep"),
		requeued:     m.takeovers.WithLabelValues(name, "requeued"),
		givenUp:      m.takeovers.WithLabelValues(name, "given_up"),
		batch:        m.batch.WithLabelValues(name),
		unseen:       m.unseen.WithLabelValues(name),
		sweeps:       m.sweeps.WithLabelValues(name),
		commitToSend: m.commitToSend.WithLabelValues(name),
		duration:     m.duration.WithLabelValues(name),
		stale:        m.stale.WithLabelValues(name),
		rateWait:     m.rateWait.WithLabelValues(name),
	}
	for kind := exporter.Accepted; kind <= exporter.Quarantined; kind++ {
		l.outcomes[kind] = m.deliveries.WithLabelValues(name, kind.String())
	}
	l.codes = map[string]bool{}
	for _, code := range ownCodes {
		l.codes[code] = true
	}
	if coded, ok := e.(exporter.Coded); ok {
		for _, code := range coded.Codes() {
			l.codes[code] = true
		}
	}
	return l
}

func (l *laneMetrics) claimed(source prometheus.Counter, n int) {
	if n > 0 {
		source.Add(float64(n))
		l.batch.Observe(float64(n))
	}
}

// takenOver counts those of the claimed items whose lease had expired.
func (l *laneMetrics) takenOver(items []machine.Item, p machine.Policy) {
	for i := range items {
		switch it := &items[i]; {
		case !it.TakenOver:
		case it.Exhausted(p) == "":
			l.requeued.Inc()
		default:
			l.givenUp.Inc()
		}
	}
}

// delivered counts the outcomes of one call.
func (l *laneMetrics) delivered(outcomes []exporter.Outcome, took time.Duration) {
	l.duration.Observe(took.Seconds())
	for i := range outcomes {
		l.outcomes[outcomes[i].Kind].Inc()
		if outcomes[i].Code != "" {
			l.all.codes.WithLabelValues(l.name, outcomes[i].Kind.String(), l.code(outcomes[i].Code)).Inc()
		}
	}
}

var httpCode = regexp.MustCompile(`^http_[1-5][0-9][0-9]$`)

// code returns an outcome's code as a label. Providers may have any number of codes, so unknown ones become "other".
func (l *laneMetrics) code(code string) string {
	if l.codes[code] || httpCode.MatchString(code) {
		return code
	}
	return "other"
}

func (l *laneMetrics) settled(state machine.State, n int) {
	l.all.settled.WithLabelValues(l.name, string(state)).Add(float64(n))
}

// paceSeconds is the time over which a lane's pace is measured.
const paceSeconds = 60

// pace measures a lane's throughput and latency.
type pace struct {
	mu      sync.Mutex
	began   time.Time
	seconds [paceSeconds]second // a ring; the index is the Unix time modulo its length
	success time.Time           // when the provider last took an item
	failure *Failure            // the latest one
}

// second has the items that the provider took in one second.
type second struct {
	at    int64 // Unix time
	items int64
	took  time.Duration // the sum of their times from insertion to response
}

// Failure is an attempt after which the provider hasn't accepted the item.
type Failure struct {
	At      time.Time `json:"at"`
	Item    int64     `json:"item"`
	Outcome string    `json:"outcome"` // retry, uncertain, rejected or quarantined
	Code    string    `json:"code"`
}

// note records the outcomes of a call. claimed is the time of the claim, by this host's clock.
func (p *pace) note(items []machine.Item, outcomes []exporter.Outcome, claimed, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.began.IsZero() {
		p.began = now
	}
	s := &p.seconds[now.Unix()%paceSeconds]
	if s.at != now.Unix() {
		*s = second{at: now.Unix()}
	}
	for i := range outcomes {
		o := &outcomes[i]
		switch {
		case o.Kind == exporter.Accepted:
			p.success = now
			s.items++
			// The time until the claim is by the database's clock, and the rest by this host's.
			s.took += max(0, items[i].ClaimedAt.Sub(items[i].InsertedAt)) + now.Sub(claimed)
		case o.Health != exporter.NotCalled || o.Kind != exporter.Retry:
			p.failure = &Failure{At: now, Item: items[i].ID, Outcome: o.Kind.String(), Code: o.Code}
		}
	}
}

// PaceStatus has a lane's throughput and latency over the last minute.
type PaceStatus struct {
	PerSecond float64 `json:"accepted_per_second"`
	// Latency is the mean time from an item's insertion to the provider's acceptance; absent if there was none.
	Latency     *float64   `json:"latency_seconds,omitempty"`
	LastSuccess *time.Time `json:"last_success,omitempty"`
	LastFailure *Failure   `json:"last_failure,omitempty"`
}

func (p *pace) status(now time.Time) PaceStatus {
	p.mu.Lock()
	defer p.mu.Unlock()
	var sum second
	for _, s := range p.seconds {
		if now.Unix()-s.at < paceSeconds {
			sum.items += s.items
			sum.took += s.took
		}
	}
	var out PaceStatus
	if sum.items > 0 {
		out.PerSecond = float64(sum.items) / min(paceSeconds, max(1, now.Sub(p.began).Seconds()))
		mean := sum.took.Seconds() / float64(sum.items)
		out.Latency = &mean
	}
	if !p.success.IsZero() {
		success := p.success
		out.LastSuccess = &success
	}
	out.LastFailure = p.failure
	return out
}
