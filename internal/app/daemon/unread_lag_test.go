package daemon

import (
	"log/slog"
	"testing"

	"github.com/weir-relay/weir/internal/app/outboxtable"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/usage/count"
)

// A lag that can't be read grows, and is gone once it can.
func TestUnreadLagIsNotZero(t *testing.T) {
	db := pgtest.Migrated(t)
	pool := relaytest.Pool(t, db)
	entries := outboxtable.Settings{"orders": {Table: "public.outbox", Items: map[string]outboxtable.Item{"hooks": {}}}}
	inTables := newTableLag(entries, pool, newSubscriptions(entries, pool, slog.Default()))
	inWindows := &usageLag{db: pool, counter: new(count.Counter), unread: unreadLag{lanes: []string{"stripe"}}}

	db.Exec(t, `ALTER SCHEMA weir RENAME TO away`)
	lags := inTables.byLane(t.Context())
	inWindows.addTo(t.Context(), lags)
	if lags["hooks"] <= 0 || lags["stripe"] <= 0 {
		t.Errorf("while nothing can be read, the lags are %v", lags)
	}

	db.Exec(t, `ALTER SCHEMA away RENAME TO weir`)
	lags = inTables.byLane(t.Context())
	inWindows.addTo(t.Context(), lags)
	if len(lags) > 0 {
		t.Errorf("while nothing waits, the lags are %v", lags)
	}
}
