package onpurpose

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// A destination may refuse an item with any code, also with one that is a reason to wait.
func TestOnlyAStoredReasonIsNoLag(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, exporter, payload, due_at)
VALUES ('t', 'r', 'test', 'events', '{}', now() - interval '1 hour')`)
	lag := func(reason, lastError string) time.Duration {
		t.Helper()
		db.Exec(t, `UPDATE weir.deliveries SET from_state = state, wait_reason = nullif($1, ''), last_error = $2`, reason, lastError)
		lag, err := Lag(t.Context(), db.Pool(), "events", 0)
		if err != nil {
			t.Fatal(err)
		}
		return lag
	}
	for _, reason := range []string{OriginalOpen, OriginalUncertain, EarlierLevel, TwoSubscriptions} {
		if got := lag(reason, "other words"); got != 0 {
			t.Errorf("an item that waits for %s has the lag %v", reason, got)
		}
		if got := lag("", reason+": refused"); got < time.Hour {
			t.Errorf("an item that has failed with %s has the lag %v", reason, got)
		}
	}
}
