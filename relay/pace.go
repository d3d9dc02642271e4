package relay

import (
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// paceSeconds is the length of the sliding window over which throughput and latency are measured.
const paceSeconds = 60

// pace measures a lane's throughput and latency.
type pace struct {
	mu      sync.Mutex
	began   time.Time
	seconds [paceSeconds]second // a ring; the index is the Unix time modulo its length
	success time.Time           // when the provider last took an item
	failure *Failure            // the latest one
}

// second has the totals of the items that the provider accepted in one second.
type second struct {
	at    int64 // Unix time
	items int64
	took  time.Duration // the sum of their times from insertion to response
}

// Failure is an attempt after which the provider hasn't accepted the item.
type Failure struct {
	At      time.Time `json:"at"`
	Item    int64     `json:"item"`    // 0 if a check has failed, and no item was sent
	Outcome string    `json:"outcome"` // retry, uncertain, rejected or quarantined
	Code    string    `json:"code"`
}

func (p *pace) on(e event) {
	call, ok := e.(callEnded)
	if !ok {
		return
	}
	items, outcomes, now := call.items, call.outcomes, call.at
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
			s.took += waitedForClaim(&items[i]) + now.Sub(call.claimed)
		case call.onlyChecked():
			p.failure = &Failure{At: now, Outcome: o.Kind.String(), Code: o.Code}
		case o.Health != exporter.NotCalled || o.Kind != exporter.Retry:
			p.failure = &Failure{At: now, Item: items[i].ID, Outcome: o.Kind.String(), Code: o.Code}
		}
	}
}

// PaceStatus has a lane's throughput and latency over the last minute.
type PaceStatus struct {
	PerSecond float64 `json:"accepted_per_second"`
	// Latency is the mean time from an event's commit to the provider's acceptance; absent if there was none.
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
