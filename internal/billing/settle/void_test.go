package settle

import (
	"testing"
	"time"
)

// The usage of a void invoice is owed without a policy too, unless another subscription is about to bill it.
func TestUsageOfAVoidInvoice(t *testing.T) {
	start := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	cancelled := start.Add(2 * day)
	now := cancelled.Add(day)
	month := []Item{{Start: start, End: start.Add(30 * day)}}
	h := History{
		Meter:         "tokens",
		Known:         Span{Start: start, End: now},
		Subscriptions: []Subscription{{ID: "newer", Started: start, Renewed: start, Ended: cancelled, Periods: month}},
		Lines:         []Invoiced{{Subscription: "newer", Start: start, End: cancelled, Period: start, Void: true}},
	}
	used := Usage{At: start.Add(day)}
	if p := h.Place(used, now).Under(Setup{}, now); p.Cause != Voided || p.Due {
		t.Errorf("got %+v, want a debt", p)
	}
	h.Subscriptions = append(h.Subscriptions, Subscription{ID: "older", Started: start, Renewed: start, Periods: month})
	if p := h.Place(used, now); p.Cause != Current {
		t.Errorf("got %+v, want the open period of the older subscription", p)
	}
}
