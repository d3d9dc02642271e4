package sandbox

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Each route recognises its own repeats. Whether it also knows the other's identifiers is a switch.
func TestRepeatsAcrossRoutes(t *testing.T) {
	const single, stream = RouteSingle, RouteStream
	for _, tc := range []struct {
		separate bool
		sent     []Route
		billed   int
		newest   Route
		both     bool
	}{
		{false, []Route{single, stream}, 1, single, true},
		{false, []Route{stream, single}, 1, stream, true},
		{true, []Route{single, single}, 1, single, false},
		{true, []Route{stream, stream}, 1, stream, false},
		{true, []Route{single, stream, single, stream}, 2, stream, true},
		{true, []Route{stream, single, stream, single}, 2, single, true},
	} {
		t.Run(fmt.Sprint("separate ", tc.separate, tc.sent), func(t *testing.T) {
			s, server := start(t, Config{Behaviour: Behaviour{SeparateRoutes: tc.separate}})
			token, _ := s.sessions.Open(metering.Scope{Account: DefaultAccount, Live: true}, s.Now())
			for _, route := range tc.sent {
				if route == stream {
					if err := client(server.URL, token).V2BillingMeterEventStreams.Create(t.Context(), batch(0, 1)); err != nil {
						t.Fatal(err)
					}
					continue
				}
				before := s.Totals().Billed
				_, err := client(server.URL, "sk_live_weir").V1BillingMeterEvents.Create(t.Context(), usage("id0", "cus_1", "1"))
				if billed := s.Totals().Billed > before; billed != (err == nil) {
					t.Errorf("billed: %t, but the reply is %v", billed, err)
				}
			}
			e, _ := s.Entry("id0")
			if e.Billed != tc.billed || e.Route != tc.newest || e.BothRoutes != tc.both || e.Received != len(tc.sent) {
				t.Errorf("entry = %+v", e)
			}
			if got := s.Totals().BilledAgain; got != tc.billed-1 {
				t.Errorf("%d billed again, want %d", got, tc.billed-1)
			}
		})
	}
}

// A checker sees a change of route even if the first request was refused.
func TestRefusedRequestCountsForItsRoute(t *testing.T) {
	s, server := start(t, Config{})
	_, err := client(server.URL, "sk_live_weir").V1BillingMeterEvents.Create(t.Context(), usage("id0", "cus_1", "many"))
	refusal(t, err)
	if e, _ := s.Entry("id0"); e.Route != "" || e.BothRoutes {
		t.Errorf("after the refusal: %+v", e)
	}
	token, _ := s.sessions.Open(metering.Scope{Account: DefaultAccount, Live: true}, s.Now())
	if err := client(server.URL, token).V2BillingMeterEventStreams.Create(t.Context(), batch(0, 1)); err != nil {
		t.Fatal(err)
	}
	if e, _ := s.Entry("id0"); e.Route != RouteStream || !e.BothRoutes || e.Billed != 1 {
		t.Errorf("after the batch: %+v", e)
	}
}
