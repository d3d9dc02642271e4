package stripe

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/machine"
)

// The claim's clock, which is the database's, decides whether a time is acceptable. A relay whose own clock is two
// hours off sends and waits like any other.
func TestRelayClockDecidesNothing(t *testing.T) {
	claimed := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	usage := func(at time.Duration) machine.Item {
		item := newItem("usage")
		item.Payload = payloadAt(claimed.Add(at))
		return item
	}
	back := func(ago time.Duration) machine.Item {
		item := newItem("back")
		item.SubjectKind = payload.Adjustment
		item.Payload = payloadOf(map[string]any{"meter": "tokens", "cancel": "evt_1", "received_at": claimed.Add(-ago)})
		return item
	}
	tests := []struct {
		name  string
		item  machine.Item
		kind  exporter.Kind // 0: sent
		after time.Duration
	}{
		{"usage of now", usage(0), 0, 0},
		{"usage of three minutes ahead", usage(3 * time.Minute), 0, 0},
		{"usage of an hour ahead", usage(time.Hour), exporter.Retry, 56*time.Minute + time.Second},
		{"usage of nearly 35 days ago", usage(time.Hour - payload.Past), 0, 0},
		{"usage of more than 35 days ago", usage(-time.Hour - payload.Past), exporter.Quarantined, 0},
		{"usage of a day ahead", usage(payload.Patience - time.Hour), exporter.Retry, 23*time.Hour - payload.Ahead + time.Second},
		{"an event of 22 hours ago", back(22 * time.Hour), 0, 0},
		{"an event of 24 hours ago", back(24 * time.Hour), exporter.Quarantined, 0},
	}
	for _, off := range []time.Duration{-2 * time.Hour, 0, 2 * time.Hour} {
		e := newExporter(t, "http://stripe.invalid", nil)
		e.now = func() time.Time { return claimed.Add(off) }
		for _, tt := range tests {
			tt.item.ClaimedAt = claimed
			_, held := e.admit(t.Context(), &tt.item)
			if held == nil {
				held = &exporter.Outcome{}
			}
			if held.Kind != tt.kind || held.After != tt.after {
				t.Errorf("clock off by %v, %s: outcome %+v, want %v after %v", off, tt.name, held, tt.kind, tt.after)
			}
		}
	}
}

// A date in Retry-After is by the provider's clock, however wrong that is.
func TestRetryAfterDate(t *testing.T) {
	for _, off := range []time.Duration{-2 * time.Hour, 0, 2 * time.Hour} {
		theirs := time.Now().Add(off).UTC()
		date := func(after time.Duration) string { return theirs.Add(after).Format(http.TimeFormat) }
		for header, want := range map[string]time.Duration{
			date(2 * time.Minute): 2 * time.Minute,
			date(-time.Minute):    30 * time.Second, // RateLimitDelay
			date(100 * time.Hour): time.Hour,
		} {
			server := newServer(t, responds(429, refusal("rate_limit", "slow down"), "Retry-After", header, "Date", date(0)))
			o := deliverOne(t, newExporter(t, server.URL, nil), newItem("x"))
			if o.After < want || o.After > want+want/4 {
				t.Errorf("provider's clock off by %v, Retry-After %s: after %v, want %v and up to a quarter", off, header, o.After, want)
			}
		}
	}
}
