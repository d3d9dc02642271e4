package relay

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A key needs a permission of its own to cancel events. Without it, only the cancellation waits.
func TestForbiddenCancellationStopsNoLane(t *testing.T) {
	for _, stream := range []bool{false, true} {
		t.Run(fmt.Sprint("stream=", stream), func(t *testing.T) {
			t.Parallel()
			s := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
			t.Cleanup(s.Close)
			f := newFront(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !strings.HasSuffix(r.URL.Path, "/meter_event_adjustments") {
					s.Handler().ServeHTTP(w, r)
					return
				}
				w.WriteHeader(http.StatusForbidden)
				fmt.Fprint(w, `{"error": {"type": "invalid_request_error", "message": "The key lacks the permission."}}`)
			}), 0, "")
			f.Start()
			e, err := stripe.New(stripe.Config{URL: f.URL, Key: "sk_test_weir", Rate: -1, Stream: stream})
			if err != nil {
				t.Fatal(err)
			}
			db := pgtest.Migrated(t)
			db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
VALUES ('t', 'adjustment', 'undo', 'test', '1', jsonb_build_object('meter', 'tokens', 'cancel', 'evt_1', 'received_at', now()))`)
			r := build(t, db.URL(), e.Sender(), func(c *Config) { c.Policy = machine.DefaultPolicy() })
			r.run(t)
			pgtest.Eventually(t, patience, func() error {
				const refusedSQL = `SELECT FROM weir.deliveries WHERE state = 'pending' AND attempts = 0 AND last_error LIKE '%: HTTP 403%'`
				return db.Pool().QueryRow(t.Context(), refusedSQL).Scan()
			})
			if paused := r.Status().Lanes[0].Paused; paused != "" {
				t.Errorf("the lane is paused for %q", paused)
			}
			enqueueUsage(t, db, 5)
			eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 5, machine.Pending: 1})
		})
	}
}
