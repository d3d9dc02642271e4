package daemon

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/core/metric"
	"github.com/weir-relay/weir/internal/engine/collect/outboxtable"
	"github.com/weir-relay/weir/machine"
)

// caughtUpFor is how long after a move has emptied an outbox table its rows count as on their way, without a look.
// It is longer than a busy mover takes to tell the database, and so the other relays.
const caughtUpFor = 15 * time.Second

// tableLag measures how long rows wait in the outbox tables, as a part of their lanes' lag. While the movers keep up,
// it asks the database nothing.
type tableLag struct {
	db         machine.DB
	subscribed *subscriptions

	mu     sync.Mutex
	tables []outboxtable.TableLag
	readAt time.Time
	unread unreadLag
}

func newTableLag(entries outboxtable.Settings, db machine.DB, subscribed *subscriptions) *tableLag {
	t := &tableLag{db: db, subscribed: subscribed}
	for _, entry := range entries {
		for name, item := range entry.Items {
			t.unread.lanes = append(t.unread.lanes, cmp.Or(item.Lane, name))
		}
	}
	return t
}

// byLane is the relay's SourceLag. If the tables can't be read, the rows that waited before are taken to wait still.
// The subscriptions' own check and weir status report such an error, and weir doctor a missing grant.
func (t *tableLag) byLane(ctx context.Context) map[string]time.Duration {
	began := time.Now()
	tables, err := t.read(ctx)
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		t.tables = tables
		t.readAt = time.Now()
	}
	lags := map[string]time.Duration{}
	t.unread.note(began, err)
	t.unread.addTo(lags)
	for _, table := range t.tables {
		for _, lane := range table.Lanes {
			lags[lane] = max(lags[lane], time.Duration(table.Seconds*float64(time.Second))+time.Since(t.readAt))
		}
	}
	return lags
}

func (t *tableLag) read(ctx context.Context) ([]outboxtable.TableLag, error) {
	emptiedAgo := map[string]float64{}
	behind := false
	for name, f := range t.subscribed.followers {
		if slices.Contains(t.subscribed.movers, f) {
			ago := time.Since(f.EmptiedAt())
			emptiedAgo[name] = ago.Seconds()
			behind = behind || ago > caughtUpFor
		}
	}
	for name, s := range *t.subscribed.status.Load() {
		_, moved := emptiedAgo[name]
		behind = behind || !moved && s.Table != "" && s.Waiting > 0 // another relay's table, or nobody's
	}
	if !behind {
		return nil, nil
	}
	return outboxtable.ReadTableLags(ctx, t.db, caughtUpFor, emptiedAgo)
}

func (t *tableLag) scrape(m metric.Scrape) {
	lag := m.Series("subscription_lag_seconds",
		"Seconds that the oldest due row has waited in an outbox table, for each of the table's lanes; absent while "+
			"relays keep up. weir_oldest_open_age_seconds includes it.", "subscription", "exporter")
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, table := range t.tables {
		for _, lane := range table.Lanes {
			lag(table.Seconds, table.Subscription, lane)
		}
	}
}
