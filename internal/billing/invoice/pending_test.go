package invoice_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

// leftPending returns a subscription that has used 90,000 today, at a Stripe that will leave them in an invoice item.
func leftPending(t *testing.T) (*rig, object) {
	r := newRigAt(t, sandbox.Readings{UsageLeftPending: true}, present)
	sub := r.subscribe("tokens", oneCent, "")
	r.use("90000", today)
	return r, sub
}

func TestUsageInAPendingItemCallsNobody(t *testing.T) {
	t.Run("a pause", func(t *testing.T) {
		r, sub := leftPending(t)
		r.post(today+hour, "/v1/subscriptions/"+sub.ID+"/pause", "")
		r.settle(fullKey)
		r.hasBooks(books{Waiting: 90_000})
		r.post(time.Since(r.zero), "/v1/subscriptions/"+sub.ID+"/resume", "")
		r.pays(90_000)
		r.settle(fullKey)
		r.hasBooks(books{})
		r.carried("")
	})
	t.Run("an anchor reset, without a policy", func(t *testing.T) {
		r, sub := leftPending(t)
		r.update(sub, today+hour, "billing_cycle_anchor=now")
		for range 2 {
			r.round(r.keeper(fullKey, 0))
			r.hasBooks(books{Waiting: 90_000})
		}
		if plan := r.planCarry(&r.unsettled("90000 no_line")[0]); plan.Refused == "" {
			t.Errorf("a person may carry it: %+v", plan.Decision)
		}
		r.pays(90_000)
	})
}

// Only an item that has the usage, and that an invoice will bill, keeps a person from being called.
func TestWaitForAPendingItemEnds(t *testing.T) {
	r, sub := leftPending(t)
	otherMeter := r.price("calls", oneCent)
	r.update(sub, today+hour, "billing_cycle_anchor=now")
	showItem := func(fields string) rewriter {
		return func(_ *http.Request, reply map[string]any) int {
			patch(reply, "invoiceitem", fields)
			return 0
		}
	}
	for name, rewrite := range map[string]rewriter{
		"another meter":        showItem(`{"pricing": {"price_details": {"price": "` + otherMeter + `"}}}`),
		"another time":         showItem(fmt.Sprintf(`{"period": {"start": %d, "end": %d}}`, r.zero.Unix(), r.zero.Add(day).Unix())),
		"another subscription": showItem(`{"parent": {"subscription_details": {"subscription": "sub_other"}}}`),
		"a renewal without it": func(asked *http.Request, reply map[string]any) int {
			if asked.URL.Path == "/v1/invoices" && asked.URL.Query().Has("subscription") {
				reply["data"] = []any{map[string]any{"id": "in_next", "status": "paid", "billing_reason": "subscription_cycle"}}
			}
			return 0
		},
	} {
		t.Log(name)
		r.rewrite.Store(&rewrite)
		r.round(r.withPolicy())
		r.hasBooks(books{Asked: 90_000})
	}
	r.rewrite.Store(nil)
	r.round(r.withPolicy())
	r.hasBooks(books{Waiting: 90_000})
	r.cancelNow(sub, time.Since(r.zero), "")
	r.round(r.withPolicy())
	r.hasBooks(books{Asked: 90_000})
}
