package relay

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// refuseChecks has a front refuse every check, and the items too while down is set. It returns how many requests for
// items it has refused.
func refuseChecks(f *front, down *atomic.Bool) *atomic.Int64 {
	refused := new(atomic.Int64)
	f.refuse(func(r *http.Request, _ int64) bool {
		if r.Method != http.MethodPost || strings.HasSuffix(r.URL.Path, "_session") {
			return false
		}
		body, err := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if err != nil || !bytes.Contains(body, []byte("tokens")) {
			return true
		}
		if !down.Load() {
			return false
		}
		refused.Add(1)
		return true
	})
	return refused
}

func TestItemsReopenALaneWhoseCheckIsRefused(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for name, to := range map[string]destination{
		"Stripe":          aStripe(false, false),
		"Stripe's stream": aStripe(true, false),
		"Metronome":       aMetronome,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, e := to(t, http.StatusInternalServerError, "")
			refuseChecks(f, new(atomic.Bool))
			db := pgtest.Migrated(t)
			r := build(t, db.URL(), e, func(c *Config) { c.Policy = machine.DefaultPolicy() })
			trip(r.lanes[0])
			enqueueUsage(t, db, 200)
			r.run(t)
			pgtest.Eventually(t, time.Minute, func() error {
				var arrived int
				err := db.Pool().QueryRow(t.Context(), `SELECT count(accepted_at) FROM weir.deliveries`).Scan(&arrived)
				if err == nil && arrived < 200 {
					return fmt.Errorf("%d of 200 have arrived", arrived)
				}
				return err
			})
		})
	}
}
