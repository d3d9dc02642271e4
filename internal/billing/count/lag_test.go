package count

import (
	"errors"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

// Usage that a lock holds up lags from its first row on, also after more has come, and another relay has tried it.
func TestLockedUsageLags(t *testing.T) {
	for name, lock := range map[string]string{
		"the outbox": `LOCK weir.outbox IN SHARE MODE`,
		"a window":   `SELECT FROM weir.windows FOR UPDATE`,
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			pool := relaytest.Pool(t, db)
			db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, every, early_every) VALUES ('api', 'sum', 'test', '1 min', '1 s')`)
			at := time.Now()
			blamed := name == "a window" // behind a locked table, all usage stays uncounted instead
			useAndCount := func() {
				db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, at) VALUES ('cus_1', 'api', $1)`, at)
				cutter := pass.Cutter{DB: pool, Items: 1}
				_, err := cutter.Cut(t.Context())
				if errors.Is(err, store.ErrBusy) { // now it expects locks
					_, err = cutter.Cut(t.Context())
				}
				if blamed && err != nil || !blamed && !errors.Is(err, store.ErrBusy) {
					t.Fatalf("the pass ended with %v", err)
				}
			}
			lagsSince := func() time.Time {
				var lags []UsageLag
				pgtest.Eventually(t, 10*time.Second, func() (err error) {
					lags, err = ReadUsageLags(t.Context(), pool, time.Time{})
					if err == nil && (len(lags) != 1 || lags[0].Locked != blamed) {
						return errors.New("no usage lags for a lock")
					}
					return err
				})
				return lags[0].Since
			}
			if name == "a window" {
				pgtest.Long(t)
				useAndCount()
			}
			tx, err := db.Pool().Begin(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer tx.Rollback(t.Context()) //nolint:errcheck // it only locks
			if _, err := tx.Exec(t.Context(), lock); err != nil {
				t.Fatal(err)
			}
			useAndCount()
			first := lagsSince()
			useAndCount()
			if got := lagsSince(); !got.Equal(first) {
				t.Errorf("the lag began at %v, and now at %v", first, got)
			}
		})
	}
}
