package daemon

import (
	"context"
	"log/slog"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// A lag that can't be read grows, and is gone once it can. A missing grant pages nobody.
func TestUnreadLagIsNotZero(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := relaytest.Pool(t, db)
	entries := outboxtable.Settings{"orders": {Table: "public.outbox", Items: map[string]outboxtable.Item{"hooks": {}}}}
	lag := newSourceLag(entries, pool, newSubscriptions(entries, pool, slog.Default()))
	lag.counter = new(count.Counter)
	lag.inWindows.lanes = []string{"stripe"}
	read := lag.byLane

	tooLate, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if lags := read(tooLate); lags["hooks"] <= 0 || lags["stripe"] <= 0 {
		t.Errorf("while nothing can be read, the lags are %v", lags)
	}
	if lags := read(t.Context()); len(lags) > 0 {
		t.Errorf("while nothing waits, the lags are %v", lags)
	}

	lag.db = pgtest.Open(t, db.URL(), map[string]string{"role": "pg_monitor"})
	if _, err := lag.readTables(t.Context()); err == nil {
		t.Fatal("the role may read the lag")
	}
	if lags := read(t.Context()); len(lags) > 0 {
		t.Errorf("without a grant, the lags are %v", lags)
	}
}
