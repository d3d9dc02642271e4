package stripe_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/fromstripe"
)

// A page of renewals with many items is read, and one beyond any limit is asked for in smaller parts.
func TestLargeRepliesAreRead(t *testing.T) {
	cfg := sandbox.Config{Invoicing: sandbox.Invoicing{FullReplies: true}}
	for i := range 100 {
		cfg.Subscribed = append(cfg.Subscribed, fmt.Sprint("cus_", i))
	}
	for i := range 12 {
		cfg.Meters = append(cfg.Meters, sandbox.Meter{EventName: fmt.Sprint("meter_", i)})
	}
	s := sandbox.New(cfg)
	s.ClosePeriod()
	for padding, want := range map[int]int{0: 100, 32 << 20: 10} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			reply := httptest.NewRecorder()
			if s.Handler().ServeHTTP(reply, r); r.FormValue("limit") == "100" {
				if reply.Body.Len() < 4<<20 {
					t.Errorf("the page has only %d bytes", reply.Body.Len())
				}
				fmt.Fprint(w, strings.Repeat(" ", padding))
			}
			fmt.Fprint(w, reply.Body)
		}))
		t.Cleanup(server.Close)
		e, err := stripe.New(stripe.Config{Key: "sk_test_weir", URL: server.URL, Timeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		found, _, err := fromstripe.Of(e).Subscriptions().Changes(t.Context(), s.Now().Add(-2*time.Hour), "")
		if err != nil || len(found) != want {
			t.Errorf("got %d renewals, want %d: %v", len(found), want, err)
		}
	}
}
