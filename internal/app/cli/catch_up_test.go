package cli

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/outbox"
)

// A job catches up with 50 daily rows. Stripe takes none that is over 35 days old, and has invoiced the first month.
func TestJobThatCatchesUpIsBilledInFull(t *testing.T) {
	pgtest.Long(t)
	payload := func(at time.Time) string {
		return `{"customer": "cus_a", "meter": "tokens", "value": "100", "timestamp": "` + at.UTC().Format(time.RFC3339) + `"}`
	}
	for name, record := range map[string]func(s *subscribed, day int, at time.Time){
		"outbox rows": func(s *subscribed, day int, at time.Time) {
			ref := fmt.Sprint("day:", day)
			switch day % 3 {
			case 0:
				s.db.Exec(s.t, `SELECT weir.enqueue('a', $1, 'test', payload => $2)`, ref, payload(at))
			case 1:
				must(pgx.BeginFunc(s.t.Context(), s.db.Pool(), func(tx pgx.Tx) error {
					item := outbox.Item{TenantKey: "a", SubjectRef: ref, Mode: "test", Payload: json.RawMessage(payload(at))}
					_, err := outbox.Enqueue(s.t.Context(), tx, item)
					return err
				}))
			default:
				s.stdin += `{"tenant_key": "a", "subject_ref": "` + ref + `", "mode": "test", "payload": ` + payload(at) + "}\n"
			}
		},
		"raw usage": func(s *subscribed, day int, at time.Time) {
			s.db.Exec(s.t, `SELECT weir.record_usage('cus_a', 'tokens', 100, $1, $2)`, fmt.Sprint("day:", day), at)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newPayerSince(t, 52, `SELECT`, "reconcile: {interval: 1ms}\n"+twoWaysMeter)
			for day := 1; day <= 50; day++ {
				record(s, day, time.Now().AddDate(0, 0, -day).Add(-time.Hour))
			}
			if s.stdin != "" {
				s.run("enqueue").wants(exitOK, "17 enqueued", "won't accept 6 items", "timestamp")
			}
			pgtest.Eventually(t, 3*time.Minute, func() bool {
				s.run("run", "--once", "--flush")
				var sent bool
				must(s.db.Pool().QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM weir.invoice_lines WHERE carried > 0)
					AND NOT EXISTS (SELECT FROM weir.items WHERE state IN ('pending', 'leased'))`).Scan(&sent))
				return sent
			})
			s.invoicedAtTheMonthsEnd("a[{0}] a[{5000}]")
		})
	}
}
