package count

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/machine"
)

// Usage that is dated far ahead and then taken back leaves neither an item nor a window that waits.
func TestCorrectionOfASumFarAheadLeavesNothing(t *testing.T) {
	for _, every := range []time.Duration{30 * time.Second, 5 * time.Minute} {
		h := newHurried(t, every)
		h.use("a", 2000, -50*24*time.Hour)
		h.flush("")
		h.use("a", -2000, -50*24*time.Hour)
		h.sends("")
		h.after(every)
		h.sends("")
		if waiting := text(t, h.db, `SELECT count(next_at)::text FROM weir.windows`); waiting != "0" {
			t.Errorf("every %v: %s windows wait", every, waiting)
		}
	}
}

// No item refunds a window of which nothing has arrived. One that may have been billed is refunded as usual.
func TestUnsentItemIsTakenBackWithoutARefund(t *testing.T) {
	for name, c := range map[string]struct {
		attempted   bool
		abandonedBy string
		correction  int
		refund      string
		inQueue     string
	}{
		"quarantined":             {correction: -2000, inQueue: "0"},
		"abandoned by a person":   {abandonedBy: "ann", correction: -2000, inQueue: "0"},
		"carried by the policy":   {abandonedBy: "weir", correction: -2000, refund: "a -2000", inQueue: "0"},
		"held after an attempt":   {attempted: true, correction: -2000, refund: "a -2000", inQueue: "1"},
		"taken back only in part": {correction: -500, refund: "a -500", inQueue: "1"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHurried(t, 30*time.Second)
			h.use("a", 2000, 0)
			h.sends("a 2000")
			if c.attempted {
				h.exec(`UPDATE weir.deliveries
				           SET from_state = state, state = 'leased', attempts = 1, lease_token = 1, lease_owner = 'relay',
				               first_attempt_at = now(), lease_expires_at = now()`)
			}
			h.exec(`UPDATE weir.deliveries
			           SET from_state = state, state = 'quarantined', quarantine_reason = 'held', lease_owner = NULL,
			               lease_expires_at = NULL`)
			if c.abandonedBy != "" {
				by := machine.Operator{Actor: c.abandonedBy, Reason: "wrong"}
				if err := machine.NewStore(h.db, machine.DefaultPolicy()).Abandon(t.Context(), 1, machine.Quarantined, by); err != nil {
					t.Fatal(err)
				}
			}
			h.use("a", c.correction, 0)
			h.flush(c.refund)
			if got := text(t, h.db, `SELECT count(*)::text FROM weir.deliveries WHERE attention`); got != c.inQueue {
				t.Errorf("%s items wait for a person, want %s", got, c.inQueue)
			}
			h.use("a", 7, 0)
			h.flush("a 7")
			if audits, err := report.ReadAudit(t.Context(), h.db); err != nil || audits[0].Drift() {
				t.Errorf("audit: %+v, %v", audits, err)
			}
		})
	}
}
