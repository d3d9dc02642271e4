package invoice_test

import (
	"net/http"
	"testing"
	"time"
)

// A round that the provider has failed is repeated within minutes, unless the failure has lasted for long.
func TestRoundIsRepeatedSoonAfterAnOutage(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", oneCent, "")
	r.use("5", hour)
	k := r.watching()
	r.rewrite.Store(new(func(_ *http.Request, reply map[string]any) int {
		reply["error"] = map[string]string{"type": "api_error", "message": "unavailable"}
		return http.StatusServiceUnavailable
	}))
	for sinceRead, wantSoon := range map[time.Duration]string{hour: "true", day: "false"} {
		r.db.Exec(t, `
			UPDATE weir.reconcilers
			   SET invoices_next_at = now(),
			       invoices_progress = jsonb_set(invoices_progress, '{read_at}', to_jsonb(now() - $1::interval))`, sinceRead)
		out, _ := r.round(k)
		soon := r.text(`SELECT (invoices_next_at <= now() + interval '3 minutes')::text FROM weir.reconcilers`)
		if out.Failure == nil || soon != wantSoon {
			t.Errorf("%v after the last listing: the next round is due soon: %s; %+v", sinceRead, soon, out)
		}
	}
}
