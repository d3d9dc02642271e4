package count

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Relays that start together wait for each other. Neither may tell a person to end the other's transaction.
func TestAnotherRelayIsNotBlamed(t *testing.T) {
	db := pgtest.Migrated(t)
	var locked error = &pgconn.PgError{Code: "55P03"}
	for application, want := range map[string]bool{"weir": false, "psql": true} {
		release := hold(t, db, `SET LOCAL application_name = `+application+`; LOCK TABLE weir.windows IN ROW EXCLUSIVE MODE`)
		if err := store.Blame(t.Context(), db.Pool(), locked, store.CutTables...); (err != locked) != want {
			t.Errorf("%s: %v", application, err)
		}
		release()
	}
}

// A relay that makes the first partitions locks the default one. Only a lock that is still there next time is reported.
func TestUpkeepReportsOnlyALastingLock(t *testing.T) {
	db := pgtest.Migrated(t)
	var said strings.Builder
	pool := pgtest.Open(t, db.URL(), map[string]string{"lock_timeout": "100ms"})
	c := &Counter{DB: pool, Keep: time.Hour, Logger: slog.New(slog.NewTextHandler(&said, nil))}
	trim := c.retention(time.Millisecond).Run
	hold(t, db, `LOCK TABLE weir.usage_default`)
	c.extend(t.Context())
	if err := trim(t.Context()); !errors.Is(err, job.ErrNotDue) || said.Len() > 0 {
		t.Errorf("the first time: %v, with the log %q", err, &said)
	}
	c.extended = time.Time{}
	c.extend(t.Context())
	if err := trim(t.Context()); !locks.IsLocked(err) || said.Len() == 0 {
		t.Errorf("the second time: %v, with the log %q", err, &said)
	}
}
