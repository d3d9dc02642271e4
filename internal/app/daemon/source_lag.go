package daemon

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
	"github.com/weir-relay/weir/machine"
)

// caughtUpFor is how long after a move has emptied an outbox table its rows count as on their way, without a look.
// It is longer than a busy mover takes to tell the database, and so the other relays.
const caughtUpFor = 15 * time.Second

// sourceLag measures two parts of the lanes' lag: how long rows wait in the outbox tables, and how long raw usage is
// overdue before it is in an item. While the movers keep up, it asks the database nothing about their tables.
type sourceLag struct {
	db         machine.DB
	subscribed *subscriptions
	// counter is set before the relay runs, if one of its meters makes early items. Otherwise usage isn't measured.
	counter *count.Counter

	inTables, inWindows lagPart
}

func newSourceLag(entries outboxtable.Settings, db machine.DB, subscribed *subscriptions) *sourceLag {
	s := &sourceLag{db: db, subscribed: subscribed}
	for _, entry := range entries {
		for name, item := range entry.Items {
			s.inTables.lanes = append(s.inTables.lanes, cmp.Or(item.Lane, name))
		}
	}
	return s
}

// byLane is the relay's SourceLag. It reports no error: the counter meets the same one, and so do the subscriptions' own
// check and weir status.
func (s *sourceLag) byLane(ctx context.Context) map[string]time.Duration {
	lags := map[string]time.Duration{}
	began := time.Now()
	waits, err := s.readTables(ctx)
	s.inTables.add(lags, waits, began, err)
	if s.counter == nil {
		return lags
	}
	countedAt := s.counter.Status().CountedAt
	began = cmp.Or(countedAt, time.Now())
	lanes, err := count.ReadUsageLags(ctx, s.db, countedAt)
	waits = nil
	for _, l := range lanes {
		waits = append(waits, laneWait{lane: l.Lane, seconds: l.Seconds})
	}
	s.inWindows.add(lags, waits, began, err)
	return lags
}

func (s *sourceLag) readTables(ctx context.Context) (waits []laneWait, _ error) {
	emptiedAgo := map[string]float64{}
	behind := false
	for name, f := range s.subscribed.followers {
		if slices.Contains(s.subscribed.movers, f) {
			ago := time.Since(f.EmptiedAt())
			emptiedAgo[name] = ago.Seconds()
			behind = behind || ago > caughtUpFor
		}
	}
	for name, status := range s.subscribed.status.get() {
		_, moved := emptiedAgo[name]
		behind = behind || !moved && status.Table != "" && status.Waiting > 0 // another relay's table, or nobody's
	}
	if !behind {
		return nil, nil
	}
	tables, err := outboxtable.ReadTableLags(ctx, s.db, caughtUpFor, emptiedAgo)
	for _, table := range tables {
		for _, lane := range table.Lanes {
			waits = append(waits, laneWait{subscription: table.Subscription, lane: lane, seconds: table.Seconds})
		}
	}
	return waits, err
}

func (s *sourceLag) scrape(m metric.Scrape) {
	lag := m.Series("subscription_lag_seconds",
		"Seconds that the oldest due row has waited in an outbox table, for each of the table's lanes; absent while "+
			"relays keep up. weir_oldest_open_age_seconds includes it.", "subscription", "exporter")
	s.inTables.mu.Lock()
	defer s.inTables.mu.Unlock()
	for _, w := range s.inTables.waits {
		lag(w.seconds, w.subscription, w.lane)
	}
}

// lagPart is what is known of one part of the lag.
type lagPart struct {
	lanes []string // that it concerns

	mu          sync.Mutex
	waits       []laneWait
	readAt      time.Time // when those were read
	unreadSince time.Time // zero while it can be read
}

type laneWait struct {
	subscription, lane string
	seconds            float64
}

// add takes the result of a read, and raises the lanes' lags to those of the part.
//
// If the read has failed, what waited before is taken to wait still, and something may have waited in each lane from the
// time given with the first failure. Leaving the gauge out instead would hide the wait of the lane's items, and silence its
// alerts. A missing grant is no wait: it lasts while all may flow, and weir doctor reports it.
func (p *lagPart) add(lags map[string]time.Duration, waits []laneWait, from time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.waits = waits
		p.readAt = time.Now()
	}
	for _, w := range p.waits {
		lags[w.lane] = max(lags[w.lane], time.Duration(w.seconds*float64(time.Second))+time.Since(p.readAt))
	}
	if err == nil || pgerr.Missing(err) {
		p.unreadSince = time.Time{}
		return
	}
	p.unreadSince = cmp.Or(p.unreadSince, from)
	for _, lane := range p.lanes {
		lags[lane] = max(lags[lane], time.Since(p.unreadSince))
	}
}
