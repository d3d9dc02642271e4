package sandbox

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A customer's turn is taken for the whole response time, even if the client has given up.
func TestResponseTimeHoldsTheCustomersTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const responseTime = 200 * time.Millisecond
		s := New(Config{Meters: []Meter{tokens}, Concurrency: ConcurrencyRateLimited, ResponseTime: responseTime})
		send := func(ctx context.Context, identifier, customer string, status int, takes time.Duration) {
			form := "event_name=tokens&payload[value]=1&identifier=" + identifier + "&payload[stripe_customer_id]=" + customer
			r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/v1/billing/meter_events", strings.NewReader(form))
			r.Header.Set("Authorization", "Bearer sk_live_weir")
			w := httptest.NewRecorder()
			began := time.Now()
			s.Handler().ServeHTTP(w, r)
			if took := time.Since(began); w.Code != status || took != takes {
				t.Errorf("%s: HTTP %d after %v, want %d after %v", identifier, w.Code, took, status, takes)
			}
		}
		impatient, giveUp := context.WithCancel(t.Context())
		go send(impatient, "first", "cus_1", http.StatusOK, responseTime)
		synctest.Wait()
		giveUp()
		synctest.Wait()
		if s.Totals().Billed != 1 {
			t.Error("the event isn't billed before its response")
		}
		send(t.Context(), "second", "cus_1", http.StatusTooManyRequests, 0)
		send(t.Context(), "other", "cus_2", http.StatusOK, responseTime)
		synctest.Wait()
		send(t.Context(), "second", "cus_1", http.StatusOK, responseTime)
	})
}
