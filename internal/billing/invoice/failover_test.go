package invoice_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
)

// A lost history has sent another value under an item's identifier, and weir has billed the difference. The line is right.
func TestLineAfterAFailoversCorrection(t *testing.T) {
	for _, kept := range []string{"80", "170"} {
		t.Run(kept, func(t *testing.T) {
			r := newRig(t, sandbox.Readings{})
			r.subscribe("tokens", plain, "")
			item := r.claim(r.enqueue("120", hour), hour)
			lost := item
			lost.Payload = bytes.Replace(item.Payload, []byte(`"120"`), []byte(`"`+kept+`"`), 1)
			r.deliver(lost, hour)
			r.accept(item, hour)
			r.db.Exec(t, `UPDATE weir.deliveries SET provider_ref = 'duplicate'`)

			var owed decimal.Decimal
			r.sandbox.Advance(2 * hour)
			c := ok(reconcile.New(reconcile.Config{
				DB: r.relay, Exporter: "stripe", Records: connection.Of(r.exporter).Records, Grace: time.Millisecond,
				Correct: func(_ context.Context, _ pgx.Tx, _ []int64, surplus decimal.Decimal) (bool, error) {
					owed = surplus.Neg()
					return true, nil
				},
			}))
			for range 2 { // both comparisons must find the same
				r.db.Exec(t, `UPDATE weir.drifts SET next_check_at = now()`)
				_, confirmed, err := c.Review(t.Context(), reconcile.Query{MaxRequests: 10}, true)
				ok(confirmed, err)
			}
			r.send(owed.String(), hour, 4*hour)
			r.wants("equal 120/120.")
		})
	}
}
