package invoice_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/billing/invoice"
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

// Any relay notices a granted permission within minutes, and waiting for it takes nothing of the allowance.
func TestGrantIsNoticedSoon(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	r.send("100", hour, hour)
	turn := func(key stripe.Key) (invoice.Outcome, int) {
		k := r.keeper(key, 0)
		k.Interval = hour
		r.db.Exec(t, `UPDATE weir.reconcilers SET invoices_next_at = invoices_next_at - interval '3 minutes'`)
		return r.round(k)
	}
	const spentSQL = `SELECT spent::text FROM weir.reconcilers`
	for _, step := range []struct {
		key   stripe.Key
		lacks string
	}{
		{key: "rk_test_meters", lacks: "invoice_read"},
		{key: "rk_test_invoices", lacks: "plan_read"},
		{key: "rk_test_prices", lacks: "subscription_read"},
	} {
		if out, _ := turn(step.key); !strings.Contains(out.Problem, step.lacks) {
			t.Fatalf("want a round that lacks %s, got %+v", step.lacks, out)
		}
		spent := r.text(spentSQL)
		if out, reads := turn(step.key); out.Ran || reads > 1 || r.text(spentSQL) != spent {
			t.Errorf("still without %s: %d reads, %+v", step.lacks, reads, out)
		}
	}
	if out, _ := turn(fullKey); !out.Ran || out.Problem != "" {
		t.Errorf("with all permissions: %+v", out)
	}
	if out, reads := turn(fullKey); out.Ran || reads > 0 {
		t.Errorf("afterwards: %d reads, %+v", reads, out)
	}
}
