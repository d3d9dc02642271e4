package account

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// However many windows are sent, they cause few reads; and each hourly burst begins with one.
func TestWindowsStayWithinTheReserve(t *testing.T) {
	for name, busy := range map[string]time.Duration{"all the time": time.Hour, "five minutes an hour": 5 * time.Minute} {
		reads := 0
		a := accountAt(api.Config{Timeout: time.Minute, Transport: roundTrip(func(r *http.Request) (*http.Response, error) {
			reads++
			body := `{"id": "acct_1", "has_more": false, "data": [{"event_name": "m", "status": "active", "default_aggregation": {"formula": "sum"}}]}`
			return &http.Response{StatusCode: 200, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
		})})
		start := time.Now()
		now := start
		a.config.Now = func() time.Time { return now }
		if _, err := a.Inspect(t.Context()); err != nil {
			t.Fatal(err)
		}
		ev := &payload.Event{Meter: "m", Keys: payload.MeterConfig{}.WithDefaults(), Window: true, Aggregate: "sum"}
		for hour := range 30 * 24 {
			for since := time.Duration(0); since < busy; since += 10 * time.Second {
				now = start.Add(time.Duration(hour+1)*time.Hour + since)
				before := reads
				if p, _, err := a.Admit(t.Context(), ev); p != nil || err != nil {
					t.Fatalf("%s: got %v, %v", name, p, err)
				}
				if since == 0 && busy < time.Hour && reads == before {
					t.Fatalf("%s: hour %d begins with an old list", name, hour)
				}
			}
		}
		if reads > 975 {
			t.Errorf("%s: %d reads in 30 days", name, reads)
		}
	}
}
