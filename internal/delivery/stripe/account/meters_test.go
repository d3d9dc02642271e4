package account

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// Meters ends and keeps little, however many and long the account's meters are.
func TestMetersAreBounded(t *testing.T) {
	var pages atomic.Int32
	endless := responds(200, fmt.Sprintf(`{"object":"list","has_more":true,"data":[%s]}`,
		strings.Repeat(`,{"id":"mtr_1","event_name":"tokens"}`, 100)[1:]))
	a := newAccount(t, func(w http.ResponseWriter, r *http.Request) { pages.Add(1); endless(w, r) })
	if _, err := a.Meters(t.Context()); err == nil || pages.Load() > MaxMeters/100+1 {
		t.Errorf("%v after %d pages, want an error after %d meters", err, pages.Load(), MaxMeters)
	}

	long := strings.Repeat("x", 1_000_000)
	a = newAccount(t, responds(200, fmt.Sprintf(`{"object":"list","data":[{"id":"mtr_1","event_name":%q},
		{"id":"mtr_2","event_name":"tokens","customer_mapping":{"event_payload_key":%q}}]}`, long, long)))
	meters, err := a.Meters(t.Context())
	if err != nil || len(meters) != 1 || len(meters[0].CustomerKey) > 4*payload.MaxText || meters[0].Problem("tokens", payload.MeterConfig{}.WithDefaults()) == nil {
		t.Errorf("%d meters, %v; want the one that items can name, and its odd key kept short", len(meters), err)
	}

	silent := roundTrip(func(r *http.Request) (*http.Response, error) { <-r.Context().Done(); return nil, r.Context().Err() })
	start := time.Now()
	if _, err := accountAt(api.Config{Transport: silent, Timeout: 100 * time.Millisecond}).Meters(context.Background()); err == nil || time.Since(start) > 10*time.Second {
		t.Errorf("%v after %v, want an error in time", err, time.Since(start))
	}
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
