package admin

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/engine/unbilled"
)

// unbilledCache keeps what is too costly to read for each overview, which pages ask for every few seconds.
type unbilledCache struct {
	items      atomic.Pointer[itemSums]
	names      atomic.Pointer[knownNames]
	inspection atomic.Pointer[ownInspection]
}

// itemSums holds for as long as the queue is the same.
type itemSums struct {
	queue string
	items []unbilled.Items
}

// knownNames holds for namesFor, while the same tenants have unbilled usage.
type knownNames struct {
	at    time.Time
	keys  []string
	names unbilled.TenantNames
}

const namesFor = 10 * time.Minute

type ownInspection struct {
	at       time.Time
	acted    time.Time // when a person had last confirmed an action
	problems []problem.Case
}

// forAllReaders returns the context for a read that fills the cache. It ends with ctx but lacks its values, so the read
// doesn't count among the queries of the page that happens to come first.
func forAllReaders(ctx context.Context) (_ context.Context, done func()) {
	shared, cancel := context.WithCancel(context.Background())
	stop := context.AfterFunc(ctx, cancel)
	return shared, func() {
		stop()
		cancel()
	}
}
