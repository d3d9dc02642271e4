package relay

import (
	"regexp"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/metric"
)

// metrics has the counters and histograms of the relay's own steps; collector.go has the gauges. No label identifies a
// tenant, since the number of tenants is unlimited. The comment on each field lists its labels.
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

// waitBuckets go on up to a day, since items wait for as long as an outage lasts.
var waitBuckets = slices.Concat(latencies, []float64{600, 900, 1800, 3600, 3 * 3600, 8 * 3600, 24 * 3600})

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	var all metric.Set
	counter := all.Counter
	histogram := func(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
		h := prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "weir", Name: name, Help: help, Buckets: buckets}, labels)
		all.Add(h)
		return h
	}
	m := &metrics{
		wakes: counter("wakes_total", "Wake-ups that lanes received, one for each new or changed item, by source: "+
			"insert, update.", "source"),
		claims: counter("claims_total", "Items claimed, by exporter and by source: wake, sweep.", "exporter", "source"),
		takeovers: counter("takeovers_total", "Items claimed after their lease had expired, by exporter and result: "+
			"requeued to be sent again, or given_up as uncertain, since they had no attempts left or their deduplication "+
			"window had passed.", "exporter", "result"),
		batch: histogram("claim_batch_size", "Items in one claim, over claims that found any, by exporter.", prometheus.ExponentialBuckets(1, 2, 11), "exporter"),
		unseen: counter("wakes_missed_total", "Wake-ups whose item could not be claimed yet: not visible, locked, "+
			"or behind another item. Each is retried. By exporter.", "exporter"),
		sweeps: counter("sweeps_total", "Completed searches of the table for due items (sweeps), by exporter.", "exporter"),
		commitToSend: histogram("commit_to_send_seconds", "Seconds from an event's commit to its first send, "+
			"including its wait in an outbox table, by exporter. A call that certainly delivered nothing doesn't count "+
			"as a send.", waitBuckets, "exporter"),
		deliveries: counter("deliveries_total", "Outcomes of attempts to deliver an item, by exporter and outcome: accepted, retry, uncertain, rejected, quarantined.", "exporter", "outcome"),
		codes:      counter("outcome_codes_total", "Outcomes of attempts that have a code, as in last_error, by exporter, outcome and code. Codes that the exporter doesn't list count as other.", "exporter", "outcome", "code"),
		duration:   histogram("delivery_duration_seconds", "Seconds that one call to the provider took, by exporter.", latencies, "exporter"),
		settled:    counter("settled_items_total", "Items whose outcome was saved, by exporter and by the state that they moved to.", "exporter", "state"),
		stale:      counter("stale_writes_total", "Outcomes that came too late, because their items had been claimed again or finished, by exporter.", "exporter"),
		rateWait:   counter("rate_limit_wait_seconds_total", "Seconds that the lane has waited for its own rate limit, by exporter.", "exporter"),
	}
	return m, all.Register(reg)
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
	labels       codeLabels
}

func (m *metrics) lane(name string, labels codeLabels) *laneMetrics {
	l := &laneMetrics{
		name:         name,
		all:          m,
		labels:       labels,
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
	return l
}

func (l *laneMetrics) on(e event) {
	switch e := e.(type) {
	case claimEnded:
		l.claimed(l.swept, e.swept)
		l.claimed(l.woken, e.woken)
		for i := range e.items {
			switch it := &e.items[i]; {
			case !it.TakenOver:
			case e.whyExhausted(it) == "":
				l.requeued.Inc()
			default:
				l.givenUp.Inc()
			}
		}
	case callEnded:
		l.duration.Observe(e.during.Duration().Seconds())
		for i := range e.outcomes {
			if waited, first := e.firstSend(i); first {
				l.commitToSend.Observe(waited.Seconds())
			}
			o := &e.outcomes[i]
			l.outcomes[o.Kind].Inc()
			if o.Code != "" {
				l.all.codes.WithLabelValues(l.name, o.Kind.String(), l.labels.of(o.Code)).Inc()
			}
		}
	case itemsSettled:
		l.all.settled.WithLabelValues(l.name, string(e.state)).Add(float64(len(e.ids)))
	case outcomesLate:
		l.stale.Add(float64(e))
	case outcomesLost:
		l.stale.Add(float64(e))
	case itemWoken:
		l.all.wakes.WithLabelValues(string(e)).Inc()
	case wakesMissed:
		l.unseen.Add(float64(e))
	case sweepEnded:
		l.sweeps.Inc()
	case rateWaited:
		l.rateWait.Add(time.Duration(e).Seconds())
	}
}

func (l *laneMetrics) claimed(source prometheus.Counter, n int) {
	if n > 0 {
		source.Add(float64(n))
		l.batch.Observe(float64(n))
	}
}

// codeLabels lists the outcome codes that may be used as label values.
type codeLabels []string

// ownCodes are the codes of outcomes that the relay makes itself.
var ownCodes = []string{"handed_back", "exhausted", "exporter_panic", "exporter_answer", "repeated", "removed"}

func newCodeLabels(e exporter.Exporter) codeLabels {
	if coded, ok := e.(exporter.Coded); ok {
		return slices.Concat(ownCodes, coded.Codes())
	}
	if _, ok := e.(exporter.Func); ok { // it may be from ExporterFunc
		return slices.Concat(ownCodes, []string{codeFailed, codeDropped, codeCancelled, codeTimeout})
	}
	return ownCodes
}

var httpCode = regexp.MustCompile(`^http_[1-5][0-9][0-9]$`)

// of returns an outcome's code as a label. Providers may have any number of codes, so unknown ones become "other".
func (c codeLabels) of(code string) string {
	if slices.Contains(c, code) || httpCode.MatchString(code) {
		return code
	}
	return "other"
}
